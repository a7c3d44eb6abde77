//! The two ways to store the events of a text (S6).

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::string::String;
use either::Either::{Left, Right};

use super::table::Table;
use crate::causal::{CausalContext, Dot, DotRange, DotStore as _};
use crate::collections::lazy::Lazy;
use crate::sequence::order::Order;
use crate::sequence::run::{Anchor, Head, Run, clip};
use crate::sequence::runs::Runs;

#[derive(Clone)]
pub(in crate::documents::sequence) enum Form {
    /// Holds any events. The order is an index.
    Plain(Runs, Lazy<Order>),
    /// The order is regular and not empty, and has the only copy of the anchors and characters.
    Packed(Table, Box<Order>),
}

impl Form {
    pub(in crate::documents::sequence) fn order(&self) -> &Order {
        match self {
            Self::Plain(runs, order) => order.get_or_make(|| build(runs)),
            Self::Packed(_, order) => order,
        }
    }

    /// Returns the order if the events are regular. Keeps no order that it has to build.
    pub(in crate::documents::sequence) fn regular_order(&self) -> Option<Cow<'_, Order>> {
        let order = match self {
            // The irregular events may be obsolete by now.
            Self::Plain(runs, order) if order.get().is_none_or(|it| !it.is_regular) => {
                Cow::Owned(build(runs))
            }
            _ => Cow::Borrowed(self.order()),
        };
        order.is_regular.then_some(order)
    }

    /// Returns the run of a plain text that has exactly one.
    pub(super) fn only_run(&self) -> Option<&Run> {
        let Self::Plain(runs, _) = self else {
            return None;
        };
        let mut runs = runs.iter();
        runs.next().filter(|_| runs.next().is_none())
    }

    /// Iterates over the runs in dot order.
    pub(in crate::documents::sequence) fn heads(&self) -> impl Iterator<Item = Head> {
        match self {
            Self::Plain(runs, _) => Left(runs.iter().map(Run::head)),
            Self::Packed(table, order) => Right(table.heads(&order.blocks)),
        }
    }

    /// Returns the run that contains the event `dot`.
    #[inline]
    pub(super) fn get(&self, dot: Dot) -> Option<Head> {
        match self {
            Self::Plain(runs, _) => runs.get(dot).map(Run::head),
            Self::Packed(table, order) => table.get(&order.blocks, dot),
        }
    }

    /// Iterates over the runs that overlap `dots`.
    pub(super) fn within(&self, dots: DotRange) -> impl Iterator<Item = Head> {
        match self {
            Self::Plain(runs, _) => Left(runs.within(dots).map(Run::head)),
            Self::Packed(table, order) => Right(table.within(&order.blocks, dots)),
        }
    }

    /// Calls `visit` with the parts of the runs that are in `events`, in dot order.
    pub(super) fn each_in(&self, events: &CausalContext, mut visit: impl FnMut(Head)) {
        for dots in events.ranges() {
            self.within(dots)
                .for_each(|head| visit(head.slice(clip(head.dots(), dots))));
        }
    }

    /// Iterates over the whole runs in dot order.
    pub(in crate::documents::sequence) fn runs(&self) -> impl Iterator<Item = Cow<'_, Run>> {
        match self {
            Self::Plain(runs, _) => Left(runs.iter().map(Cow::Borrowed)),
            Self::Packed(table, order) => Right(
                table
                    .heads(&order.blocks)
                    .map(|head| Cow::Owned(unpack(order, head))),
            ),
        }
    }

    pub(in crate::documents::sequence) fn to_runs(&self) -> Cow<'_, Runs> {
        match self {
            Self::Plain(runs, _) => Cow::Borrowed(runs),
            Self::Packed(..) => Cow::Owned(self.runs().map(Cow::into_owned).collect()),
        }
    }

    /// Returns the live events that are in `events`.
    pub(super) fn only(&self, events: &CausalContext) -> Runs {
        match self {
            Self::Plain(runs, _) => runs.only(events),
            Self::Packed(_, order) => {
                let mut runs = Runs::default();
                self.each_in(events, |head| runs.insert(unpack(order, head)));
                runs
            }
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Self::Plain(runs, order) => {
                runs.heap_bytes() + order.get().map_or(0, Order::heap_bytes)
            }
            Self::Packed(table, order) => table.heap_bytes() + order.heap_bytes(),
        }
    }

    /// Returns the order, which is built if necessary.
    #[inline]
    pub(super) fn order_mut(&mut self) -> &mut Order {
        match self {
            Self::Plain(runs, order) => order.get_mut_or_make(|| build(runs)),
            Self::Packed(_, order) => order,
        }
    }

    pub(super) fn built_order(&mut self) -> Option<&mut Order> {
        match self {
            Self::Plain(_, order) => order.get_mut(),
            Self::Packed(_, order) => Some(order),
        }
    }

    pub(super) fn discard_order(&mut self) {
        match self {
            Self::Plain(_, order) => order.forget(),
            Self::Packed(..) => *self = Self::Plain(self.to_runs().into_owned(), Lazy::new()),
        }
    }

    /// Packs a text that has many runs and a regular order.
    pub(super) fn pack(&mut self) {
        if let Self::Plain(runs, order) = self
            && runs.is_large()
            && let Some(mut order) = order.take_if(|order| order.is_regular)
        {
            let mut table = Table::empty();
            (runs.iter()).for_each(|run| table.insert(&mut order.blocks, run.head(), run.anchor));
            *self = Self::Packed(table, order);
        }
    }

    /// Adds new events that the order already reflects. Only the plain form calls `run`.
    #[inline(always)]
    pub(super) fn insert<'a>(
        &mut self,
        head: Head,
        anchor: Anchor,
        run: impl FnOnce() -> Cow<'a, Run>,
    ) {
        match self {
            Self::Plain(runs, _) => match run() {
                Cow::Borrowed(run) => runs.insert_copy(run),
                Cow::Owned(run) => runs.insert(run),
            },
            Self::Packed(table, order) => table.insert(&mut order.blocks, head, anchor),
        }
    }

    /// Removes live events of one run. The caller updates the order.
    pub(super) fn remove(&mut self, head: Head) {
        match self {
            Self::Plain(runs, _) => {
                runs.cut(head.dot, head.len);
            }
            Self::Packed(table, order) => table.remove(&mut order.blocks, head.dot, head.len),
        }
    }
}

impl PartialEq for Form {
    fn eq(&self, other: &Self) -> bool {
        let (a, b) = match (self, other) {
            (Self::Packed(_, a), Self::Packed(_, b)) => (a, b),
            (Self::Plain(a, _), Self::Plain(b, _)) => return a == b,
            _ => return self.runs().eq(other.runs()),
        };
        self.heads().eq(other.heads())
            && a.branches().eq(b.branches())
            && String::from_iter(a.chunks()) == String::from_iter(b.chunks())
    }
}

fn build(runs: &Runs) -> Order {
    Order::build(runs, &|_| false)
}

fn unpack(order: &Order, head: Head) -> Run {
    let chain = order
        .locate(head.node, head.len)
        .expect("the order has all nodes");
    head.to_run(order.anchor(chain), || {
        if chain.len == head.len {
            order.text_of(chain).into()
        } else {
            order.text(head.nodes()).collect()
        }
    })
}

//! The nodes' reports during a change, and taking the steps that they allow.
//!
//! Every node reports to every member, so that any node can show the status. Any replica of the
//! layout key may take a step. The one with the lowest ID goes first, which avoids most conflicts.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

use super::{Content, LayoutAgent};
use crate::api::{Config, NodeId, PartitionId};
use crate::layout::LayoutStatus;
use crate::layout::steps::{Reports, SeatReport, SeatReports};
use crate::protocol::Now;

/// A node counts as silent after this many sync intervals without a report.
const SILENT_INTERVALS: u64 = 4;

/// A replica of the layout key leaves a step to each one before it for this many sync intervals.
const TURN_INTERVALS: u64 = 2;

/// A node checks its progress this many times per retransmission timeout.
const CHECKS_PER_RESEND: u64 = 4;

/// The state of a node's seats in the partitions that are changing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) version: u32,
    /// Whether the node serves the layout key.
    can_step: bool,
    seats: SeatReports,
}

/// The latest report of each node, including this one.
#[derive(Debug)]
pub(super) struct Board {
    /// Each report with the time of its arrival.
    reports: BTreeMap<NodeId, (u64, Report)>,
    silent_ms: u64,
    /// When this node learnt of the running change.
    since_ms: u64,
    due_ms: u64,
    sent_ms: u64,
    /// Since when the reports have allowed a step.
    ready_ms: Option<u64>,
}

/// The reports that are recent at one moment.
struct Recent<'b>(&'b Board, Now);

impl Report {
    /// Returns whether anything but the numbers of keys differs.
    fn differs_from(&self, other: &Self) -> bool {
        fn states(report: &Report) -> impl Iterator<Item = impl PartialEq> {
            report.seats.iter().map(|(id, s)| (id, s.epoch, &s.state))
        }
        (self.version, self.can_step) != (other.version, other.can_step)
            || !states(self).eq(states(other))
    }
}

impl Board {
    pub(super) fn new(config: &Config, now: Now) -> Self {
        Self {
            reports: BTreeMap::new(),
            silent_ms: SILENT_INTERVALS * config.sync_interval_ms.max(config.resend_ms),
            since_ms: now.elapsed_ms,
            due_ms: now.elapsed_ms,
            sent_ms: 0,
            ready_ms: None,
        }
    }

    /// Records that the node has adopted a layout.
    pub(super) fn note_layout(&mut self, was_changing: bool, now: Now) {
        self.ready_ms = None;
        if !was_changing {
            self.reports.clear();
            self.since_ms = now.elapsed_ms;
            self.due_ms = now.elapsed_ms;
        }
    }
}

impl Reports for Recent<'_> {
    fn of(&self, node: NodeId) -> Result<&SeatReports, u64> {
        static NONE: SeatReports = SeatReports::new();
        let Self(board, now) = self;
        let report = board.reports.get(&node);
        let heard_ms = report.map_or(board.since_ms, |(ms, _)| *ms);
        match now.elapsed_ms.saturating_sub(heard_ms) {
            for_ms if for_ms >= board.silent_ms => Err(for_ms),
            _ => Ok(report.map_or(&NONE, |(_, report)| &report.seats)),
        }
    }
}

impl LayoutAgent {
    pub(crate) fn status(&self, now: Now) -> LayoutStatus {
        self.known.layout.status(&Recent(&self.board, now))
    }

    /// Returns when the owner must next call [`report`](Self::report).
    pub(crate) fn report_due_ms(&self) -> Option<u64> {
        (self.known.is_changing && !self.has_failed).then_some(self.board.due_ms)
    }

    /// Sends the state of this node's seats if it has changed or was last sent long ago, and takes
    /// the next step if it is this node's turn.
    pub(crate) fn report(&mut self, mut seats: SeatReports, now: Now) {
        let config = &self.config;
        let layout = &self.known.layout;
        let interval_ms = config.resend_ms.div_ceil(CHECKS_PER_RESEND);
        self.board.due_ms = now.elapsed_ms + interval_ms.min(config.sync_interval_ms);
        let own = layout.assignment(PartitionId::LAYOUT);
        if let Some(assignment) = own.filter(|a| !a.is_settled())
            && let Some(seat) = assignment.seat_of(config.node)
        {
            let report = self.store.partition.as_ref().map(|p| p.seat_report());
            let report = report.unwrap_or_else(|| SeatReport::without_replica(assignment, seat));
            seats.insert(PartitionId::LAYOUT, report);
        }
        let report = Report {
            version: layout.version(),
            can_step: self.store.is_serving(),
            seats,
        };
        let node = config.node;
        let previous = self.board.reports.get(&config.node);
        let is_due = now.elapsed_ms >= self.board.sent_ms + config.sync_interval_ms;
        if is_due || previous.is_none_or(|(_, previous)| report.differs_from(previous)) {
            self.board.sent_ms = now.elapsed_ms;
            for to in self.others().collect::<Vec<_>>() {
                self.send(to, Content::Report(report.clone()));
            }
        }
        self.board.reports.insert(node, (now.elapsed_ms, report));
        self.take_step(now);
        self.collect(now);
    }

    pub(super) fn note_report(&mut self, from: NodeId, report: Report, now: Now) {
        if self.known.is_changing && self.known.layout.member(from).is_some() {
            self.board.reports.insert(from, (now.elapsed_ms, report));
        }
    }

    fn take_step(&mut self, now: Now) {
        let recent = Recent(&self.board, now);
        let layout = Some(&self.known.layout).filter(|_| self.store.is_serving());
        let Some(next) = layout.and_then(|layout| layout.step(&recent)) else {
            self.board.ready_ms = None;
            return;
        };
        let before = self.board.reports.range(..self.config.node);
        let before = before.filter(|(node, (_, r))| r.can_step && recent.of(**node).is_ok());
        let delay_ms = before.count() as u64 * TURN_INTERVALS * self.config.sync_interval_ms;
        if now.elapsed_ms >= *self.board.ready_ms.get_or_insert(now.elapsed_ms) + delay_ms {
            self.propose(&next, now);
        }
    }
}

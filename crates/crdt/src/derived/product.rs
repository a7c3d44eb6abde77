//! The join and the order of a struct that derives `Lattice`.

use core::cmp::Ordering;

use super::{LatticeField, Product, ProductVisitor};
use crate::lattice::product_order;

/// Joins each field. Returns `true` if any field changed.
pub fn join<S: Product>(this: &mut S, other: &S) -> bool {
    fold!(ProductVisitor, [this: &'a mut S, other: &'a S], changed: bool = false,
        |field: LatticeField| *changed |= field.of_mut(this).join(field.of(other)))
}

/// Joins each field, and takes it out of `other`. Returns `true` if any field changed.
pub fn join_owned<S: Product>(this: &mut S, other: &mut S) -> bool {
    fold!(ProductVisitor, [this: &'a mut S, other: &'a mut S], changed: bool = false,
    |field: LatticeField| {
        *changed |= field.of_mut(this).join_owned(core::mem::take(field.of_mut(other)));
    })
}

/// Compares in the product order: `this <= other` if that holds for every field.
pub fn partial_cmp<S: Product>(this: &S, other: &S) -> Option<Ordering> {
    fold!(ProductVisitor, [this: &'a S, other: &'a S],
        order: Option<Ordering> = Some(Ordering::Equal),
        |field: LatticeField| *order = order.and_then(|order| {
            product_order(order, field.of(this).partial_cmp(field.of(other))?)
        })
    )
}

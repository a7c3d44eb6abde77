//! A shopping cart that is replicated between devices. Concurrent additions are summed, and
//! removing a product cancels only the additions that the device has seen.
//!
//! Run with `cargo run -p crdt --example shopping_cart`.

use crdt::causal::IdentityReused;
use crdt::counter::ResettableCounter;
use crdt::{CausalReplica, Lattice as _, ObjectId, OrMap, ReplicaId};

/// Maps each product name to its quantity.
type Cart = OrMap<String, ResettableCounter>;

fn put(cart: &mut CausalReplica<Cart>, product: &str, quantity: i64) -> crdt::Causal<Cart> {
    cart.change(|cart| cart.update(product.to_string(), |count| count.add(quantity)))
}

fn quantity(cart: &CausalReplica<Cart>, product: &str) -> i128 {
    cart.get(product).map_or(0, ResettableCounter::value)
}

fn main() -> Result<(), IdentityReused> {
    let object = ObjectId(1);
    let mut phone = CausalReplica::<Cart>::new(object, ReplicaId(1));
    let mut laptop = CausalReplica::<Cart>::new(object, ReplicaId(2));

    // Both devices start with two bottles of milk and one loaf of bread.
    laptop.join(&put(&mut phone, "milk", 2))?;
    laptop.join(&put(&mut phone, "bread", 1))?;

    // While the devices are disconnected, the phone removes the milk and the laptop adds a bottle.
    let out = phone.change(|cart| cart.remove("milk"));
    let more = put(&mut laptop, "milk", 1);
    assert_eq!(
        (quantity(&phone, "milk"), quantity(&laptop, "milk")),
        (0, 3)
    );

    // The laptop also sets the quantity of bread to three, by resetting the counter and adding 3.
    let three = laptop.change(|cart| {
        cart.update("bread".to_string(), |count| {
            count.reset();
            count.add(3);
        });
    });

    // Deltas may be reordered and duplicated, but none may be lost. On a real network, use a
    // `DeltaBuffer` to detect and repair losses.
    for delta in [&three, &more, &three] {
        phone.join(delta)?;
    }
    laptop.join(&out)?;

    // The removal observed only the first two bottles, so the concurrently added bottle survives.
    assert_eq!(quantity(&phone, "milk"), 1);
    assert_eq!(quantity(&phone, "bread"), 3);
    assert_eq!(phone.state(), laptop.state());

    // A new, empty tablet sends its digest, and the phone replies with the missing changes.
    let mut tablet = CausalReplica::<Cart>::new(object, ReplicaId(3));
    let missing = phone.state().delta_since(&tablet.state().digest());
    assert!(tablet.join(&missing)?, "the tablet has grown");
    assert_eq!(tablet.state(), phone.state());
    assert_eq!(
        phone.state().delta_since(&tablet.state().digest()),
        crdt::Causal::default(),
        "nothing is missing any more"
    );
    assert!(!tablet.state().clone().joined(phone.state()).is_empty());
    Ok(())
}

//! Tracks online status and notification settings with flags that servers replicate as deltas.
//!
//! Run with `cargo run -p crdt --example presence`.

use crdt::causal::IdentityReused;
use crdt::{CausalReplica, DisableWinsFlag, EnableWinsFlag, ObjectId, OrMap, ReplicaId};

/// Online status per user. A login wins over a concurrent logout on another device.
type Online = OrMap<String, EnableWinsFlag>;
/// Notification setting per user. Turning notifications off wins over concurrently turning them on.
type Notify = OrMap<String, DisableWinsFlag>;

fn main() -> Result<(), IdentityReused> {
    let mut paris = CausalReplica::<Online>::new(ObjectId(1), ReplicaId(1));
    let mut tokyo = CausalReplica::<Online>::new(ObjectId(1), ReplicaId(2));
    let is_online = |server: &CausalReplica<Online>, person: &str| {
        server.get(person).is_some_and(EnableWinsFlag::is_enabled)
    };

    // Ada logs in on her desktop through the Paris server.
    tokyo.join(&paris.change(|all| all.update("ada".into(), |flag| flag.enable())))?;
    assert!(is_online(&tokyo, "ada"));

    // Her desktop logs out in Paris while her phone concurrently logs in through Tokyo.
    let off = paris.change(|all| all.update("ada".into(), |flag| flag.disable()));
    let on = tokyo.change(|all| all.update("ada".into(), |flag| flag.enable()));
    paris.join(&on)?;
    tokyo.join(&off)?;
    assert!(
        is_online(&paris, "ada"),
        "the log-off had not seen the phone"
    );
    assert_eq!(paris.state(), tokyo.state());

    // A disable-wins flag resolves the same conflict the opposite way.
    let mut a = CausalReplica::<Notify>::new(ObjectId(2), ReplicaId(1));
    let mut b = CausalReplica::<Notify>::new(ObjectId(2), ReplicaId(2));
    let on = a.change(|all| all.update("ada".into(), |flag| flag.enable()));
    let off = b.change(|all| all.update("ada".into(), |flag| flag.disable()));
    a.join(&off)?;
    b.join(&on)?;
    assert_eq!(a.state(), b.state());
    assert!(
        !a.get("ada").is_some_and(DisableWinsFlag::is_enabled),
        "do not disturb"
    );

    // An enable that has observed both concurrent operations turns notifications on again.
    b.join(&a.change(|all| all.update("ada".into(), |flag| flag.enable())))?;
    assert!(b.get("ada").is_some_and(DisableWinsFlag::is_enabled));
    Ok(())
}

//! Restart and routing mistakes that lose data with the low-level API.

use crdt::causal::JoinError;
use crdt::delta::DeltaBuffer;
use crdt::document::DocumentError;
use crdt::{AddWinsSet, CausalReplica, ReplicaId};

use super::*;

type Replica = CausalReplica<AddWinsSet<String>>;

const A: ReplicaId = ReplicaId(1);
const B: ReplicaId = ReplicaId(2);

#[test]
fn l3_changes_after_a_restart_reach_the_peer() {
    let mut a = empty();
    let mut b = empty();
    for key in ["1", "2", "3"] {
        add(&mut a, key, "x");
        sync(&mut a, &mut b);
    }
    let mut a = open(&save(&a));
    add(&mut a, "4", "x");
    add(&mut a, "5", "x");
    sync(&mut a, &mut b);
    assert_eq!(keys(&b), ["1", "2", "3", "4", "5"]);
}

#[test]
fn l3_delta_buffer_delivers_after_a_restart_under_the_same_id() {
    let mut a = Replica::new(ID, A);
    let mut b = Replica::new(ID, B);
    let mut at_b = DeltaBuffer::new(b.state(), 10);
    for run in [&["1", "2", "3"][..], &["4", "5"]] {
        a = Replica::resume(ID, A, a.state().clone(), crdt::causal::Frontier::default())
            .expect("few dots");
        let mut at_a = DeltaBuffer::new(a.state(), 10);
        for element in run {
            at_a.push(a.change(|set| set.add(element.to_string())));
        }
        let packet = at_a.packet_for(B, a.state()).expect("new deltas");
        let joined = at_b.receive_news(A, packet, |news| b.join_news(news));
        assert_eq!(at_a.acknowledge(B, joined.expect("no gap")), Ok(()));
        assert_eq!(a.state(), b.state());
    }
}

#[test]
fn l4_write_after_opening_an_older_file_keeps_both_writes() {
    let (mut a, mut b) = pair();
    let backup = save(&a);
    add(&mut a, "old", "x");
    sync(&mut a, &mut b);
    let mut a = open(&backup);
    add(&mut a, "new", "x");
    sync(&mut a, &mut b);
    assert_eq!(keys(&a), ["base", "new", "old"]);
}

#[test]
fn l4_comparing_low_level_replicas_reveals_a_reused_id() {
    let mut a = Replica::new(ID, A);
    let mut b = Replica::new(ID, B);
    let backup = a.state().clone();
    assert_eq!(b.join(&a.change(|set| set.add("old".into()))), Ok(true));
    let mut a =
        Replica::resume(ID, A, backup, crdt::causal::Frontier::default()).expect("few dots");
    let _delta = a.change(|set| set.add("new".into()));
    assert_ne!(a.state(), b.state());
    assert_eq!(a.state().partial_cmp(b.state()), None);
    assert_ne!(
        crdt::encoding::encode(a.state()),
        crdt::encoding::encode(b.state())
    );
    let checked = b.join_checked(a.state());
    assert!(matches!(checked, Err(JoinError::DotConflict(_))));
}

#[test]
fn l4_repeated_random_number_is_refused_where_it_shows() {
    let reused = DocumentError::ReplicaIdReused { replica: A };
    let [mut first, mut second] = [(); 2].map(|()| Doc::new_with_random(ID, A.0));
    add(&mut first, "old", "x");
    let file = save(&first);
    assert_eq!(
        Doc::open_with_random(&file, A.0).err(),
        Some(reused.clone())
    );
    assert_eq!(second.merge(&file), Err(reused.clone()));
    add(&mut second, "new", "x");
    assert_eq!(open(&file).merge(&save(&second)), Err(reused.clone()));

    // The peer acknowledges a version that the handle with the repeated number never had.
    let mut peer = empty();
    sync(&mut first, &mut peer);
    add(&mut peer, "more", "x");
    let mut third = Doc::new_with_random(ID, A.0);
    deliver(&mut peer, &message(&mut third));
    assert_eq!(third.receive("peer", &message(&mut peer)), Err(reused));
    assert!(third.is_empty());
}

#[test]
fn l5_removal_in_another_document_is_refused() {
    let [mut mine, mut other] = [1, 2].map(|id| Doc::new_with_random(ObjectId(id), A.0));
    let [mut my_peer, mut other_peer] = [1, 2].map(|id| Doc::new_with_random(ObjectId(id), B.0));
    for (doc, peer) in [(&mut mine, &mut my_peer), (&mut other, &mut other_peer)] {
        add(doc, "key", "x");
        sync(doc, peer);
    }
    remove(&mut other, "key");
    let expected = ObjectId(1);
    let found = ObjectId(2);
    let wrong = Err(DocumentError::WrongDocument { expected, found });
    // Only a message that opens a link names its document.
    assert!(deliver(&mut my_peer, &message(&mut other)).is_empty());
    sync(&mut mine, &mut my_peer);
    other.forget_peer("peer");
    assert_eq!(my_peer.receive("peer", &message(&mut other)), wrong);
    assert_eq!(my_peer.merge(&save(&other)), wrong);
    assert_eq!(keys(&my_peer), ["key"]);
    assert_eq!(sync(&mut mine, &mut my_peer), 0);
}

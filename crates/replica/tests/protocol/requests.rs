//! Requests and configurations that are refused, each with its reason.

use bytes::Bytes;
use crdt::Timestamp;
use replica::api::Floor;
use replica::{
    CausalStore, ClockKind, Cluster, ClusterError, Command, Config, ConfigError, GossipStore,
    Guarantees, Level, MultiValue, NodeId, Outcome, Request, RequestError, Session,
    TimestampedStore,
};

fn cluster(change: impl FnOnce(&mut Config)) -> Cluster {
    Cluster::builder(3)
        .configure(change)
        .build()
        .expect("a valid configuration")
}

fn put() -> Command {
    Command::put(Bytes::from_static(b"k"), Bytes::from_static(b"v"))
}

fn refused(cluster: &Cluster, request: Request) -> Option<RequestError> {
    cluster.node(NodeId(1)).execute(request).err()
}

#[test]
fn the_callers_timestamps_do_not_go_with_what_they_cannot_decide() {
    let by_caller = |config: &mut Config| config.clock = ClockKind::Caller;
    let siblings = Cluster::builder(3)
        .configure(by_caller)
        .build_for::<MultiValue>();
    let expected = ClusterError::Config(ConfigError::TimestampsDecideNothing);
    assert_eq!(siblings.map(|_| ()), Err(expected));
    let store = cluster(by_caller);
    let linearizable = Request::new(put().at(Timestamp(1)), Level::Linearizable);
    let expected = RequestError::TimestampsAreNotMoments;
    assert_eq!(refused(&store, linearizable), Some(expected));
}

/// B2: what a session has written elsewhere, or later, keeps no write of a store that takes the caller's timestamps.
#[test]
fn in_a_session_too_the_callers_timestamps_alone_decide() {
    let store = cluster(|config| config.clock = ClockKind::Caller);
    let mut session = Session::new(store.placement(), Guarantees::default());
    for (key, time, wins) in [("a", 100, true), ("b", 5, true), ("a", 50, false)] {
        let put = Command::put(key.into(), "v".into()).at(Timestamp(time));
        let written = store
            .node(NodeId(1))
            .execute(session.request(put, Level::Quorum));
        let Ok(written @ Outcome::Written { took_effect, .. }) = written else {
            panic!("{key} at {time}: {written:?}");
        };
        assert_eq!(took_effect, wins, "{key} at {time}");
        assert_eq!(session.note(key.as_bytes(), &written), Ok(()));
    }
}

#[test]
fn stores_are_made_of_clusters_that_fit_them() {
    let timestamped = TimestampedStore::try_from(cluster(|_| ())).map(|_| ());
    assert_eq!(timestamped, Err(ConfigError::TimestampsNotTaken));
    let gossips = GossipStore::try_from(cluster(|_| ())).map(|_| ());
    assert_eq!(gossips, Err(ConfigError::GossipMissing));
}

#[test]
fn small_quorums_offer_no_linearizable_level() {
    let store = cluster(|config| (config.write_quorum, config.read_quorum) = (1, 2));
    let request = Request::new(put(), Level::Linearizable);
    let k = 3;
    let w = 1;
    let r = 2;
    let expected = RequestError::LevelNotOffered { k, w, r };
    assert_eq!(refused(&store, request), Some(expected));
    assert_eq!(refused(&store, Request::new(put(), Level::Quorum)), None);
}

#[test]
fn only_failures_with_an_unknown_outcome_say_that_a_write_may_take_effect() {
    let size = 2;
    let limit = 1;
    assert!(!RequestError::ValueTooLarge { size, limit }.may_take_effect());
    assert!(!RequestError::NodeFailed(NodeId(1)).may_take_effect());
    let store = cluster(|config| config.request_timeout_ms = 50);
    for node in [2, 3] {
        store.cut(NodeId(1), NodeId(node));
    }
    let error = refused(&store, Request::new(put(), Level::Quorum)).expect("no majority");
    assert!(error.may_take_effect(), "{error}");
    let get = Request::new(Command::get(Bytes::from_static(b"k")), Level::Quorum);
    let error = refused(&store, get).expect("no majority");
    assert!(!error.may_take_effect(), "{error}");
}

#[test]
fn a_horizon_is_heeded_and_never_falls() {
    let store = cluster(|config| config.clock = ClockKind::Caller);
    store.raise_horizon(Timestamp(10));
    let timestamp = Timestamp(10);
    let horizon = Timestamp(10);
    let at_the_horizon = Request::new(put().at(timestamp), Level::Quorum);
    let expected = RequestError::TimestampBelowHorizon { timestamp, horizon };
    assert_eq!(refused(&store, at_the_horizon), Some(expected));
    store.raise_horizon(Timestamp(5));
    let above = Request::new(put().at(Timestamp(11)), Level::Quorum);
    assert_eq!(
        refused(&store, above),
        None,
        "a horizon never falls, and what is above it is taken"
    );
}

#[test]
fn a_made_up_token_does_not_carry_the_clock_away() {
    let store = cluster(|_| ());
    let floor = Floor {
        time: Timestamp(u64::MAX),
        ..Floor::default()
    };
    let error = refused(&store, Request::new(put(), Level::Quorum).after(floor));
    assert!(
        matches!(error, Some(RequestError::TokenAhead { .. })),
        "{error:?}"
    );
    assert_eq!(refused(&store, Request::new(put(), Level::Quorum)), None);
}

#[test]
fn more_nodes_than_there_can_be_are_an_error() {
    let nodes = u32::MAX;
    let refused = Some(ClusterError::Config(ConfigError::Nodes { nodes }));
    assert_eq!(TimestampedStore::new(nodes, None).err(), refused);
    assert_eq!(CausalStore::new(nodes, 3).err(), refused);
}

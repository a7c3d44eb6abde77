//! A field with the application's own merge function, in a cluster and in the simulator.

use crdt::counter::GCounter;
use crdt::laws::Sample;
use crdt::{Crdt, Edit, Merge, Merged, Register, ReplicaId, Text};
use crdt_client::{Client, SharedDocument, SyncError};
use replica::sim::DocumentTest;
use replica_runtime::{Documents, sync::Access, testing::Cluster};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};

type TestResult<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// The decoder panics on this guest while `DECODER_PANICS` is set.
const UNREADABLE: u32 = 1_000;
static DECODER_PANICS: AtomicBool = AtomicBool::new(false);

/// The merge panics if these two meet.
const RIVALS: [u32; 2] = [1_001, 1_002];

/// The merge forgets the other's guests if it has this one, and the encoding drops the next.
const SELFISH: u32 = 1_003;
const UNSAVED: u32 = 1_004;

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Guests {
    #[serde(deserialize_with = "decode")]
    invited: BTreeSet<u32>,
    banned: BTreeSet<u32>,
}

fn decode<'de, D: serde::Deserializer<'de>>(from: D) -> Result<BTreeSet<u32>, D::Error> {
    let guests = BTreeSet::deserialize(from)?;
    let is_device = std::thread::current().name() != Some("node");
    let panics = DECODER_PANICS.load(Ordering::SeqCst) && !is_device;
    assert!(
        !(panics && guests.contains(&UNREADABLE)),
        "the decoder fails"
    );
    Ok(guests)
}

impl Merge for Guests {
    fn merge(&mut self, other: &Self) {
        if !self.invited.contains(&SELFISH) {
            self.invited.extend(&other.invited);
        }
        self.banned.extend(&other.banned);
        let meet = RIVALS.iter().all(|rival| self.invited.contains(rival));
        assert!(!meet, "the merge fails");
    }
}

/// A number whose encoding changes `UNSAVED`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
struct Lossy(u32);

impl Serialize for Lossy {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u32(self.0 % UNSAVED)
    }
}

impl crdt::encoding::Shape for Lossy {
    const SHAPE: u32 = u32::SHAPE;
}

#[derive(Crdt)]
struct Party {
    notes: Text,
    guests: Merged<Guests>,
    host: Register<Lossy>,
    visits: Merged<GCounter>,
}

#[derive(Debug, Clone, Copy, Sample)]
enum Op {
    Invite(u8),
    Ban(u8),
    Note(char),
    Erase,
}

fn invite(party: &mut Edit<'_, Party>, guest: u32) {
    party
        .guests()
        .update(|it| it.invited.insert(guest))
        .unwrap();
}

fn apply(party: &mut Edit<'_, Party>, op: Op) {
    match op {
        Op::Invite(guest) => invite(party, guest.into()),
        Op::Ban(guest) => {
            let ban = |it: &mut Guests| it.banned.extend(it.invited.get(&guest.into()));
            party.guests().update(ban).unwrap();
        }
        Op::Note(letter) => party.notes().push_str(&letter.to_string()),
        Op::Erase => _ = party.notes().remove(0..1),
    }
}

#[test]
fn simulator_accepts_a_correct_merge_and_its_invariant() -> TestResult {
    let seeds =
        std::env::var("APPLICATION_SEEDS").map_or(Ok(super::sample(1, 4)), |it| it.parse())?;
    let were_invited = |party: &Party| party.guests.banned.is_subset(&party.guests.invited);
    let test = DocumentTest::new(apply).invariant("only guests are banned", were_invited);
    Ok(test.check(0..seeds)?)
}

#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn simulator_rejects_a_merge_that_is_not_commutative_with_a_short_schedule() {
    let test = DocumentTest::new(|party, op| match op {
        Op::Erase => invite(party, SELFISH),
        op => apply(party, op),
    });
    let failure = test.check(0..20).unwrap_err();
    let report = failure.to_string();
    assert!(report.contains("\"commutativity\""), "{report}");
    assert!(report.contains("field at \"/guests\""), "{report}");
    assert!(report.contains("performs Erase"), "{report}");
    assert!(failure.schedule.len() <= 16, "{report}");
    let seeds = failure.seed..failure.seed + 1;
    assert!(
        report.ends_with(&format!("`.check({seeds:?})`")),
        "{report}"
    );
    assert_eq!(test.check(seeds), Err(failure));
}

#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn simulator_rejects_an_invariant_that_only_concurrent_edits_break() {
    let seat = |party: &mut Edit<'_, Party>, op: Op| {
        if let (Op::Invite(guest), true) = (op, party.guests.invited.is_empty()) {
            invite(party, guest.into());
        }
    };
    let test = DocumentTest::new(seat).invariant("one seat", |it| it.guests.invited.len() <= 1);
    let failure = test.check(0..20).unwrap_err();
    assert!(failure.violation.contains("\"one seat\""), "{failure}");
    assert!(failure.schedule.len() <= 20, "{failure}");
}

#[test]
fn simulator_rejects_a_confirmed_edit_that_its_encoding_changes() {
    let test = DocumentTest::new(|party: &mut Edit<'_, Party>, _: Op| {
        party.host().set(Lossy(UNSAVED));
    });
    let failure = test.check(0..1).unwrap_err();
    assert!(failure.violation.contains("lost or changed"), "{failure}");
}

#[test]
fn simulator_rejects_operations_that_do_nothing() {
    let test = DocumentTest::<Party, Op>::new(|_, _| ());
    let failure = test.check(0..1).unwrap_err();
    assert!(failure.violation.contains("no operation"), "{failure}");
}

/// Counts each operation with a delta edit, under the ID that `id` makes of the actor's.
fn counting(id: fn(ReplicaId) -> ReplicaId) -> DocumentTest<Party, Op> {
    DocumentTest::new(move |party: &mut Edit<'_, Party>, _| {
        let increment = |count: &mut GCounter, actor| count.increment(id(actor), 1).unwrap();
        party.visits().update_delta_as(increment).unwrap();
    })
}

fn with_specification(test: DocumentTest<Party, Op>) -> DocumentTest<Party, Op> {
    test.specification(
        |party| party.visits.value(),
        |history| history.events().count() as u128,
    )
}

fn with_model(test: DocumentTest<Party, Op>) -> DocumentTest<Party, Op> {
    test.some_order(|party| party.visits.value(), |count, _| *count += 1)
}

#[test]
fn simulator_accepts_a_counter_with_delta_edits_under_both_kinds_of_model() -> TestResult {
    let test = with_model(with_specification(counting(|actor| actor)));
    Ok(test.check(0..super::sample(1, 20))?)
}

#[test]
fn simulator_finds_the_lost_increments_of_writers_that_share_an_id() {
    let shared = || counting(|_| ReplicaId(1));
    for (test, check) in [
        (with_specification(shared()), "specification"),
        (with_model(shared()), "some order"),
    ] {
        let failure = test.check(0..1).unwrap_err();
        assert!(failure.violation.contains(check), "{failure}");
        assert!(failure.schedule.len() <= 20, "{failure}");
    }
}

#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn simulator_shortens_a_failure_in_a_large_state_within_its_budget() {
    let operations = Rc::new(Cell::new(0));
    let counted = Rc::clone(&operations);
    let test = DocumentTest::new(move |party: &mut Edit<'_, Party>, _: Op| {
        counted.set(counted.get() + 1);
        party.notes().push_str("a");
    });
    let test = test.invariant("short", |party| party.notes.len() < 100);
    assert!(test.check(0..1).unwrap_err().violation.contains("short"));
    assert!(operations.get() < 3_000, "{operations:?}");
}

#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn simulator_shortens_a_failure_in_a_document_of_many_kilobytes_in_a_few_runs() {
    let operations = Rc::new(Cell::new(0));
    let counted = Rc::clone(&operations);
    let test = DocumentTest::new(move |party: &mut Edit<'_, Party>, _: Op| {
        counted.set(counted.get() + 1);
        party.notes().push_str(&"a".repeat(500));
    });
    let test = test.invariant("short", |party| party.notes.len() < 50_000);
    assert!(test.check(0..1).unwrap_err().violation.contains("short"));
    assert!(operations.get() < 800, "{operations:?}");
}

/// Runs `test` with the URLs of three nodes, whose threads have the name `node`.
fn with_cluster(
    test: impl AsyncFnOnce(&Cluster<Documents>, &[String]) -> TestResult,
) -> TestResult {
    let mut nodes = tokio::runtime::Builder::new_multi_thread();
    let nodes = nodes.thread_name("node").enable_all().build()?;
    let mut urls = Vec::new();
    let cluster = nodes.block_on(async {
        let cluster = Cluster::<Documents>::start(3).await;
        for node in cluster.nodes() {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
            urls.push(format!("ws://{}", listener.local_addr()?));
            let server = node.sync_server(async |_| Access::Write);
            tokio::spawn(server.documents::<Party>("").serve(listener));
        }
        Ok::<_, std::io::Error>(cluster)
    })?;
    let mut devices = tokio::runtime::Builder::new_current_thread();
    let limit = std::time::Duration::from_secs(120);
    let bounded = async { tokio::time::timeout(limit, test(&cluster, &urls)).await };
    devices.enable_all().build()?.block_on(bounded)??;
    nodes.block_on(cluster.shutdown());
    Ok(())
}

async fn open(url: &str) -> TestResult<SharedDocument<Party>> {
    let party = Client::in_memory([url], "")
        .await?
        .document("party")
        .await?;
    party.synced().await?;
    Ok(party)
}

#[test]
fn concurrent_edits_through_two_nodes_both_arrive() -> TestResult {
    with_cluster(async |_, urls| {
        let ada = open(&urls[0]).await?;
        let ben = open(&urls[1]).await?;
        ada.change(|party| invite(party, 1));
        ben.change(|party| invite(party, 2));
        ada.stored().await?;
        ben.stored().await?;
        let third = open(&urls[2]).await?;
        assert_eq!(third.read(|it| it.guests.invited.clone()), [1, 2].into());
        Ok(())
    })
}

#[test]
fn node_refuses_an_edit_on_which_the_merge_or_the_decoder_panics() -> TestResult {
    DECODER_PANICS.store(true, Ordering::SeqCst);
    for guest in [RIVALS[1], UNREADABLE] {
        with_cluster(async |cluster, urls| {
            let bystander = open(&urls[0]).await?;
            let writer = open(&urls[0]).await?;
            // This thread runs both clients, so the writer has not received the server's edit.
            let server = cluster.node(1).document::<Party>("party");
            std::thread::scope(|threads| {
                let edit = server
                    .change(|party| invite(party, RIVALS[0]))
                    .into_future();
                let runtime = tokio::runtime::Builder::new_current_thread()
                    .enable_all()
                    .build();
                threads.spawn(|| runtime.unwrap().block_on(edit).unwrap());
            });
            writer.change(|party| invite(party, guest));
            let refusal = writer.stored().await.unwrap_err();
            let crdt_client::Error::Sync(SyncError::Incompatible { reason, .. }) = refusal else {
                panic!("{refusal}");
            };
            assert!(reason.contains("panicked"), "{reason}");

            assert!(bystander.status().is_online);
            bystander.change(|party| party.notes().push_str("tea"));
            bystander.stored().await?;
            let later = open(&urls[1]).await?;
            assert_eq!(later.read(|it| it.notes.to_string()), "tea");
            assert_eq!(
                later.read(|it| it.guests.invited.clone()),
                [RIVALS[0]].into()
            );
            Ok(())
        })?;
    }
    Ok(())
}

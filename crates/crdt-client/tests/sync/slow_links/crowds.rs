//! Many devices that reconnect at once, each with an edit that it has made offline.

use crdt_client::SharedDocument;
use replica_runtime::testing::Cluster;
use std::time::Duration;
use tokio::time;

use crate::support::*;

/// The limits on the average cost of a device's return. A device needs one attempt unless the
/// machine is overloaded.
const MAX_ATTEMPTS: usize = 4;
const BYTES_PER_ATTEMPT: usize = 2_000;
/// Each writer of a document adds an edit, and an entry to each digest.
const BYTES_PER_WRITER: usize = 300;

/// No crowd takes this long unless it hangs.
const HANG: Duration = Duration::from_secs(1_800);

#[derive(Debug, PartialEq)]
enum Outage {
    NetworkCut,
    Restart,
}

#[tokio::test]
async fn devices_of_one_document_return_together_at_a_bounded_cost() -> TestResult {
    reconnect(20, 1).await
}

#[tokio::test]
async fn devices_with_their_own_documents_return_together_at_a_bounded_cost() -> TestResult {
    reconnect(20, 20).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes, and 4,000 file descriptors"]
async fn thousand_devices_of_one_document_return_together_at_a_bounded_cost() -> TestResult {
    reconnect(1_000, 1).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes 4,000 file descriptors"]
async fn thousand_devices_with_their_own_documents_return_together_at_a_bounded_cost() -> TestResult
{
    reconnect(1_000, 1_000).await
}

/// Takes the devices through each kind of outage. All use the same node of a cluster of three.
async fn reconnect(devices: usize, documents: usize) -> TestResult {
    let data = tempfile::tempdir()?;
    let root = data.path().to_owned();
    let mut cluster =
        Cluster::start_with(3, move |id, node| node.data_dir(root.join(id.to_string()))).await;
    let network = Proxy::to(&serve(cluster.node(1)));

    // A document is larger than the budget of an attempt, so sending it again would show.
    let initial = letters(10 * BYTES_PER_ATTEMPT);
    let mut notes = Vec::new();
    for index in 0..devices {
        let client = client(&network.url, "write").await;
        let note = open(&client, &(index % documents).to_string()).await?;
        if index < documents {
            store(&note, &initial).await?;
        }
        notes.push(note);
    }

    let writers = devices / documents;
    let mut length = initial.len();
    for outage in [Outage::NetworkCut, Outage::Restart] {
        network.cut();
        for note in &notes {
            push(note, "!");
        }
        length += writers;
        if outage == Outage::Restart {
            cluster.restart(1).await;
        }

        network.take_traffic();
        network.lead_to(&serve(cluster.node(1)));
        time::timeout(HANG, converge(&mut notes, length)).await??;

        let traffic = network.take_traffic();
        println!("{devices} devices, {documents} documents, {outage:?}: {traffic:?}");
        assert!(traffic.attempts <= devices * MAX_ATTEMPTS);
        let max_bytes = traffic.attempts * BYTES_PER_ATTEMPT + devices * writers * BYTES_PER_WRITER;
        assert!(traffic.bytes <= max_bytes);
    }

    // A device retries if a request times out on a busy machine, which server code does not.
    let checker = client(&serve(cluster.node(2)).url, "read").await;
    for (index, note) in notes[..documents].iter().enumerate() {
        assert!(body(&open(&checker, &index.to_string()).await?) == body(note));
    }
    cluster.shutdown().await;
    Ok(())
}

/// Waits until every edit is confirmed, and every body has this length.
async fn converge(notes: &mut [SharedDocument<Note>], length: usize) -> TestResult {
    for note in notes {
        note.stored().await?;
        while note.read(|note| note.body.len()) < length {
            note.changed().await?;
        }
    }
    Ok(())
}

//! One node, which reads commands as `NAME [FIRST COUNT]`, and replies to each with a number.

use cpu_time::ProcessTime;
use replica_runtime::crdt::{Edit, TotalWinsCounter, counter::PnCounter};
use replica_runtime::replica::CausalWrite;
use replica_runtime::{Edits, LastWriterWins, Node, Siblings, Table};
use serde::{Deserialize, Serialize};
use std::net::TcpListener;
use std::ops::Range;
use std::time::Duration;

use crate::{Result, alloc};

type Text = LastWriterWins<String>;

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Hit;

impl CausalWrite for Hit {
    type Store = TotalWinsCounter;

    fn apply(&self, hits: &mut Edit<'_, TotalWinsCounter>) -> bool {
        hits.add(1);
        true
    }

    fn size(&self) -> usize {
        0
    }
}

pub fn serve(grace: Duration, directory: &str, seeds: &[String]) -> Result {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let (node, port) = runtime.block_on(start(grace, directory, seeds))?;
    println!("{port}");
    loop {
        let (result, grown) = alloc::counted(|| runtime.block_on(obey(&node, port)));
        result?;
        println!("{}", grown.live_bytes);
    }
}

async fn start(grace: Duration, directory: &str, seeds: &[String]) -> Result<(Node<Text>, u16)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let port = listener.local_addr()?.port();
    let mut builder = Node::gossip(seeds)
        .listener(listener)
        .purge_tombstones_after(grace);
    if !directory.is_empty() {
        builder = builder.data_dir(directory);
    }
    let node = builder.start().await?;
    node.synced().await?;
    Ok((node, port))
}

/// Runs commands until one asks how much the heap has `grown` since the previous such question.
async fn obey(node: &Node<Text>, port: u16) -> Result {
    loop {
        let line = tokio::task::spawn_blocking(|| std::io::stdin().lines().next());
        let line = line.await?.ok_or("the parent has ended")??;
        let status = node.status();
        let reply = match line.split(' ').collect::<Vec<_>>()[..] {
            ["grown"] => return Ok(()),
            ["keys"] => {
                let collections = status
                    .collections
                    .iter()
                    .map(|it| it.keys + it.unswept_keys);
                status.keys + status.unswept_keys + collections.sum::<usize>()
            }
            ["events"] => status.log_events,
            ["watch", keys, changes] => watch(node, keys.parse()?, changes.parse()?).await?,
            ["visit", _, count] => visit(port, count.parse()?).await.map(|()| 0)?,
            [name, first, count] => {
                let first: u64 = first.parse()?;
                write(node, name, first..first + count.parse::<u64>()?)
                    .await
                    .map(|()| 0)?
            }
            _ => return Err(format!("unknown command: {line}").into()),
        };
        println!("{reply}");
    }
}

fn key(number: u64) -> String {
    format!("{number:016}")
}

async fn write(node: &Node<Text>, name: &str, numbers: Range<u64>) -> Result {
    let value = "v".repeat(64);
    let ttl = Duration::from_secs(1);
    let keys = numbers.clone().map(key);
    match name {
        "edits-expired" | "hit" => {
            let hits = node.collection::<Edits<Hit>>("hits").await?;
            let ttl = if name == "hit" { 3_600 * ttl } else { ttl };
            for key in keys {
                hits.apply_with_ttl(key, Hit, ttl).await?;
            }
        }
        "table-expired" => {
            let table = node.collection::<Table<String, String>>(name).await?;
            for key in keys {
                table.put(&key, "field", &value).await?;
                table.expire(&key, ttl).await?;
            }
        }
        "siblings-deleted" => {
            let siblings = node.collection::<Siblings<String>>(name).await?;
            for key in keys {
                siblings.put(&key, &value).await?;
                siblings.delete(&key).await?;
            }
        }
        "lattice-deleted" => {
            let counters = node.collection::<PnCounter>(name).await?;
            for key in keys {
                counters
                    .update_as(&key, |it, me| it.increment(me, 1))
                    .await??;
                counters.delete(&key).await?;
            }
        }
        _ => {
            for number in numbers {
                match name {
                    "open" => drop(node.collection::<Text>(&key(number)).await?),
                    "lww-put" => node.put(key(number), &value).await?,
                    "lww-delete" => node.delete(key(number)).await?,
                    "lww-overwritten" => node.put(key(number % 100), &value).await?,
                    "lww-expired" => node.put_with_ttl(key(number), &value, ttl).await?,
                    "lww-deleted" => {
                        node.put(key(number), &value).await?;
                        node.delete(key(number)).await?;
                    }
                    _ => return Err(format!("unknown work: {name}").into()),
                }
            }
        }
    }
    Ok(())
}

/// Lets `count` short-lived nodes hit the counter once each.
async fn visit(port: u16, count: u64) -> Result {
    for _ in 0..count {
        let seeds = [format!("127.0.0.1:{port}")];
        let (node, _) = start(Duration::from_secs(3_600), "", &seeds).await?;
        write(&node, "hit", 0..1).await?;
        node.shutdown().await?;
    }
    Ok(())
}

/// Returns the CPU nanoseconds for each of `changes` changes of a watched key.
async fn watch(node: &Node<Text>, keys: u64, changes: u64) -> Result<usize> {
    let mut watch = node.watch("").await?;
    let start = ProcessTime::now();
    for change in 0..changes {
        let key = key(change * 7_919 % keys);
        let value = Some(change.to_string());
        node.put(&key, &change.to_string()).await?;
        while watch.get(&key)? != value {
            watch.changed().await?;
        }
    }
    Ok((start.elapsed().as_nanos() / u128::from(changes)) as usize)
}

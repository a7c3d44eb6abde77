//! The sync server for documents beside hocuspocus with its SQLite extension.

mod editors;
mod servers;
mod typing;

use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time;

pub use servers::run_node;

use crate::Fallible;
use crate::report::Report;
use crate::row::{Row, Side, Target, Unit};
use editors::{Editor, Hocuspocus, Ours};
use servers::Servers;
use typing::{Measured, Typists};

const NODES: usize = 3;

const IDLE_CONNECTIONS: usize = 10_000;

/// Enough for 300 compactions, and for each replica to rewrite the key on disk. The large chunk is
/// compacted only once the text has doubled, which would add about two bytes per keystroke.
const KEYSTROKES: usize = 10_000;

/// Runs all rows. One thread drives all clients.
pub fn rows(report: &mut Report) -> Fallible<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    tokio::task::LocalSet::new().block_on(&runtime, async {
        if report.wants("typing") {
            typing(report).await?;
        }
        if report.wants("kill -9") {
            let row = Row::new(
                "kill -9 of all servers: acknowledged edits lost",
                Unit::Percent,
            );
            let row = row
                .target(Target::AtMost(0.0))
                .with(Side::Ours, lost::<Ours>().await?);
            report.add(&row.with(peer(), lost::<Hocuspocus>().await?));
        }
        if report.wants("one keystroke") {
            keystrokes(report).await?;
        }
        if report.wants("idle connections") {
            let row = Row::new("10,000 idle connections: memory for each", Unit::Bytes);
            let row = row
                .target(Target::AtMost(30e3))
                .with(Side::Ours, idle::<Ours>().await?);
            report.add(&row.with(peer(), idle::<Hocuspocus>().await?));
        }
        Ok(())
    })
}

fn peer() -> Side {
    Side::System("hocuspocus".into())
}

async fn typing(report: &mut Report) -> Fallible<()> {
    let highest = type_at::<Hocuspocus>(1, None).await?;
    let half_rate = Some(highest.edits_per_second / 2.0);
    let half = type_at::<Hocuspocus>(1, half_rate).await?;
    for (cluster, nodes, factor) in [("one node", 1, 3.0), ("three nodes", NODES, 1.2)] {
        for (load, rate, theirs) in [
            ("highest rate", None, &highest),
            ("half the peer's rate", half_rate, &half),
        ] {
            let ours = type_at::<Ours>(nodes, rate).await?;
            let row = |name: &str, unit, figure: fn(&Measured) -> f64| {
                let row = Row::new(format!("typing, {cluster}, {load}: {name}"), unit);
                row.with(Side::Ours, figure(&ours))
                    .with(peer(), figure(theirs))
            };
            report.add(&row("edits", Unit::PerSecond, |it| it.edits_per_second));
            let mut cpu = row("edits delivered per CPU second", Unit::PerSecond, |it| {
                it.per_cpu_second
            });
            let mut delays = [
                row("median delay", Unit::Milliseconds, |it| it.median_ms),
                row("p99 delay", Unit::Milliseconds, |it| it.p99_ms),
            ];
            if rate.is_none() {
                cpu = cpu.target(Target::AtLeastBest(factor));
            } else if nodes == NODES {
                delays = delays.map(|row| row.target(Target::AtMostTimesBest(1.0)));
            }
            report.add(&cpu);
            for row in &delays {
                report.add(row);
            }
        }
    }
    Ok(())
}

async fn type_at<E: Editor>(nodes: usize, rate: Option<f64>) -> Fallible<Measured> {
    let servers = Servers::start(E::SYSTEM, nodes).await?;
    let typists = Typists::start::<E>(&servers, rate).await?;
    time::sleep(Duration::from_secs(3)).await;
    // The peer stores a busy document every ten seconds.
    typists.measure(&servers, Duration::from_secs(10)).await
}

/// Returns the percentage of the acknowledged edits of 15 seconds that a restart lacks.
async fn lost<E: Editor>() -> Fallible<f64> {
    let mut servers = Servers::start(E::SYSTEM, NODES).await?;
    let typists = Typists::start::<E>(&servers, Some(1000.0)).await?;
    time::sleep(Duration::from_secs(15)).await;
    servers.kill();
    let confirmed = typists.stop().await?;
    servers.restart().await?;
    let mut lost = 0;
    let mut all = 0;
    for (name, writers) in confirmed {
        let reader = E::open(servers.url(0), &name).await?;
        for (writer, count) in writers {
            lost += (1..=count).filter(|n| !reader.has(writer, *n)).count();
            all += count;
        }
    }
    Ok(100.0 * lost as f64 / all as f64)
}

async fn keystrokes(report: &mut Report) -> Fallible<()> {
    let small = keystroke(1_000).await?;
    let large = keystroke(500_000).await?;
    let costs = [
        ("to peers", Unit::Bytes),
        ("to disks", Unit::Bytes),
        ("CPU", Unit::Microseconds),
    ];
    for (index, (cost, unit)) in costs.into_iter().enumerate() {
        let row = Row::new(format!("one keystroke into 500 KB: {cost}"), unit);
        let row = row
            .with(Side::Ours, large[index])
            .with(Side::Floor("into 1 KB"), small[index]);
        report.add(&row.target(Target::AtMostTimesFloor(2.0)));
    }
    Ok(())
}

/// Returns the costs of one keystroke that is stored by itself, with a reader on each other node.
async fn keystroke(bytes: usize) -> Fallible<[f64; 3]> {
    let servers = Servers::start(Ours::SYSTEM, NODES).await?;
    let mut editor = Ours::open(servers.url(0), "note").await?;
    let _readers = [
        Ours::open(servers.url(1), "note").await?,
        Ours::open(servers.url(2), "note").await?,
    ];
    let costs = async || -> Fallible<[f64; 3]> {
        time::sleep(Duration::from_secs(1)).await;
        let cpu = servers.cpu().as_micros() as u64;
        Ok([servers.peer_bytes()?, servers.disk_bytes()?, cpu].map(|it| it as f64))
    };
    store(&mut editor, &"x".repeat(bytes)).await?;
    let before = costs().await?;
    for _ in 0..KEYSTROKES {
        store(&mut editor, "x").await?;
    }
    let after = costs().await?;
    if after[1] == before[1] {
        return Err("nothing reached a disk; set TMPDIR to a directory on one".into());
    }
    Ok(std::array::from_fn(|i| {
        (after[i] - before[i]) / KEYSTROKES as f64
    }))
}

async fn store(editor: &mut impl Editor, text: &str) -> Fallible<()> {
    editor.append(text).await?;
    while !editor.is_confirmed() {
        editor.receive().await?;
    }
    Ok(())
}

/// Returns one server's growth in resident memory per connection. Ten share each document.
async fn idle<E: Editor>() -> Fallible<f64> {
    let servers = Servers::start(E::SYSTEM, NODES).await?;
    let _first = E::open(servers.url(0), "first").await?;
    let before = servers.resident_bytes();
    let (end, ended) = watch::channel(());
    let mut editors = JoinSet::new();
    for index in 0..IDLE_CONNECTIONS {
        let editor = E::open(servers.url(0), &format!("note {}", index / 10)).await?;
        editors.spawn_local(stay_idle(editor, ended.clone()));
    }
    time::sleep(Duration::from_secs(11)).await;
    let growth = servers.resident_bytes().saturating_sub(before);
    drop(end);
    while let Some(stored) = editors.join_next().await {
        stored??;
    }
    Ok(growth as f64 / IDLE_CONNECTIONS as f64)
}

/// Replies to heartbeats until the end. Then stores an edit, which fails if the server has dropped
/// the connection.
async fn stay_idle(mut editor: impl Editor, mut ended: watch::Receiver<()>) -> Fallible<()> {
    loop {
        tokio::select! {
            received = editor.receive() => received?,
            _ = ended.changed() => break,
        }
    }
    store(&mut editor, "x").await
}

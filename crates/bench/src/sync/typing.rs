//! The load: 100 documents, each with 10 clients that append single characters.
//!
//! The clients are spread over the nodes. One thread drives all clients, and applies every edit.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{self, Instant};

use super::editors::Editor;
use super::servers::Servers;
use crate::Fallible;

const DOCUMENTS: usize = 100;
const WRITERS: usize = 10;

pub struct Typists {
    tasks: JoinSet<Fallible<()>>,
    documents: Vec<(String, Rc<[Writer]>)>,
    /// The time from each keystroke to each other client of its document.
    delays: Rc<RefCell<Vec<Duration>>>,
}

/// An edit counts once all other clients of its document have it.
pub struct Measured {
    pub edits_per_second: f64,
    pub per_cpu_second: f64,
    pub median_ms: f64,
    pub p99_ms: f64,
}

/// A document's name, with the ID and the number of acknowledged edits of each writer.
pub type Confirmed = (String, Vec<(u64, usize)>);

#[derive(Default)]
struct Writer {
    id: u64,
    /// When each keystroke was due.
    typed: RefCell<Vec<Instant>>,
    confirmed: Cell<usize>,
}

impl Typists {
    /// Starts typing at `rate` edits per second in all. Without a rate, each client types as soon
    /// as its previous edit is acknowledged.
    pub async fn start<E: Editor>(servers: &Servers, rate: Option<f64>) -> Fallible<Self> {
        let mut documents = Vec::new();
        let mut editors = Vec::new();
        for name in (0..DOCUMENTS).map(|index| format!("note {index}")) {
            let mut writers = Vec::new();
            for _ in 0..WRITERS {
                let editor = E::open(servers.url(editors.len()), &name).await?;
                writers.push(Writer {
                    id: editor.id(),
                    ..Writer::default()
                });
                editors.push(editor);
            }
            documents.push((name, Rc::<[Writer]>::from(writers)));
        }
        let mut tasks = JoinSet::new();
        let delays = Rc::default();
        let period = rate.map(|rate| Duration::from_secs_f64(editors.len() as f64 / rate));
        for (index, editor) in editors.into_iter().enumerate() {
            let writers = Rc::clone(&documents[index / WRITERS].1);
            tasks.spawn_local(type_on(
                editor,
                (writers, index % WRITERS),
                period,
                Rc::clone(&delays),
            ));
        }
        Ok(Self {
            tasks,
            documents,
            delays,
        })
    }

    pub async fn measure(self, servers: &Servers, duration: Duration) -> Fallible<Measured> {
        self.delays.take();
        let started = Instant::now();
        let cpu = servers.cpu();
        time::sleep(duration).await;
        let elapsed = started.elapsed();
        let cpu = servers.cpu() - cpu;
        let mut delays = self.delays.take();
        self.stop().await?;
        delays.sort_unstable();
        let percentile_ms = |percent: usize| {
            let delay = delays.get(delays.len() * percent / 100);
            delay
                .map(|it| it.as_secs_f64() * 1e3)
                .ok_or("no edit was delivered")
        };
        let edits = (delays.len() / (WRITERS - 1)) as f64;
        Ok(Measured {
            edits_per_second: edits / elapsed.as_secs_f64(),
            per_cpu_second: edits / cpu.as_secs_f64(),
            median_ms: percentile_ms(50)?,
            p99_ms: percentile_ms(99)?,
        })
    }

    /// Ends all clients. Fails if one of them has failed before.
    pub async fn stop(mut self) -> Fallible<Vec<Confirmed>> {
        if let Some(failed) = self.tasks.try_join_next() {
            failed??;
        }
        self.tasks.shutdown().await;
        let confirmed = |(name, writers): (String, Rc<[Writer]>)| {
            (
                name,
                writers
                    .iter()
                    .map(|it| (it.id, it.confirmed.get()))
                    .collect(),
            )
        };
        Ok(self.documents.into_iter().map(confirmed).collect())
    }
}

async fn type_on(
    mut editor: impl Editor,
    (writers, own): (Rc<[Writer]>, usize),
    period: Option<Duration>,
    delays: Rc<RefCell<Vec<Duration>>>,
) -> Fallible<()> {
    let me = &writers[own];
    let mut received = [0; WRITERS];
    // The random ID spreads the clients over the period.
    let mut due = Instant::now() + period.unwrap_or_default() * (me.id % 1000) as u32 / 1000;
    loop {
        let now = Instant::now();
        if editor.is_confirmed() {
            me.confirmed.set(me.typed.borrow().len());
        }
        for (other, writer) in writers
            .iter()
            .enumerate()
            .filter(|(other, _)| *other != own)
        {
            while let Some(typed) = writer.typed.borrow().get(received[other])
                && editor.has(writer.id, received[other] + 1)
            {
                delays.borrow_mut().push(now - *typed);
                received[other] += 1;
            }
        }
        match period {
            Some(_) if now < due => time::timeout_at(due, editor.receive())
                .await
                .unwrap_or(Ok(()))?,
            None if !editor.is_confirmed() => editor.receive().await?,
            _ => {
                me.typed.borrow_mut().push(period.map_or(now, |_| due));
                due += period.unwrap_or_default();
                editor.append("x").await?;
            }
        }
    }
}

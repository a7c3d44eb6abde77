//! Catching up in the servers: one of three `replicad` nodes, and a new Redis replica.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use super::{Case, Outcome, REQUEST_PERIOD, Requests, under_load, until};
use crate::Fallible;
use crate::scale::link::Link;
use crate::scale::value;
use crate::server::control::ask;
use crate::server::load::{Load, fill_with, run};
use crate::server::preload::{until_idle, until_replicated};
use crate::server::systems::{Setup, System};
use crate::server::throughput::small_requests;
use crate::server::wire::{Wire, Work};

/// The index of the node that loses its disk.
const LOST: usize = 2;
const CONNECTIONS: u32 = 2;

pub fn replicad(link: &Link, case: Case, program: &Path) -> Fallible<Outcome> {
    let mut system = System::ours(program, Setup::ON_DISK)?;
    preload(&system, case)?;
    system.processes[LOST].kill();
    system.lose_data(LOST)?;

    let addresses = system.addresses.clone();
    let load = |requests: &mut _| light_load(&addresses[..LOST], case, requests);
    let outcome = under_load(link, case, load, || {
        system.restart(LOST)?;
        until_info(addresses[LOST], "node", &["state:up", "catching_up:0"])
    })?;
    check_keys(addresses[LOST], case)?;

    let info = ask(addresses[LOST], &["INFO", "node"])?;
    let counter = |label: &str| -> Fallible<u64> {
        let field = info.lines().find_map(|line| line.strip_prefix(label));
        Ok(field.ok_or(format!("INFO lacks {label:?}"))?.parse()?)
    };
    Ok(Outcome {
        fetched_new_bytes: counter("fetched_new_bytes:")?,
        fetched_duplicate_bytes: counter("fetched_duplicate_bytes:")?,
        ..outcome
    })
}

pub fn redis(link: &Link, case: Case) -> Fallible<Outcome> {
    let start = || System::redis().ok_or("the catch-up rows need redis-server");
    let primary = start()?;
    let replica = start()?;
    preload(&primary, case)?;

    let address = replica.addresses[0];
    let port = primary.addresses[0].port().to_string();
    let load = |requests: &mut _| light_load(&primary.addresses, case, requests);
    let outcome = under_load(link, case, load, || {
        ask(address, &["REPLICAOF", "127.0.0.1", &port])?;
        until_info(address, "replication", &["master_link_status:up"])
    })?;
    check_keys(address, case)?;
    Ok(outcome)
}

fn preload(system: &System, case: Case) -> Result<(), String> {
    let value_of = |number| value(number, case.value_bytes);
    fill_with(system.addresses[0], 0..case.keys, value_of)?;
    until_replicated(system, case.keys)?;
    until_idle(system).map(drop)
}

/// Sends requests for a few seconds, and adds their results to `requests`.
fn light_load(addresses: &[SocketAddr], case: Case, requests: &mut Requests) -> Fallible<()> {
    let load = Load {
        keys: case.keys,
        value_bytes: case.value_bytes,
        counted: Duration::from_secs(3),
        period: Some(REQUEST_PERIOD * CONNECTIONS),
        ..small_requests(Work::Both, CONNECTIONS as usize, 1)
    };
    let outcome = run(addresses, Wire::Resp, &load, || ())?;
    requests.succeeded += outcome.all_successes.iter().sum::<u64>();
    requests.failed += outcome.all_errors;
    if let Some(error) = outcome.first_error {
        eprintln!("a request failed: {error}");
    }
    Ok(())
}

/// Waits until a section of the server's `INFO` contains all `fields`.
fn until_info(address: SocketAddr, section: &str, fields: &[&str]) -> Fallible<()> {
    let has_fields = |info: &String| fields.iter().all(|field| info.contains(field));
    until(
        || ask(address, &["INFO", section]),
        |reply| reply.as_ref().is_ok_and(has_fields),
    )
}

fn check_keys(address: SocketAddr, Case { keys, .. }: Case) -> Fallible<()> {
    let reply = ask(address, &["DBSIZE"])?;
    if reply != format!(":{keys}\r\n") {
        return Err(format!("expected {keys} keys after catching up: {reply:?}").into());
    }
    Ok(())
}

//! The loopback interface of a new network namespace, as one link that all connections share.

use serde::Deserialize;
use serde_json::Value;
use std::process::Command;

use super::job::output;
use crate::Fallible;

/// A loopback interface that only this process and its children use.
pub struct Link(());

/// What the interface has carried, including packet headers.
#[derive(Deserialize)]
pub struct Sent {
    pub bytes: u64,
    pub packets: u64,
}

impl Link {
    /// Brings the interface up, with the MTU of Ethernet and no rate limit.
    pub fn up() -> Fallible<Self> {
        // A limit on an interface that is already in use would slow other programs down.
        if !run("ip", "link show up")?.is_empty() {
            return Err("this job needs a new network namespace; run the command `scale`".into());
        }
        run("ip", "link set lo up mtu 1500")?;
        Ok(Self(()))
    }

    /// Returns what the interface has carried since it came up.
    pub fn sent(&self) -> Fallible<Sent> {
        let links: Value = serde_json::from_slice(&run("ip", "-s -json link show dev lo")?)?;
        Ok(Sent::deserialize(&links[0]["stats64"]["tx"])?)
    }

    /// Limits the rate, and starts counting bytes.
    pub fn limit(&self, mbit_per_second: u32) -> Fallible<()> {
        let bucket = format!("rate {mbit_per_second}mbit burst 32k latency 100ms");
        run("tc", &format!("qdisc add dev lo root tbf {bucket}")).map(drop)
    }

    /// Returns the bytes carried since [`limit`](Self::limit), including packet headers.
    pub fn bytes(&self) -> Fallible<u64> {
        let queues: Value = serde_json::from_slice(&run("tc", "-s -json qdisc show dev lo")?)?;
        let bytes = queues[0]["bytes"].as_u64();
        bytes.ok_or_else(|| format!("tc reported no byte count: {queues}").into())
    }
}

fn run(program: &str, arguments: &str) -> Fallible<Vec<u8>> {
    output(Command::new(program).args(arguments.split(' ')))
}

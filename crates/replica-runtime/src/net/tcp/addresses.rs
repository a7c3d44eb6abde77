//! The addresses at which one peer may be found.

/// What the configuration, the layout and the peer itself say about its address.
///
/// Any of them can be out of date or unreachable from here, so all are tried. The handshake detects
/// if another node has taken an address.
#[derive(Debug, Default)]
pub(super) struct Addresses {
    listed: Option<String>,
    configured: Option<String>,
    /// The address from the peer's latest handshake, and the boot ID of that process.
    pub(super) announced: Option<(String, u64)>,
    /// The address at which the peer has replied as a seed. It may belong to a load balancer, so it
    /// is tried last.
    pub(super) asked: Option<String>,
    /// The address of the latest outgoing connection that completed its handshake.
    pub(super) working: Option<String>,
}

impl Addresses {
    pub(super) fn new(configured: Option<String>) -> Self {
        Self {
            configured,
            ..Self::default()
        }
    }

    /// Returns the distinct addresses, the most promising first.
    pub(super) fn candidates(&self) -> Vec<String> {
        let announced = self.announced.as_ref().map(|(address, _)| address);
        let known = self.listed.iter().chain(&self.configured).chain(announced);
        let mut candidates = Vec::new();
        for address in self.working.iter().chain(known).chain(&self.asked) {
            if !candidates.contains(address) {
                candidates.push(address.clone());
            }
        }
        candidates
    }

    /// Returns the announced address, if it came from another process and differs from `address`.
    pub(super) fn rival_of(&self, address: &str, process: u64) -> Option<String> {
        let (known, by) = self.announced.as_ref()?;
        (known != address && *by != process).then(|| known.clone())
    }

    /// Sets the address from the layout. The next connection tries a changed address first.
    pub(super) fn set_listed(&mut self, address: Option<String>) {
        if self.listed.is_some() && self.listed != address {
            self.working = None;
        }
        self.listed = address;
    }
}

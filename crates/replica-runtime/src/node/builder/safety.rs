//! Refuses settings that would admit unauthenticated nodes or lose data, unless the application
//! accepts that risk.

use std::net::SocketAddr;

use super::Builder;
use crate::node::StartError;
use crate::node::place::Place;

/// How a node authenticates its peers, and which risks the application has accepted.
#[derive(Default)]
pub(super) struct Safety {
    pub(super) secret: Option<Vec<u8>>,
    pub(super) accepted_secrets: Vec<Vec<u8>>,
    pub(super) is_named: bool,
    pub(super) accepts_strangers: bool,
    pub(super) accepts_memory: bool,
}

impl Builder {
    /// Turns a secret into the node's TLS settings.
    pub(super) fn derive_tls(&mut self) -> Result<(), StartError> {
        let safety = &self.safety;
        match (&safety.secret, &self.tls, &self.transport) {
            (Some(_), Some(_), _) => Err(StartError::Conflicting("secret", "tls")),
            (Some(_), _, Some(_)) => Err(StartError::Conflicting("secret", "transport")),
            (_, Some(_), Some(_)) => Err(StartError::Conflicting("tls", "transport")),
            (None, ..) if !safety.accepted_secrets.is_empty() => Err(StartError::NoSecret),
            #[cfg(feature = "certificates")]
            (Some(secret), ..) => {
                let others = &safety.accepted_secrets;
                let tls =
                    crate::net::tls::PeerTls::from_secrets(secret, others, &self.cluster_name);
                self.tls = Some(tls?);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    pub(super) const fn check_storage(&self) -> Result<(), StartError> {
        let is_accepted = self.safety.accepts_memory || self.fanout.is_some();
        if matches!(self.place, Place::Memory) && !is_accepted {
            return Err(StartError::NoStorage);
        }
        Ok(())
    }

    /// Checks the address that the node will listen on, before it stores anything under the
    /// cluster's name. Binding reports an address that does not resolve.
    pub(super) fn check_addresses(&self) -> impl Future<Output = Result<(), StartError>> + use<> {
        let bound = self.listener.as_ref().and_then(|it| it.local_addr().ok());
        let name = self.listen_address().filter(|_| bound.is_none());
        let check = self.address_check();
        async move {
            let found = match name {
                Some(name) => tokio::net::lookup_host(name).await.ok(),
                None => None,
            };
            found.into_iter().flatten().chain(bound).try_for_each(check)
        }
    }

    /// Returns the check of one address that the node listens on.
    pub(super) fn address_check(&self) -> impl Fn(SocketAddr) -> Result<(), StartError> + use<> {
        let is_tcp = self.transport.is_none();
        let is_protected = self.tls.is_some() || self.safety.accepts_strangers;
        let is_named = self.safety.is_named;
        move |local| {
            if !is_tcp || local.ip().to_canonical().is_loopback() {
                Ok(())
            } else if !is_protected {
                Err(StartError::Unprotected(local))
            } else if !is_named {
                Err(StartError::NoClusterName(local))
            } else {
                Ok(())
            }
        }
    }
}

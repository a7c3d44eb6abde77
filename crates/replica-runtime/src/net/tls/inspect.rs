//! Finds mistakes in certificates and revocation lists that rustls accepts when it loads them.
//!
//! These checks skip input that they cannot parse. rustls reports such input.

use std::collections::BTreeSet;
use tokio_rustls::rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use x509_parser::oid_registry::OID_X509_EXT_ISSUER_DISTRIBUTION_POINT;
use x509_parser::revocation_list::CertificateRevocationList;
use x509_parser::{parse_x509_certificate, parse_x509_crl};

/// Returns whether every certificate of a chain allows server authentication. A certificate without
/// an extended key usage allows every usage.
pub(super) fn is_for_servers(chain: &[CertificateDer<'_>]) -> bool {
    let mut parsed = chain
        .iter()
        .filter_map(|der| parse_x509_certificate(der).ok());
    parsed.all(|(_, certificate)| match certificate.extended_key_usage() {
        Ok(Some(usage)) => usage.value.server_auth,
        Ok(None) | Err(_) => true,
    })
}

/// Returns the issuer of a list whose revocations would be ignored. rustls consults only the first
/// list that covers a certificate.
pub(super) fn issuer_of_ignored_list(lists: &[CertificateRevocationListDer<'_>]) -> Option<String> {
    let lists = parse(lists);
    lists.iter().enumerate().find_map(|(position, list)| {
        let first = lists[..position].iter().find(|first| covers(first, list))?;
        // A newer list may omit certificates that have expired.
        let is_ignored = !is_older(list, first) && !serials(list).is_subset(&serials(first));
        is_ignored.then(|| list.issuer().to_string())
    })
}

/// Returns the issuer of a list in `new` that is older than one in `current`, and lacks one of its
/// revocations.
pub(super) fn issuer_of_outdated_list(
    new: &[CertificateRevocationListDer<'_>],
    current: &[CertificateRevocationListDer<'_>],
) -> Option<String> {
    let new = parse(new);
    parse(current).iter().find_map(|current| {
        let list = new.iter().find(|list| covers(list, current))?;
        let is_outdated = is_older(list, current) && !serials(current).is_subset(&serials(list));
        is_outdated.then(|| list.issuer().to_string())
    })
}

fn parse<'l>(lists: &'l [CertificateRevocationListDer<'_>]) -> Vec<CertificateRevocationList<'l>> {
    let parsed = lists.iter().filter_map(|der| parse_x509_crl(der).ok());
    parsed.map(|(_, list)| list).collect()
}

fn is_older(list: &CertificateRevocationList<'_>, other: &CertificateRevocationList<'_>) -> bool {
    (list.last_update(), list.crl_number()) < (other.last_update(), other.crl_number())
}

/// Returns whether `first` applies to all certificates that `second` applies to.
fn covers(first: &CertificateRevocationList<'_>, second: &CertificateRevocationList<'_>) -> bool {
    first.issuer().as_raw() == second.issuer().as_raw()
        && scope(first).is_none_or(|limited| Some(limited) == scope(second))
}

/// Returns the extension that limits a list to some of its issuer's certificates.
fn scope<'l>(list: &'l CertificateRevocationList<'_>) -> Option<&'l [u8]> {
    let mut extensions = list.extensions().iter();
    let found = extensions.find(|found| found.oid == OID_X509_EXT_ISSUER_DISTRIBUTION_POINT);
    found.map(|extension| extension.value)
}

fn serials<'l>(list: &'l CertificateRevocationList<'_>) -> BTreeSet<&'l [u8]> {
    let entries = list.iter_revoked_certificates();
    entries.map(|entry| entry.raw_serial()).collect()
}

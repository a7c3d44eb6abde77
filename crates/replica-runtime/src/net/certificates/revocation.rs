//! The certificate revocation list of a CA (RFC 5280, section 5).

use rcgen::{CertificateRevocationListParams, KeyIdMethod, RevokedCertParams, SerialNumber};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use time::OffsetDateTime;
use x509_parser::pem::{Pem, parse_x509_pem};
use x509_parser::prelude::X509Certificate;

use super::{Authority, BACKDATED, CertificateError, cannot, create, paths, read};

/// When each certificate was revoked, by its serial number.
type Revoked = BTreeMap<Vec<u8>, OffsetDateTime>;

/// Adds a certificate to the revocation list of the CA in `directory`, and returns the list's path.
///
/// The list stays valid as long as the CA does.
///
/// # Errors
/// Fails if a file cannot be read or written, or if another CA issued the certificate or the
/// existing list. The list is then unchanged.
pub fn revoke(directory: &Path, certificate: &Path) -> Result<PathBuf, CertificateError> {
    write_list(directory, Some(certificate))
}

/// Creates an empty revocation list for the CA in `directory`, and returns the list's path. An
/// existing list keeps its entries.
///
/// # Errors
/// Fails in the same cases as [`revoke`].
pub fn make_revocation_list(directory: &Path) -> Result<PathBuf, CertificateError> {
    write_list(directory, None)
}

fn write_list(directory: &Path, added: Option<&Path>) -> Result<PathBuf, CertificateError> {
    let own = paths(directory, "ca").certificate;
    let list = directory.join("revoked.pem");
    let pem = open(&own, |pem| Some(pem.clone()))?;
    let authority = pem.parse_x509().map_err(|_| foreign(&own, "certificate"))?;
    let serial = added.map(|path| open(path, |pem| serial(pem, &authority)));
    let serial = serial.transpose()?;
    let mut revoked = if list.exists() {
        all_listed(&read(&list)?, &authority).ok_or_else(|| foreign(&list, "revocation list"))?
    } else {
        Revoked::new()
    };
    let now = OffsetDateTime::now_utc() - BACKDATED;
    if let Some(serial) = serial {
        revoked.entry(serial).or_insert(now);
    }
    let entry = |(serial, revocation_time)| RevokedCertParams {
        serial_number: SerialNumber::from(serial),
        revocation_time,
        reason_code: None,
        invalidity_date: None,
    };
    let params = CertificateRevocationListParams {
        this_update: now,
        next_update: authority.validity().not_after.to_datetime(),
        crl_number: SerialNumber::from(revoked.len() as u64),
        issuing_distribution_point: None,
        revoked_certs: revoked.into_iter().map(entry).collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let text = params
        .signed_by(&Authority::load(directory)?.issuer)?
        .pem()?;
    replace(&list, &text)?;
    Ok(list)
}

/// Reads a PEM file and extracts a value. If there is none, reports that the file is not a
/// certificate of this CA.
fn open<T>(path: &Path, find: impl FnOnce(&Pem) -> Option<T>) -> Result<T, CertificateError> {
    let text = read(path)?;
    let pem = parse_x509_pem(text.as_bytes()).ok();
    let found = pem.and_then(|(_, pem)| find(&pem));
    found.ok_or_else(|| foreign(path, "certificate"))
}

fn foreign(path: &Path, what: &'static str) -> CertificateError {
    let path = path.to_owned();
    CertificateError::Foreign { path, what }
}

/// Returns the serial number of a certificate, if the CA issued it.
fn serial(pem: &Pem, authority: &X509Certificate<'_>) -> Option<Vec<u8>> {
    let certificate = pem.parse_x509().ok().filter(|found| !found.is_ca())?;
    let signed = certificate.verify_signature(Some(authority.public_key()));
    signed.ok().map(|()| certificate.raw_serial().to_vec())
}

/// Returns the entries of all lists in a PEM text, if it has any and the authority has signed each.
fn all_listed(text: &str, authority: &X509Certificate<'_>) -> Option<Revoked> {
    let mut all = None;
    for pem in Pem::iter_from_buffer(text.as_bytes()) {
        let entries = listed(&pem.ok()?, authority)?;
        all.get_or_insert_with(Revoked::new).extend(entries);
    }
    all
}

/// Returns the entries of a revocation list, if the CA signed it.
fn listed(pem: &Pem, authority: &X509Certificate<'_>) -> Option<Revoked> {
    let (_, list) = x509_parser::parse_x509_crl(&pem.contents).ok()?;
    list.verify_signature(authority.public_key()).ok()?;
    let entries = list.iter_revoked_certificates();
    let entries = entries.map(|e| (e.raw_serial().to_vec(), e.revocation_date.to_datetime()));
    Some(entries.collect())
}

/// Replaces a file atomically.
fn replace(path: &Path, text: &str) -> Result<(), CertificateError> {
    let new = path.with_extension("new");
    // An interrupted attempt may have left this file.
    let _none = fs::remove_file(&new);
    let replaced = create(&new, text, false).and_then(|()| fs::rename(&new, path));
    replaced.map_err(cannot("write", path))
}

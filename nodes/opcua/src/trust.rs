//! Decides whether the certificate of a server is trusted, by the files in the folder `trusted`. All functions block.

use std::{fs, path::Path, time::Duration};

use kailash_core::{Error, Result, exec::Timestamp};
use opcua_types::ByteString;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use webpki::{
    ALL_VERIFICATION_ALGS, CertRevocationList, EndEntityCert, Error as PathError, KeyUsage,
    OwnedCertRevocationList, RevocationOptionsBuilder, UnknownStatusPolicy, anchor_from_trusted_cert,
};
use x509_cert::{
    Certificate,
    der::Decode,
    ext::pkix::{BasicConstraints, SubjectAltName, name::GeneralName},
};

use crate::chain::split_chain;

/// The content of the folder `trusted`.
#[derive(Default)]
pub(crate) struct TrustList {
    servers: Vec<Vec<u8>>,
    authorities: Vec<CertificateDer<'static>>,
    revocations: Vec<CertRevocationList<'static>>,
}

impl TrustList {
    pub(crate) fn read(folder: &Path) -> Result<Self> {
        let mut list = Self::default();
        for entry in fs::read_dir(folder).map_err(|error| Error::io(folder, error))? {
            let file = entry.map_err(|error| Error::io(folder, error))?.path();
            let content = fs::read(&file).unwrap_or_default();
            if file.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("crl")) {
                list.add_revocations(&file, &content)?;
            } else {
                list.add_certificates(der_elements(&content, "CERTIFICATE"));
            }
        }
        Ok(list)
    }

    /// The issuers that follow a server's certificate in its file are not trusted through it.
    fn add_certificates(&mut self, mut certificates: Vec<Vec<u8>>) {
        let Some(first) = certificates.first() else { return };
        self.servers.push(first.clone());
        if is_authority(first) {
            certificates.retain(|certificate| is_authority(certificate));
            self.authorities.extend(certificates.into_iter().map(CertificateDer::from));
        }
    }

    /// A list that is passed over would leave a revoked certificate trusted.
    fn add_revocations(&mut self, file: &Path, content: &[u8]) -> Result<()> {
        let unreadable = || {
            let message = format!("{} is not a revocation list of version 2 in DER or PEM", file.display());
            Error::invalid("opcua.certificate", message).with_hint("export it again, or remove it")
        };
        let lists = der_elements(content, "X509 CRL");
        if lists.is_empty() {
            return Err(unreadable());
        }
        for list in lists {
            self.revocations.push(OwnedCertRevocationList::from_der(&list).map_err(|_| unreadable())?.into());
        }
        Ok(())
    }

    /// Checks the `chain` of the server at `host`. The error says why no trusted authority vouches for it, if there is
    /// one that could.
    pub(crate) fn check(&self, chain: &[u8], host: &str, now: Timestamp) -> Result<(), Option<String>> {
        let chain: Vec<_> = split_chain(chain).into_iter().map(CertificateDer::from).collect();
        let (own, issuers) = chain.split_first().ok_or(None)?;
        if self.servers.iter().any(|server| server == own.as_ref()) {
            return Ok(());
        }
        if self.authorities.is_empty() {
            return Err(None);
        }

        self.check_path(own, issuers, host, now).map_err(|error| {
            Some(match error {
                PathError::UnknownIssuer => "no trusted CA has issued it".to_owned(),
                PathError::CertExpired { .. } => "it or its issuer has expired".to_owned(),
                PathError::CertNotValidYet { .. } => "it or its issuer is not valid yet".to_owned(),
                PathError::CertRevoked => "it or its issuer is revoked".to_owned(),
                PathError::CertNotValidForName(_) => format!("it does not name `{host}`"),
                other => format!("its check against the trusted CAs fails with {other}"),
            })
        })
    }

    fn check_path(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        host: &str,
        now: Timestamp,
    ) -> Result<(), PathError> {
        let anchors: Vec<_> =
            self.authorities.iter().filter_map(|ca| anchor_from_trusted_cert(ca).ok()).collect();
        let lists: Vec<_> = self.revocations.iter().collect();
        let revocation = RevocationOptionsBuilder::new(&lists).ok();
        let revocation =
            revocation.map(|options| options.with_status_policy(UnknownStatusPolicy::Allow).build());
        let time = UnixTime::since_unix_epoch(Duration::from_micros(now.unix_micros().max(0) as u64));

        let own = EndEntityCert::try_from(own)?;
        own.verify_for_usage(
            ALL_VERIFICATION_ALGS,
            &anchors,
            issuers,
            time,
            KeyUsage::server_auth(),
            revocation,
            None,
        )?;

        // Otherwise each machine with a certificate of the same CA could pose as any other.
        let name = ServerName::try_from(host.trim_matches(['[', ']']))
            .map_err(|_| PathError::UnsupportedNameType)?;
        own.verify_is_valid_for_subject_name(&name)
    }
}

/// Many servers mark their own certificate as a CA. Its application URI gives it away, and it vouches for no other.
fn is_authority(content: &[u8]) -> bool {
    let Ok(certificate) = Certificate::from_der(content) else { return false };
    let constraints = certificate.tbs_certificate().get_extension::<BasicConstraints>();
    matches!(constraints, Ok(Some((_, BasicConstraints { ca: true, .. }))))
        && application_uri(content).is_none()
}

pub(crate) fn application_uri(content: &[u8]) -> Option<String> {
    let certificate = Certificate::from_der(content).ok()?;
    let (_, SubjectAltName(names)) = certificate.tbs_certificate().get_extension().ok()??;
    names.into_iter().find_map(|name| match name {
        GeneralName::UniformResourceIdentifier(uri) => Some(uri.to_string()),
        _ => None,
    })
}

/// Reads the sections of PEM with this `label` and any text around them, or else elements of DER in a row.
pub(crate) fn der_elements(content: &[u8], label: &str) -> Vec<Vec<u8>> {
    let text = String::from_utf8_lossy(content);
    let begin = format!("-----BEGIN {label}-----");
    if !text.contains(&begin) {
        return split_chain(content).into_iter().map(<[u8]>::to_vec).collect();
    }

    let sections = text.split(&begin).skip(1).filter_map(|section| section.split('-').next());
    let decoded = sections.filter_map(|base64| ByteString::from_base64_ignore_whitespace(base64.to_owned()));
    decoded.map(|element| element.as_ref().to_vec()).collect()
}

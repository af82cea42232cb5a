//! The files of TLS, in PEM: what they hold, and when they were changed.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::SystemTime,
};

use kailash_core::{Error, Result};
use tokio_rustls::rustls::{
    RootCertStore,
    crypto::CryptoProvider,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    sign::CertifiedKey,
};

use super::expiry::Expiry;
use crate::host::config::Config;

/// The files that a config names.
#[derive(Debug)]
pub(super) struct Files {
    certificates: PathBuf,
    key: PathBuf,
    /// None if peers are spoken to without TLS.
    authority: Option<PathBuf>,
}

/// When each file was changed last.
pub(super) type Changed = [Option<SystemTime>; 3];

impl Files {
    /// None if the host has no certificate.
    pub(super) fn of(config: &Config) -> Option<Self> {
        let (certificates, key) =
            config.identity.tls.certificates.clone().zip(config.identity.tls.key.clone())?;
        Some(Self { certificates, key, authority: config.cluster.tls.authority.clone() })
    }

    pub(super) fn changed(&self) -> Changed {
        [Some(&self.certificates), Some(&self.key), self.authority.as_ref()]
            .map(|file| fs::metadata(file?).and_then(|file| file.modified()).ok())
    }

    /// The host's certificate with its key.
    ///
    /// # Errors
    /// A file that cannot be read; kind `Invalid`, code `tls.files`, for one that holds no certificate or key, or a key
    /// of another certificate.
    pub(super) fn own(&self, provider: &CryptoProvider) -> Result<Arc<CertifiedKey>> {
        let certificates = certificates(&self.certificates, "identity.tls.certificates")?;
        let key =
            PrivateKeyDer::from_pem_slice(&content(&self.key, "identity.tls.key")?).map_err(|error| {
                wrong(&self.key, format!("the file holds no private key: {error}")).with_hint("PEM is wanted")
            })?;
        if is_open(&self.key) {
            tracing::warn!(file = %self.key.display(), "others on this machine can read the private key");
        }
        let key = CertifiedKey::from_der(certificates, key, provider);
        key.map(Arc::new).map_err(|error| {
            wrong(&self.key, error.to_string())
                .with_hint("is it the key of the first certificate in the other file?")
        })
    }

    /// When the host's certificates and the cluster's authority expire.
    pub(super) fn expiries(&self, own: &CertifiedKey) -> Result<Vec<Expiry>> {
        let mut expiries = Vec::from_iter(Expiry::of("identity.tls.certificates", &own.cert));
        if let Some(file) = &self.authority {
            let setting = "cluster.tls.authority";
            expiries.extend(Expiry::of(setting, &certificates(file, setting)?));
        }
        Ok(expiries)
    }

    /// Who signs the certificates of a cluster's members, if the config says so.
    ///
    /// # Errors
    /// A file that cannot be read; kind `Invalid`, code `tls.files`, for one that holds no certificate.
    pub(super) fn authority(&self) -> Result<Option<RootCertStore>> {
        let Some(file) = &self.authority else { return Ok(None) };
        let mut authority = RootCertStore::empty();
        for certificate in certificates(file, "cluster.tls.authority")? {
            authority.add(certificate).map_err(|error| wrong(file, error.to_string()))?;
        }
        Ok(Some(authority))
    }
}

/// The certificates in `file`, which `setting` names: one at least.
fn certificates(file: &Path, setting: &str) -> Result<Vec<CertificateDer<'static>>> {
    let certificates =
        CertificateDer::pem_slice_iter(&content(file, setting)?).collect::<Result<Vec<_>, _>>();
    let certificates = certificates.map_err(|error| wrong(file, error.to_string()))?;
    match certificates.is_empty() {
        false => Ok(certificates),
        true => Err(wrong(file, "the file holds no certificate".into()).with_hint("PEM is wanted")),
    }
}

fn content(file: &Path, setting: &str) -> Result<Vec<u8>> {
    fs::read(file).map_err(|error| {
        Error::io(file, error).at(setting).with_hint(
            "a relative path begins where the host was started, and its user must be able to read the file",
        )
    })
}

fn wrong(file: &Path, what: String) -> Error {
    Error::invalid("tls.files", what).at(file.display().to_string())
}

#[cfg(unix)]
fn is_open(file: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt;
    fs::metadata(file).is_ok_and(|file| file.permissions().mode() & 0o007 != 0)
}

#[cfg(not(unix))]
fn is_open(_: &Path) -> bool {
    false
}

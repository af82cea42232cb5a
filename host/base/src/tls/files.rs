//! Reads the PEM files for TLS, and their modification times.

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

use super::expiry::CertificateExpiry;
use crate::config::Config;

/// The paths of the configured TLS files.
#[derive(Debug)]
pub(super) struct TlsFiles {
    certificates: PathBuf,
    key: PathBuf,
    /// `None` if peer connections do not use TLS.
    authority: Option<PathBuf>,
}

/// The modification time of each file.
pub(super) type ModificationTimes = [Option<SystemTime>; 3];

impl TlsFiles {
    /// Returns `None` if the host has no certificate.
    pub(super) fn from_config(config: &Config) -> Option<Self> {
        let (certificates, key) =
            config.identity.tls.certificates.clone().zip(config.identity.tls.key.clone())?;
        Some(Self { certificates, key, authority: config.cluster.tls.authority.clone() })
    }

    pub(super) fn modified(&self) -> ModificationTimes {
        [Some(&self.certificates), Some(&self.key), self.authority.as_ref()]
            .map(|file| fs::metadata(file?).and_then(|file| file.modified()).ok())
    }

    /// Loads the host's certificate with its key.
    ///
    /// # Errors
    /// A file that cannot be read; kind `Invalid`, code `tls.files`, for a file without a certificate or key, or a key
    /// of another certificate.
    pub(super) fn load_certified_key(&self, provider: &CryptoProvider) -> Result<Arc<CertifiedKey>> {
        let certificates = read_certificates(&self.certificates, "identity.tls.certificates")?;
        let key =
            PrivateKeyDer::from_pem_slice(&read_file(&self.key, "identity.tls.key")?).map_err(|error| {
                invalid_file(&self.key, format!("the file holds no private key: {error}"))
                    .with_hint("use the PEM format")
            })?;
        if is_world_accessible(&self.key) {
            tracing::warn!(
                target: "kailash::host::tls::files",
                file = %self.key.display(),
                "other users on this machine can read the private key"
            );
        }
        let key = CertifiedKey::from_der(certificates, key, provider);
        key.map(Arc::new).map_err(|error| {
            invalid_file(&self.key, error.to_string())
                .with_hint("use the key of the first certificate in `identity.tls.certificates`")
        })
    }

    /// Returns the expiry of the host's certificates and of the cluster's authority.
    pub(super) fn expiries(&self, key: &CertifiedKey) -> Result<Vec<CertificateExpiry>> {
        let mut expiries =
            Vec::from_iter(CertificateExpiry::earliest("identity.tls.certificates", &key.cert));
        if let Some(file) = &self.authority {
            let setting = "cluster.tls.authority";
            expiries.extend(CertificateExpiry::earliest(setting, &read_certificates(file, setting)?));
        }
        Ok(expiries)
    }

    /// Loads the authority that signs the certificates of the cluster members, if one is configured.
    ///
    /// # Errors
    /// A file that cannot be read; kind `Invalid`, code `tls.files`, for a file without a certificate.
    pub(super) fn load_authority(&self) -> Result<Option<RootCertStore>> {
        let Some(file) = &self.authority else { return Ok(None) };
        let mut authority = RootCertStore::empty();
        for certificate in read_certificates(file, "cluster.tls.authority")? {
            authority.add(certificate).map_err(|error| invalid_file(file, error.to_string()))?;
        }
        Ok(Some(authority))
    }
}

/// Reads the certificates in `file`, which `setting` names. Fails if there is none.
fn read_certificates(file: &Path, setting: &str) -> Result<Vec<CertificateDer<'static>>> {
    let certificates =
        CertificateDer::pem_slice_iter(&read_file(file, setting)?).collect::<Result<Vec<_>, _>>();
    let certificates = certificates.map_err(|error| invalid_file(file, error.to_string()))?;
    match certificates.is_empty() {
        false => Ok(certificates),
        true => {
            Err(invalid_file(file, "the file holds no certificate".into()).with_hint("use the PEM format"))
        }
    }
}

fn read_file(file: &Path, setting: &str) -> Result<Vec<u8>> {
    fs::read(file).map_err(|error| {
        Error::io(file, error).at(setting).with_hint(
            "a relative path starts at the host's working directory, and the host's user needs read access",
        )
    })
}

fn invalid_file(file: &Path, message: String) -> Error {
    Error::invalid("tls.files", message).at(file.display().to_string())
}

#[cfg(unix)]
fn is_world_accessible(file: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt;
    fs::metadata(file).is_ok_and(|file| file.permissions().mode() & 0o007 != 0)
}

#[cfg(not(unix))]
fn is_world_accessible(_: &Path) -> bool {
    false
}

//! The certificate with which a node proves its identity to a server.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use kailash_core::{Error, Result, node::Setup, validate::Issue};
use tokio_rustls::rustls::{
    ClientConfig, InconsistentKeys,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    sign::{CertifiedKey, SingleCertAndKey},
};

use crate::policy::NodePolicy;

const CODE: &str = "tls.files";

/// The files that `cert_file` and `key_file` name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct CertificateFiles {
    chain: PathBuf,
    key: PathBuf,
}

/// The content of [`CertificateFiles`].
pub struct ClientCertificate {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    key_file: PathBuf,
}

impl CertificateFiles {
    /// Returns `None` without a `cert_file`. Without a `key_file`, the key is in `cert_file`.
    #[must_use]
    pub fn new(cert_file: Option<PathBuf>, key_file: Option<PathBuf>) -> Option<Self> {
        cert_file.map(|chain| Self { key: key_file.unwrap_or_else(|| chain.clone()), chain })
    }

    /// Reports a `key_file` without a `cert_file`.
    pub fn validate(setup: &mut Setup<'_>) {
        let is_set = |key: &str| setup.config.get(key).is_some_and(|file| !file.is_null());
        if is_set("key_file") && !is_set("cert_file") {
            setup.issues.push(Issue::error(CODE, "`key_file` requires `cert_file`").at("config.key_file"));
        }
    }

    /// Reads the files. Blocks.
    ///
    /// # Errors
    /// The errors of `policy`; an I/O error; kind `Invalid`, code `tls.files`.
    pub fn read(&self, policy: &NodePolicy) -> Result<ClientCertificate> {
        let read = |file: &Path| {
            policy.check_use(file)?;
            std::fs::read(file).map_err(|error| Error::io(file, error))
        };
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read(&self.chain)?).collect();
        let chain = chain.ok().filter(|chain| !chain.is_empty()).ok_or_else(|| {
            invalid(&self.chain, "the file contains no PEM certificate")
                .with_hint("convert a PKCS #12 file with `openssl pkcs12 -nodes -in FILE`")
        })?;
        // The parser's error may quote the key.
        let key = PrivateKeyDer::from_pem_slice(&read(&self.key)?).map_err(|_| {
            invalid(&self.key, "the file contains no PEM private key without a passphrase")
                .with_hint("name the key in `key_file`; remove a passphrase with `openssl pkey -in FILE`")
        })?;
        Ok(ClientCertificate { chain, key, key_file: self.key.clone() })
    }
}

impl ClientCertificate {
    /// Returns a hash that changes with the certificates and the key.
    #[must_use]
    pub fn fingerprint(&self) -> blake3::Hash {
        let mut hasher = blake3::Hasher::new();
        for certificate in &self.chain {
            hasher.update(certificate);
        }
        hasher.update(self.key.secret_der()).finalize()
    }

    /// Makes `config` present this certificate to a server that asks for one.
    ///
    /// # Errors
    /// Kind `Invalid`, code `tls.files`, for a key that is unsupported or belongs to another certificate.
    pub fn add_to(self, config: &mut ClientConfig) -> Result<()> {
        let key = config.crypto_provider().key_provider.load_private_key(self.key).map_err(|_| {
            invalid(&self.key_file, "the private key is of an unsupported type")
                .with_hint("use ECDSA, Ed25519, or RSA with at least 2048 bits")
        })?;
        let certified = CertifiedKey::new(self.chain, key);
        // The server judges all else: rustls cannot parse X.509 version 1, which `openssl x509 -req` may write.
        if certified.keys_match() == Err(InconsistentKeys::KeyMismatch.into()) {
            return Err(invalid(
                &self.key_file,
                "the key does not belong to the first certificate in `cert_file`",
            ));
        }
        config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(certified));
        Ok(())
    }
}

fn invalid(file: &Path, message: &str) -> Error {
    Error::invalid(CODE, message).at(file.display().to_string())
}

/// Returns a hint if `cause`, the text of a TLS error, is a refusal by the server.
#[must_use]
pub fn refusal_hint(cause: &str) -> Option<&'static str> {
    cause.contains("received fatal alert").then_some(
        "if the server requires a client certificate, set `cert_file` and `key_file` to one that it trusts",
    )
}

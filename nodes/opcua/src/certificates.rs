//! The folder `certificates`: the node's own certificate and key, and the servers that it trusts. All functions block.

use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
};

use kailash_core::{Error, Result, exec::Timestamp};
use kailash_nodes_kit::atomic::AtomicFile;
use opcua_crypto::{CertificateStore, PrivateKey, X509, X509Data};
use opcua_types::constants::MAX_CERTIFICATE_LENGTH;
use tempfile::TempDir;

use crate::{
    chain::server_certificate,
    config::Server,
    trust::{TrustList, application_uri, der_elements},
};

pub(crate) const OWN_CERTIFICATE: &str = "own.der";
const OWN_KEY: &str = "own.key";
const MAX_REJECTED: usize = 100;
const KEY_BITS: u32 = 2048;
/// A gateway runs unattended, and a new certificate must be trusted again on each machine.
const VALID_DAYS: u32 = 20 * 365;

/// What async-opcua needs to open a secure session with a server that is known to be trusted.
pub(crate) struct Credentials {
    pub(crate) store: CertificateStore,
    pub(crate) key: PrivateKey,
    /// A server compares it with the certificate.
    pub(crate) application_uri: String,
    /// The store knows a trusted certificate only under a name of its own, and so gets an empty list to fill.
    pub(crate) scratch: TempDir,
}

/// Returns the credentials in `folder`, which it creates, if the server's `chain` of certificates is trusted.
pub(crate) fn credentials(
    server: &Server,
    folder: &Path,
    chain: &[u8],
    now: Timestamp,
) -> Result<Credentials> {
    let presented = server_certificate(chain).ok_or_else(|| {
        server
            .unavailable("opcua.security", "has a certificate that is not valid X.509")
            .with_hint("create a new certificate on the machine")
    })?;
    let trusted = created_folder(folder, "trusted")?;
    let folder = std::path::absolute(folder).map_err(|error| Error::io(folder, error))?;
    let key_file = folder.join(OWN_KEY);
    let OwnIdentity { certificate, key, application_uri } =
        own_identity(&folder.join(OWN_CERTIFICATE), &key_file)?;
    if let Err(reason) = TrustList::read(&trusted)?.check(chain, &server.address.host, now) {
        return Err(reject(server, &trusted, &presented, reason));
    }

    // The store reads no chain, so it gets a file without the issuers.
    let scratch = TempDir::new().map_err(|error| Error::io(&std::env::temp_dir(), error))?;
    let certificate_file = scratch.path().join(OWN_CERTIFICATE);
    fs::write(&certificate_file, certificate).map_err(|error| Error::io(&certificate_file, error))?;
    let (mut store, ..) = CertificateStore::new_with_x509_data(
        scratch.path(),
        false,
        Some(&certificate_file),
        Some(&key_file),
        None::<X509Data>,
    );
    store.set_trust_unknown_certs(true);
    // The trust list has decided.
    store.set_skip_verify_certs(true);
    Ok(Credentials { store, key, application_uri, scratch })
}

/// Saves a certificate that is not trusted, and returns its error.
fn reject(server: &Server, trusted: &Path, presented: &X509, reason: Option<String>) -> Error {
    let content = presented.as_byte_string();
    let thumbprint = presented.thumbprint().as_hex_string();
    let rejected = created_folder(trusted.parent().unwrap_or(trusted), "rejected");
    // An untrusted peer must not fill the disk.
    let has_room = |folder: &PathBuf| fs::read_dir(folder).is_ok_and(|files| files.count() < MAX_REJECTED);
    let rejected = rejected.ok().filter(|folder| content.len() <= MAX_CERTIFICATE_LENGTH && has_room(folder));
    let saved = rejected.and_then(|folder| {
        let file = folder.join(format!("{thumbprint}.der"));
        write_new(AtomicFile::create, &file, content.as_ref()).ok().map(|()| file)
    });
    let hint = match saved {
        Some(file) => {
            format!("if the machine shows that thumbprint, move {} to {}", file.display(), trusted.display())
        }
        None => format!("export it from the machine, and put it into {}", trusted.display()),
    };
    let mut problem =
        format!("has a certificate that is not trusted, with the SHA-1 thumbprint {thumbprint}");
    if let Some(reason) = reason {
        problem += &format!(": {reason}");
    }
    server.unavailable("opcua.untrusted", problem).with_hint(hint)
}

struct OwnIdentity {
    /// In DER, without its issuers.
    certificate: Vec<u8>,
    key: PrivateKey,
    application_uri: String,
}

/// Creates what is missing; of two nodes that do so, one wins.
fn own_identity(certificate_file: &Path, key_file: &Path) -> Result<OwnIdentity> {
    let invalid = |file: &Path, problem: &str| {
        Error::invalid("opcua.certificate", format!("{} {problem}", file.display()))
            .with_hint(format!("to get new ones, remove {OWN_CERTIFICATE} and {OWN_KEY}"))
    };
    let read = |file: &Path| fs::read(file).map_err(|error| Error::io(file, error));
    if !certificate_file.exists() && !key_file.exists() {
        let key = new_key().ok_or_else(|| Error::internal("cannot generate an RSA key"))?;
        write_new(AtomicFile::private, key_file, key.as_bytes())?;
    }
    let key = PrivateKey::from_pem(&read(key_file)?)
        .map_err(|_| invalid(key_file, "is not an RSA key in PEM without a password"))?;
    if !certificate_file.exists() {
        let certificate = X509::from_pkey(&key, &own_subject()).map_err(Error::internal)?;
        write_new(AtomicFile::create, certificate_file, certificate.as_byte_string().as_ref())?;
    }

    let certificate =
        der_elements(&read(certificate_file)?, "CERTIFICATE").into_iter().next().unwrap_or_default();
    let application_uri = application_uri(&certificate)
        .ok_or_else(|| invalid(certificate_file, "is not a certificate with a URI among its names"))?;
    Ok(OwnIdentity { certificate, key, application_uri })
}

fn new_key() -> Option<String> {
    let key = PrivateKey::new(KEY_BITS).ok()?.to_der().ok()?;
    Some(key.to_pem("PRIVATE KEY", Default::default()).ok()?.to_string())
}

fn own_subject() -> X509Data {
    let host = X509Data::computer_hostnames().concat();
    let host = host.replace(|letter: char| !letter.is_ascii_alphanumeric() && letter != '.', "-");
    X509Data {
        key_size: KEY_BITS,
        common_name: format!("Kailash@{host}"),
        organization: "Kailash".to_owned(),
        organizational_unit: String::new(),
        country: String::new(),
        state: String::new(),
        alt_host_names: X509Data::alt_host_names(
            &format!("urn:{host}:kailash"),
            Some(vec![host]),
            false,
            false,
            false,
        ),
        certificate_duration_days: VALID_DAYS,
    }
}

fn created_folder(parent: &Path, name: &str) -> Result<PathBuf> {
    let folder = parent.join(name);
    fs::create_dir_all(&folder).map_err(|error| Error::io(&folder, error))?;
    Ok(folder)
}

/// Leaves an existing file as it is.
fn write_new(create: fn(&Path) -> Result<AtomicFile>, path: &Path, content: &[u8]) -> Result<()> {
    let mut file = create(path)?;
    file.write_all(content).map_err(|error| Error::io(path, error))?;
    file.commit_if(false).map(drop)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use opcua_types::ByteString;

    use super::*;

    #[test]
    fn own_certificate_is_kept_and_can_be_trusted_as_windows_exports_it() {
        let folder = tempfile::tempdir().unwrap();
        let [certificate_file, key_file] = [OWN_CERTIFICATE, OWN_KEY].map(|name| folder.path().join(name));
        let uri = own_identity(&certificate_file, &key_file).unwrap().application_uri;
        let der = fs::read(&certificate_file).unwrap();
        assert_eq!(own_identity(&certificate_file, &key_file).unwrap().application_uri, uri);
        assert_eq!(fs::read(&certificate_file).unwrap(), der);
        assert_eq!(fs::metadata(&key_file).unwrap().permissions().mode() & 0o777, 0o600);

        let text = ByteString::from(&der).as_base64();
        let lines: Vec<_> = text.as_bytes().chunks(76).map(String::from_utf8_lossy).collect();
        let exported = format!(
            "\u{feff}subject=oven\r\n-----BEGIN CERTIFICATE-----\r\n{}\r\n-----END CERTIFICATE-----\r\n",
            lines.join("\r\n")
        );
        assert_eq!(der_elements(exported.as_bytes(), "CERTIFICATE"), [der]);
    }
}

//! The identity of a host: its persistent id, its TLS certificate and its cluster token.

use std::{
    io::{self, Read},
    path::Path,
};

use kailash_core::{Error, Result};

use crate::{
    cluster_token::check_cluster_token,
    config::{Config, ID_FILE, validate_id},
    files::open_regular,
    keys::prepare_folder,
    tls::Tls,
    unusable_files::UnusableFiles,
};

/// The id and the credentials of a host.
#[derive(Clone)]
pub struct Identity {
    /// The host's id: up to 64 letters, digits, `-`, `_` and `.`.
    pub id: String,
    /// The secret that the hosts of a cluster share.
    pub cluster_token: Option<String>,
    /// The TLS certificate that authenticates the host.
    pub tls: Option<Tls>,
}

impl Identity {
    /// Loads the identity from `config`. If the config sets no id, uses the one in the data folder or creates one
    /// there. Blocks.
    ///
    /// # Errors
    /// An id with invalid characters, a missing secret, invalid TLS files, or a folder that cannot be written.
    #[doc(hidden)]
    pub fn open(config: &Config, unusable: &UnusableFiles) -> Result<Self> {
        check_cluster_token(config)?;
        prepare_folder(&config.host.data)?;
        let id = match &config.identity.id {
            Some(id) => validate_id(id).map_err(|error| error.at("identity.id"))?,
            None => load_or_create_id(&config.host.data.join(ID_FILE), unusable)?,
        };
        let token = config.identity.cluster_token.as_ref();
        let cluster_token = token.map(|secret| secret.read_blocking("config.secret")).transpose()?;
        let tls = Tls::open(config)?;
        Ok(Self { id, cluster_token, tls })
    }
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Identity").field("id", &self.id).finish_non_exhaustive()
    }
}

/// Checks the id in the config, or else the stored one. Blocks.
pub fn check(config: &Config) -> Result<()> {
    match &config.identity.id {
        Some(id) => validate_id(id).map(drop).map_err(|error| error.at("identity.id")),
        None => load_id(&config.host.data.join(ID_FILE)).map(drop),
    }
}

/// Reads the id from the file. Returns `None` if the file does not exist.
fn load_id(path: &Path) -> Result<Option<String>> {
    match open_regular(path).and_then(|file| io::read_to_string(file.take(1024))) {
        Ok(id) => validate_id(id.trim()).map(Some).map_err(|error| error.at(path.display().to_string())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::io(path, error)),
    }
}

/// Loads the id or creates one. A damaged id is replaced, because it is only a name: the cluster member id is stored in
/// `cluster/`.
fn load_or_create_id(path: &Path, unusable: &UnusableFiles) -> Result<String> {
    match load_id(path) {
        Ok(Some(id)) => return Ok(id),
        Ok(None) => {}
        Err(error) => unusable.rename_and_report(path, error),
    }
    let id = format!("host-{}", crate::files::random_hex::<8>()?);
    if let Err(error) = crate::files::write_atomically(path, id.as_bytes()) {
        unusable.report(path, "the host gets another id at its next start", error);
    }
    Ok(id)
}

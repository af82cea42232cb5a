//! Who a host is: an id that it keeps, its certificate, and the secret of its cluster.

use std::{
    io::{self, Read},
    path::Path,
};

use kailash_core::{Error, Result};

use super::{
    Tls, check_cluster_token,
    config::Config,
    keys::prepare_folder,
    unusable::{UnusableFiles, open_regular},
};

/// The file of the id in the data folder.
const FILE: &str = "host-id";

/// Who a host is.
#[derive(Clone)]
pub struct Identity {
    /// The host's id: up to 64 letters, digits, `-`, `_` and `.`.
    pub id: String,
    /// The secret that the hosts of a cluster share.
    pub cluster_token: Option<String>,
    /// The certificate by which it proves who it is.
    pub tls: Option<Tls>,
}

impl Identity {
    /// The identity that `config` says, with an id made and kept in the data folder if it says none. Blocks.
    ///
    /// # Errors
    /// An id with other signs, a missing secret, files of TLS that do not fit, a folder that cannot be written.
    pub(super) fn open(config: &Config, unusable: &UnusableFiles) -> Result<Self> {
        check_cluster_token(config)?;
        prepare_folder(&config.host.data)?;
        let id = match &config.identity.id {
            Some(id) => valid(id).map_err(|error| error.at("identity.id"))?,
            None => stored_or_new(&config.host.data.join(FILE), unusable)?,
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
pub(super) fn check(config: &Config) -> Result<()> {
    match &config.identity.id {
        Some(id) => valid(id).map(drop).map_err(|error| error.at("identity.id")),
        None => stored(&config.host.data.join(FILE)).map(drop),
    }
}

fn valid(id: &str) -> Result<String> {
    let good = |sign: char| sign.is_ascii_alphanumeric() || matches!(sign, '-' | '_' | '.');
    if id.is_empty() || id.len() > 64 || !id.chars().all(good) {
        return Err(Error::invalid("host.id", "a host's id has 1 to 64 letters, digits, `-`, `_` and `.`"));
    }
    Ok(id.to_owned())
}

/// The id in the file; none if there is no file.
fn stored(path: &Path) -> Result<Option<String>> {
    match open_regular(path).and_then(|file| io::read_to_string(file.take(1024))) {
        Ok(id) => valid(id.trim()).map(Some).map_err(|error| error.at(path.display().to_string())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::io(path, error)),
    }
}

/// A damaged id is replaced: it is only a name. A member of a cluster has its number in `cluster/`.
fn stored_or_new(path: &Path, unusable: &UnusableFiles) -> Result<String> {
    match stored(path) {
        Ok(Some(id)) => return Ok(id),
        Ok(None) => {}
        Err(error) => unusable.rename_and_report(path, error),
    }
    let id = format!("host-{}", super::random_hex::<8>()?);
    if let Err(error) = super::whole_file(path, id.as_bytes()) {
        unusable.report(path, "the host gets another id at its next start", error);
    }
    Ok(id)
}

//! The enrolment of a device, and the file that holds its hub and its key.

use std::{
    io,
    path::{Path, PathBuf},
};

use kailash_core::{Error, ErrorKind, Result, Retry, Text};
use kailash_host_base::{
    config::{DeviceKey, Endpoint},
    files::{open_regular, private_folder, write_atomically},
};
use serde::{Deserialize, Serialize};

use super::{FOLDER, client::HubClient};
use crate::uplink::{DeviceCredentials, Enrolment};

const FILE: &str = "credentials.json";

#[derive(Serialize, Deserialize)]
struct CredentialsFile {
    hub: Endpoint,
    #[serde(flatten)]
    credentials: DeviceCredentials,
}

/// Exchanges a one-time `code` for a key at the hub, and stores both in the data folder `data`, readable only by its
/// owner. A device that is running uses them from its next sync on. With `ca_file`, no other server is trusted.
///
/// # Errors
/// Code `hub.unreachable`; kind `Denied`, code `hub.denied`, for a wrong, used or expired code; a storage failure.
pub async fn enrol(
    data: &Path,
    hub: &Endpoint,
    code: &str,
    ca_file: Option<&Path>,
) -> Result<DeviceCredentials> {
    let folder = data.join(FOLDER);
    // The code is valid once, so a folder that cannot be written must not use it up.
    private_folder(&folder)?;
    tempfile::tempfile_in(&folder).map_err(|error| Error::io(&folder, error))?;
    let client = HubClient::new(hub, ca_file)?;
    let credentials = client.enrol(&Enrolment { code: code.trim().to_owned() }).await?;
    let file = CredentialsFile { hub: hub.clone(), credentials };
    let text = serde_json::to_vec_pretty(&file).map_err(|error| Error::internal(error.to_string()))?;
    write_atomically(&folder.join(FILE), &text)?;
    Ok(file.credentials)
}

fn read(folder: &Path) -> Result<Option<CredentialsFile>> {
    let path = folder.join(FILE);
    match open_regular(&path).map(|file| serde_json::from_reader(io::BufReader::new(file))) {
        Ok(Ok(file)) => Ok(Some(file)),
        // The parser's message could quote the key.
        Ok(Err(_)) => Err(Error::invalid("device.credentials", "the credentials of the device are damaged")
            .at(path.display().to_string())
            .with_hint("enrol the device again with a new code; its results are kept")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::io(&path, error)),
    }
}

/// The way to the hub. The config takes precedence over the file in `folder`.
pub(super) struct HubCredentials {
    pub(super) folder: PathBuf,
    pub(super) cloud_url: Option<Endpoint>,
    pub(super) api_key: Option<DeviceKey>,
    pub(super) ca_file: Option<PathBuf>,
}

impl HubCredentials {
    pub(super) fn has_hub(&self) -> bool {
        self.cloud_url.is_some() || self.folder.join(FILE).exists()
    }

    /// Returns the hub, and the device's name there if it was enrolled.
    pub(super) fn hub_address(&self) -> Option<(Endpoint, Option<Text>)> {
        let (hub, name) =
            read(&self.folder).ok().flatten().map(|file| (file.hub, file.credentials.device)).unzip();
        Some((self.cloud_url.clone().or(hub)?, name))
    }

    /// Returns what tells this device from a copy of it: the name that it was enrolled with, or else a hash of its key.
    pub(super) fn identity(&self) -> Option<Text> {
        match &self.api_key {
            Some(key) => Some(blake3::hash(key.read().ok()?.as_bytes()).to_hex()[..16].into()),
            None => Some(read(&self.folder).ok()??.credentials.device),
        }
    }

    /// Returns the hub and the key. They are read for each sync, because both can change while the device runs. Blocks.
    pub(super) fn hub_and_key(&self) -> Result<(Endpoint, String)> {
        let is_configured = self.cloud_url.is_some() && self.api_key.is_some();
        let file = if is_configured { None } else { read(&self.folder)? };
        let (hub, key) = file.map(|file| (file.hub, file.credentials.key)).unzip();
        let key = self.api_key.as_ref().map(|key| key.read()).transpose()?.or(key);
        match (self.cloud_url.clone().or(hub), key) {
            (Some(hub), Some(key)) => Ok((hub, key)),
            (hub, _) => {
                let message =
                    if hub.is_some() { "the device has no key for its hub" } else { "the device has no hub" };
                Err(Error::new(ErrorKind::Conflict, "device.no_hub", message)
                    .with_retry(Retry::Never)
                    .with_hint("run `kailash edge enrol URL CODE`, or set `cloud_url` and `api_key`"))
            }
        }
    }
}

//! [`Target`]: what runs the hosts, and what all targets share.

use std::{
    fs,
    path::Path,
    process::Child,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use kailash_core::{Error, artifact::ArtifactHash, folders::readable_paths};

use super::{
    image::{CONTAINERFILE, Image},
    plan::Plan,
    secrets::Secrets,
    version::{Files, Version},
};
use crate::{
    client::remote::HostClient,
    local::executor::block_on,
    terminal::{refusal::Refusal, text::shell_word},
};

/// The start of the main file of each target.
pub(super) const HEADER: &str = "# Written by `kailash deploy`";

/// The exit status of a process that was killed, as the kernel does when its memory is exhausted.
pub(super) const KILLED: u64 = 137;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Compose, Kubernetes or systemd.
pub(super) trait Target {
    /// Returns the name and the text of each file. They have no secrets, and the same plan gives the same files.
    fn files(&self, image: &Image) -> Result<Files>;

    /// Checks that the target is reachable, and returns how many hosts it has now.
    fn existing_hosts(&self) -> Result<u16>;

    /// Fails if the hosts could not start, or if something that they need belongs to another application.
    fn check(&self) -> Result<()>;

    /// Returns the secrets that the hosts should have. Creates those that are missing, and leaves the key in its file.
    fn prepare_secrets(&self) -> Result<Secrets>;

    /// Completes a new version while the hosts run on.
    fn stage(&self, _version: &mut Version, _image: &Image) -> Result<()> {
        Ok(())
    }

    /// Makes the first `hosts` hosts run `version`, and restarts those that differ one at a time. Returns when all are ready.
    fn start(&self, version: &Version, hosts: u16, timeout: Duration) -> Result<()>;

    /// Stores `version` where only those can read it who can read the secrets.
    fn record(&self, version: &Version) -> Result<()>;

    fn recorded(&self) -> Result<Option<Version>>;

    /// Returns the files of hosts that have no record, or none if these are lost.
    fn unrecorded_files(&self) -> Result<Files>;

    /// Deletes what only other versions need, such as former secrets.
    fn remove_unused(&self, version: &Version) -> Result<()>;

    /// Returns a host whose last process was killed.
    fn host_out_of_memory(&self) -> Result<Option<String>>;

    /// Connects to the first host.
    fn connect(&self) -> Result<Connection>;

    /// Stops the last host for good, if it still exists, and keeps its data.
    fn stop_host(&self, ordinal: u16, timeout: Duration) -> Result<()>;

    /// Returns the commands that let other commands reach the hosts.
    fn access(&self) -> Result<String>;

    fn logs(&self, follows: bool) -> Result<()>;

    fn down(&self, deletes_data: bool) -> Result<()>;
}

/// A client, and the process that carries its requests.
pub(super) struct Connection {
    pub(super) client: HostClient,
    pub(super) _tunnel: Option<Tunnel>,
}

impl Connection {
    pub(super) fn to(plan: &Plan, url: &str, tunnel: Option<Tunnel>) -> Result<Self> {
        let key = format!("file:{}", plan.key_file.display());
        Ok(Self { client: HostClient::new(url, Some(&key)).map_err(Refusal::from)?, _tunnel: tunnel })
    }

    pub(super) fn is_ready(&self) -> Result<bool> {
        Ok(block_on(self.client.readiness())?.is_ok_and(|ready| ready.status == "ready"))
    }
}

/// A process that ends with this value.
pub(super) struct Tunnel(pub(super) Child);

impl Drop for Tunnel {
    fn drop(&mut self) {
        // It may have ended by itself.
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

/// Returns the command that selects the host at `url`, with the key of the deployment.
pub(super) fn export_line(plan: &Plan, url: &str) -> String {
    let key = format!("file:{}", plan.key_file.display());
    format!("  export KAILASH_URL={url} KAILASH_KEY={}", shell_word(&key))
}

/// Returns the refusal to touch `object`, which belongs to another application.
pub(super) fn foreign(object: &str, hint: &str) -> anyhow::Error {
    let message = format!("{object} exists, and `kailash deploy` has not created it for this set");
    Refusal::from(Error::invalid("deploy.invalid", message).with_hint(hint)).into()
}

pub(super) fn starts_with(file: &Path, start: &str) -> bool {
    fs::read(file).is_ok_and(|content| content.starts_with(start.as_bytes()))
}

/// Refuses to replace files of the user, who may have a folder `deploy` for another purpose.
pub(super) fn check_generated(folder: &Path, files: &Files) -> Result<()> {
    // A config has no header, because hosts restart when its text changes. The main file of a target vouches for it.
    let has_main_file = readable_paths(folder).any(|file| file.is_file() && starts_with(&file, HEADER));

    for (name, text) in files {
        let file = folder.join(name);
        let is_generated = match name.as_str() {
            CONTAINERFILE => starts_with(&file, "# The image of Kailash"),
            _ if text.starts_with(HEADER) => starts_with(&file, HEADER),
            _ => has_main_file || starts_with(&file, text),
        };
        if file.exists() && !is_generated {
            return Err(foreign(
                &format!("`{}`", file.display()),
                "move it away, or pass another folder as `--out`",
            ));
        }
    }
    Ok(())
}

pub(super) fn write_files(folder: &Path, files: &Files) -> Result<()> {
    fs::create_dir_all(folder).with_context(|| format!("cannot create `{}`", folder.display()))?;
    for (name, text) in files {
        let file = folder.join(name);
        fs::write(&file, text).with_context(|| format!("cannot write `{}`", file.display()))?;
    }
    Ok(())
}

pub(super) fn remove_folder(folder: &Path) -> Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder).with_context(|| format!("cannot delete `{}`", folder.display()))?;
    }
    Ok(())
}

/// Deletes the folders beside `kept`.
pub(super) fn remove_other_folders(kept: &Path) -> Result<()> {
    for path in readable_paths(&kept.with_file_name("")) {
        if path.is_dir() && path != kept {
            remove_folder(&path)?;
        }
    }
    Ok(())
}

/// Replaces each `@name@` in `template`. Values are not searched for names.
pub(super) fn fill(template: &str, values: &[(&str, &dyn ToString)]) -> String {
    let value = |name: &str| values.iter().find(|(key, _)| *key == name).map(|(_, value)| value.to_string());
    let pieces = template.split('@').enumerate();
    pieces
        .map(|(index, piece)| value(piece).filter(|_| index % 2 == 1).unwrap_or_else(|| piece.to_owned()))
        .collect()
}

/// Returns a short text that changes with `content`.
pub(super) fn digest(content: &str) -> String {
    let hash = ArtifactHash::of(content.as_bytes()).to_string();
    hash[hash.len() - 12..].to_owned()
}

/// Calls `is_done` until it returns true, or `timeout` has passed. Returns its last result.
pub(super) fn poll(timeout: Duration, mut is_done: impl FnMut() -> Result<bool>) -> Result<bool> {
    let started = Instant::now();
    while !is_done()? {
        if started.elapsed() >= timeout {
            return Ok(false);
        }
        block_on(async { tokio::time::sleep(POLL_INTERVAL).await })?;
    }
    Ok(true)
}

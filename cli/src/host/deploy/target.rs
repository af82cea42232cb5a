//! [`Target`]: what runs the hosts, and what all targets share.

use std::{
    fs,
    path::Path,
    process::Child,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use kailash_core::artifact::ArtifactHash;
use kailash_host_base::files::private_folder;

use super::{image::Image, plan::Plan};
use crate::{
    client::remote::HostClient,
    host::keys::generate_secret,
    local::executor::block_on,
    terminal::{refusal::Refusal, text::shell_word},
};

/// The names of the secrets. Their files are in [`Plan::secret`].
pub(super) const KEY: &str = "key";
pub(super) const CLUSTER_TOKEN: &str = "cluster-token";
/// The user's own variables, as lines `NAME=VALUE`.
pub(super) const VARIABLES: &str = "env";

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Compose, Kubernetes or systemd.
pub(super) trait Target {
    /// Returns the name and the text of each file. They have no secrets, and the same plan gives the same files.
    fn files(&self, image: &Image) -> Result<Vec<(String, String)>>;

    /// Checks that the target is reachable, and returns how many hosts it has now.
    fn existing_hosts(&self) -> Result<u16>;

    /// Fails if the hosts could not start, as far as that is known beforehand.
    fn check(&self) -> Result<()> {
        Ok(())
    }

    /// Creates the secrets that are missing, and leaves the API key in its file.
    fn prepare_secrets(&self) -> Result<()>;

    /// Starts the hosts, or restarts those that differ from the files one at a time. Returns when all are ready.
    fn start(&self, image: &Image, timeout: Duration) -> Result<()>;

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

pub(super) fn write_files(folder: &Path, files: &[(String, String)]) -> Result<()> {
    fs::create_dir_all(folder).with_context(|| format!("cannot create `{}`", folder.display()))?;
    files.iter().try_for_each(|(name, text)| {
        let file = folder.join(name);
        fs::write(&file, text).with_context(|| format!("cannot write `{}`", file.display()))
    })
}

/// Creates the folder of the secrets, and those of `files` that it lacks.
pub(super) fn generate_secrets(plan: &Plan, files: &[&Path]) -> Result<()> {
    private_folder(&plan.secret(""))?;
    write_files(&plan.secret(""), &[(".gitignore".to_owned(), "*\n".to_owned())])?;
    Ok(files.iter().try_for_each(|file| generate_secret(file))?)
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

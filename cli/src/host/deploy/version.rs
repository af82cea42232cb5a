//! [`Version`]: all that hosts are started from. Each target keeps the last one that worked.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context, Result};
use kailash_host_base::files::write_atomically;
use serde::{Deserialize, Serialize};

use super::secrets::Secrets;

/// The texts of generated files, by name.
pub(super) type Files = BTreeMap<String, String>;

/// Hosts read copies of these, so that no edit reaches them before an `up` has restarted them in turn.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Version {
    pub(super) files: Files,
    pub(super) secrets: Secrets,
    /// Whether hosts have become ready with it. Otherwise there is no use in returning to it.
    pub(super) has_run: bool,
}

impl Version {
    pub(super) fn file(&self, name: &str) -> Result<&str> {
        Ok(self.files.get(name).with_context(|| format!("the version of the hosts has no `{name}`"))?)
    }

    /// Parses the record at `place`. The error of the parser is left out, because it may quote a secret.
    pub(super) fn parse(text: &str, place: &str) -> Result<Self> {
        let damaged =
            || format!("`{place}` is damaged\n  hint: run `down`, which keeps the data, and then `up`");
        serde_json::from_str(text).ok().with_context(damaged)
    }

    pub(super) fn read(file: &Path) -> Result<Option<Self>> {
        if !file.exists() {
            return Ok(None);
        }
        let text = fs::read_to_string(file).with_context(|| format!("cannot read `{}`", file.display()))?;
        Self::parse(&text, &file.to_string_lossy()).map(Some)
    }

    pub(super) fn write(&self, file: &Path) -> Result<()> {
        Ok(write_atomically(file, &serde_json::to_vec(self)?)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Deployments keep such records, so this text must never change.
    const FROZEN: &str = r#"{"files": {"host.toml": "[runs]"}, "has_run": true,
        "secrets": {"key": "k", "tokens": {"own": "a", "second": "b"}, "variables": {"PW": "x"}}}"#;

    #[test]
    fn record_of_the_first_release_opens() {
        let version = Version::parse(FROZEN, "version.json").unwrap();

        assert_eq!(version.file("host.toml").unwrap(), "[runs]");
        assert_eq!(Vec::from_iter(version.secrets.files().into_values()), ["a", "k", "b"]);
    }
}

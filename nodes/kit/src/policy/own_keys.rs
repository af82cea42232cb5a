//! The files with the keys of a host, which no node may read or change, whether or not the host is confined.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use kailash_core::{Error, ErrorKind, Result, path_text};

use super::{
    files::{is_process_file, resolve},
    invalid,
};

/// The environment variable that passes the paths to a child process.
const OWN_KEYS_ENV_VAR: &str = "KAILASH_NODE_CLOSED_PATHS";

/// The files of a process that hold its secrets.
const PROCESS_SECRETS: [&str; 2] = ["environ", "mem"];

#[derive(Debug, PartialEq, Eq)]
pub(super) struct OwnKeys {
    /// The absolute paths without a link in them.
    direct: Vec<PathBuf>,
    /// The others. They are resolved at each check, because a mounted secret gets a new target whenever it is renewed.
    linked: Vec<PathBuf>,
}

impl OwnKeys {
    pub(super) fn new(paths: impl IntoIterator<Item = PathBuf>) -> Self {
        let absolute = paths.into_iter().filter_map(|path| std::path::absolute(path).ok());
        let (direct, linked) = absolute.partition(|path| resolve(path).as_ref() == Some(path));
        Self { direct, linked }
    }

    /// Refuses a `path` that leads to one of the keys. Accesses the file system.
    pub(super) fn check(&self, path: &Path) -> Result<()> {
        // A writer creates the missing folders, after which a `..` among them leads somewhere.
        let resolved = resolve(path).or_else(|| resolve(&without_missing_detours(path)));
        if !resolved.is_some_and(|resolved| self.contain(&resolved)) {
            return Ok(());
        }

        let message = format!("nodes may not use `{}`: it holds keys of the host", path.display());
        Err(Error::new(ErrorKind::Denied, "policy.file", message)
            .with_hint("no setting opens it; give the node a secret of its own"))
    }

    fn contain(&self, resolved: &Path) -> bool {
        if is_process_file(resolved) {
            return PROCESS_SECRETS.iter().any(|name| resolved.ends_with(name));
        }
        self.direct.iter().any(|key| resolved.starts_with(key))
            || self.linked.iter().filter_map(|key| resolve(key)).any(|key| resolved.starts_with(key))
    }

    pub(super) fn pass_to(keys: Option<&Self>, command: &mut Command) {
        match keys {
            Some(keys) => {
                let paths: Vec<_> = keys.direct.iter().chain(&keys.linked).map(path_text::encode).collect();
                command.env(OWN_KEYS_ENV_VAR, serde_json::json!(paths).to_string())
            }
            None => command.env_remove(OWN_KEYS_ENV_VAR),
        };
    }

    pub(super) fn inherited() -> Result<Option<Self>> {
        let Some(text) = std::env::var_os(OWN_KEYS_ENV_VAR) else { return Ok(None) };
        let paths: Vec<String> = serde_json::from_slice(text.as_encoded_bytes())
            .map_err(|error| invalid(OWN_KEYS_ENV_VAR, format!("the paths cannot be read: {error}")))?;
        Ok(Some(Self::new(paths.iter().map(|path| path_text::decode(path)))))
    }
}

/// Returns `path` without each `..` that follows a folder which does not exist, and without that folder.
fn without_missing_detours(path: &Path) -> PathBuf {
    let mut direct = PathBuf::new();
    for part in path {
        let is_detour = part == ".." && direct.file_name().is_some() && !direct.exists();
        if is_detour {
            direct.pop();
        } else {
            direct.push(part);
        }
    }
    direct
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink};

    use crate::{policy::NodePolicy, secret::SecretRef};

    #[test]
    fn no_spelling_of_a_path_reaches_a_key() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path();
        fs::create_dir(root.join("data")).unwrap();
        fs::write(root.join("data/keys.json"), "").unwrap();
        symlink(root.join("data"), root.join("link")).unwrap();
        let policy =
            NodePolicy::default().closing_keys([root.join("data/keys.json"), root.join("data/cluster")]);

        let spellings = [
            "data/keys.json",
            "link/keys.json",
            "data/new/../keys.json",
            "data/cluster/log",
            "/proc/self/environ",
        ];
        for path in spellings.map(|path| root.join(path)) {
            assert!(policy.check_read(&path).is_err(), "{path:?}");
            assert!(policy.check_write(&path).is_err(), "{path:?}");
            assert!(policy.check_secret(&SecretRef::File(path.clone())).is_err(), "{path:?}");
        }

        for path in ["data/report.csv", "data/keys.json.txt", "/proc/self/status"].map(|path| root.join(path))
        {
            assert!(policy.check_read(&path).is_ok(), "{path:?}");
        }
    }

    #[test]
    fn key_is_closed_after_its_link_has_got_a_new_target() {
        let folder = tempfile::tempdir().unwrap();
        let [key, renewed] = ["tls.key", "renewed.key"].map(|name| folder.path().join(name));
        symlink(folder.path().join("first.key"), &key).unwrap();
        let policy = NodePolicy::default().closing_keys([key.clone()]);

        fs::write(&renewed, "").unwrap();
        fs::remove_file(&key).unwrap();
        symlink(&renewed, &key).unwrap();
        assert!(policy.check_read(&renewed).is_err());
    }
}

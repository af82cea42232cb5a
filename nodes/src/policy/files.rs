//! Which files nodes may open. Paths are compared after their links are resolved.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use kailash_core::{Result, node::BuildContext};

use super::{NodePolicy, Rules, denied, invalid};
use crate::data::WorkDir;

/// What a path is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    Write,
    Secret,
}

/// The absolute path without links that `path` leads to; its last parts need not exist. `None` where that cannot be
/// known: behind a dangling link, or with `..` after a part that does not exist. Blocks.
pub(super) fn resolve(path: &Path) -> Option<PathBuf> {
    let absolute: PathBuf = std::path::absolute(path).ok()?.components().collect();
    let (mut existing, mut missing) = (absolute.as_path(), Vec::new());
    loop {
        // A link counts as existing, also if it leads nowhere.
        match fs::symlink_metadata(existing).map_err(|error| error.kind()) {
            Ok(_) => {
                let mut resolved = fs::canonicalize(existing).ok()?;
                resolved.extend(missing.into_iter().rev());
                return Some(resolved);
            }
            Err(io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {}
            // The path may be too long in its absolute form only, and a node could still open it.
            Err(_) => return None,
        }
        missing.push(existing.file_name()?);
        existing = existing.parent()?;
    }
}

/// Resolves a path that `setting` lists.
pub(super) fn listed(path: &Path, setting: &str, data: Option<&Path>) -> Result<PathBuf> {
    let wrong = |reason: &str| invalid(setting, format!("`{}` {reason}", path.display()));
    let resolved = fs::canonicalize(path).map_err(|error| wrong(&format!("cannot be used: {error}")))?;
    if data.is_some_and(|data| resolved.starts_with(data)) {
        return Err(wrong("is in the data folder, which nodes may never use"));
    }
    // Writers create a temporary file beside their target.
    if setting == "nodes.write" && !resolved.is_dir() {
        return Err(wrong("is not a folder"));
    }
    Ok(resolved)
}

/// Whether `path` is below `/proc/PID`, where the environment and the memory of a process are files.
fn is_of_process(path: &Path) -> bool {
    let first = path.strip_prefix("/proc").ok().and_then(|rest| rest.iter().next());
    first.is_some_and(|name| name.as_encoded_bytes().iter().all(u8::is_ascii_digit))
}

impl Rules {
    pub(super) fn check_path(&self, path: &Path, access: Access) -> Result<()> {
        let settings = &self.settings;
        let resolved = resolve(path);
        let within = |folders: &[PathBuf]| {
            resolved
                .as_ref()
                .is_some_and(|resolved| folders.iter().any(|folder| resolved.starts_with(folder)))
        };
        let (verb, setting, is_listed) = match access {
            Access::Read => ("read", "nodes.read", within(&settings.read) || within(&settings.write)),
            Access::Write => ("write", "nodes.write", within(&settings.write)),
            Access::Secret => ("use the secret in", "nodes.secret_files", within(&settings.secret_files)),
        };
        // One message for all paths outside: it must not reveal which of them exist.
        let reason = if !is_listed {
            format!("it does not resolve to a path within `{setting}`")
        } else if within(self.data.as_slice()) {
            format!("the data folder is closed, whatever `{setting}` lists")
        } else if resolved.as_deref().is_some_and(is_of_process) {
            format!("the files of processes are closed, whatever `{setting}` lists")
        } else if access != Access::Secret && within(&settings.secret_files) {
            "it is within `nodes.secret_files`".to_owned()
        } else {
            return Ok(());
        };
        Err(denied("policy.file", format!("nodes may not {verb} `{}`: {reason}", path.display())))
    }
}

impl NodePolicy {
    /// Checks that a node may read the file or folder at `path`. Asks the file system.
    ///
    /// # Errors
    /// Code `policy.file`.
    pub fn check_read(&self, path: &Path) -> Result<()> {
        self.0.as_ref().map_or(Ok(()), |rules| rules.check_path(path, Access::Read))
    }

    /// Checks that a node may create or change the file or folder at `path`. Asks the file system.
    ///
    /// # Errors
    /// Code `policy.file`.
    pub fn check_write(&self, path: &Path) -> Result<()> {
        self.0.as_ref().map_or(Ok(()), |rules| rules.check_path(path, Access::Write))
    }
}

/// The way from a path in a document to a path that a node may open.
#[derive(Clone, Debug, Default)]
pub(crate) struct FileAccess {
    pub(crate) dir: WorkDir,
    pub(crate) policy: NodePolicy,
}

impl FileAccess {
    pub(crate) fn of(cx: &BuildContext<'_>) -> Self {
        Self { dir: WorkDir::of(cx), policy: NodePolicy::of(cx.services) }
    }

    /// As [`WorkDir::checked`], then [`NodePolicy::check_read`].
    pub(crate) fn readable(&self, path: &str) -> Result<PathBuf> {
        let path = self.dir.checked(path)?;
        self.policy.check_read(&path).map(|()| path)
    }

    /// As [`WorkDir::checked`], then [`NodePolicy::check_write`].
    pub(crate) fn writable(&self, path: &str) -> Result<PathBuf> {
        let path = self.dir.checked(path)?;
        self.policy.check_write(&path).map(|()| path)
    }
}

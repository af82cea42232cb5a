//! File access rules for nodes. Paths are compared after their symlinks are resolved.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use kailash_core::{Result, node::BuildContext};

use super::{NodePolicy, PolicyRules, denied, invalid};
use crate::files::WorkDir;

/// The purpose for which a path is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AccessKind {
    Read,
    Write,
    Secret,
}

/// Resolves `path` to an absolute path without symlinks; its last components need not exist. Returns `None` for a
/// dangling symlink, or for `..` after a missing component. Blocks.
pub(super) fn resolve(path: &Path) -> Option<PathBuf> {
    let absolute: PathBuf = std::path::absolute(path).ok()?.components().collect();
    let mut existing = absolute.as_path();
    let mut missing = Vec::new();
    loop {
        // A symlink counts as existing, even if it dangles.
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
pub(super) fn resolve_listed(path: &Path, setting: &str, data: Option<&Path>) -> Result<PathBuf> {
    let invalid_path = |reason: &str| invalid(setting, format!("`{}` {reason}", path.display()));
    let resolved =
        fs::canonicalize(path).map_err(|error| invalid_path(&format!("cannot be used: {error}")))?;
    if data.is_some_and(|data| resolved.starts_with(data)) {
        return Err(invalid_path("is in the data folder, which nodes may never use"));
    }
    // Writers create a temporary file beside their target.
    if setting == "nodes.write" && !resolved.is_dir() {
        return Err(invalid_path("is not a folder"));
    }
    Ok(resolved)
}

/// Returns whether `path` is below `/proc/PID`, which exposes the environment and memory of a process.
pub(super) fn is_process_file(path: &Path) -> bool {
    let first = path.strip_prefix("/proc").ok().and_then(|rest| rest.iter().next());
    first.is_some_and(|name| name.as_encoded_bytes().iter().all(u8::is_ascii_digit))
}

impl PolicyRules {
    pub(super) fn check_path(&self, path: &Path, access: AccessKind) -> Result<()> {
        let settings = &self.settings;
        let resolved = resolve(path);
        let within = |folders: &[PathBuf]| {
            resolved
                .as_ref()
                .is_some_and(|resolved| folders.iter().any(|folder| resolved.starts_with(folder)))
        };
        let (verb, setting, is_listed) = match access {
            AccessKind::Read => ("read", "nodes.read", within(&settings.read) || within(&settings.write)),
            AccessKind::Write => ("write", "nodes.write", within(&settings.write)),
            AccessKind::Secret => ("use the secret in", "nodes.secret_files", within(&settings.secret_files)),
        };
        // One message for all paths outside: it must not reveal which of them exist.
        let reason = if !is_listed {
            format!("it does not resolve to a path within `{setting}`")
        } else if within(self.data.as_slice()) {
            format!("the data folder is closed, whatever `{setting}` lists")
        } else if resolved.as_deref().is_some_and(is_process_file) {
            format!("the files of processes are closed, whatever `{setting}` lists")
        } else if access != AccessKind::Secret && within(&settings.secret_files) {
            "it is within `nodes.secret_files`".to_owned()
        } else {
            return Ok(());
        };
        Err(denied("policy.file", format!("nodes may not {verb} `{}`: {reason}", path.display())))
    }
}

impl NodePolicy {
    /// Checks that a node may read the file or folder at `path`. Accesses the file system.
    ///
    /// # Errors
    /// Code `policy.file`.
    pub fn check_read(&self, path: &Path) -> Result<()> {
        self.check_path(path, AccessKind::Read)
    }

    /// Like [`check_read`](Self::check_read), for a use that gives nothing of the content away: a listing, or the
    /// certificate of a connection. It allows the keys of the host.
    ///
    /// # Errors
    /// Code `policy.file`.
    pub fn check_use(&self, path: &Path) -> Result<()> {
        match &self.rules {
            Some(rules) => rules.check_path(path, AccessKind::Read),
            None => Ok(()),
        }
    }

    pub(super) fn check_path(&self, path: &Path, access: AccessKind) -> Result<()> {
        if let Some(rules) = &self.rules {
            rules.check_path(path, access)?;
        }
        if let Some(own_keys) = &self.own_keys {
            own_keys.check(path)?;
        }
        Ok(())
    }

    /// Checks that a node may create or change the file or folder at `path`. Accesses the file system.
    ///
    /// # Errors
    /// Code `policy.file`.
    pub fn check_write(&self, path: &Path) -> Result<()> {
        self.check_path(path, AccessKind::Write)
    }

    /// Checks that code may use everything below `folder`, without a check for each file. Accesses the file system.
    #[doc(hidden)]
    pub fn check_tree(&self, folder: &Path, writable: bool) -> Result<()> {
        let Some(rules) = &self.rules else { return Ok(()) };
        rules.check_path(folder, if writable { AccessKind::Write } else { AccessKind::Read })?;
        let mut closed = (rules.data.iter().chain(&rules.settings.secret_files))
            .map(PathBuf::as_path)
            .chain([Path::new("/proc")]);
        if resolve(folder).is_some_and(|resolved| !closed.any(|path| path.starts_with(&resolved))) {
            return Ok(());
        }
        let reason = "it contains the data folder, secret files or the files of processes";
        Err(denied("policy.file", format!("nodes may not use all of `{}`: {reason}", folder.display()))
            .with_hint("grant a folder below it"))
    }
}

/// Resolves the paths in a document and checks them against the policy.
#[derive(Clone, Debug, Default)]
pub struct FileAccess {
    /// The base of relative paths.
    pub dir: WorkDir,
    /// The policy that paths must satisfy.
    pub policy: NodePolicy,
}

impl FileAccess {
    /// Returns the folder and the policy of the services in `cx`.
    pub fn of(cx: &BuildContext<'_>) -> Self {
        Self { dir: WorkDir::of(cx), policy: NodePolicy::of(cx.services) }
    }

    /// As [`WorkDir::checked`], then [`NodePolicy::check_read`].
    pub fn readable(&self, path: &str) -> Result<PathBuf> {
        let path = self.dir.checked(path)?;
        self.policy.check_read(&path).map(|()| path)
    }

    /// As [`NodePolicy::check_program`], for a name in `PATH` or a path in a document.
    pub fn program(&self, name: &str) -> Result<PathBuf> {
        self.policy.check_program(&if name.contains('/') { self.dir.checked(name)? } else { name.into() })
    }

    /// As [`WorkDir::checked`], then [`NodePolicy::check_write`].
    pub fn writable(&self, path: &str) -> Result<PathBuf> {
        let path = self.dir.checked(path)?;
        self.policy.check_write(&path).map(|()| path)
    }
}

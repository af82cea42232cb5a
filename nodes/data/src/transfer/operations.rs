//! Moves, copies and deletes files durably. All functions block.

use std::{
    fs::{self, File, Metadata, Permissions},
    io::{self, BufRead, BufReader},
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
};

use kailash_core::{Error, ErrorKind, Result, Retry, Value, folders::sync_parent};
use kailash_nodes_kit::{
    atomic::AtomicFile,
    files::{self, create_parent_dirs},
    policy::FileAccess,
};
use rustix::{
    fs::{CWD, RenameFlags, renameat_with},
    io::Errno,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::directory::modified_time;

/// What happens if a file with other content has the new name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum IfExists {
    /// Both stay, and the new one gets a number: `order-2.csv`.
    #[default]
    Number,
    /// The new file replaces it.
    Replace,
    /// The node fails.
    Error,
}

/// The file that a node works on.
pub(super) struct SourceFile {
    path: PathBuf,
    /// The size and the time with which it was listed.
    listed: Option<(u64, String)>,
}

impl SourceFile {
    pub(super) fn new(file: &Value, access: &FileAccess) -> Result<Self> {
        let path = file.get("file_path").unwrap_or(file).as_str().ok_or_else(|| {
            Error::invalid(
                "input.kind",
                format!("`file` must be a path or have a `file_path`, not this {}", file.kind()),
            )
        })?;
        let size = file.get("file_size").and_then(Value::as_u64);
        let time = file.get("modified_time").and_then(Value::as_str).map(str::to_owned);
        Ok(Self { path: access.readable(path)?, listed: size.zip(time) })
    }

    fn is_as_listed(&self, file: &Metadata) -> bool {
        let time = modified_time(file).map(|time| time.to_string());
        self.listed.as_ref().is_none_or(|(size, listed)| *size == file.len() && time.as_ref() == Some(listed))
    }

    /// Returns whether the file exists.
    ///
    /// # Errors
    /// Code `file.changed` if it is not the file that was listed, and so was not processed.
    fn check(&self) -> Result<bool> {
        let path = self.path.display();
        match fs::metadata(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(Error::io(&self.path, error)),
            Ok(file) if !file.is_file() => {
                Err(Error::invalid("file.not_regular", format!("{path} is not a regular file")))
            }
            Ok(file) if self.is_as_listed(&file) => Ok(true),
            Ok(_) => Err(Error::new(
                ErrorKind::Conflict,
                "file.changed",
                format!("{path} has changed since it was listed"),
            )
            .with_retry(Retry::Never)
            .with_hint("a watch emits it again; raise `settle` if its writer pauses")),
        }
    }

    fn remove(&self) -> Result<()> {
        fs::remove_file(&self.path)
            .and_then(|()| sync_parent(&self.path))
            .map_err(|error| Error::io(&self.path, error))
    }

    pub(super) fn delete(&self, access: &FileAccess) -> Result<bool> {
        check_replaceable(&self.path, access)?;
        Ok(self.check()? && self.remove().map(|()| true)?)
    }

    fn missing_error(&self) -> Error {
        Error::io(&self.path, io::ErrorKind::NotFound.into())
    }
}

/// A file, and where it should go.
pub(super) struct Transfer<'a> {
    source: SourceFile,
    target: PathBuf,
    if_exists: IfExists,
    access: &'a FileAccess,
}

/// The name that a file gets.
enum Destination {
    /// No file has it, or that file is to be replaced.
    Free(PathBuf),
    /// A file with the same content has it, as after an attempt that a crash has interrupted.
    Same(PathBuf),
}

impl<'a> Transfer<'a> {
    pub(super) fn new(
        source: SourceFile,
        to: &str,
        if_exists: IfExists,
        access: &'a FileAccess,
    ) -> Result<Self> {
        let mut target = access.writable(to)?;
        if to.ends_with('/') || target.is_dir() {
            target.push(source.path.file_name().unwrap_or_default());
        }
        let target = std::path::absolute(&target).map_err(|error| Error::io(&target, error))?;
        Ok(Self { source, target, if_exists, access })
    }

    /// Returns the target, and then the same with the numbers from 2.
    fn names(&self) -> impl Iterator<Item = PathBuf> {
        let numbered = (2_u64..).map(|number| {
            let mut name = self.target.file_stem().unwrap_or_default().to_owned();
            name.push(format!("-{number}"));
            self.target.extension().into_iter().for_each(|extension| name.extend([".".as_ref(), extension]));
            self.target.with_file_name(name)
        });
        std::iter::once(self.target.clone()).chain(numbered)
    }

    fn destination(&self) -> Result<Destination> {
        for name in self.names() {
            check_replaceable(&name, self.access)?;
            if !name.is_symlink() && !name.exists() {
                return create_parent_dirs(&name).map(|()| Destination::Free(name));
            }
            if has_same_content(&self.source.path, &name).map_err(|error| Error::io(&name, error))? {
                return Ok(Destination::Same(name));
            }
            match self.if_exists {
                IfExists::Number => {}
                IfExists::Replace => return Ok(Destination::Free(name)),
                IfExists::Error => break,
            }
        }
        Err(Error::new(ErrorKind::Conflict, "file.exists", format!("{} exists", self.target.display()))
            .with_retry(Retry::Never)
            .with_hint("set `if_exists` to `number` or `replace`"))
    }

    pub(super) fn copy_file(&self) -> Result<PathBuf> {
        if !self.source.check()? {
            return Err(self.source.missing_error());
        }
        match self.destination()? {
            Destination::Free(name) if !self.copy_to(&name)? => self.copy_file(),
            Destination::Free(name) | Destination::Same(name) => Ok(name),
        }
    }

    pub(super) fn move_file(&self) -> Result<PathBuf> {
        check_replaceable(&self.source.path, self.access)?;
        if !self.source.check()? {
            return self.moved_earlier().ok_or_else(|| self.source.missing_error());
        }
        let name = match self.destination()? {
            Destination::Free(name) => name,
            Destination::Same(name) if is_same_file(&self.source.path, &name) => return Ok(name),
            Destination::Same(name) => {
                // The time tells a repeated move that the file has arrived.
                let time = fs::metadata(&self.source.path).and_then(|file| file.modified());
                drop(time.and_then(|time| File::open(&name)?.set_modified(time)));
                return self.source.remove().map(|()| name);
            }
        };
        let source = &self.source.path;
        match self.rename_to(&name).and_then(|()| sync_parent(&name)).and_then(|()| sync_parent(source)) {
            Ok(()) => {}
            // Another program has taken the name meanwhile.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return self.move_file(),
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
                if !self.copy_to(&name)? {
                    return self.move_file();
                }
                self.source.remove()?;
            }
            Err(error) => return Err(Error::io(source, error)),
        }
        Ok(name)
    }

    /// Returns where an attempt that a crash has interrupted has left the file. Only a listed one can be recognised.
    fn moved_earlier(&self) -> Option<PathBuf> {
        self.source.listed.as_ref()?;
        let existing = self.names().map_while(|name| Some((fs::metadata(&name).ok()?, name)));
        existing.filter(|(file, _)| self.source.is_as_listed(file)).map(|(_, name)| name).last()
    }

    fn rename_to(&self, name: &Path) -> io::Result<()> {
        // A relative link would lead elsewhere, so its content is copied.
        if self.source.path.is_symlink() {
            return Err(io::ErrorKind::CrossesDevices.into());
        }
        let flags =
            if self.if_exists == IfExists::Replace { RenameFlags::empty() } else { RenameFlags::NOREPLACE };
        match renameat_with(CWD, &self.source.path, CWD, name, flags) {
            // NFS lacks the flag.
            Err(Errno::INVAL | Errno::NOSYS) => fs::rename(&self.source.path, name),
            renamed => Ok(renamed?),
        }
    }

    /// Returns `false` if another program has taken the name meanwhile.
    fn copy_to(&self, name: &Path) -> Result<bool> {
        let mut content = files::open(&self.source.path)?;
        let mut copy = AtomicFile::create(name)?;
        let failed = |error| Error::io(name, error);
        let original = content.metadata().map_err(failed)?;
        // Shares may refuse these, and the content matters more. The copy has another owner, so it gets no setuid bit.
        drop(copy.reopen()?.set_permissions(Permissions::from_mode(original.mode() & 0o777)));
        io::copy(&mut content, &mut copy).map_err(failed)?;
        drop(
            original.modified().and_then(|time| copy.reopen().map_err(io::Error::other)?.set_modified(time)),
        );
        self.source.check()?;
        copy.commit_if(self.if_exists == IfExists::Replace)
    }
}

/// A link is checked where it leads, but removed or replaced where it is.
fn check_replaceable(path: &Path, access: &FileAccess) -> Result<()> {
    access.policy.check_write(path)?;
    if path.is_symlink() { access.policy.check_write(&path.with_file_name(".")) } else { Ok(()) }
}

/// Returns whether both paths name one entry of a folder, or one leads to the other. They may differ in case, or in
/// their mount point.
fn is_same_file(source: &Path, target: &Path) -> bool {
    let only_entry = |path| {
        fs::symlink_metadata(path).ok().filter(|file| file.nlink() == 1).map(|file| (file.dev(), file.ino()))
    };
    fs::canonicalize(source).ok() == fs::canonicalize(target).ok()
        || only_entry(source).is_some_and(|entry| Some(entry) == only_entry(target))
}

fn has_same_content(a: &Path, b: &Path) -> io::Result<bool> {
    if !fs::metadata(b)
        .is_ok_and(|other| other.is_file() && fs::metadata(a).is_ok_and(|one| one.len() == other.len()))
    {
        return Ok(false);
    }
    let mut a = BufReader::new(File::open(a)?);
    let mut b = BufReader::new(File::open(b)?);
    loop {
        let count = a.fill_buf()?.len().min(b.fill_buf()?.len());
        if count == 0 || a.buffer()[..count] != b.buffer()[..count] {
            return Ok(a.buffer().is_empty() && b.buffer().is_empty());
        }
        a.consume(count);
        b.consume(count);
    }
}

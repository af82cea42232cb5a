//! The file operations of a receiver. All of them block.
//!
//! A staged file is always a prefix of the file in the stored manifest, so its length says where to continue.

use std::{
    collections::HashMap,
    fs::{self, File, Permissions},
    io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

use kailash_core::{Error, ErrorKind, Result, Text, artifact::PartFile};
use tokio_util::sync::CancellationToken;

use super::{
    folder::{IncomingReceipt, MoveFolder, TRASH, file_error, inode_of, load, remove, sync},
    manifest::{Manifest, ManifestDigest, ManifestEntry, ManifestKind, invalid_request},
    turn::check_turn,
    wire::{FilePiece, FilesOffer},
};

/// What a receiver has under the name of an offered workload.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum NameState {
    Free,
    /// The offered files.
    Present,
    /// The unchanged original of the copy that a rollback returns with changes.
    Outdated,
}

/// The copy that a host receives.
pub(super) struct StagedCopy<'a> {
    folder: &'a MoveFolder,
    path: PathBuf,
    content: PathBuf,
    manifest: PathBuf,
    /// Has the digest of the manifest while the content is complete and durable.
    seal: PathBuf,
}

impl<'a> StagedCopy<'a> {
    pub(super) fn new(folder: &'a MoveFolder) -> Self {
        let path = folder.path.join("staging");
        let [content, manifest, seal] = ["content", "manifest", "seal"].map(|name| path.join(name));
        Self { folder, path, content, manifest, seal }
    }

    /// Checks that the offer would overwrite nothing but its own original.
    pub(super) fn admit(&self, offer: &FilesOffer) -> Result<NameState> {
        let folder = self.folder;
        if inode_of(&folder.original)?.is_none() {
            return Ok(NameState::Free);
        }
        if folder.arrival()?.as_ref() == Some(&offer.digest.shared) {
            return Ok(NameState::Present);
        }
        if let Some(sent) = folder.outgoing()?.filter(|_| offer.has_arrived)
            && Manifest::scan(&folder.original)?.digest == sent.digest
        {
            let is_same = sent.digest.shared == offer.digest.shared;
            return Ok(if is_same { NameState::Present } else { NameState::Outdated });
        }
        Err(self.refuse(offer))
    }

    fn refuse(&self, offer: &FilesOffer) -> Error {
        if !offer.is_rollback
            && matches!(self.folder.arrival(), Ok(None))
            && let Err(error) = self.folder.set_incoming(&IncomingReceipt::Refused)
        {
            tracing::warn!(
                target: "kailash::host::placement::files::staging",
                %error,
                "cannot record that a move was refused"
            );
        }
        let message = format!("`{}` already exists and has other content", self.folder.workload);
        Error::new(ErrorKind::Conflict, "migration.exists", message)
            .with_hint(format!("rename or delete `{}`", self.folder.original.display()))
    }

    /// Returns the stored manifest if it has `digest`.
    pub(super) fn manifest(&self, digest: &ManifestDigest) -> Result<Option<Manifest>> {
        let stored = load(&self.manifest)?.map(Manifest::new).transpose()?;
        Ok(stored.filter(|stored| stored.digest == *digest))
    }

    /// Stores a new manifest, after deleting the files that differ from it.
    pub(super) fn update(&self, manifest: &Manifest) -> Result<()> {
        remove(&self.seal)?;
        let wanted: HashMap<_, _> = manifest.entries.iter().map(|entry| (&entry.path, entry)).collect();
        match load::<Vec<ManifestEntry>>(&self.manifest)? {
            Some(stored) => {
                let mut outdated = stored.iter().filter(|entry| wanted.get(&entry.path) != Some(entry));
                outdated.try_for_each(|entry| remove(&entry.path_in(&self.content)))?;
            }
            None => remove(&self.content)?,
        }
        self.folder.store(&self.manifest, &manifest.entries)
    }

    /// Creates the missing folders and files, and returns the length of each entry.
    pub(super) fn offsets(&self, manifest: &Manifest, turn: &CancellationToken) -> Result<Vec<u64>> {
        let length = |entry: &ManifestEntry| {
            check_turn(turn)?;
            let path = entry.path_in(&self.content);
            let length = if entry.is_folder() {
                fs::create_dir_all(&path).map(|()| 0)
            } else {
                File::options()
                    .append(true)
                    .create(true)
                    .open(&path)
                    .and_then(|file| Ok(file.metadata()?.len()))
            };
            length.map_err(|error| file_error("create", &path, &error))
        };
        manifest.entries.iter().map(length).collect()
    }

    /// Appends each piece of `body` to its file.
    pub(super) fn append(&self, manifest: &Manifest, pieces: &[FilePiece], mut body: &[u8]) -> Result<()> {
        let misplaced = || invalid_request("a chunk does not continue a listed file");
        for piece in pieces {
            let fits = |entry: &&ManifestEntry| {
                !entry.is_folder()
                    && piece.offset.checked_add(piece.bytes as u64).is_some_and(|end| end <= entry.bytes)
            };
            let path =
                manifest.entries.get(piece.entry).filter(fits).ok_or_else(misplaced)?.path_in(&self.content);
            let bytes = body.split_off(..piece.bytes).ok_or_else(misplaced)?;
            let failed = |error| file_error("write", &path, &error);
            let mut file =
                File::options().write(true).open(&path).and_then(PartFile::resume).map_err(failed)?;
            if file.offset() != piece.offset {
                return Err(misplaced());
            }
            file.append(bytes).map_err(failed)?;
        }
        Ok(())
    }

    /// Makes the complete copy durable. Returns its content hash if `hashes`.
    pub(super) fn seal(
        &self,
        offer: &FilesOffer,
        hashes: bool,
        turn: &CancellationToken,
    ) -> Result<Option<Text>> {
        let manifest = self.manifest(&offer.digest)?.ok_or_else(|| self.lost())?;
        for entry in &manifest.entries {
            check_turn(turn)?;
            let path = entry.path_in(&self.content);
            if !finish(&path, entry).map_err(|error| file_error("sync", &path, &error))? {
                return Err(self.lost());
            }
        }
        // The disk is listed again, so that the hash covers what is there.
        let hash =
            hashes.then(|| Manifest::scan(&self.content)?.content_hash(&self.content, turn)).transpose()?;
        self.folder.store(&self.seal, &offer.digest)?;
        Ok(hash)
    }

    /// Gives the sealed copy its name.
    pub(super) fn commit(&self, offer: &FilesOffer) -> Result<()> {
        let folder = self.folder;
        let state = self.admit(offer)?;
        // In a rollback, a late clean-up must not delete what returns.
        folder.keep_original()?;
        if state != NameState::Present {
            let is_sealed = load::<ManifestDigest>(&self.seal)?.as_ref() == Some(&offer.digest);
            let inode = inode_of(&self.content)?.filter(|_| is_sealed).ok_or_else(|| self.lost())?;
            if state == NameState::Outdated {
                folder.discard_original()?;
            }
            folder.set_incoming(&IncomingReceipt::Arrived { inode, shared: offer.digest.shared.clone() })?;
            match rename_new(&self.content, &folder.original) {
                Ok(()) => {}
                Err(_) if inode_of(&folder.original)?.is_some() => return Err(self.refuse(offer)),
                Err(error) => return Err(file_error("create", &folder.original, &error)),
            }
        }
        folder.original.parent().map_or(Ok(()), sync)?;
        remove(&folder.path.join(TRASH))?;
        self.discard()
    }

    /// Checks that the name is in use, and that this migration has put or left the files there.
    pub(super) fn probe(&self) -> Result<()> {
        let folder = self.folder;
        let is_known = matches!(folder.incoming()?, Some(IncomingReceipt::Arrived { .. }))
            || folder.outgoing()?.is_some();
        if is_known && inode_of(&folder.original)?.is_some() { Ok(()) } else { Err(self.lost()) }
    }

    pub(super) fn discard(&self) -> Result<()> {
        // The seal goes first, so that a copy that is half deleted cannot be committed.
        remove(&self.seal)?;
        remove(&self.path)
    }

    fn lost(&self) -> Error {
        Error::missing(
            "migration.copy_lost",
            format!("the copy of `{}` is missing or incomplete", self.folder.workload),
        )
        .with_hint("start a new migration")
    }
}

/// Gives a file its time and its mode, and syncs it. Returns whether it is complete.
fn finish(path: &Path, entry: &ManifestEntry) -> io::Result<bool> {
    let file = File::open(path)?;
    if !entry.is_folder() {
        let metadata = file.metadata()?;
        if metadata.len() != entry.bytes {
            return Ok(false);
        }
        if entry.kind == ManifestKind::Executable {
            let mode = metadata.permissions().mode();
            file.set_permissions(Permissions::from_mode(mode | ((mode & 0o444) >> 2)))?;
        }
        let seconds = Duration::from_secs(entry.modified.0.unsigned_abs());
        let nanos = entry.modified.1.unsigned_abs();
        let time = if entry.modified.0 < 0 {
            UNIX_EPOCH.checked_sub(seconds)
        } else {
            UNIX_EPOCH.checked_add(seconds)
        };
        if let Some(time) = time.and_then(|time| time.checked_add(Duration::from_nanos(nanos))) {
            file.set_modified(time)?;
        }
    }
    file.sync_all().map(|()| true)
}

/// Gives `from` the name `to` atomically, unless that would replace something that has appeared since it was checked.
fn rename_new(from: &Path, to: &Path) -> io::Result<()> {
    // Unlike a rename, a link never replaces a file.
    match fs::hard_link(from, to) {
        Ok(()) => fs::remove_file(from),
        Err(error) if to.symlink_metadata().is_ok() => Err(error),
        // Folders, and some file systems, have no links. Renaming a folder replaces only an empty one.
        Err(_) => fs::rename(from, to),
    }
}

//! What a change of the flow does to dead letters: it adds many at once, and follows renamed nodes. All functions block.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use kailash_core::{
    Error, Result, Text,
    exec::Timestamp,
    folders::{replace_private_file, sync_folder},
    node::Item,
};

use super::{DeadLetters, FORMAT, RESEND_FOLDER, StoredLetter, create_parent, entries};
use crate::flow::storage::{codec, durable::hash_of};

/// The file beside staged letters that lists the nodes whose letters get another id.
const RENAMED_FILE: &str = "renamed";

/// Letters in a folder of their own, which become those of the flow through [`DeadLetters::absorb`].
pub(in crate::flow) struct LetterBatch {
    staged: DeadLetters,
    id_prefix: String,
    files: Vec<PathBuf>,
}

impl LetterBatch {
    /// Starts a batch in `folder`. No other batch or ledger may have the same `identity`.
    pub(in crate::flow) fn new(folder: PathBuf, identity: &str) -> Self {
        Self { staged: DeadLetters(folder), id_prefix: hash_of(identity)[..8].to_owned(), files: Vec::new() }
    }

    /// Adds an item that has waited at an input of a node.
    pub(in crate::flow) fn add(
        &mut self,
        (node, input): (&Text, &Text),
        item: &Item,
        error: &Error,
        now: Timestamp,
    ) -> Result<()> {
        let (origin, meta) = codec::metadata(item);
        let letter = StoredLetter {
            format: FORMAT,
            node: node.clone(),
            replica: 0,
            input: Some(input.clone()),
            metadata: (origin, meta.cloned()),
            item: item.value.clone(),
            error: error.into(),
            failed_at: now,
        };
        let mut bytes = Vec::new();
        codec::encode(&mut bytes, &letter)?;

        let path = self.staged.node_folder(node).join(format!("{}{:08x}", self.id_prefix, self.files.len()));
        create_parent(&path)?;
        fs::write(&path, bytes).map_err(|error| Error::io(&path, error))?;
        self.files.push(path);
        Ok(())
    }

    /// Makes all letters durable. Syncing them after the last write lets the file system share its commits among them.
    pub(in crate::flow) fn sync(self) -> Result<()> {
        let folders = entries(&self.staged.0)?.into_iter().map(|node| node.path());
        for path in self.files.into_iter().chain(folders) {
            File::open(&path).and_then(|file| file.sync_all()).map_err(|error| Error::io(&path, error))?;
        }
        Ok(())
    }
}

/// Notes in the folder of `staged` letters which nodes are `renamed`, each with its new id.
pub(in crate::flow) fn stage_renamings(staged: &Path, renamed: &[(Text, Text)]) -> Result<()> {
    let mut bytes = Vec::new();
    codec::encode(&mut bytes, &renamed)?;

    let path = staged.join(RENAMED_FILE);
    create_parent(&path)?;
    replace_private_file(&path, &path.with_extension("new"), &bytes)
        .and_then(|()| staged.ancestors().take(3).try_for_each(sync_folder))
        .map_err(|error| Error::io(&path, error))
}

impl DeadLetters {
    /// Takes the letters that a part has [inherited](crate::standby::MovablePart::inherit) in `staged`, once its
    /// deployment has replaced the former one. It can be repeated after a crash.
    ///
    /// # Errors
    /// Storage errors.
    pub fn take_inherited(&self, staged: &Path) -> Result<()> {
        let path = staged.join(RENAMED_FILE);
        if path.exists() {
            let bytes = fs::read(&path).map_err(|error| Error::io(&path, error))?;
            for (former, id) in codec::decode::<Vec<(Text, Text)>>(&mut &bytes[..])? {
                self.rename_node(&former, &id)?;
            }
            fs::remove_file(&path).map_err(|error| Error::io(&path, error))?;
        }
        self.absorb(staged)
    }

    /// Moves the letters of the batch in `staged` here. It can be repeated after a crash.
    pub(in crate::flow) fn absorb(&self, staged: &Path) -> Result<()> {
        for node in entries(staged)? {
            let folder = self.0.join(node.file_name());
            for letter in entries(&node.path())? {
                let path = folder.join(letter.file_name());
                create_parent(&path)?;
                fs::rename(letter.path(), &path).map_err(|error| Error::io(&path, error))?;
            }
            if folder.exists() {
                sync_folder(&folder).map_err(|error| Error::io(&folder, error))?;
            }
        }
        Ok(())
    }

    /// Gives the letters of the node `former` to the node `id`. It can be repeated after a crash.
    pub(in crate::flow) fn rename_node(&self, former: &str, id: &Text) -> Result<()> {
        let from = self.node_folder(former);
        let to = self.node_folder(id);
        if !from.exists() {
            return Ok(());
        }

        move_letters(&from.join(RESEND_FOLDER), &to.join(RESEND_FOLDER), id)?;
        move_letters(&from, &to, id)?;
        match fs::remove_dir_all(&from) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::io(&from, error)),
            _ => sync_folder(&self.0).map_err(|error| Error::io(&self.0, error)),
        }
    }
}

fn move_letters(from: &Path, to: &Path, node: &Text) -> Result<()> {
    for file in entries(from)?.iter().filter(|file| file.path().is_file()) {
        let path = to.join(file.file_name());
        match StoredLetter::read(&file.path()) {
            Ok(letter) => StoredLetter { node: node.clone(), ..letter }.write(&path)?,
            // A damaged letter moves as it is, so that it neither gets lost nor keeps the flow from starting.
            Err(_) => {
                create_parent(&path)?;
                fs::rename(file.path(), &path).map_err(|error| Error::io(&path, error))?;
            }
        }
    }
    Ok(())
}

//! Backups of a data folder, the return of a host from one, and of a cluster from its last member.

mod folder_copy;
mod origin;
#[cfg(feature = "sql")]
mod sqlite;

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use kailash_core::{
    Error, Result,
    folders::{readable_paths, sync_folder},
    log::{Folder, RESTORED_MARK},
};
use kailash_edge::coordination::SurvivingMember;

use self::folder_copy::copy_folder;
pub use self::origin::mark_if_copied;
#[cfg(feature = "sql")]
pub use self::sqlite::copy_database;
use crate::{
    files::{create_private, private_folder, remove_if_present, write_atomically},
    formats,
};

/// The file that exists in a backup or a restored folder until that is complete.
const UNFINISHED: &str = "unfinished-copy";
/// The folder that an empty volume has.
const LOST_AND_FOUND: &str = "lost+found";
/// The folder with the replicas of edge data.
const REPLICAS: &str = "collections/replicas";
/// A data folder has at least one of these.
const SIGNS_OF_DATA: [&str; 5] = ["keys-required", "host-id", "journal", "monitor", "cluster"];

/// Copies the folder `data` of a running or stopped host to the new folder `target`, and returns its size. Blocks.
///
/// # Errors
/// Code `backup.folder` if `data` is no data folder or `target` is not empty; code `backup.busy`; storage errors.
pub async fn backup(data: &Path, target: &Path) -> Result<u64> {
    begin_copy(data, target)?;
    let skipped = vec![PathBuf::from("hub/backups")];
    // First, because the tables of models follow collections, and must not be ahead of them.
    #[cfg(feature = "sql")]
    let skipped = [skipped, sqlite::copy_databases(data, target).await?].concat();
    let bytes = copy_folder(data, target, &skipped)?;
    finish_copy(target).map(|()| bytes)
}

/// Copies `backup` to the new data folder `data`, marks that as restored, and returns its size. Blocks.
///
/// # Errors
/// Code `backup.folder` if `backup` is no complete backup or `data` is not empty; storage errors.
pub fn restore(backup: &Path, data: &Path) -> Result<u64> {
    begin_copy(backup, data)?;
    let bytes = copy_folder(backup, data, &[])?;
    let flows = subfolders(data, "flows").filter(|folder| !folder.ends_with(kailash_runtime::COMMITS_FOLDER));
    for folder in replicated_folders(data).chain(subfolders(data, REPLICAS)).chain(flows) {
        // The content tells a backup from a copy that may be current.
        write_atomically(&folder.join(RESTORED_MARK), b"backup")?;
    }
    finish_copy(data).map(|()| bytes)
}

/// Opens the cluster member of the stopped host with the folder `data`. Blocks.
///
/// # Errors
/// Code `log.locked` while the host runs; code `cluster.member` if the folder has no member; storage errors.
pub async fn open_survivor(data: &Path) -> Result<SurvivingMember> {
    check_finished(data)?;
    formats::check(data)?;
    let missing =
        || Error::missing("cluster.member", format!("{} holds no member of a cluster", data.display()));
    let folder = Some(data.join("cluster")).filter(|folder| folder.is_dir()).ok_or_else(missing)?;
    let folder =
        Folder::open(folder).map_err(|error| error.with_hint("stop the host, and run this as its user"))?;
    SurvivingMember::open(Arc::new(folder)).await?.ok_or_else(missing)
}

/// Makes the `survivor` in the folder `data` the only member of its cluster. Blocks.
///
/// # Errors
/// Storage errors.
pub async fn recover_cluster(data: &Path, survivor: SurvivingMember) -> Result<()> {
    survivor.recover().await?;
    // Restored parts would wait for newer copies on the lost hosts.
    for folder in replicated_folders(data) {
        mark_if_copied(&folder)?;
        remove_if_present(&folder.join(RESTORED_MARK)).map_err(|error| Error::io(&folder, error))?;
    }
    Ok(())
}

/// Marks each replica of edge data as restored if the folder `data` is a copy. Blocks.
pub fn mark_copied_replicas(data: &Path) -> Result<()> {
    let collections = data.join("collections");
    mark_if_copied(&collections)?;
    let mark = collections.join(RESTORED_MARK);
    if mark.exists() {
        subfolders(data, REPLICAS).try_for_each(|replica| origin::mark(&replica))?;
        remove_if_present(&mark).map_err(|error| Error::io(&mark, error))?;
    }
    Ok(())
}

/// Refuses a folder whose backup or restore was interrupted.
pub fn check_finished(folder: &Path) -> Result<()> {
    if folder.join(UNFINISHED).exists() {
        return Err(unsuitable(
            folder,
            "is an unfinished copy",
            "delete it, and repeat the backup or the restore",
        ));
    }
    Ok(())
}

/// Returns the folders whose records the host acknowledges to its peers.
fn replicated_folders(data: &Path) -> impl Iterator<Item = PathBuf> {
    subfolders(data, "placed").chain(Some(data.join("cluster")).filter(|folder| folder.is_dir()))
}

fn subfolders(data: &Path, name: &str) -> impl Iterator<Item = PathBuf> {
    readable_paths(&data.join(name)).filter(|path| path.is_dir())
}

fn begin_copy(source: &Path, target: &Path) -> Result<()> {
    check_finished(source)?;
    formats::check(source)?;
    if !SIGNS_OF_DATA.iter().any(|name| source.join(name).exists()) {
        return Err(unsuitable(
            source,
            "holds no data of a host",
            "check the path, and the permission to read it",
        ));
    }
    let failed = |error| Error::io(target, error);
    let source = source.canonicalize().map_err(|error| Error::io(source, error))?;
    let existing =
        std::path::absolute(target).map_err(failed)?.ancestors().find_map(|path| path.canonicalize().ok());
    if existing.is_some_and(|path| path.starts_with(&source)) {
        return Err(unsuitable(target, "is inside the folder to copy", "name a folder outside it"));
    }
    private_folder(target)?;
    if fs::read_dir(target).map_err(failed)?.flatten().any(|entry| entry.file_name() != LOST_AND_FOUND) {
        return Err(unsuitable(
            target,
            "is not empty",
            "name a new folder, or move this one away while no host uses it",
        ));
    }
    create_private(&target.join(UNFINISHED)).and_then(|_| sync_folder(target)).map_err(failed)
}

fn finish_copy(target: &Path) -> Result<()> {
    let finished = fs::remove_file(target.join(UNFINISHED)).and_then(|()| sync_folder(target));
    finished.map_err(|error| Error::io(target, error))
}

fn unsuitable(folder: &Path, problem: &str, hint: &'static str) -> Error {
    Error::invalid("backup.folder", format!("{} {problem}", folder.display())).with_hint(hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restore_marks_the_folder_and_refuses_unsuitable_ones() {
        let root = tempfile::tempdir().unwrap();
        let [copy, data, other] = ["copy", "data", "other"].map(|name| root.path().join(name));
        let folders = ["cluster", "placed/part", "collections/replicas/stock", "flows/adding"];
        folders.iter().for_each(|folder| fs::create_dir_all(copy.join(folder)).unwrap());
        restore(&copy, &data).unwrap();
        assert!(
            folders
                .iter()
                .all(|folder| fs::read(data.join(folder).join(RESTORED_MARK)).unwrap() == b"backup")
        );

        let refusal = |from: &Path, to: &Path| restore(from, to).unwrap_err().message().to_owned();
        assert!(refusal(&copy, &data).contains("not empty"));
        assert!(refusal(&copy, &copy.join("inner")).contains("inside"));
        assert!(refusal(&other, &data).contains("no data"));
        fs::write(copy.join(UNFINISHED), "").unwrap();
        assert!(refusal(&copy, &other).contains("unfinished"));
    }
}

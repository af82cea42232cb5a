//! A folder whose files are open only while they are read or written.
//!
//! A flow has a ledger for each node, and may have more nodes than a process may have open files. Behind a commit log, a
//! ledger is written once in megabytes, so opening its file each time costs little.

use std::{
    collections::HashMap,
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, Weak},
};

use kailash_core::{
    folders::{list_paths, sync_folder},
    locks::MutexExt,
    log::{Disk, DiskFile},
};

/// It holds no lock, so its user must keep other writers away. Its files can no longer be read once it has been renamed.
pub(super) struct OnDemandFolder {
    path: PathBuf,
    /// The files that the log has a handle of, by name.
    files: Mutex<HashMap<String, Weak<Descriptor>>>,
}

/// Set while the name of a file is not enough: after its removal, and between a write and its sync, because only a
/// descriptor that was open during a failed write-back is sure to report it.
type Descriptor = Mutex<Option<Arc<File>>>;

struct OnDemandFile {
    path: PathBuf,
    kept: Arc<Descriptor>,
}

impl OnDemandFolder {
    pub(super) fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), files: Mutex::default() }
    }
}

impl Disk for OnDemandFolder {
    fn list(&self) -> io::Result<Vec<String>> {
        let paths = list_paths(&self.path)?;
        Ok(paths.iter().filter_map(|path| Some(path.file_name()?.to_str()?.to_owned())).collect())
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        OpenOptions::new().write(true).create_new(true).mode(0o600).open(self.path.join(name))?;
        sync_folder(&self.path)?;
        self.open(name)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = OnDemandFile { path: self.path.join(name), kept: Arc::default() };
        self.files.locked().insert(name.to_owned(), Arc::downgrade(&file.kept));
        Ok(Box::new(file))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.path.join(name);

        // A read that has begun must still find its records.
        if let Some(kept) = self.files.locked().remove(name).and_then(|file| file.upgrade()) {
            *kept.locked() = File::open(&path).ok().map(Arc::new);
        }

        match fs::remove_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| sync_folder(&self.path)),
        }
    }
}

impl OnDemandFile {
    fn descriptor(&self) -> io::Result<Arc<File>> {
        match &*self.kept.locked() {
            Some(file) => Ok(Arc::clone(file)),
            None => OpenOptions::new().read(true).write(true).open(&self.path).map(Arc::new),
        }
    }

    fn descriptor_until_sync(&self) -> io::Result<Arc<File>> {
        let file = self.descriptor()?;
        *self.kept.locked() = Some(Arc::clone(&file));
        Ok(file)
    }
}

impl DiskFile for OnDemandFile {
    fn size(&self) -> io::Result<u64> {
        self.descriptor()?.size()
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.descriptor_until_sync()?.write(offset, bytes)
    }

    fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        self.descriptor()?.read(offset, length)
    }

    fn cut(&self, size: u64) -> io::Result<()> {
        self.descriptor_until_sync()?.cut(size)
    }

    fn sync(&self) -> io::Result<()> {
        let synced = self.descriptor()?.sync();
        *self.kept.locked() = None;
        synced
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_file_stays_readable_although_its_name_is_used_again() {
        let folder = tempfile::tempdir().unwrap();
        let disk = OnDemandFolder::new(folder.path());
        let removed = disk.create("segment").unwrap();
        removed.write(0, b"old").unwrap();
        removed.sync().unwrap();

        disk.remove("segment").unwrap();
        disk.create("segment").unwrap().write(0, b"new").unwrap();

        assert_eq!(removed.read(0, 3).unwrap(), b"old");
    }
}

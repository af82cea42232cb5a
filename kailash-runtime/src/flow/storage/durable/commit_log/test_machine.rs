//! A machine for tests, whose logs are on simulated disks. It can lose its power at every write and sync, and fill up.
//!
//! The folders are real, because flows find their ledgers by their names.

use std::{
    collections::HashMap,
    ffi::OsString,
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, Weak},
};

use kailash_core::{
    Result,
    folders::readable_paths,
    locks::MutexExt,
    log::{Disk, DiskFile, Folder},
    testing::SimulatedDisk,
};
use tempfile::TempDir;

use super::COMMITS_FOLDER;

/// So small that a short flow fills and purges several.
const COMMIT_SEGMENT_BYTES: u64 = 500;
const LEDGER_SEGMENT_BYTES: u64 = 20_000;

static MACHINES: Mutex<Vec<Weak<TestMachine>>> = Mutex::new(Vec::new());

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum DiskCondition {
    #[default]
    Healthy,
    /// The next write finds the disk full. Those after it fit into the space of the reserve.
    FillsUp,
    HasOnlyReserve,
    Full,
    Broken,
}

/// What a power loss has left.
pub(super) struct DiskImage {
    folders: Vec<PathBuf>,
    files: Vec<(PathBuf, Vec<u8>)>,
    disks: HashMap<OsString, SimulatedDisk>,
}

type PowerLossHook = dyn Fn(DiskImage) + Send + Sync;

pub(super) struct TestMachine {
    folder: TempDir,
    state: Mutex<MachineState>,
}

#[derive(Default)]
struct MachineState {
    /// By the name of the log's folder, which stays when a folder above is renamed.
    disks: HashMap<OsString, SimulatedDisk>,
    condition: DiskCondition,
    operations: u64,
    commits: u64,
    on_power_loss: Option<Box<PowerLossHook>>,
}

impl TestMachine {
    pub(super) fn new() -> Arc<Self> {
        let machine = Arc::new(Self { folder: tempfile::tempdir().unwrap(), state: Mutex::default() });
        MACHINES.locked().push(Arc::downgrade(&machine));
        machine
    }

    pub(super) fn after(image: DiskImage) -> Arc<Self> {
        let machine = Self::new();
        for folder in image.folders {
            fs::create_dir_all(machine.root().join(folder)).unwrap();
        }
        for (path, bytes) in image.files {
            fs::write(machine.root().join(path), bytes).unwrap();
        }
        machine.state.locked().disks = image.disks;
        machine
    }

    pub(super) fn root(&self) -> &Path {
        self.folder.path()
    }

    /// Calls `hook` with what a power loss would leave after each later write, sync, renaming and removal. None proceeds meanwhile.
    pub(super) fn lose_power_at_every_step(&self, hook: impl Fn(DiskImage) + Send + Sync + 'static) {
        self.state.locked().on_power_loss = Some(Box::new(hook));
    }

    pub(super) fn lose_power(&self) -> DiskImage {
        self.image(&self.state.locked())
    }

    pub(super) fn set_condition(&self, condition: DiskCondition) {
        self.state.locked().condition = condition;
    }

    /// Returns the number of syncs of commit logs.
    pub(super) fn commits(&self) -> u64 {
        self.state.locked().commits
    }

    /// Returns the disk of the only commit log.
    pub(super) fn commit_disk(&self) -> SimulatedDisk {
        let log = readable_paths(&self.root().join(COMMITS_FOLDER)).next().unwrap();
        self.state.locked().disks[log.file_name().unwrap()].clone()
    }

    fn image(&self, state: &MachineState) -> DiskImage {
        let after_loss = |(name, disk): (&OsString, &SimulatedDisk)| {
            (name.clone(), disk.after_power_loss(state.operations))
        };
        let disks = state.disks.iter().map(after_loss).collect::<HashMap<_, _>>();

        // Another thread may rename a folder while it is listed.
        loop {
            let mut image = DiskImage { folders: Vec::new(), files: Vec::new(), disks: disks.clone() };
            if self.list(self.root(), &mut image).is_ok() {
                return image;
            }
        }
    }

    fn list(&self, folder: &Path, image: &mut DiskImage) -> io::Result<()> {
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            let relative = path.strip_prefix(self.root()).unwrap().to_owned();
            if path.is_dir() {
                image.folders.push(relative);
                self.list(&path, image)?;
            } else {
                image.files.push((relative, fs::read(path)?));
            }
        }
        Ok(())
    }

    /// Performs an `operation` that changes a disk.
    fn perform(&self, operation: impl FnOnce(&mut MachineState) -> io::Result<()>) -> io::Result<()> {
        let mut state = self.state.locked();
        operation(&mut state)?;

        state.operations += 1;
        if let Some(hook) = &state.on_power_loss {
            hook(self.image(&state));
        }
        Ok(())
    }
}

fn machine_of(path: &Path) -> Option<Arc<TestMachine>> {
    MACHINES.locked().iter().filter_map(Weak::upgrade).find(|machine| path.starts_with(machine.root()))
}

/// Returns the free space of `folder`, if a test machine has it.
pub(super) fn free_bytes(folder: &Path) -> Option<u64> {
    match machine_of(folder)?.state.locked().condition {
        DiskCondition::HasOnlyReserve | DiskCondition::Full => Some(0),
        DiskCondition::Healthy | DiskCondition::FillsUp | DiskCondition::Broken => Some(u64::MAX),
    }
}

/// Returns the disk of the log in `folder` with the size of its segments, if a test machine has it.
pub(in crate::flow::storage::durable) fn observed_disk(
    folder: &Path,
) -> Result<Option<(impl Disk + use<>, u64)>> {
    let Some(machine) = machine_of(folder) else { return Ok(None) };
    let lock = Folder::open(folder)?;
    let disk = machine.state.locked().disks.entry(folder.file_name().unwrap().into()).or_default().clone();

    let is_commit_log = folder.parent().unwrap().ends_with(COMMITS_FOLDER);
    let segment_bytes = if is_commit_log { COMMIT_SEGMENT_BYTES } else { LEDGER_SEGMENT_BYTES };
    Ok(Some((ObservedDisk { machine, disk, is_commit_log, _lock: lock }, segment_bytes)))
}

struct ObservedDisk {
    machine: Arc<TestMachine>,
    disk: SimulatedDisk,
    is_commit_log: bool,
    _lock: Folder,
}

impl ObservedDisk {
    fn observe(&self, file: Box<dyn DiskFile>) -> Box<dyn DiskFile> {
        Box::new(ObservedFile { machine: Arc::clone(&self.machine), file, is_commit_log: self.is_commit_log })
    }
}

impl Disk for ObservedDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(self.observe(self.disk.create(name)?))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(self.observe(self.disk.open(name)?))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.machine.perform(|_| self.disk.remove(name))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.machine.perform(|_| self.disk.rename(from, to))
    }
}

struct ObservedFile {
    machine: Arc<TestMachine>,
    file: Box<dyn DiskFile>,
    is_commit_log: bool,
}

impl DiskFile for ObservedFile {
    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.machine.perform(|state| match state.condition {
            DiskCondition::Healthy | DiskCondition::HasOnlyReserve => self.file.write(offset, bytes),
            DiskCondition::FillsUp => {
                state.condition = DiskCondition::HasOnlyReserve;
                Err(io::ErrorKind::StorageFull.into())
            }
            DiskCondition::Full => Err(io::ErrorKind::StorageFull.into()),
            DiskCondition::Broken => Err(io::Error::other("input/output error")),
        })
    }

    fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        self.file.read(offset, length)
    }

    fn cut(&self, size: u64) -> io::Result<()> {
        self.machine.perform(|_| self.file.cut(size))
    }

    fn sync(&self) -> io::Result<()> {
        self.machine.perform(|state| {
            state.commits += u64::from(self.is_commit_log);
            self.file.sync()
        })
    }
}

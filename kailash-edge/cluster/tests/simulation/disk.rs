//! A process's view of a simulated disk, with injected delays and crashes.
//!
//! Log writes are delayed, while other files are written immediately. A power loss preserves an arbitrary subset of the
//! unsynced sectors, so writes can also be reordered or torn.

use std::{
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use kailash_core::{
    locks::MutexExt,
    log::{Disk, DiskFile, Runner},
    testing::SimulatedDisk,
};

/// The files for which a sync reports success without syncing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum SkippedSyncs {
    #[default]
    Never,
    /// Files whose names have this suffix.
    Suffix(&'static str),
    /// Files whose names have this prefix.
    Prefix(&'static str),
}

impl SkippedSyncs {
    fn applies_to(self, name: &str) -> bool {
        match self {
            Self::Never => false,
            Self::Suffix(suffix) => name.ends_with(suffix),
            Self::Prefix(prefix) => name.starts_with(prefix),
        }
    }
}

/// A disk as one process uses it. Clones share their state.
#[derive(Clone)]
pub(crate) struct ProcessDisk(Arc<DiskState>);

struct DiskState {
    storage: SimulatedDisk,
    skipped_syncs: SkippedSyncs,
    /// Whether writes no longer reach the storage.
    detached: AtomicBool,
    /// Write latency in ms.
    delay: AtomicU64,
    /// Number of operations left before the crash.
    operations_until_crash: AtomicU64,
    /// Whether the crash only kills the process, so that unsynced writes stay in the page cache.
    is_kill: AtomicBool,
    /// Number of log writes that have not started.
    pending_writes: AtomicU64,
    /// Whether a vote was written ahead of such a write.
    vote_overtook: AtomicBool,
    seed: u64,
    crash_image: Mutex<Option<SimulatedDisk>>,
}

impl ProcessDisk {
    pub(crate) fn new(storage: SimulatedDisk, skipped_syncs: SkippedSyncs, seed: u64) -> Self {
        let detached = AtomicBool::new(false);
        let crash_image = Mutex::default();
        let delay = AtomicU64::new(0);
        let operations_until_crash = AtomicU64::new(u64::MAX);
        let (is_kill, pending_writes, vote_overtook) = Default::default();
        Self(Arc::new(DiskState {
            storage,
            skipped_syncs,
            detached,
            delay,
            operations_until_crash,
            is_kill,
            pending_writes,
            vote_overtook,
            seed,
            crash_image,
        }))
    }

    /// Sets the latency of log writes.
    pub(crate) fn set_delay(&self, millis: u64) {
        self.0.delay.store(millis, Ordering::SeqCst);
    }

    /// Cuts the power after this many operations.
    pub(crate) fn power_off_after(&self, operations: u64) {
        self.0.is_kill.store(false, Ordering::SeqCst);
        self.0.operations_until_crash.store(operations, Ordering::SeqCst);
    }

    /// Kills the process after this many operations.
    pub(crate) fn kill_after(&self, operations: u64) {
        self.power_off_after(operations);
        self.0.is_kill.store(true, Ordering::SeqCst);
    }

    /// Whether the process ends by [`ProcessDisk::kill_after`].
    pub(crate) fn is_kill(&self) -> bool {
        self.0.is_kill.load(Ordering::SeqCst)
    }

    /// Whether a vote was written while earlier entries were not.
    pub(crate) fn vote_overtook(&self) -> bool {
        self.0.vote_overtook.load(Ordering::SeqCst)
    }

    /// Cancels a scheduled crash.
    pub(crate) fn cancel_crash(&self) {
        self.power_off_after(u64::MAX);
    }

    /// Returns whether the scheduled crash has happened.
    pub(crate) fn has_crashed(&self) -> bool {
        self.0.crash_image.locked().is_some()
    }

    /// Takes the disk contents that survived the crash, if it has happened.
    pub(crate) fn take_crash_image(&self) -> Option<SimulatedDisk> {
        self.0.crash_image.locked().take()
    }

    /// Disconnects the exited process: its remaining writes have no effect.
    pub(crate) fn detach(&self) {
        self.0.detached.store(true, Ordering::SeqCst);
    }

    /// Counts a mutating operation, and triggers the crash when it is due.
    fn before_write(&self) -> io::Result<()> {
        let state = &*self.0;
        if !state.detached.load(Ordering::SeqCst) {
            match state.operations_until_crash.load(Ordering::SeqCst) {
                0 => {
                    let crash_image = match self.is_kill() {
                        true => state.storage.clone(),
                        false => state.storage.after_power_loss(state.seed),
                    };
                    *state.crash_image.locked() = Some(crash_image);
                    self.detach();
                }
                u64::MAX => return Ok(()),
                remaining => {
                    state.operations_until_crash.store(remaining - 1, Ordering::SeqCst);
                    return Ok(());
                }
            }
        }
        Err(io::Error::other("the power is off"))
    }
}

impl Disk for ProcessDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        self.0.storage.list()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.before_write()?;
        if name.starts_with("vote.") && self.0.pending_writes.load(Ordering::SeqCst) > 0 {
            self.0.vote_overtook.store(true, Ordering::SeqCst);
        }
        let file = self.0.storage.create(name)?;
        // A power loss leaves a prefix (possibly empty) of a file that was never synced, and arbitrary sectors of other
        // files.
        if self.0.seed % 2 == 1 {
            file.sync()?;
        }
        Ok(Box::new(ProcessFile {
            disk: self.clone(),
            skips_sync: self.0.skipped_syncs.applies_to(name),
            file,
        }))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = self.0.storage.open(name)?;
        Ok(Box::new(ProcessFile {
            disk: self.clone(),
            skips_sync: self.0.skipped_syncs.applies_to(name),
            file,
        }))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.before_write()?;
        self.0.storage.remove(name)
    }

    fn runner(&self) -> Option<Runner> {
        let state = Arc::clone(&self.0);
        Some(Arc::new(move |after, work| {
            let delay = after + Duration::from_millis(state.delay.load(Ordering::SeqCst));
            let state = Arc::clone(&state);
            state.pending_writes.fetch_add(1, Ordering::SeqCst);
            tokio::spawn(async move {
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
                state.pending_writes.fetch_sub(1, Ordering::SeqCst);
                work();
            });
        }))
    }
}

struct ProcessFile {
    disk: ProcessDisk,
    skips_sync: bool,
    file: Box<dyn DiskFile>,
}

impl DiskFile for ProcessFile {
    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.disk.before_write()?;
        self.file.write(offset, bytes)
    }

    fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        self.file.read(offset, length)
    }

    fn cut(&self, size: u64) -> io::Result<()> {
        self.disk.before_write()?;
        self.file.cut(size)
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.before_write()?;
        if self.skips_sync { Ok(()) } else { self.file.sync() }
    }
}

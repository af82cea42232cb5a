//! An in-memory disk for fault tests. It simulates power loss, a full disk, slow syncs and I/O errors.
//!
//! A seed decides which unsynced bytes survive a power loss. As on a real disk, each sector is either written, lost or
//! zeroed.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    io,
    ops::Range,
    sync::{Arc, Mutex},
    time::Duration,
};

use crate::{
    locks::MutexExt,
    log::{Disk, DiskFile, Runner},
};

const SECTOR_BYTES: usize = 512;

/// An in-memory disk. Clones share the same files.
#[derive(Clone, Default)]
pub struct SimulatedDisk(Arc<Mutex<DiskState>>);

#[derive(Default)]
struct DiskState {
    files: BTreeMap<String, Arc<Mutex<FileContent>>>,
    /// The maximum total size of all files.
    capacity: Option<usize>,
    sync_fails: bool,
    sync_delay: Duration,
    syncs: u64,
    runner: Option<Runner>,
}

#[derive(Clone, Default)]
struct FileContent {
    bytes: Vec<u8>,
    /// The durable content, or `None` if not even the name of the file is durable.
    synced: Option<Vec<u8>>,
    /// The range in which `bytes` and `synced` may differ, up to the end of the shorter one.
    dirty: Range<usize>,
}

impl SimulatedDisk {
    /// Returns a copy of the disk as it would be after a power loss now: all synced bytes, and the unsynced ones that
    /// `seed` selects. The original is unchanged.
    #[must_use]
    pub fn after_power_loss(&self, seed: u64) -> Self {
        let mut random = SplitMix64(seed);
        let state = self.0.locked();
        let files = state.files.iter().filter_map(|(name, content)| {
            let survived = content.locked().after_power_loss(&mut random)?;
            let content = FileContent { bytes: survived.clone(), synced: Some(survived), dirty: 0..0 };
            Some((name.clone(), Arc::new(Mutex::new(content))))
        });
        Self(Arc::new(Mutex::new(DiskState { files: files.collect(), ..DiskState::default() })))
    }

    /// Like [`Self::after_power_loss`], for a disk that other threads still use. Their later syncs fail, so they cannot
    /// act on a write that the copy lacks.
    #[must_use]
    pub fn cut_power(&self, seed: u64) -> Self {
        self.set_sync_fails(true);
        self.after_power_loss(seed)
    }

    /// Limits the total size of all files to `capacity` bytes. `None` removes the limit.
    pub fn set_capacity(&self, capacity: Option<usize>) {
        self.0.locked().capacity = capacity;
    }

    /// Sets whether later syncs fail.
    pub fn set_sync_fails(&self, fails: bool) {
        self.0.locked().sync_fails = fails;
    }

    /// Makes each later sync block its thread for `delay`.
    pub fn set_sync_delay(&self, delay: Duration) {
        self.0.locked().sync_delay = delay;
    }

    /// Sets the `runner` that replaces the writer thread of logs that are opened on this disk from now on.
    pub fn set_runner(&self, runner: Option<Runner>) {
        self.0.locked().runner = runner;
    }

    /// Returns the number of successful syncs.
    #[must_use]
    pub fn syncs(&self) -> u64 {
        self.0.locked().syncs
    }

    /// Corrupts a file by applying `change` to its bytes.
    ///
    /// # Errors
    /// The file does not exist.
    pub fn damage(&self, name: &str, change: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        let content = self.content(name)?;
        let mut content = content.locked();
        change(&mut content.bytes);
        content.dirty = 0..content.bytes.len();
        content.sync();
        Ok(())
    }

    fn content(&self, name: &str) -> io::Result<Arc<Mutex<FileContent>>> {
        self.0.locked().files.get(name).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl FileContent {
    fn after_power_loss(&self, random: &mut SplitMix64) -> Option<Vec<u8>> {
        let Some(synced) = &self.synced else {
            return random.one_in(2).then(|| self.bytes[..random.below(self.bytes.len() + 1)].to_vec());
        };
        let common_len = synced.len().min(self.bytes.len());
        let mut synced = synced.clone();
        let dirty = self.dirty.start / SECTOR_BYTES * SECTOR_BYTES..self.dirty.end.min(common_len);
        for offset in dirty.step_by(SECTOR_BYTES) {
            let sector = offset..(offset + SECTOR_BYTES).min(common_len);
            if synced[sector.clone()] != self.bytes[sector.clone()] && random.one_in(2) {
                synced[sector.clone()].copy_from_slice(&self.bytes[sector]);
            }
        }
        if self.bytes.len() < synced.len() {
            // An unsynced truncation.
            if random.one_in(2) {
                synced.truncate(common_len);
            }
            return Some(synced);
        }
        let length = common_len + random.below(self.bytes.len() - common_len + 1);
        let mut survived = synced;
        survived.resize(length, 0);
        for offset in common_len..length {
            if offset == common_len || offset % SECTOR_BYTES == 0 {
                let end = ((offset / SECTOR_BYTES + 1) * SECTOR_BYTES).min(length);
                if random.one_in(2) {
                    survived[offset..end].copy_from_slice(&self.bytes[offset..end]);
                }
            }
        }
        Some(survived)
    }

    fn write(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        if end > self.bytes.len() {
            self.bytes.resize(end, 0);
        }
        self.bytes[offset..end].copy_from_slice(bytes);
        self.dirty = match self.dirty.is_empty() {
            true => offset..end,
            false => self.dirty.start.min(offset)..self.dirty.end.max(end),
        };
    }

    fn sync(&mut self) {
        let Self { bytes, synced, dirty } = self;
        let synced = synced.get_or_insert_default();
        let common_len = synced.len().min(bytes.len());
        let dirty = std::mem::take(dirty);
        let dirty = dirty.start.min(common_len)..dirty.end.min(common_len);
        synced[dirty.clone()].copy_from_slice(&bytes[dirty]);
        synced.truncate(common_len);
        synced.extend_from_slice(&bytes[common_len..]);
    }
}

impl Disk for SimulatedDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.0.locked().files.keys().cloned().collect())
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let content = Arc::<Mutex<FileContent>>::default();
        match self.0.locked().files.entry(name.to_owned()) {
            Entry::Occupied(_) => return Err(io::ErrorKind::AlreadyExists.into()),
            Entry::Vacant(entry) => drop(entry.insert(Arc::clone(&content))),
        }
        Ok(Box::new(SimulatedFile { disk: self.clone(), content }))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(SimulatedFile { disk: self.clone(), content: self.content(name)? }))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.locked().files.remove(name);
        Ok(())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let files = &mut self.0.locked().files;
        let content = files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        files.insert(to.to_owned(), content);
        Ok(())
    }

    fn runner(&self) -> Option<Runner> {
        self.0.locked().runner.clone()
    }
}

struct SimulatedFile {
    disk: SimulatedDisk,
    content: Arc<Mutex<FileContent>>,
}

impl DiskFile for SimulatedFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.content.locked().bytes.len() as u64)
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let free_bytes = {
            let state = self.disk.0.locked();
            let used: usize = state.files.values().map(|content| content.locked().bytes.len()).sum();
            state.capacity.map_or(usize::MAX, |capacity| capacity.saturating_sub(used))
        };
        let offset = usize::try_from(offset).map_err(io::Error::other)?;
        let mut content = self.content.locked();
        let existing = content.bytes.len().checked_sub(offset).ok_or(io::ErrorKind::InvalidInput)?;
        let fits = bytes.len().min(existing.saturating_add(free_bytes));
        content.write(offset, &bytes[..fits]);
        if fits < bytes.len() { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let content = self.content.locked();
        let start = usize::try_from(offset).map_err(io::Error::other)?;
        let bytes = content.bytes.get(start..start + length);
        bytes.map(<[u8]>::to_vec).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }

    fn cut(&self, size: u64) -> io::Result<()> {
        let size = usize::try_from(size).map_err(io::Error::other)?;
        self.content.locked().bytes.truncate(size);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let delay = self.disk.0.locked().sync_delay;
        if !delay.is_zero() {
            #[expect(clippy::disallowed_methods, reason = "a slow disk blocks the thread that syncs")]
            std::thread::sleep(delay);
        }

        let mut state = self.disk.0.locked();
        if state.sync_fails {
            return Err(io::Error::other("input/output error"));
        }
        state.syncs += 1;
        self.content.locked().sync();
        Ok(())
    }
}

/// SplitMix64 (G. Steele, D. Lea, C. Flood, OOPSLA 2014).
struct SplitMix64(u64);

impl SplitMix64 {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    /// Returns a number below `bound`, which must not be 0.
    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.next() % bound as u64).unwrap_or(0)
    }

    fn one_in(&mut self, n: usize) -> bool {
        self.below(n) == 0
    }
}

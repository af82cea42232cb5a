//! A small value in a checksummed file that is replaced atomically.
//!
//! ```text
//! vote.00000000000000000007   │ KLSL │ crc │ number │ bytes ...
//! ```
//! A store writes the file with the next number, syncs it, and removes the previous one. One complete file therefore
//! always exists, and a torn newest file was never acknowledged. A damaged file is rejected, never replaced by an older
//! value. File 0 is empty: if it is torn and alone, the first store was interrupted.

use std::{marker::PhantomData, sync::Arc};

use kailash_core::{
    Error, ErrorKind, Result, Retry,
    log::{Disk, disk_error},
};
use serde::{Serialize, de::DeserializeOwned};

const MAGIC: &[u8; 4] = b"KLSL";
/// The size of the header before the content.
const HEADER_BYTES: usize = 16;

/// A small value, stored as MessagePack with a checksum.
pub(in crate::coordination) struct ChecksummedFile<T> {
    disk: Arc<dyn Disk>,
    name: &'static str,
    /// The number of the current file.
    number: Option<u64>,
    marker: PhantomData<fn(T) -> T>,
}

impl<T: Serialize + DeserializeOwned> ChecksummedFile<T> {
    /// Opens the file `name`, and returns it with its value, or `None` if no value was ever stored.
    ///
    /// # Errors
    /// Code `sealed.damaged` if the file is damaged; storage failures.
    pub(in crate::coordination) fn open(
        disk: Arc<dyn Disk>,
        name: &'static str,
    ) -> Result<(Self, Option<T>)> {
        let failed = |error| disk_error(&error, &format!("the file {name}"));
        let mut numbers: Vec<u64> =
            disk.list().map_err(failed)?.iter().filter_map(|file| number_of(file, name)).collect();
        numbers.sort_unstable();
        let mut this = Self { disk, name, number: None, marker: PhantomData };
        let Some(newest) = numbers.pop() else { return Ok((this, None)) };
        let (number, content) = match (this.read(newest)?, numbers.pop()) {
            (Some(content), older) => {
                numbers.extend(older);
                (newest, content)
            }
            (None, Some(older)) => {
                let content = this.read(older)?.ok_or_else(|| damaged(&file_name(name, older)))?;
                numbers.push(newest);
                (older, content)
            }
            (None, None) if newest == 0 => (0, Vec::new()),
            (None, None) => return Err(damaged(&file_name(name, newest))),
        };
        for number in numbers {
            this.disk.remove(&file_name(name, number)).map_err(failed)?;
        }
        this.number = Some(number);
        if content.is_empty() {
            return Ok((this, None));
        }
        let value = rmp_serde::from_slice(&content);
        let unreadable = |error| Error::internal(format!("the file {name} cannot be read: {error}"));
        Ok((this, Some(value.map_err(unreadable)?)))
    }

    /// Replaces the value. It is durable when this returns.
    ///
    /// # Errors
    /// Storage failures. The previous value is then still stored.
    pub(in crate::coordination) fn store(&mut self, value: &T) -> Result<()> {
        let content = rmp_serde::to_vec(value);
        let content = content
            .map_err(|error| Error::internal(format!("cannot encode the file {}: {error}", self.name)))?;
        if self.number.is_none() {
            self.write(0, &[])?;
        }
        self.write(self.number.map_or(0, |number| number + 1), &content)
    }

    /// Writes file `number` and removes the previous one.
    fn write(&mut self, number: u64, content: &[u8]) -> Result<()> {
        let failed = |error| disk_error(&error, &format!("the file {}", self.name));
        let file = file_name(self.name, number);
        let mut bytes = MAGIC.to_vec();
        bytes.extend_from_slice(&checksum(number, content).to_le_bytes());
        bytes.extend_from_slice(&number.to_le_bytes());
        bytes.extend_from_slice(content);
        // A failed write may have left this file behind.
        self.disk.remove(&file).map_err(failed)?;
        let created = self.disk.create(&file).map_err(failed)?;
        created.write(0, &bytes).and_then(|()| created.sync()).map_err(failed)?;
        if let Some(previous) = self.number.replace(number) {
            self.disk.remove(&file_name(self.name, previous)).map_err(failed)?;
        }
        Ok(())
    }

    /// Returns the content of file `number`, or `None` if its header or checksum is invalid.
    fn read(&self, number: u64) -> Result<Option<Vec<u8>>> {
        let failed = |error| disk_error(&error, &format!("the file {}", self.name));
        let file = self.disk.open(&file_name(self.name, number)).map_err(failed)?;
        let size = usize::try_from(file.size().map_err(failed)?).unwrap_or(usize::MAX);
        let mut bytes = file.read(0, size).map_err(failed)?;
        if bytes.len() < HEADER_BYTES {
            return Ok(None);
        }
        let content = bytes.split_off(HEADER_BYTES);
        let crc = checksum(number, &content);
        let is_valid = bytes.starts_with(MAGIC)
            && bytes[4..8] == crc.to_le_bytes()
            && bytes[8..] == number.to_le_bytes();
        Ok(is_valid.then_some(content))
    }
}

fn checksum(number: u64, content: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&number.to_le_bytes());
    hasher.update(content);
    hasher.finalize()
}

fn file_name(name: &str, number: u64) -> String {
    format!("{name}.{number:020}")
}

fn number_of(file: &str, name: &str) -> Option<u64> {
    file.strip_prefix(name)?.strip_prefix('.').filter(|digits| digits.len() == 20)?.parse().ok()
}

fn damaged(file: &str) -> Error {
    let message = format!("the file {file} is damaged");
    Error::new(ErrorKind::Internal, "sealed.damaged", message).with_retry(Retry::Never).with_hint(
        "this member has lost durable state: remove it from the cluster, move its folder away, and let it join as a new member",
    )
}

//! The file that remembers how far the result log was delivered.
//!
//! Delivery does not depend on it: an old or lost cursor only makes the device send records that the hub already has.
//! The count of dropped results does, so the cursor is saved at each drop and around each upload of results.

use std::{io, path::Path};

use kailash_core::{Error, FormatVersion, Result, exec::Timestamp};
use kailash_host_base::{
    files::{open_regular, write_atomically},
    unusable_files::UnusableFiles,
};
use serde::{Deserialize, Serialize};

use super::transit::BatchInTransit;
use crate::uplink::LogPosition;

/// The version of the cursor, the credentials, the dead letters and the records of the result log.
/// 1.1 adds idempotency keys to results, and the positions of drops and uploads to the cursor.
pub(super) const FORMAT: FormatVersion = FormatVersion::new(1, 1);

const FILE: &str = "cursor.json";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DeliveryCursor {
    format: FormatVersion,
    /// The hub has the records before this position, or they are dead letters.
    pub(super) delivered: LogPosition,
    /// The end of the last batch that has arrived. After a lost reply, it is ahead of `delivered`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) received: Option<LogPosition>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) in_transit: Option<BatchInTransit>,
    pub(super) dropped_results: u64,
    /// The end of the segment that was dropped last, and its share of `dropped_results`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) last_drop: Option<(LogPosition, u64)>,
    pub(super) synced_at: Option<Timestamp>,
    /// Whether the device ever had a hub. Undelivered results then never expire, even in a process without one.
    pub(super) expects_hub: bool,
}

impl DeliveryCursor {
    /// Reads the cursor in `folder`. Blocks.
    ///
    /// # Errors
    /// Code `format.newer`.
    pub(super) fn load(folder: &Path, unusable: &UnusableFiles) -> Result<Self> {
        let empty = Self {
            format: FORMAT,
            delivered: LogPosition::default(),
            received: None,
            in_transit: None,
            dropped_results: 0,
            last_drop: None,
            synced_at: None,
            expects_hub: false,
        };
        let path = folder.join(FILE);
        let read =
            open_regular(&path).and_then(|file| Ok(serde_json::from_reader(io::BufReader::new(file))?));
        match read {
            Ok(cursor @ Self { format, .. }) => FORMAT.check(format).map(|()| cursor),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(empty),
            Err(error) => {
                unusable.report(
                    &path,
                    "all stored results are offered to the hub again",
                    Error::io(&path, error),
                );
                Ok(Self { expects_hub: true, ..empty })
            }
        }
    }

    /// Writes the cursor into `folder`. Blocks.
    pub(super) fn save(&self, folder: &Path) -> Result<()> {
        let text = serde_json::to_vec(self).map_err(|error| Error::internal(error.to_string()))?;
        write_atomically(&folder.join(FILE), &text)
    }
}

//! Where each ledger ended when its flow was restored from a backup.
//!
//! ```text
//! the lost ledger        1 2 3 4 5 │ 6 7 8      a consumer on another host is after 8
//! the restored ledger    1 2 3 4 5 │ 6' 7'      it continues at the restore point
//! ```
//! The consumer's offset only shows that it has read records which this ledger lacks, not where the two have parted.

use std::{collections::BTreeMap, fs, path::Path};

use kailash_core::{
    Result, Text,
    folders::{replace_private_file, sync_folder},
};

use super::{LedgerStore, store::folder_error};
use crate::flow::storage::{codec, layout::FlowLayout};

/// The name of the file beside the layout.
const FILE: &str = "restored";

/// The index of the first record after the backup, by the name of the ledger.
pub(in crate::flow) struct RestorePoints(BTreeMap<Text, u64>);

impl RestorePoints {
    /// Reads those in the ledger `folder`. Without a readable file, consumers get more items again, and lose none.
    pub(super) fn read(folder: &Path) -> Self {
        let bytes = fs::read(folder.join(FILE)).unwrap_or_default();
        Self(codec::decode(&mut &bytes[..]).unwrap_or_default())
    }

    pub(super) fn of(&self, ledger: &Text) -> Option<u64> {
        self.0.get(ledger).copied()
    }

    /// Stores the present ends of the ledgers in `store`, if other hosts read them.
    pub(in crate::flow) fn record(store: &LedgerStore) -> Result<()> {
        let folder = store.folder();
        let Some(layout) = FlowLayout::read(folder)?.filter(|layout| layout.is_part) else { return Ok(()) };

        let mut points = Self::read(folder);
        let names = layout.links.iter().flat_map(|link| &link.feeds).map(|feed| &feed.ledger);
        for name in names.filter(|name| store.has_ledger(name)) {
            let ledger = store.read_ledger(name)?;
            // A consumer may have been away since an earlier restore, as long as the ledger has the records after that.
            let earlier = points.of(name).filter(|record| *record >= ledger.first_record());
            points.0.insert(name.clone(), earlier.unwrap_or(ledger.next_record));
        }

        let mut bytes = Vec::new();
        codec::encode(&mut bytes, &points.0)?;
        let path = folder.join(FILE);
        let replaced = replace_private_file(&path, &path.with_extension("new"), &bytes);
        replaced.and_then(|()| sync_folder(folder)).map_err(|error| folder_error(&error, folder))
    }
}

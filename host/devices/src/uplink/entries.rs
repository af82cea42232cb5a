//! Lists the entries that a device and its hub share.

use kailash_core::{Result, Text};
use kailash_edge::sync::{Conflict, Entry, Replica};

/// Like [`Replica::list`], but logs and skips an entry that cannot be read. Only the last page is short.
pub(crate) fn readable_entries(replica: &Replica, prefix: &str, after: &str, limit: usize) -> Vec<Entry> {
    let mut entries = Vec::new();
    let mut after = Text::from(after);
    loop {
        let page = replica.entries(prefix, &after, limit - entries.len());
        if page.is_empty() {
            return entries;
        }
        for (key, entry) in page {
            entries.extend(readable(&key, entry));
            after = key;
        }
    }
}

/// Returns all conflicts, but logs and skips one that cannot be read.
pub(crate) fn readable_conflicts(replica: &Replica) -> Vec<Conflict> {
    let conflicts = replica.conflict_entries("", "", usize::MAX);
    conflicts.into_iter().filter_map(|(key, conflict)| readable(&key, conflict)).collect()
}

fn readable<T>(key: &str, item: Result<T>) -> Option<T> {
    item.inspect_err(|error| {
        tracing::warn!(
            target: "kailash::host::uplink::entries",
            ?key,
            %error,
            "a shared entry cannot be read; write it again"
        );
    })
    .ok()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kailash_core::exec::Timestamp;
    use kailash_edge::{
        data::{DataPage, KeyRange},
        sync::{Change, MergeType, SessionId, Settings, Write},
    };

    use super::*;

    /// Replaces the marker of the text `bad` by one that MessagePack lacks.
    fn damage(record: &[u8]) -> Bytes {
        let mut bytes = record.to_vec();
        if let Some(at) = bytes.windows(4).position(|window| window == b"\xa3bad") {
            bytes[at] = 0xc1;
        }
        bytes.into()
    }

    #[test]
    fn unreadable_entry_neither_hides_others_nor_shortens_a_page() {
        let settings = || Settings::new("hub", MergeType::LastWrite);
        let mut replica = Replica::open(settings(), SessionId(1), []).unwrap();
        let mut transaction = replica.transaction(Timestamp::from_unix_millis(1));
        for (key, text) in [("a", "good"), ("b", "bad"), ("c", "good"), ("d", "good")] {
            transaction.write(&Write::new(key, Change::Put(text.into()))).unwrap();
        }
        let record = transaction.finish().unwrap();
        replica.apply(record);
        let records = replica.snapshot().map(|record| damage(&record.unwrap()));
        let damaged = Replica::open(settings(), SessionId(2), records).unwrap();

        let keys: Vec<Text> =
            readable_entries(&damaged, "", "", 2).into_iter().map(|entry| entry.key).collect();
        assert_eq!(keys, ["a", "c"]);
        let page = DataPage::of_entries(&damaged, &KeyRange::default());
        assert_eq!(page.items.len(), 3);
        assert_eq!(page.unreadable.into_keys().collect::<Vec<_>>(), ["b"]);
    }
}

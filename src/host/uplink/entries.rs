//! Lists the entries that a device and its hub share.

use kailash_core::Text;
use kailash_edge::sync::{Entry, Replica};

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
            match entry {
                Ok(entry) => entries.push(entry),
                Err(error) => tracing::warn!(?key, %error, "a shared entry cannot be read; write it again"),
            }
            after = key;
        }
    }
}

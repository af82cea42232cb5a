//! Follows a stream whose entries do no harm if they are read twice.

use kailash_core::Result;

use super::{Broker, DedicatedConnection, StreamEntry, streams};

/// How long one read waits for entries, in ms. Must be less than the response timeout.
const BLOCK_TIMEOUT_MS: u64 = 5000;
/// The id before all entries.
const START: &str = "0";

/// Reads a stream from its first entry on, and begins again with each new connection.
///
/// Redis takes ids from its clock, and they grow only while the stream exists. So the new entries of a server that has
/// restarted or was replaced may have lower ids than the last one that was read.
pub(in super::super) struct StreamFollower {
    connection: DedicatedConnection,
    key: String,
    last_id: String,
}

impl StreamFollower {
    pub(in super::super) fn new(broker: &Broker, key: String) -> Self {
        Self { connection: broker.dedicated_connection(), key, last_id: START.to_owned() }
    }

    /// Returns the next entries, or none if a few seconds pass without any.
    ///
    /// # Errors
    /// As [`DedicatedConnection::read`].
    pub(in super::super) async fn next_entries(&mut self) -> Result<Vec<StreamEntry>> {
        if self.connection.is_lost() {
            START.clone_into(&mut self.last_id);
        }

        let mut read = redis::pipe();
        read.cmd("XREAD").arg("BLOCK").arg(BLOCK_TIMEOUT_MS).arg("STREAMS").arg(&self.key).arg(&self.last_id);
        let reply = self.connection.read(&read).await?;

        let entries: Vec<StreamEntry> = streams(reply).into_iter().flat_map(|(_, entries)| entries).collect();
        if let Some(last) = entries.last() {
            self.last_id.clone_from(&last.id);
        }
        Ok(entries)
    }
}

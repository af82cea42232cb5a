//! Reads the peer's chunks from their Redis stream.

use kailash_core::{Error, ErrorKind, Result};
use redis::{Value as Reply, aio::MultiplexedConnection};
use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::chunk::{HEADER_BYTES, ReceivedBytes, WINDOW_BYTES, entry_id};
use crate::distributed::broker::{StreamEntry, check_replies, send, streams};

/// The timeout of one read in ms, and the number of empty reads after which the peer counts as dead. The peer adds a
/// chunk every 5 s.
const READ_WAIT: (u64, u32) = (5000, 3);

/// The maximum number of chunks in one read. More might time out on a slow network.
const MAX_CHUNKS_PER_READ: u32 = 16;

/// The receiving half of an endpoint.
pub(super) struct ChunkReader {
    connection: MultiplexedConnection,
    stream: String,
    /// The number of the last chunk read.
    last: u64,
}

impl ChunkReader {
    pub(super) fn new(connection: MultiplexedConnection, stream: String) -> Self {
        Self { connection, stream, last: 0 }
    }

    /// Returns the key of the stream.
    pub(super) fn stream(&self) -> &str {
        &self.stream
    }

    /// Waits for the first chunk, which announces the peer. Returns whether it arrived.
    ///
    /// # Errors
    /// Redis is unreachable or rejects a command.
    pub(super) async fn wait_for_first_chunk(&mut self) -> Result<bool> {
        Ok(!self.read_chunks(1).await?.is_empty())
    }

    /// Writes the received bytes to `to_pipe` until the peer closes or times out.
    ///
    /// # Errors
    /// Redis is unreachable, rejects a command or has lost a chunk.
    pub(super) async fn run(
        &mut self,
        mut to_pipe: impl AsyncWrite + Unpin,
        received: &ReceivedBytes,
    ) -> Result<()> {
        let mut count = 0_u64;
        let mut empty_reads = 0;
        while empty_reads < READ_WAIT.1 {
            let entries = self.read_chunks(MAX_CHUNKS_PER_READ).await?;
            empty_reads = if entries.is_empty() { empty_reads + 1 } else { 0 };
            for StreamEntry { body, .. } in entries {
                let Some((acked, bytes)) = body.split_first_chunk::<HEADER_BYTES>() else { return Ok(()) };
                received.remote.send_replace(u64::from_le_bytes(*acked));
                // Ignore a dropped transport: it reads no more, but the bytes that it wrote may still be in flight.
                drop(to_pipe.write_all(bytes).await);
                count += bytes.len() as u64;
                received.local.send_if_modified(|reported| {
                    let should_report = count - *reported >= WINDOW_BYTES / 4;
                    if should_report {
                        *reported = count;
                    }
                    should_report
                });
            }
        }
        Ok(())
    }

    /// Reads up to `max` chunks. Blocks for a limited time if there are none.
    async fn read_chunks(&mut self, max: u32) -> Result<Vec<StreamEntry>> {
        let mut commands = redis::pipe();
        // Trim the chunks that were already read.
        commands.cmd("XTRIM").arg(&self.stream).arg("MINID").arg(entry_id(self.last + 1));
        commands.cmd("XREAD").arg("COUNT").arg(max).arg("BLOCK").arg(READ_WAIT.0);
        commands.arg("STREAMS").arg(&self.stream).arg(entry_id(self.last));
        let read = check_replies(send(&mut self.connection, &commands).await?)?.pop().unwrap_or(Reply::Nil);
        let entries: Vec<StreamEntry> = streams(read).into_iter().flat_map(|(_, entries)| entries).collect();
        for entry in &entries {
            self.last += 1;
            if entry.id != entry_id(self.last) {
                let message = "Redis lost or rejected a part of the sent data";
                return Err(Error::new(ErrorKind::Unavailable, "link.broken", message));
            }
        }
        Ok(entries)
    }
}

//! Appends the bytes written to a connection as chunks to the peer's Redis stream.

use std::time::Duration;

use kailash_core::Result;
use redis::{Cmd, aio::MultiplexedConnection};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    time::{Instant, interval_at},
};

use super::chunk::{
    FIELD, HEADER_BYTES, KEY_TTL_SECS, MAX_PAYLOAD_BYTES, ReceivedBytes, WINDOW_BYTES, entry_id,
};
use crate::distributed::broker::{check_replies, redis_error, send};

/// The interval at which a chunk is added even without data.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);

/// The sending half of an endpoint.
pub(super) struct ChunkWriter {
    connection: MultiplexedConnection,
    stream: String,
    /// The number of the last chunk.
    last: u64,
}

impl ChunkWriter {
    /// Creates the stream with a first chunk that announces this endpoint.
    ///
    /// # Errors
    /// Redis is unreachable or rejects a command.
    pub(super) async fn open(mut connection: MultiplexedConnection, stream: String) -> Result<Self> {
        let mut commands = redis::pipe();
        commands.cmd("XADD").arg(&stream).arg(entry_id(1)).arg(FIELD).arg([0_u8; HEADER_BYTES].as_slice());
        commands.cmd("EXPIRE").arg(&stream).arg(KEY_TTL_SECS);
        check_replies(send(&mut connection, &commands).await?)?;
        Ok(Self { connection, stream, last: 1 })
    }

    /// Sends the bytes of `from_pipe` until it closes.
    ///
    /// # Errors
    /// Redis is unreachable.
    pub(super) async fn run(
        &mut self,
        mut from_pipe: impl AsyncRead + Unpin,
        received: &ReceivedBytes,
    ) -> Result<()> {
        let mut local = received.local.subscribe();
        let mut remote = received.remote.subscribe();
        let mut heartbeat = interval_at(Instant::now() + HEARTBEAT_INTERVAL, HEARTBEAT_INTERVAL);
        let mut chunk = Vec::with_capacity(HEADER_BYTES + MAX_PAYLOAD_BYTES);
        let mut sent = 0_u64;
        loop {
            chunk.clear();
            chunk.extend_from_slice(&[0_u8; HEADER_BYTES]);
            let is_window_open = sent.saturating_sub(*remote.borrow_and_update()) < WINDOW_BYTES;
            tokio::select! {
                read = from_pipe.read_buf(&mut chunk), if is_window_open => {
                    if matches!(read, Ok(0) | Err(_)) {
                        return Ok(());
                    }
                }
                Ok(()) = remote.changed(), if !is_window_open => continue,
                Ok(()) = local.changed() => {}
                _ = heartbeat.tick() => self.refresh_ttl().await?,
            }
            sent += (chunk.len() - HEADER_BYTES) as u64;
            chunk[..HEADER_BYTES].copy_from_slice(&local.borrow_and_update().to_le_bytes());
            self.add(&chunk).await?;
        }
    }

    async fn add(&mut self, chunk: &[u8]) -> Result<()> {
        self.last += 1;
        let mut add = redis::cmd("XADD");
        // The peer removes the stream when it closes. Do not recreate it, because it would have no reader.
        add.arg(&self.stream).arg("NOMKSTREAM").arg(entry_id(self.last)).arg(FIELD).arg(chunk);
        self.send_without_reply(add).await
    }

    async fn refresh_ttl(&mut self) -> Result<()> {
        let mut expire = redis::cmd("EXPIRE");
        expire.arg(&self.stream).arg(KEY_TTL_SECS);
        self.send_without_reply(expire).await
    }

    /// Sends a command without waiting for its reply. If Redis rejects it, the peer detects the missing chunk.
    async fn send_without_reply(&mut self, mut command: Cmd) -> Result<()> {
        command.set_no_response(true);
        let sent = self.connection.send_packed_command(&command).await;
        sent.map(drop).map_err(|error| redis_error(&error))
    }

    /// Adds the closing chunk and removes `read_stream`. No keys remain after both endpoints have closed, in either
    /// order.
    ///
    /// # Errors
    /// Redis is unreachable.
    pub(super) async fn close(&mut self, read_stream: &str) -> Result<()> {
        let mut close = redis::pipe();
        close.cmd("XADD").arg(&self.stream).arg("NOMKSTREAM").arg(entry_id(self.last + 1)).arg(FIELD).arg("");
        close.cmd("UNLINK").arg(read_stream);
        send(&mut self.connection, &close).await.map(drop)
    }
}

//! One endpoint of a connection over Redis: an in-memory pipe, and a task that relays bytes between it and Redis.

use std::time::Duration;

use kailash_core::Result;
use redis::aio::MultiplexedConnection;
use tokio::io::{BufWriter, DuplexStream, duplex, split};

use super::{
    chunk::{MAX_PAYLOAD_BYTES, ReceivedBytes},
    chunk_reader::ChunkReader,
    chunk_writer::ChunkWriter,
};
use crate::{distributed::broker::Broker, flow::links::remote::LinkTransport, task};

/// The timeout for a Redis command. It is long because chunks may cross a slow network.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Whether an endpoint initiated or accepted the connection.
#[derive(Clone, Copy)]
pub(super) enum EndpointRole {
    Client,
    Server,
}

/// One endpoint of a connection.
pub(super) struct RedisEndpoint {
    writer: ChunkWriter,
    reader: ChunkReader,
}

impl RedisEndpoint {
    /// Opens one endpoint of connection `id`. The peer may open its endpoint later.
    ///
    /// # Errors
    /// Redis is unreachable or rejects a command.
    pub(super) async fn open(broker: &Broker, id: &str, role: EndpointRole) -> Result<Self> {
        let [to_server, to_client] =
            ["there", "back"].map(|direction| broker.key("wire", &format!("{id}:{direction}")));
        let (write_stream, read_stream) = match role {
            EndpointRole::Client => (to_server, to_client),
            EndpointRole::Server => (to_client, to_server),
        };
        // Blocking reads need their own Redis connection.
        let (writes, reads) = tokio::try_join!(connect(broker), connect(broker))?;
        let writer = ChunkWriter::open(writes, write_stream).await?;
        Ok(Self { writer, reader: ChunkReader::new(reads, read_stream) })
    }

    /// Waits a limited time for the peer. Returns whether it connected.
    ///
    /// # Errors
    /// Redis is unreachable or rejects a command.
    pub(super) async fn wait_for_peer(&mut self) -> Result<bool> {
        self.reader.wait_for_first_chunk().await
    }

    /// Starts the relay and returns the transport. It closes when either end is dropped or Redis becomes unreachable.
    pub(super) fn into_transport(self) -> Box<dyn LinkTransport> {
        let (near, far) = duplex(MAX_PAYLOAD_BYTES);
        task::spawn(self.relay(far));
        // Buffer the parts of a frame until the flush, so that they form one chunk.
        Box::new(BufWriter::with_capacity(MAX_PAYLOAD_BYTES, near))
    }

    async fn relay(mut self, pipe: DuplexStream) {
        let (from_pipe, to_pipe) = split(pipe);
        let received = ReceivedBytes::default();
        // This drops both halves of the pipe, so that the user of the transport notices the end.
        let result = tokio::select! {
            result = self.writer.run(from_pipe, &received) => result,
            result = self.reader.run(to_pipe, &received) => result,
        };
        let closed = self.writer.close(self.reader.stream()).await;
        if let Err(error) = result.and(closed) {
            tracing::debug!(%error, "connection over Redis broke");
        }
    }
}

async fn connect(broker: &Broker) -> Result<MultiplexedConnection> {
    let mut connection = broker.with_separate_connection().shared_connection().await?;
    connection.set_response_timeout(RESPONSE_TIMEOUT);
    Ok(connection)
}

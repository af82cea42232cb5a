//! The requests that hosts send each other about functions. Variant and field names are on the wire.

use std::{io::Read, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kailash_core::{
    Error, ErrorKind, Result, Retry, Text, Value,
    artifact::{ArtifactHash, ArtifactInfo, missing_error},
    log::disk_error,
};
use kailash_edge::orchestration::Failure;
use kailash_runtime::{
    LinkTransport,
    standby::{read_chunk, write_chunk},
    task,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::time::timeout;

use super::{FunctionService, Functions};
use crate::placement::FunctionServer;

/// How long a message may take to arrive, apart from the work that it asks for.
pub(super) const MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// The size of the pieces in which an artifact is sent. Each has [`MESSAGE_TIMEOUT`].
const PIECE_BYTES: u64 = 256 << 10;

pub(super) type FunctionStream = Box<dyn LinkTransport>;

/// The one request of a stream. The reply is a `Result<T, Failure>`.
#[derive(Serialize, Deserialize)]
pub(super) enum FunctionRequest {
    /// Returns a `FunctionCall`. The peer does not forward it.
    Invoke { name: Text, input: Value },
    /// Prepares a function for its first call, and returns whether the host serves it.
    Warm { name: Text },
    /// Returns a `ServedFunction` for one function, or for all.
    Describe { name: Option<Text> },
    /// Returns the `LogLine`s.
    Logs { name: Text },
    /// Returns the `ArtifactInfo`, followed by the unchecked content in pieces. The artifact need not be code.
    Code { hash: ArtifactHash },
}

/// Sends `request`, and waits at most `limit` for the reply.
pub(super) async fn exchange<T: DeserializeOwned>(
    stream: &mut FunctionStream,
    host: &str,
    request: &FunctionRequest,
    limit: Duration,
) -> Result<T> {
    let reply = timeout(limit, async {
        write_chunk(stream, request, Vec::new(), None).await?;
        read_chunk::<Result<T, Failure>>(stream).await
    });
    let reply = reply.await.map_err(|_| no_reply(host, "the request timed out"))?;
    Ok(reply.map_err(|error| no_reply(host, error.message()))?.0?)
}

pub(super) fn no_reply(host: &str, reason: &str) -> Error {
    Error::new(
        ErrorKind::Unavailable,
        "function.no_reply",
        format!("the host `{host}` did not reply: {reason}"),
    )
    .with_retry(Retry::Never)
    .with_hint("a call may have run; repeat it only if that does no harm")
}

impl FunctionServer for FunctionService {
    fn serve_stream(self: Arc<Self>, stream: FunctionStream) -> BoxFuture<'static, Result<()>> {
        Box::pin(async move { Functions(self).serve_peer(stream).await })
    }
}

impl Functions {
    async fn serve_peer(&self, mut stream: FunctionStream) -> Result<()> {
        let Ok(request) = timeout(MESSAGE_TIMEOUT, read_chunk(&mut stream)).await else { return Ok(()) };
        let local = &self.0.local;
        let stream = &mut stream;
        match request?.0 {
            FunctionRequest::Invoke { name, input } => reply(stream, local.invoke(&name, input).await).await,
            FunctionRequest::Warm { name } => reply(stream, local.runtime.warm_up(&name).await).await,
            FunctionRequest::Describe { name } => reply(stream, Ok(local.describe(name.as_deref()))).await,
            FunctionRequest::Logs { name } => reply(stream, Ok(local.runtime.logs(&name, 0))).await,
            FunctionRequest::Code { hash } => match self.open_artifact(hash).await {
                Ok((info, content)) => {
                    reply(stream, Ok(info)).await?;
                    send_pieces(stream, content).await
                }
                Err(error) => reply::<()>(stream, Err(error)).await,
            },
        }
    }

    async fn open_artifact(&self, hash: ArtifactHash) -> Result<(ArtifactInfo, Box<dyn Read + Send>)> {
        let store = self.0.local.loader.artifacts.store()?;
        task::blocking(move || {
            Ok((store.info(&hash)?.ok_or_else(|| missing_error(&hash))?, store.read(&hash, 0)?))
        })
        .await
    }
}

async fn send_pieces(stream: &mut FunctionStream, mut content: Box<dyn Read + Send>) -> Result<()> {
    loop {
        let read = move || {
            let mut piece = Vec::new();
            let mut limited = content.take(PIECE_BYTES);
            limited.read_to_end(&mut piece).map_err(|error| disk_error(&error, "reading an artifact"))?;
            Ok((limited.into_inner(), Bytes::from(piece)))
        };
        let piece;
        (content, piece) = task::blocking(read).await?;
        if piece.is_empty() {
            return Ok(());
        }
        send(stream, &(), vec![piece]).await?;
    }
}

async fn reply<T: Serialize>(stream: &mut FunctionStream, result: Result<T>) -> Result<()> {
    send(stream, &result.map_err(|error| Failure::from(&error)), Vec::new()).await
}

async fn send(stream: &mut FunctionStream, header: &impl Serialize, body: Vec<Bytes>) -> Result<()> {
    let sent = timeout(MESSAGE_TIMEOUT, write_chunk(stream, header, body, None)).await;
    sent.map_err(|_| Error::internal("the peer does not read the reply"))?
}

//! Opens streams to the other hosts of the cluster, through its port and with its credentials.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{Error, ErrorKind, Result, Text, locks::MutexExt};
use kailash_edge::{
    coordination::{Coordinator, net::Dial},
    orchestration::Failure,
};
use kailash_host_runs::cluster::{IncomingStream, StreamSender};
use kailash_runtime::{
    LinkTransport,
    standby::{read_chunk, write_chunk},
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::{Instant, timeout};

use super::protocol::StreamRequest;

/// How long connecting to a host may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a spare stream stays usable. The peer closes it if no request arrives for twice as long.
const SPARE_LIFETIME: Duration = Duration::from_secs(5);

/// The buffer size of a stream within this process.
const LOCAL_BUFFER_BYTES: usize = 256 << 10;

/// A byte stream between two hosts.
pub(super) type PeerStream = Box<dyn LinkTransport>;

/// Connects to the hosts of the cluster by their ids, including this one.
#[derive(Clone)]
pub(super) struct PeerStreams {
    coordinator: Coordinator,
    dial: Dial,
    /// Receives the streams that this host opens to itself.
    local: StreamSender,
    /// Authenticated streams without a request, each with its host and the time at which it was opened.
    spares: Arc<Mutex<Vec<(Text, Instant, PeerStream)>>>,
}

impl PeerStreams {
    pub(super) fn new(coordinator: Coordinator, dial: Dial, local: StreamSender) -> Self {
        Self { coordinator, dial, local, spares: Arc::default() }
    }

    /// Opens streams to `host` until `count` of them wait for links and standby sessions.
    pub(super) async fn keep_spares(&self, host: &Text, count: usize) {
        self.close_old_spares();
        let open = self.spares.locked().iter().filter(|(peer, ..)| peer == host).count();
        for _ in open..count {
            let Ok(Ok(stream)) = timeout(CONNECT_TIMEOUT, self.connect(host)).await else { return };
            self.spares.locked().push((host.clone(), Instant::now(), stream));
        }
    }

    pub(super) fn close_old_spares(&self) {
        self.spares.locked().retain(|(_, opened, _)| opened.elapsed() < SPARE_LIFETIME);
    }

    /// Takes a spare stream for `request`. One may have broken, so only callers that reconnect by themselves get it.
    fn take_spare(&self, host: &str, request: &StreamRequest) -> Option<PeerStream> {
        matches!(request, StreamRequest::Link { .. } | StreamRequest::Standby { .. }).then_some(())?;
        self.close_old_spares();
        let mut spares = self.spares.locked();
        let position = spares.iter().rposition(|(peer, ..)| peer == host)?;
        Some(spares.remove(position).2)
    }

    /// Sends `request` to `host`, and returns the reply with the open stream.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `place.unreachable`, also if no reply arrives within `limit`; the error of the host.
    pub(super) async fn open<T: DeserializeOwned>(
        &self,
        host: &str,
        request: &StreamRequest,
        limit: Duration,
    ) -> Result<(T, PeerStream)> {
        let mut stream = self.send(host, request).await?;
        let reply = timeout(limit, receive_reply(&mut stream)).await;
        Ok((reply.map_err(|_| unreachable(host, "it does not reply"))??, stream))
    }

    /// Like [`PeerStreams::open`], for a request that has only a reply.
    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        host: &str,
        request: &StreamRequest,
        limit: Duration,
    ) -> Result<T> {
        Ok(self.open(host, request, limit).await?.0)
    }

    /// Sends `request` to `host` without waiting for the [reply](receive_reply).
    pub(super) async fn send(&self, host: &str, request: &StreamRequest) -> Result<PeerStream> {
        let mut stream = match self.take_spare(host, request) {
            Some(stream) => stream,
            None => {
                let connected = timeout(CONNECT_TIMEOUT, self.connect(host)).await;
                connected.map_err(|_| unreachable(host, "the connection timed out"))??
            }
        };
        write_chunk(&mut stream, request, Vec::new(), None).await?;
        Ok(stream)
    }

    async fn connect(&self, host: &str) -> Result<PeerStream> {
        if self.coordinator.host() == host {
            let (near, far) = tokio::io::duplex(LOCAL_BUFFER_BYTES);
            let incoming = IncomingStream { host: host.into(), transport: Box::new(far) };
            self.local.send(incoming).await.map_err(|_| unreachable(host, "it is stopping"))?;
            return Ok(Box::new(near));
        }
        let members = self.coordinator.status().members;
        // A host that has lost its disk is a new member, next to its old one.
        let is_alive =
            |id| self.coordinator.lifecycle(id).ok().flatten().is_some_and(|state| state.may_be_working());
        let member =
            members.iter().filter(|member| member.host == host).max_by_key(|member| is_alive(member.id));
        let member = member.ok_or_else(|| unreachable(host, "it is not a member of the cluster"))?;
        let mut transport =
            (self.dial)(member.address.clone()).await.map_err(|error| unreachable(host, error))?;
        let opened = self.coordinator.open_stream(&mut transport, member.id).await;
        opened.map_err(|error| unreachable(host, error.message()))?;
        Ok(Box::new(transport))
    }
}

/// Sends the reply to a request.
pub(super) async fn send_reply<T: Serialize>(stream: &mut PeerStream, reply: &Result<T>) -> Result<()> {
    write_chunk(stream, &reply.as_ref().map_err(Failure::from), Vec::new(), None).await
}

/// Receives the reply to a request.
pub(super) async fn receive_reply<T: DeserializeOwned>(stream: &mut PeerStream) -> Result<T> {
    Ok(read_chunk::<Result<T, Failure>>(stream).await?.0?)
}

fn unreachable(host: &str, reason: impl std::fmt::Display) -> Error {
    Error::new(
        ErrorKind::Unavailable,
        "place.unreachable",
        format!("cannot reach the host `{host}`: {reason}"),
    )
}

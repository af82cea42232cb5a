//! The client side of a remote link: it receives items from the upstream process and reconnects after failures.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId, Text,
    exec::{Backoff, Jitter, RetryPolicy},
};
use serde::Serialize;
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader, split},
    sync::watch,
};

use super::{
    frame::{read, write},
    item_codec::decode_items,
    link_buffer::RemoteLinkBuffer,
    protocol::{ClientHello, FORMAT, IDLE_TIMEOUT, LinkMessage, ResumePosition, refused},
    read_timeout::ReadTimeout,
    transport::PeerConnector,
    when_woken,
};
use crate::flow::{
    links::{extent::Extent, lag::LinkContact, lifecycle::FlowPhase, local_end::LocalEnd},
    storage::durable::{LedgerReplica, STATE_LOST, state_lost},
};

/// The backoff between connection attempts.
const RECONNECT_POLICY: RetryPolicy = RetryPolicy {
    max_attempts: u32::MAX,
    delay_ms: 10,
    max_delay_ms: 2000,
    backoff: Backoff::Exponential,
    jitter: Jitter::None,
};

/// How long a node that moves waits for the producer to confirm its last acknowledgement.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Receives the items of one link from a remote node.
pub(in crate::flow) struct LinkClient {
    pub(in crate::flow) local: LocalEnd,
    /// The number of the link in the plan, and its upstream node.
    pub(in crate::flow) link: u32,
    pub(in crate::flow) node: Text,
    pub(in crate::flow) destination: LinkDestination,
    pub(in crate::flow) contact: Arc<LinkContact>,
}

/// The buffer that stores the received data.
pub(in crate::flow) enum LinkDestination {
    Memory(Arc<RemoteLinkBuffer>),
    Ledger(Arc<LedgerReplica>),
}

impl LinkDestination {
    /// Returns the position from which to resume.
    fn position(&self, instance: Option<RunId>) -> ResumePosition {
        match self {
            Self::Memory(buffer) => ResumePosition::Memory { instance, received: buffer.received() },
            Self::Ledger(replica) => {
                ResumePosition::Ledger { next: replica.next_record(), committed: replica.committed_offset() }
            }
        }
    }

    /// Marks the end of the link.
    fn end(&self) {
        match self {
            Self::Memory(buffer) => buffer.end(),
            Self::Ledger(replica) => replica.end(),
        }
    }
}

/// Why a session ended without an error.
enum SessionEnd {
    Finished,
    /// The upstream flow is stopping. More items follow after its next start.
    UpstreamStopped,
    /// The local part is stopping, while the upstream flow may keep running.
    LocalStopped,
}

impl LinkClient {
    /// Receives items until the link ends.
    ///
    /// # Errors
    /// An error that reconnecting cannot fix, such as data that cannot be decoded.
    pub(in crate::flow) async fn run(self, peers: Arc<dyn PeerConnector>) -> Result<()> {
        let mut instance = None;
        let mut attempt = 0;
        loop {
            let mut rerouted = peers.rerouted(&self.node);
            let ended = tokio::select! {
                biased;
                () = when_woken(&mut rerouted) => continue,
                ended = self.run_session(&*peers, &mut instance, &mut attempt) => ended,
            };
            let error = match ended {
                Ok(SessionEnd::Finished) => return Ok(()),
                Ok(SessionEnd::LocalStopped) => break,
                Ok(SessionEnd::UpstreamStopped) if self.local.extent.is_standalone() => {
                    refused("flow.away", "the upstream flow has stopped")
                }
                Ok(SessionEnd::UpstreamStopped) => {
                    // Stop this flow too, so that the downstream node pauses instead of finishing.
                    self.local.lifecycle.advance_to(FlowPhase::Stopping);
                    break;
                }
                Err(error) if error.kind() == ErrorKind::Unavailable => error,
                Err(error) => return Err(error.at(format!("the link from node `{}`", self.node))),
            };
            attempt += 1;
            if attempt.is_power_of_two() {
                tracing::info!(node = %self.node, attempt, %error, "upstream node is unreachable");
            }
            let delay = RECONNECT_POLICY.next_delay(attempt, &error.with_retry(Retry::Now), 0.0);
            tokio::select! {
                () = tokio::time::sleep(delay.unwrap_or(Duration::from_secs(2))) => {}
                () = rerouted => attempt = 0,
                () = self.local.standalone_stopping() => break,
            }
        }
        self.local.lifecycle.mark_resumable();
        // A durable link stays open: its items remain in the ledger for the next start.
        if let LinkDestination::Memory(buffer) = &self.destination {
            buffer.end();
        }
        Ok(())
    }

    /// Connects once and receives items over that connection.
    ///
    /// # Errors
    /// The error that ended the connection before the end of the link.
    async fn run_session(
        &self,
        peers: &dyn PeerConnector,
        instance: &mut Option<RunId>,
        attempt: &mut u32,
    ) -> Result<SessionEnd> {
        let unreachable =
            |error: std::io::Error| Error::new(ErrorKind::Unavailable, "link.away", error.to_string());
        let transport = tokio::select! {
            transport = peers.reach(&self.node) => transport.map_err(unreachable)?,
            () = self.local.standalone_stopping() => return Ok(SessionEnd::LocalStopped),
        };
        let (reader, mut writer) = split(transport);
        let mut reader = BufReader::new(ReadTimeout::new(reader, IDLE_TIMEOUT));
        let from = self.destination.position(*instance);
        let flow = self.local.fingerprint.clone();
        let last = match &self.destination {
            LinkDestination::Memory(_) => None,
            LinkDestination::Ledger(replica) => replica.last_record(),
        };
        let hello =
            ClientHello { major: FORMAT.major, minor: FORMAT.minor, flow, link: self.link, from, last };
        write(&mut writer, &hello, &[]).await?;
        match (read(&mut reader).await?.0, &self.destination) {
            (
                LinkMessage::Welcome(ResumePosition::Memory { instance: current, received }),
                LinkDestination::Memory(buffer),
            ) => {
                *instance = current;
                buffer.resume_at(received);
            }
            (
                LinkMessage::Welcome(position @ ResumePosition::Ledger { committed, .. }),
                LinkDestination::Ledger(replica),
            ) => {
                if position != from {
                    replica.reset(committed);
                }
            }
            (LinkMessage::Refused { code, message }, _) if &*code == STATE_LOST => {
                return Err(state_lost(&message));
            }
            (LinkMessage::Refused { code, message }, _) => return Err(refused(&code, &message)),
            _ => return Err(Error::internal("the first message on a link is not a welcome")),
        }
        self.contact.record_connection();

        let receiving = self.receive(&mut reader, attempt);
        let acknowledging = async {
            match &self.destination {
                LinkDestination::Memory(buffer) => send_updates(&mut writer, buffer.watch_credit()).await,
                LinkDestination::Ledger(replica) => {
                    send_updates(&mut writer, replica.watch_committed()).await
                }
            }
        };
        let end = tokio::select! {
            end = receiving => end?,
            error = when_woken(acknowledging) => return Err(error),
            () = when_woken(self.local.standalone_stopping()) => SessionEnd::LocalStopped,
        };
        if let LinkDestination::Memory(buffer) = &self.destination {
            // Acknowledge the received items, so that the next process does not get them again.
            write(&mut writer, &buffer.final_credit(), &[]).await?;
            if matches!(self.local.extent, Extent::Movable(_)) {
                // That process may connect at once. The server closes the connection when it has read the credit.
                let closed = async {
                    writer.shutdown().await?;
                    tokio::io::copy(&mut reader, &mut tokio::io::sink()).await
                };
                drop(tokio::time::timeout(CLOSE_TIMEOUT, closed).await);
            }
        }
        Ok(end)
    }

    /// Receives messages until the link ends.
    async fn receive(&self, reader: &mut (impl AsyncRead + Unpin), attempt: &mut u32) -> Result<SessionEnd> {
        loop {
            let (message, body) = read(reader).await?;
            match (message, &self.destination) {
                (LinkMessage::Items { count, small, missed: dropped }, LinkDestination::Memory(buffer))
                    if buffer.has_credit_for(count) =>
                {
                    let bytes = body.len();
                    buffer.push(decode_items(count, small, body)?, dropped, bytes);
                }
                (LinkMessage::Records { lengths }, LinkDestination::Ledger(replica)) => {
                    replica.append(&split_records(&lengths, body)?)?;
                    replica.wait_for_capacity().await;
                }
                (LinkMessage::Heartbeat, _) => {}
                (LinkMessage::Lag { millis }, _) => {
                    self.contact.record_lag(self.local.clock.monotonic(), millis.map(Duration::from_millis));
                }
                (LinkMessage::End, LinkDestination::Memory(_)) => {
                    self.destination.end();
                    self.contact.record_end();
                    return Ok(SessionEnd::Finished);
                }
                (LinkMessage::End, LinkDestination::Ledger(replica)) => {
                    replica.end();
                    self.contact.record_end();
                    // Wait for the commit, so that the upstream ledger can purge its records.
                    replica.wait_until_committed().await;
                    return Ok(SessionEnd::Finished);
                }
                (LinkMessage::Stopped, _) => return Ok(SessionEnd::UpstreamStopped),
                (message, _) => {
                    return Err(Error::internal(format!("unexpected message on a link: {message:?}")));
                }
            }
            self.contact.record_message();
            *attempt = 0;
        }
    }
}

/// Sends each new credit or offset to the server, until the connection breaks.
async fn send_updates<T: Serialize + Copy>(
    writer: &mut (impl AsyncWrite + Unpin),
    mut updates: watch::Receiver<T>,
) -> Error {
    updates.mark_changed();
    loop {
        if updates.changed().await.is_err() {
            return Error::internal("the progress channel of a link is closed");
        }
        let update = *updates.borrow_and_update();
        if let Err(error) = write(writer, &update, &[]).await {
            return error;
        }
    }
}

/// Splits `body` into records of these lengths.
pub(in crate::flow) fn split_records(lengths: &[u32], mut body: Bytes) -> Result<Vec<Bytes>> {
    let mut record = |length: &u32| {
        let fits = *length as usize <= body.len();
        fits.then(|| body.split_to(*length as usize))
    };
    let records: Option<_> = lengths.iter().map(&mut record).collect();
    records.ok_or_else(|| Error::internal("a frame with records is truncated"))
}

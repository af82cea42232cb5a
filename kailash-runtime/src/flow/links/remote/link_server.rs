//! The server side of a remote link: it accepts the connection of the downstream node and sends it the link's items.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use kailash_core::{Error, ErrorKind, Result, workflow::Link};
use serde::de::DeserializeOwned;
use tokio::{
    io::{AsyncRead, AsyncWrite, BufReader, split},
    sync::{Mutex, Notify, watch},
};

use super::{
    durable_sender::DurableLinkSender,
    frame::read,
    link_writer::LinkWriter,
    memory_sender::MemoryLinkSender,
    protocol::{ClientHello, Credit, LinkMessage, ResumePosition},
    read_timeout::ReadTimeout,
    transport::LinkTransport,
    when_woken,
};
use crate::flow::{
    links::{lag::LagMeter, local_end::LocalEnd, memory_link::LinkConsumer},
    storage::durable::Ledger,
};

/// How long the server waits for data of the first message.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves one link to a remote node.
pub(in crate::flow) struct LinkServer {
    /// The active session holds this lock.
    sender: Mutex<LinkSender>,
    /// Whether items in flight must be delivered and would be lost with this process.
    is_blocking: bool,
    pub(in crate::flow) has_ledger: bool,
    /// Notified when there is something to send.
    wakeup: Arc<Notify>,
    /// The number of the newest connection. Older connections may not have noticed yet that they are broken.
    generation: watch::Sender<u64>,
    /// What each session starts with, if the heartbeats say how far the nodes before the link are behind.
    pub(in crate::flow) lag: Option<Box<dyn LagMeter>>,
}

enum LinkSender {
    Memory(MemoryLinkSender),
    Ledger(DurableLinkSender),
    /// The server no longer serves the link.
    Closed,
}

impl LinkServer {
    fn new(sender: LinkSender, is_blocking: bool, wakeup: Arc<Notify>) -> Self {
        let has_ledger = matches!(sender, LinkSender::Ledger(_));
        Self {
            sender: Mutex::new(sender),
            has_ledger,
            is_blocking,
            wakeup,
            generation: watch::Sender::new(0),
            lag: None,
        }
    }

    /// Creates a server for an in-memory link that notifies `wakeup`.
    pub(in crate::flow) fn for_memory_link(consumer: LinkConsumer, link: Link, wakeup: Arc<Notify>) -> Self {
        let is_blocking = link.qos.waits();
        Self::new(LinkSender::Memory(MemoryLinkSender::new(consumer, is_blocking)), is_blocking, wakeup)
    }

    /// Creates a server for a durable link with `capacity` from `output` of the node that owns `ledger`.
    pub(in crate::flow) fn for_ledger(ledger: &Arc<Ledger>, output: usize, capacity: usize) -> Self {
        let wakeup = Arc::default();
        // Until the client reports its offset, the ledger purges nothing and applies no backpressure for it.
        let reader = ledger.add_remote_reader(output, capacity, &wakeup);
        Self::new(
            LinkSender::Ledger(DurableLinkSender {
                ledger: Arc::clone(ledger),
                output,
                reader,
                reading: None,
            }),
            false,
            wakeup,
        )
    }

    /// Waits, after the local nodes have stopped, until the items in flight have arrived or the client has
    /// disconnected.
    pub(in crate::flow) async fn drain(&self) {
        if self.is_blocking {
            // The session ends when the client learns that the flow is stopping.
            drop(self.sender.lock().await);
        }
    }

    /// Waits, after the local nodes have stopped, until the client has acknowledged every item of a link that must deliver
    /// them. Unlike [`drain`](Self::drain), it waits for a client that is not connected.
    pub(in crate::flow) async fn deliver(&self) {
        // A session holds the lock until its client has disconnected.
        while self.is_blocking
            && matches!(&*self.sender.lock().await, LinkSender::Memory(link) if link.has_items())
        {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Ends the active session and releases the link.
    pub(in crate::flow) async fn close(&self) {
        self.generation.send_modify(|generation| *generation += 1);
        let mut sender = self.sender.lock().await;
        if let LinkSender::Ledger(link) = &mut *sender {
            link.close().await;
        }
        *sender = LinkSender::Closed;
    }

    /// Serves a client until its connection breaks or a newer connection replaces it.
    async fn serve(
        &self,
        flow: &LocalEnd,
        transport: Box<dyn LinkTransport>,
        hello: &ClientHello,
    ) -> Result<()> {
        let mut own_generation = 0;
        self.generation.send_modify(|generation| {
            *generation += 1;
            own_generation = *generation;
        });
        let mut generation = self.generation.subscribe();
        tokio::select! {
            _ = when_woken(generation.wait_for(|generation| *generation != own_generation)) => Err(disconnected("a newer connection replaced this one")),
            result = self.run_session(flow, transport, hello) => result,
        }
    }

    async fn run_session(
        &self,
        flow: &LocalEnd,
        transport: Box<dyn LinkTransport>,
        hello: &ClientHello,
    ) -> Result<()> {
        let (reader, writer) = split(transport);
        let lag = self.lag.as_ref().filter(|_| hello.knows_lag());
        let mut writer = LinkWriter::new(writer, lag.map(|lag| lag.for_connection()));
        match &mut *self.sender.lock().await {
            LinkSender::Memory(link) => {
                let next = link.resume(flow.id, hello.from);
                let welcome = ResumePosition::Memory { instance: Some(flow.id), received: next };
                writer.send(&LinkMessage::Welcome(welcome), &[]).await?;
                let (credit_tx, mut credit) = watch::channel(Credit { received: next, limit: next });
                let result = tokio::select! {
                    result = when_woken(receive_updates(reader, &credit_tx, &self.wakeup)) => result,
                    result = link.send(flow, &mut writer, &mut credit, &self.wakeup, next) => result,
                };
                // The client may have sent an acknowledgement just before it disconnected.
                link.acknowledge(credit_tx.borrow().received);
                result
            }
            LinkSender::Ledger(link) => {
                let (next, committed) = match link.resume(hello.from, hello.last) {
                    Ok(resumed) => resumed,
                    Err(error) => return reject(&mut writer, error).await,
                };
                writer.send(&LinkMessage::Welcome(ResumePosition::Ledger { next, committed }), &[]).await?;
                let (committed_tx, mut committed) = watch::channel(committed);
                tokio::select! {
                    result = when_woken(receive_updates(reader, &committed_tx, &self.wakeup)) => result,
                    result = link.send(&mut writer, &mut committed, &self.wakeup, next) => result,
                }
            }
            LinkSender::Closed => {
                let error =
                    Error::new(ErrorKind::Unavailable, "flow.away", "the flow has stopped in this process");
                reject(&mut writer, error).await
            }
        }
    }
}

/// Publishes each message of the peer in `latest` and notifies `wakeup`, until the connection breaks.
async fn receive_updates<T: DeserializeOwned>(
    reader: impl AsyncRead + Unpin,
    latest: &watch::Sender<T>,
    wakeup: &Notify,
) -> Result<()> {
    let mut reader = BufReader::new(reader);
    loop {
        latest.send_replace(read(&mut reader).await?.0);
        wakeup.notify_waiters();
    }
}

/// Serves a process that requests one of `links`, until it disconnects.
///
/// # Errors
/// The reason for the disconnect.
pub(in crate::flow) async fn serve(
    links: &BTreeMap<u32, LinkServer>,
    flow: &LocalEnd,
    mut transport: Box<dyn LinkTransport>,
) -> Result<()> {
    let (hello, _) = read::<ClientHello>(&mut ReadTimeout::new(&mut transport, HELLO_TIMEOUT)).await?;
    let link = hello.check_version().and_then(|()| {
        if hello.flow != flow.fingerprint {
            let message = "this process runs a different workflow under the same name";
            return Err(Error::new(ErrorKind::Conflict, "flow.changed", message));
        }
        let unknown =
            || Error::missing("link.unknown", "the upstream node of the link does not run in this process");
        links.get(&hello.link).ok_or_else(unknown)
    });
    match link {
        Ok(link) => link.serve(flow, transport, &hello).await,
        Err(error) => reject(&mut LinkWriter::new(transport, None), error).await,
    }
}

/// Sends `error` to the client and returns it.
async fn reject(writer: &mut LinkWriter<impl AsyncWrite + Unpin>, error: Error) -> Result<()> {
    writer
        .send(&LinkMessage::Refused { code: error.code().into(), message: error.message().into() }, &[])
        .await?;
    Err(error)
}

fn disconnected(reason: &str) -> Error {
    Error::new(
        ErrorKind::Unavailable,
        "link.broken",
        format!("the downstream process disconnected: {reason}"),
    )
}

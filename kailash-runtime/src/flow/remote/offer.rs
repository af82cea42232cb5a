//! The links of a process to nodes elsewhere: whoever is behind one connects to get what is on it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use kailash_core::{Error, ErrorKind, Result, workflow::Link};
use serde::de::DeserializeOwned;
use tokio::{
    io::{AsyncRead, AsyncWrite, BufReader, split},
    sync::{Mutex, Notify, watch},
};

use super::{
    frame::read,
    lending::Lending,
    peers::Wire,
    read_timeout::ReadTimeout,
    said::{Ask, Hello, Position, Said},
    sending::Sending,
    voice::Voice,
    when_woken,
};
use crate::flow::{durable::Ledger, link::Consumer, scope::FlowScope};

/// How long nothing may come of the first words.
const GREETING: Duration = Duration::from_secs(10);

/// A link to a node elsewhere.
pub(in crate::flow) struct Offer {
    /// Held by the connection over which it is given.
    what: Mutex<What>,
    /// Whether everything that is on its way matters, and is lost with this process.
    waits: bool,
    /// Rung when there is something to send.
    bell: Arc<Notify>,
    /// The number of the newest connection. The ones before it may not know yet that they are broken.
    newest: watch::Sender<u64>,
}

enum What {
    Memory(Sending),
    Ledger(Lending),
    /// Nothing any more.
    Closed,
}

impl Offer {
    fn new(what: What, waits: bool, bell: Arc<Notify>) -> Self {
        Self { what: Mutex::new(what), waits, bell, newest: watch::Sender::new(0) }
    }

    /// A link in memory, which rings `bell`.
    pub(in crate::flow) fn of_link(consumer: Consumer, link: Link, bell: Arc<Notify>) -> Self {
        let waits = link.qos.waits();
        Self::new(What::Memory(Sending::new(consumer, waits)), waits, bell)
    }

    /// A durable link that holds `capacity` items which leave `output` of the node with `ledger`.
    ///
    /// # Errors
    /// Damage in the ledger.
    pub(in crate::flow) fn of_ledger(ledger: &Arc<Ledger>, output: usize, capacity: usize) -> Result<Self> {
        let bell = Arc::default();
        // Nothing is forgotten until the node says how far it is, and the one before it does not wait for that.
        let reader = ledger.add_reader(output, capacity, ledger.start_for_others(output)?, &bell);
        Ok(Self::new(
            What::Ledger(Lending { ledger: Arc::clone(ledger), output, reader, reading: None }),
            false,
            bell,
        ))
    }

    /// Waits until what is on its way has arrived, after the nodes here have stopped, for as long as somebody takes it.
    pub(in crate::flow) async fn settle(&self) {
        if self.waits {
            // The connection ends when the other end has heard that the flow stops.
            drop(self.what.lock().await);
        }
    }

    /// Gives nothing more, and holds nothing.
    pub(in crate::flow) async fn close(&self) {
        self.newest.send_modify(|newest| *newest += 1);
        let mut what = self.what.lock().await;
        if let What::Ledger(link) = &mut *what {
            link.close().await;
        }
        *what = What::Closed;
    }

    /// Gives a node elsewhere what it wants, until its connection breaks.
    async fn serve(&self, flow: &FlowScope, wire: Box<dyn Wire>, position: Position) -> Result<()> {
        let mut turn = 0;
        self.newest.send_modify(|newest| {
            *newest += 1;
            turn = *newest;
        });
        let mut newest = self.newest.subscribe();
        tokio::select! {
            _ = when_woken(newest.wait_for(|newest| *newest != turn)) => Err(gone("it has connected again")),
            ended = self.converse(flow, wire, position) => ended,
        }
    }

    async fn converse(&self, flow: &FlowScope, wire: Box<dyn Wire>, position: Position) -> Result<()> {
        let (reader, writer) = split(wire);
        let mut voice = Voice::new(writer);
        match &mut *self.what.lock().await {
            What::Memory(link) => {
                let next = link.begin(flow.id, position);
                let welcome = Position::Memory { life: Some(flow.id), have: next };
                voice.say(&Said::Welcome(welcome), &[]).await?;
                let (told, mut asks) = watch::channel(Ask { have: next, upto: next });
                let ended = tokio::select! {
                    ended = when_woken(hear(reader, &told, &self.bell)) => ended,
                    ended = link.send(flow, &mut voice, &mut asks, &self.bell, next) => ended,
                };
                // It may have said what it had just before it went away.
                link.forget(told.borrow().have);
                ended
            }
            What::Ledger(link) => {
                let (next, done) = match link.begin(position) {
                    Ok(begun) => begun,
                    Err(error) => return refuse(&mut voice, error).await,
                };
                voice.say(&Said::Welcome(Position::Ledger { next, done }), &[]).await?;
                let (told, mut done) = watch::channel(done);
                tokio::select! {
                    ended = when_woken(hear(reader, &told, &self.bell)) => ended,
                    ended = link.send(&mut voice, &mut done, &self.bell, next) => ended,
                }
            }
            What::Closed => {
                let error = Error::new(ErrorKind::Unavailable, "flow.away", "the flow has stopped here");
                refuse(&mut voice, error).await
            }
        }
    }
}

/// Publishes each message of the peer in `latest` and notifies `wakeup`, until the connection breaks.
async fn hear<T: DeserializeOwned>(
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

/// Serves a process that wants what is on one of `links`, until it goes away.
///
/// # Errors
/// Why it has.
pub(in crate::flow) async fn serve(
    links: &BTreeMap<u32, Offer>,
    flow: &FlowScope,
    mut wire: Box<dyn Wire>,
) -> Result<()> {
    let (hello, _) = read::<Hello>(&mut ReadTimeout::new(&mut wire, GREETING)).await?;
    let link = hello.check().and_then(|()| {
        if hello.flow != flow.fingerprint {
            let message = "another workflow runs here under this name";
            return Err(Error::new(ErrorKind::Conflict, "flow.changed", message));
        }
        let unknown = || Error::missing("link.unknown", "the node before the link does not work here");
        links.get(&hello.link).ok_or_else(unknown)
    });
    match link {
        Ok(link) => link.serve(flow, wire, hello.from).await,
        Err(error) => refuse(&mut Voice::new(wire), error).await,
    }
}

/// Says why there is nothing.
async fn refuse(voice: &mut Voice<impl AsyncWrite + Unpin>, error: Error) -> Result<()> {
    voice.say(&Said::Refused { code: error.code().into(), message: error.message().into() }, &[]).await?;
    Err(error)
}

fn gone(why: &str) -> Error {
    Error::new(ErrorKind::Unavailable, "link.broken", format!("the process behind a link is gone: {why}"))
}

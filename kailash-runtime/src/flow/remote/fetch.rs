//! Gets what is on a link from the process of the node before it, over as many connections as it takes.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId, Text,
    exec::{Backoff, Jitter, RetryPolicy},
};
use serde::Serialize;
use tokio::{
    io::{AsyncRead, AsyncWrite, BufReader, split},
    sync::watch,
};

use super::{
    arrivals::Arrivals,
    frame::{read, write},
    items::unpacked,
    peers::Peers,
    read_timeout::ReadTimeout,
    said::{FORMAT, Hello, Position, SILENCE, Said, refused},
    when_woken,
};
use crate::flow::{
    durable::Copied,
    scope::{FlowScope, Phase},
};

/// The waits before the next connection.
const RETRIES: RetryPolicy = RetryPolicy {
    max_attempts: u32::MAX,
    delay_ms: 10,
    max_delay_ms: 2000,
    backoff: Backoff::Exponential,
    jitter: Jitter::None,
};

/// A link from a node elsewhere.
pub(in crate::flow) struct Fetch {
    pub(in crate::flow) scope: Arc<FlowScope>,
    /// Its number in the plan, and the node before it.
    pub(in crate::flow) link: u32,
    pub(in crate::flow) node: Text,
    pub(in crate::flow) to: Destination,
}

/// Where what comes goes.
pub(in crate::flow) enum Destination {
    Memory(Arc<Arrivals>),
    Ledger(Arc<Copied>),
}

impl Destination {
    /// Where it goes on.
    fn position(&self, life: Option<RunId>) -> Position {
        match self {
            Self::Memory(arrivals) => Position::Memory { life, have: arrivals.have() },
            Self::Ledger(copied) => Position::Ledger { next: copied.next(), done: copied.place() },
        }
    }

    /// Takes in that nothing more will come.
    fn end(&self) {
        match self {
            Self::Memory(arrivals) => arrivals.end(),
            Self::Ledger(copied) => copied.end(),
        }
    }
}

/// How a link came to its end.
enum End {
    Last,
    /// The flow stops there: more will come when it is started again.
    Stopped,
    /// It stops here, while the flow there may go on.
    Left,
}

impl Fetch {
    /// Gets everything, to the end of the link.
    ///
    /// # Errors
    /// What another connection would not help against: something that cannot be read.
    pub(in crate::flow) async fn run(self, peers: Arc<dyn Peers>) -> Result<()> {
        let (mut life, mut attempt) = (None, 0);
        loop {
            let error = match self.converse(&*peers, &mut life, &mut attempt).await {
                Ok(End::Last) => return Ok(()),
                Ok(End::Left) => break,
                Ok(End::Stopped) if self.scope.alone => refused("flow.away", "the flow has stopped there"),
                Ok(End::Stopped) => {
                    // So that the node behind the link does not take it for the end.
                    self.scope.turn_to(Phase::Stopping);
                    break;
                }
                Err(error) if error.kind() == ErrorKind::Unavailable => error,
                Err(error) => return Err(error.at(format!("the link from node `{}`", self.node))),
            };
            attempt += 1;
            if attempt.is_power_of_two() {
                tracing::info!(node = %self.node, attempt, %error, "the node before a link is not reached");
            }
            let wait = RETRIES.next_delay(attempt, &error.with_retry(Retry::Now), 0.0);
            tokio::select! {
                () = tokio::time::sleep(wait.unwrap_or(Duration::from_secs(2))) => {}
                () = self.scope.leaves() => break,
            }
        }
        self.scope.goes_on.store(true, Relaxed);
        // What a ledger holds stays there, and comes later.
        if let Destination::Memory(arrivals) = &self.to {
            arrivals.end();
        }
        Ok(())
    }

    /// Gets what one connection gives.
    ///
    /// # Errors
    /// Why it ended before the link did.
    async fn converse(&self, peers: &dyn Peers, life: &mut Option<RunId>, attempt: &mut u32) -> Result<End> {
        let lost = |error: std::io::Error| Error::new(ErrorKind::Unavailable, "link.away", error.to_string());
        let reached = tokio::select! {
            reached = peers.reach(&self.node) => reached.map_err(lost)?,
            () = self.scope.leaves() => return Ok(End::Left),
        };
        let (reader, mut writer) = split(reached);
        let mut reader = BufReader::new(ReadTimeout::new(reader, SILENCE));
        let (from, flow) = (self.to.position(*life), self.scope.fingerprint.clone());
        let hello = Hello { major: FORMAT.major, minor: FORMAT.minor, flow, link: self.link, from };
        write(&mut writer, &hello, &[]).await?;
        match (read(&mut reader).await?.0, &self.to) {
            (Said::Welcome(Position::Memory { life: now, have }), Destination::Memory(arrivals)) => {
                *life = now;
                arrivals.begin(have);
            }
            (Said::Welcome(at @ Position::Ledger { done, .. }), Destination::Ledger(copied)) => {
                if at != from {
                    copied.restart(done);
                }
            }
            (Said::Refused { code, message }, _) => return Err(refused(&code, &message)),
            _ => return Err(Error::internal("a link does not begin with a welcome")),
        }
        let taken = self.take(&mut reader, attempt);
        let told = async {
            match &self.to {
                Destination::Memory(arrivals) => tell(&mut writer, arrivals.follow()).await,
                Destination::Ledger(copied) => tell(&mut writer, copied.follow()).await,
            }
        };
        let end = tokio::select! {
            end = taken => end?,
            error = when_woken(told) => return Err(error),
            () = when_woken(self.scope.leaves()) => End::Left,
        };
        if let Destination::Memory(arrivals) = &self.to {
            // What has come is not sent to the next process again.
            write(&mut writer, &arrivals.last_ask(), &[]).await?;
        }
        Ok(end)
    }

    /// Takes in what comes, to the end of the link.
    async fn take(&self, reader: &mut (impl AsyncRead + Unpin), attempt: &mut u32) -> Result<End> {
        loop {
            let (said, rest) = read(reader).await?;
            match (said, &self.to) {
                (Said::Items { count, small, missed }, Destination::Memory(arrivals))
                    if arrivals.expects(count) =>
                {
                    let bytes = rest.len();
                    arrivals.add(unpacked(count, small, rest)?, missed, bytes);
                }
                (Said::Records { lengths }, Destination::Ledger(copied)) => {
                    copied.add(&records(&lengths, rest)?)?;
                    copied.room().await;
                }
                (Said::Beat, _) => {}
                (Said::End, Destination::Memory(_)) => {
                    self.to.end();
                    return Ok(End::Last);
                }
                (Said::End, Destination::Ledger(copied)) => {
                    copied.end();
                    // So that the ledger there may forget it.
                    copied.taken().await;
                    return Ok(End::Last);
                }
                (Said::Stopped, _) => return Ok(End::Stopped),
                (said, _) => return Err(Error::internal(format!("a link does not go on with {said:?}"))),
            }
            *attempt = 0;
        }
    }
}

/// Tells the other end how far this one is, until the connection breaks.
async fn tell<T: Serialize + Copy>(
    writer: &mut (impl AsyncWrite + Unpin),
    mut at: watch::Receiver<T>,
) -> Error {
    at.mark_changed();
    loop {
        if at.changed().await.is_err() {
            return Error::internal("nobody says how far a node is");
        }
        let now = *at.borrow_and_update();
        if let Err(error) = write(writer, &now, &[]).await {
            return error;
        }
    }
}

fn records(lengths: &[u32], mut rest: Bytes) -> Result<Vec<Bytes>> {
    let mut record = |length: &u32| {
        let is_there = *length as usize <= rest.len();
        is_there.then(|| rest.split_to(*length as usize))
    };
    let records: Option<_> = lengths.iter().map(&mut record).collect();
    records.ok_or_else(|| Error::internal("a frame with records is too short"))
}

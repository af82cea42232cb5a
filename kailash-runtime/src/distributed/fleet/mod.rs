//! What stands in Redis beside the runs: which workers there are, how long queues are, and tasks that were put aside.
//!
//! Nothing is searched for: workers and queues stand in sets by name.

mod letters;
mod limits;
mod presence;
mod queues;

use kailash_core::Result;

pub use self::{
    letters::DeadLetter,
    limits::RateLimit,
    presence::Presence,
    queues::{PriorityState, QueueState},
};
pub(super) use self::{
    letters::Letter,
    presence::{CHANGES, QUEUES, WORKERS, present},
};
use super::broker::{Broker, text};

/// The workers and queues of one prefix, as an operator sees them.
pub struct Fleet(Broker);

impl Fleet {
    /// Finds the broker at `url`.
    ///
    /// # Errors
    /// Kind `Invalid`, code `broker.url`; kind `Denied`, code `broker.denied`; kind `Unavailable`, codes
    /// `broker.unreachable` and `broker.too_old`.
    pub async fn connect(url: &str, prefix: &str) -> Result<Self> {
        Broker::connect(url, prefix).await.map(Self)
    }

    /// That of a driver.
    pub(super) fn beside(broker: &Broker) -> Self {
        Self(broker.beside())
    }

    /// The workers that are heard of, by name.
    ///
    /// # Errors
    /// A broker that cannot be reached or refuses.
    pub async fn workers(&self) -> Result<Vec<Presence>> {
        present(&self.0).await
    }

    /// Lets go of the connection, for those who have waited long enough for an answer: the next question makes a new one.
    pub async fn part(&self) {
        self.0.part().await;
    }
}

/// The names in a set.
async fn members(broker: &Broker, set: &str) -> Result<Vec<String>> {
    let mut read = redis::pipe();
    read.cmd("INFO").arg("replication").cmd("SMEMBERS").arg(broker.key("known", set));
    let mut replies = broker.ask(&read).await?;
    let reply = replies.pop();
    // A former primary refuses no read, so nothing else would end the connection to it.
    if replies.iter().any(super::broker::is_replica) {
        broker.part().await;
    }
    if let Some(refused) = reply.as_ref().and_then(super::broker::refusal) {
        return Err(refused);
    }
    let names = match &reply {
        Some(redis::Value::Array(names) | redis::Value::Set(names)) => {
            names.iter().filter_map(text).collect()
        }
        _ => Vec::new(),
    };
    let mut names: Vec<String> = names.into_iter().map(str::to_owned).collect();
    names.sort_unstable();
    Ok(names)
}

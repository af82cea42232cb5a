//! The table of requests that are waiting for a response.
//!
//! ```text
//! admit ──> PendingRequest, with a slot and an id ──response──> dropped, and the slot is free
//!                                                      ^
//!                                  take_sender(id) ────┘ once
//! ```

use std::{collections::HashMap, sync::Arc};

use axum::response::Response;
use kailash_core::{Error, ErrorKind, Result};
use tokio::sync::{oneshot, watch};

/// Delivers the response to a caller. Dropping it unused signals that no response will follow.
pub(super) type ResponseSender = oneshot::Sender<Response>;

/// The pending requests, by id.
pub(super) struct PendingRequests {
    /// A request without a sender has received its response and is about to be removed.
    waiting: watch::Sender<HashMap<u128, Option<ResponseSender>>>,
    max_waiting: usize,
}

/// A request that is waiting for its response. Dropping it frees its slot.
pub(super) struct PendingRequest {
    /// A random id. Knowing it is the only authorization needed to reply.
    pub(super) id: u128,
    response: oneshot::Receiver<Response>,
    pending: Arc<PendingRequests>,
}

impl PendingRequests {
    /// Creates a table with `max_waiting` slots.
    pub(super) fn new(max_waiting: usize) -> Self {
        Self { waiting: watch::Sender::default(), max_waiting }
    }

    /// Reserves a slot for a request.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `requests.waiting`, if no slot is free.
    pub(super) fn admit(self: &Arc<Self>) -> Result<PendingRequest> {
        let mut random = [0; 16];
        getrandom::fill(&mut random)
            .map_err(|error| Error::internal(format!("cannot generate random bytes: {error}")))?;
        let id = u128::from_ne_bytes(random);
        let (sender, response) = oneshot::channel();
        let mut has_capacity = false;
        self.waiting.send_if_modified(|waiting| {
            has_capacity = waiting.len() < self.max_waiting;
            if has_capacity {
                waiting.insert(id, Some(sender));
            }
            // Watchers are notified only when the last request is removed.
            false
        });
        if has_capacity {
            return Ok(PendingRequest { id, response, pending: Arc::clone(self) });
        }
        let message = format!("the limit of {} pending requests is reached", self.max_waiting);
        Err(Error::new(ErrorKind::Unavailable, "requests.waiting", message)
            .with_hint("try again, or raise `max_waiting` of `HTTPRequests`"))
    }

    /// Returns whether the request `id` is still waiting for its response.
    pub(super) fn is_waiting(&self, id: u128) -> bool {
        self.waiting.borrow().get(&id).is_some_and(Option::is_some)
    }

    /// Takes the response sender of the request `id`, if that request is still waiting.
    pub(super) fn take_sender(&self, id: u128) -> Option<ResponseSender> {
        let mut sender = None;
        self.waiting.send_if_modified(|waiting| {
            sender = waiting.get_mut(&id).and_then(Option::take);
            false
        });
        sender
    }

    /// Waits until no request is pending.
    pub(super) async fn wait_until_empty(&self) {
        // Cannot fail, because `self` owns the sender.
        drop(self.waiting.subscribe().wait_for(HashMap::is_empty).await);
    }
}

impl PendingRequest {
    /// Waits for the response. Returns `None` if the sender was dropped.
    pub(super) async fn response(&mut self) -> Option<Response> {
        (&mut self.response).await.ok()
    }
}

impl Drop for PendingRequest {
    fn drop(&mut self) {
        self.pending.waiting.send_if_modified(|waiting| {
            waiting.remove(&self.id);
            waiting.is_empty()
        });
    }
}

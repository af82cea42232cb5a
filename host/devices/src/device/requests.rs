//! Fetches the requests of operators from the hub, and decides which of them the device carries out.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use kailash_core::{Error, ErrorKind, Result, locks::MutexExt};
use kailash_host_base::config::HubRequests;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use super::{
    Device, SETTLING_TIME,
    client::{HubClient, TOO_LARGE},
};
use crate::uplink::{self, FlowAction, MAX_ANSWER_BYTES, RequestAnswer, RequestOffer, RequestPoll};

/// One command of an operator is usually followed by another, so the device keeps asking for this long.
const ATTENTION_SPAN: Duration = Duration::from_secs(120);
/// The pause between two polls doubles within these bounds.
const MIN_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(2);

const MAX_REMEMBERED_CHANGES: usize = 4096;

/// Carries out and audits the requests of a hub.
pub trait RequestExecutor: Send + Sync {
    /// Carries out `action`, and returns the status and the JSON of the response.
    fn execute<'a>(
        &'a self,
        offer: &'a RequestOffer,
        action: &'a FlowAction,
    ) -> BoxFuture<'a, Result<(u16, String)>>;

    /// Notes a request that the device does not carry out.
    fn note_refusal(&self, offer: &RequestOffer, error: &Error);
}

/// What uploads carry to and from the task that serves requests.
pub(super) struct RequestMailbox {
    pub(super) process: u32,
    pub(super) allowed: HubRequests,
    /// The client and the key of the last upload whose reply has announced a request.
    link: Mutex<Option<(Arc<HubClient>, String)>>,
    announced: Notify,
    /// It lasts as long as `process`. The task that serves requests holds the lock.
    memory: tokio::sync::Mutex<RequestMemory>,
}

#[derive(Default)]
struct RequestMemory {
    /// The deadline of each change that this process has begun, by the hash of its id, which has a fixed size.
    changes: HashMap<blake3::Hash, Instant>,
    unconfirmed: Option<RequestAnswer>,
}

impl RequestMemory {
    /// Returns the action of `offer`, if the device may begin it `now`. Its time counts from `asked`, when the device
    /// sent its poll, so a reply that was held up on the way does not prolong it.
    fn admit(
        &mut self,
        offer: &RequestOffer,
        allowed: HubRequests,
        asked: Instant,
        now: Instant,
    ) -> Result<FlowAction> {
        let action: FlowAction = serde_json::from_str(&offer.action).map_err(|_| {
            Error::invalid("device.request_unknown", "the device's release does not know this request")
                .with_hint("upgrade the device")
        })?;
        action.check(allowed)?;

        let id = blake3::hash(offer.id.as_bytes());
        if self.changes.contains_key(&id) {
            let message = "the device has executed this request before, and the hub has lost its answer";
            return Err(Error::invalid("device.request_repeated", message).with_hint("look at the flow"));
        }

        let deadline = asked.checked_add(Duration::from_millis(offer.valid_ms)).unwrap_or(asked);
        if now >= deadline {
            let message = "the request has expired on its way to the device, so nothing was done";
            return Err(Error::invalid("device.request_expired", message).with_hint("repeat it"));
        }

        if action.is_change() {
            self.make_room(now)?;
            self.changes.insert(id, deadline);
        }
        Ok(action)
    }

    fn make_room(&mut self, now: Instant) -> Result<()> {
        if self.changes.len() >= MAX_REMEMBERED_CHANGES {
            self.changes.retain(|_, deadline| *deadline + ATTENTION_SPAN > now);
        }
        if self.changes.len() >= MAX_REMEMBERED_CHANGES {
            let message =
                format!("the device has made {MAX_REMEMBERED_CHANGES} changes that have not expired yet");
            return Err(
                Error::new(ErrorKind::Limit, "device.requests", message).with_fixed_limit("try again later")
            );
        }
        Ok(())
    }
}

impl RequestMailbox {
    pub(super) fn new(allowed: HubRequests) -> Result<Self> {
        let process =
            getrandom::u32().map_err(|error| Error::internal(format!("cannot get random bytes: {error}")))?;
        Ok(Self {
            process,
            allowed,
            link: Mutex::default(),
            announced: Notify::new(),
            memory: tokio::sync::Mutex::default(),
        })
    }

    pub(super) fn announce(&self, client: &Arc<HubClient>, key: &str) {
        *self.link.locked() = Some((Arc::clone(client), key.to_owned()));
        self.announced.notify_one();
    }

    /// Delivers the last answer, and fetches the next request.
    async fn poll(&self, memory: &mut RequestMemory) -> Result<Option<RequestOffer>> {
        let Some((client, key)) = self.link.locked().clone() else { return Ok(None) };
        let poll =
            uplink::encode(&RequestPoll { process: self.process, answer: memory.unconfirmed.clone() })?;

        let offer = client.exchange(uplink::REQUESTS_PATH, &key, poll).boxed().await;
        match &offer {
            Ok(_) => memory.unconfirmed = None,
            Err(error) if error.code() == TOO_LARGE => {
                memory.unconfirmed =
                    memory.unconfirmed.take().map(|answer| RequestAnswer::too_large(answer.id));
            }
            Err(_) => {}
        }
        offer
    }
}

impl Device {
    /// Serves the requests of the hub one at a time. It sleeps until an upload announces one, and returns only if the
    /// config allows none.
    #[doc(hidden)]
    pub async fn serve_requests(&self, executor: &dyn RequestExecutor) {
        let mailbox = &self.0.sync.uploader.requests;
        if mailbox.allowed.is_none() {
            return;
        }

        let mut memory = mailbox.memory.lock().await;
        loop {
            mailbox.announced.notified().await;
            self.attend(&mut memory, executor).await;
        }
    }

    /// Polls until no request has come for a while.
    async fn attend(&self, memory: &mut RequestMemory, executor: &dyn RequestExecutor) {
        let mailbox = &self.0.sync.uploader.requests;
        let mut last_request = Instant::now();
        let mut pause = MIN_PAUSE;
        let mut unreported_change = None::<Instant>;

        while last_request.elapsed() < ATTENTION_SPAN {
            // The operator waits to see whether the repair has helped.
            if unreported_change.take_if(|at| at.elapsed() >= SETTLING_TIME).is_some() {
                self.sync_soon();
            }

            let asked = Instant::now();
            match mailbox.poll(memory).await {
                Ok(Some(offer)) => {
                    let admitted = memory.admit(&offer, mailbox.allowed, asked, Instant::now());
                    let is_change = admitted.as_ref().is_ok_and(FlowAction::is_change);
                    memory.unconfirmed = Some(answer(&offer, admitted, executor).await);
                    if is_change {
                        unreported_change = Some(Instant::now());
                    }

                    last_request = Instant::now();
                    pause = MIN_PAUSE;
                    continue;
                }
                Ok(None) => {}
                // The sync warns of a hub that is out of reach.
                Err(error) => {
                    tracing::debug!(target: "kailash::host::device::requests", %error, "cannot fetch requests");
                }
            }

            tokio::select! {
                () = sleep(pause) => pause = MAX_PAUSE.min(pause * 2),
                () = mailbox.announced.notified() => last_request = Instant::now(),
            }
        }
    }
}

async fn answer(
    offer: &RequestOffer,
    admitted: Result<FlowAction>,
    executor: &dyn RequestExecutor,
) -> RequestAnswer {
    let id = offer.id.clone();
    let action = match admitted {
        Ok(action) => action,
        Err(error) => {
            executor.note_refusal(offer, &error);
            return RequestAnswer::refusal(id, &error);
        }
    };

    match executor.execute(offer, &action).await {
        Ok((_, body)) if body.len() > MAX_ANSWER_BYTES => RequestAnswer::too_large(id),
        Ok((status, body)) => RequestAnswer { id, status, body },
        Err(error) => RequestAnswer::refusal(id, &error),
    }
}

#[cfg(test)]
mod tests {
    use kailash_host_base::keys::Scopes;

    use super::*;
    use crate::uplink::Requester;

    const RESTART: &str = r#"{"type": "restart_flow", "flow": "doors"}"#;

    fn offer(id: &str, action: &str) -> RequestOffer {
        let requester =
            Requester { key: "".into(), scopes: Scopes::all(), workflows: None, hide_outputs: false };
        RequestOffer { id: id.into(), action: action.to_owned(), requester, valid_ms: 1000 }
    }

    #[test]
    fn change_is_admitted_once_however_many_follow_it() {
        let mut memory = RequestMemory::default();
        let mut admit = |id: &str, now| memory.admit(&offer(id, RESTART), HubRequests::Repair, now, now);
        let now = Instant::now();
        for id in 0..MAX_REMEMBERED_CHANGES {
            admit(&id.to_string(), now).unwrap();
        }

        assert_eq!(admit("new", now).unwrap_err().code(), "device.requests");
        assert_eq!(admit("0", now).unwrap_err().code(), "device.request_repeated");
        assert!(admit("new", now + 2 * ATTENTION_SPAN).is_ok());
    }

    #[test]
    fn device_does_not_rely_on_the_checks_of_its_hub() {
        let asked = Instant::now();
        for (action, allowed, seconds, code) in [
            (RESTART, HubRequests::Read, 0, "device.request_denied"),
            (RESTART, HubRequests::Repair, 1, "device.request_expired"),
            (r#"{"type": "stop_flow", "flow": "doors"}"#, HubRequests::Repair, 0, "device.request_unknown"),
            (r#"{"type": "get_flow", "flow": "doors/tap"}"#, HubRequests::Repair, 0, "workflow.name"),
            (r#"{"type": "restart_flow", "flow": "a.set-aside-1"}"#, HubRequests::Repair, 0, "hub.input"),
            (r#"{"type": "get_letter", "flow": "doors", "id": ".."}"#, HubRequests::Repair, 0, "hub.input"),
        ] {
            let now = asked + Duration::from_secs(seconds);
            let refused = RequestMemory::default().admit(&offer("1", action), allowed, asked, now);
            assert_eq!(refused.unwrap_err().code(), code);
        }
    }
}

//! Fetches the changes of all subscriptions of a session, and hands each node its own.
//!
//! It asks for changes only while a node has taken all of its own, so that the server queues them for a slow flow. The
//! subscriptions of async-opcua would deliver them without limit. A server answers for any subscription of the session,
//! so those of a slow node are paused while a faster one keeps asking.

use std::{
    collections::{HashMap, VecDeque},
    convert::Infallible,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use kailash_core::locks::MutexExt;
use opcua_client::{
    Session, UARequest,
    services::{DeleteSubscriptions, Publish, SetPublishingMode},
};
use opcua_types::{Error as UaError, ExtensionObject, StatusCode, SubscriptionAcknowledgement};
use tokio::{sync::Notify, time::Instant};

use crate::faults::FaultScope;

/// The number of waiting messages at which a subscription is paused.
const PAUSE_AT: usize = 4;
/// The most waiting messages of a node, if the server does not pause.
const MAX_WAITING: usize = 32;

pub(crate) enum Delivery {
    /// The notifications of one message, which may have none.
    Notifications(Vec<ExtensionObject>),
    /// Changes are lost, for this reason.
    Gap(&'static str),
    /// The server answers for other subscriptions, but no longer for one of this node.
    Silence,
    Failure(StatusCode),
}

/// The deliveries for one node. Its subscriptions are deleted when it is dropped.
pub(crate) struct Inbox {
    waiting: Mutex<VecDeque<Delivery>>,
    arrival: Notify,
    demand: Arc<Notify>,
}

impl Inbox {
    pub(crate) async fn next(&self) -> Delivery {
        loop {
            let delivery = self.waiting.locked().pop_front();
            if let Some(delivery) = delivery {
                self.demand.notify_one();
                return delivery;
            }
            self.arrival.notified().await;
        }
    }

    /// Keeps only failures.
    pub(crate) fn discard_changes(&self) {
        self.waiting.locked().retain(|delivery| matches!(delivery, Delivery::Silence | Delivery::Failure(_)));
        self.demand.notify_one();
    }

    fn count(&self) -> usize {
        self.waiting.locked().len()
    }

    fn push(&self, delivery: Delivery) {
        let mut waiting = self.waiting.locked();
        match delivery {
            Delivery::Notifications(none) if none.is_empty() && !waiting.is_empty() => {}
            Delivery::Notifications(_) | Delivery::Gap(_) if waiting.len() >= MAX_WAITING => {
                if !matches!(waiting.back(), Some(Delivery::Gap(_))) {
                    waiting.push_back(Delivery::Gap("the flow is too slow, and the server does not pause"));
                }
            }
            delivery => waiting.push_back(delivery),
        }
        self.arrival.notify_one();
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        self.demand.notify_one();
    }
}

struct Route {
    inbox: Weak<Inbox>,
    /// The longest that the server may leave the subscription without a message.
    answer_timeout: Duration,
    is_paused: bool,
    silence: Silence,
}

/// The answers for other subscriptions since the last one for a subscription.
#[derive(Default)]
struct Silence {
    answers: usize,
    /// How long those answers were waited for. A server cannot answer while it has no request.
    duration: Duration,
    is_reported: bool,
}

#[derive(Default)]
pub(crate) struct Publisher {
    /// By the id of their subscription.
    routes: Mutex<HashMap<u32, Route>>,
    demand: Arc<Notify>,
}

/// The next request of a publisher.
enum Step {
    Delete(u32),
    SetPublishing(u32, bool),
    Publish(Duration),
}

impl Publisher {
    pub(crate) fn inbox(&self) -> Arc<Inbox> {
        Arc::new(Inbox {
            waiting: Mutex::default(),
            arrival: Notify::new(),
            demand: Arc::clone(&self.demand),
        })
    }

    pub(crate) fn add(&self, subscription: u32, inbox: &Arc<Inbox>, answer_timeout: Duration) {
        let route = Route {
            inbox: Arc::downgrade(inbox),
            answer_timeout,
            is_paused: false,
            silence: Silence::default(),
        };
        self.routes.locked().insert(subscription, route);
        self.demand.notify_one();
    }

    pub(crate) async fn run(&self, client: &Session) -> Infallible {
        let mut acknowledgement = None;
        loop {
            match self.next_step() {
                None => self.demand.notified().await,
                // A subscription that cannot be deleted ends with its session.
                Some(Step::Delete(id)) => {
                    drop(DeleteSubscriptions::new(client).subscription(id).send(client.channel()).await);
                }
                Some(Step::SetPublishing(id, is_enabled)) => {
                    self.set_publishing(client, id, is_enabled).await;
                }
                Some(Step::Publish(timeout)) => {
                    match self.publish(client, acknowledgement.take(), timeout).await {
                        Ok(next) => acknowledgement = next,
                        Err(error) => self.report(error.status()),
                    }
                }
            }
        }
    }

    fn next_step(&self) -> Option<Step> {
        let mut routes = self.routes.locked();
        let ended = routes.iter().find(|(_, route)| route.inbox.strong_count() == 0).map(|(id, _)| *id);
        if let Some(id) = ended {
            routes.remove(&id);
            return Some(Step::Delete(id));
        }

        let mut timeouts = Vec::new();
        for (id, route) in routes.iter_mut() {
            let Some(waiting) = route.inbox.upgrade().map(|inbox| inbox.count()) else { continue };
            let must_switch = if route.is_paused { waiting == 0 } else { waiting >= PAUSE_AT };
            if must_switch {
                route.is_paused = !route.is_paused;
                return Some(Step::SetPublishing(*id, !route.is_paused));
            }
            if waiting == 0 {
                timeouts.push(route.answer_timeout);
            }
        }
        timeouts.into_iter().min().map(Step::Publish)
    }

    async fn set_publishing(&self, client: &Session, id: u32, is_enabled: bool) {
        let response =
            SetPublishingMode::new(is_enabled, client).subscription(id).send(client.channel()).await;
        let status = match response {
            Ok(response) => {
                response.results.into_iter().flatten().next().unwrap_or(StatusCode::BadUnknownResponse)
            }
            Err(error) => error.status(),
        };

        // A subscription that stays paused would look like variables that never change.
        if is_enabled && status.is_bad() && status != StatusCode::BadServiceUnsupported {
            self.deliver(id, Delivery::Failure(status));
        }
    }

    /// Delivers the server's next message, and returns its acknowledgement.
    async fn publish(
        &self,
        client: &Session,
        acknowledgement: Option<SubscriptionAcknowledgement>,
        timeout: Duration,
    ) -> Result<Option<SubscriptionAcknowledgement>, UaError> {
        let request = Publish::new(client).acks(acknowledgement.into_iter().collect()).timeout(timeout);
        let asked_at = Instant::now();
        let response = request.send(client.channel()).await?;
        let subscription_id = response.subscription_id;
        self.record_answer(subscription_id, asked_at.elapsed());

        let sequence_number = response.notification_message.sequence_number;
        let notifications = response.notification_message.notification_data.unwrap_or_default();

        let is_keep_alive = notifications.is_empty();
        self.deliver(subscription_id, Delivery::Notifications(notifications));
        if is_keep_alive {
            return Ok(None);
        }
        Ok(Some(SubscriptionAcknowledgement { subscription_id, sequence_number }))
    }

    /// Notes an answer for `subscription` that came after `wait`, and reports the others that are overdue.
    fn record_answer(&self, subscription: u32, wait: Duration) {
        let mut routes = self.routes.locked();
        // On a slow network, one turn of all subscriptions may take longer than their timeouts.
        let two_turns = 2 * routes.len();
        for (id, Route { inbox, answer_timeout, silence, .. }) in routes.iter_mut() {
            if *id == subscription {
                *silence = Silence::default();
                continue;
            }

            silence.answers += 1;
            silence.duration += wait;
            let is_overdue = silence.duration > *answer_timeout && silence.answers > two_turns;
            if is_overdue
                && !silence.is_reported
                && let Some(inbox) = inbox.upgrade()
            {
                silence.is_reported = true;
                inbox.push(Delivery::Silence);
            }
        }
    }

    fn deliver(&self, subscription: u32, delivery: Delivery) {
        let inbox = self.routes.locked().get(&subscription).and_then(|route| route.inbox.upgrade());
        if let Some(inbox) = inbox {
            inbox.push(delivery);
        }
    }

    /// Reports a failed request to each node, because its response could have been for any of them.
    fn report(&self, status: StatusCode) {
        let mut inboxes: Vec<_> =
            self.routes.locked().values().filter_map(|route| route.inbox.upgrade()).collect();
        inboxes.sort_by_key(Arc::as_ptr);
        inboxes.dedup_by(|one, other| Arc::ptr_eq(one, other));

        for inbox in inboxes {
            inbox.push(match status {
                StatusCode::BadDecodingError | StatusCode::BadEncodingError => {
                    Delivery::Gap("a message could not be encoded or decoded")
                }
                _ if FaultScope::of(status) == FaultScope::Size => Delivery::Gap("a message was too large"),
                _ => Delivery::Failure(status),
            });
        }
    }
}

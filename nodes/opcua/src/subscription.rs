//! A node's subscription to the changes of its variables. It takes as many subscriptions of the server as it needs.

use std::{collections::HashMap, sync::Arc, time::Duration};

use kailash_core::Result;
use opcua_client::{
    UARequest,
    services::{CreateMonitoredItems, CreateSubscription, DeleteMonitoredItems},
};
use opcua_types::{
    DataValue, Error as UaError, ExtensionObject, MonitoredItemCreateRequest, MonitoringMode,
    MonitoringParameters, NodeId, ObjectId, ReadValueId, StatusCode, TimestampsToReturn,
};
use tokio::time::{Instant, sleep};

use crate::{
    batches::{Batches, FIRST_LIMIT},
    faults::FaultScope,
    lease::SessionLease,
    publisher::{Delivery, Inbox},
    readings::ReadingLog,
    responses::changes,
    session::{ServerSession, missing_result},
    wire::{Decoder, Sample, raw_body},
};

/// The longest that a server holds changes back, and that it stays silent without any.
const MAX_SILENCE: Duration = Duration::from_secs(1);
/// How long a server keeps the subscription of a flow that takes no changes.
const LIFETIME: Duration = Duration::from_secs(600);
const MAX_CHANGES_PER_MESSAGE: u32 = 5000;
const MAX_SUBSCRIPTIONS: usize = 100;
/// A missing variable may come with the next program of a PLC.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Sampling {
    pub(crate) every: Duration,
    pub(crate) queue_size: u32,
}

/// The server's ids for a variable that it has accepted.
struct MonitoredItem {
    subscription: u32,
    id: u32,
}

pub(crate) struct Subscription {
    lease: SessionLease,
    /// The ids of subscriptions hold only in this session, even if the lease gets another.
    session: Arc<ServerSession>,
    inbox: Arc<Inbox>,
    sampling: Sampling,
    /// The subscription that takes new items.
    newest: u32,
    subscription_count: usize,
    batch_limit: usize,
    /// By the index of their variable.
    items: HashMap<usize, MonitoredItem>,
    /// The items to delete. A new program may have a node that is gone under another namespace index.
    orphans: Vec<MonitoredItem>,
    retry_at: Instant,
}

impl Subscription {
    pub(crate) async fn create(lease: SessionLease, sampling: Sampling) -> Result<Self> {
        let mut this = Self {
            session: Arc::clone(&lease.session),
            inbox: lease.session.publisher.inbox(),
            lease,
            sampling,
            newest: 0,
            subscription_count: 0,
            batch_limit: FIRST_LIMIT,
            items: HashMap::new(),
            orphans: Vec::new(),
            retry_at: Instant::now(),
        };
        match this.add_subscription().await {
            Ok(()) => Ok(this),
            Err(error) => Err(this.session.fail(&error).with_hint("without subscriptions, use `poll: true`")),
        }
    }

    async fn add_subscription(&mut self) -> Result<(), UaError> {
        let client = &self.session.client;
        let wait = self.lease.link.server.timeout;
        let interval = self.sampling.every.clamp(Duration::from_millis(1), MAX_SILENCE);
        let created = CreateSubscription::new(client)
            .publishing_interval(interval)
            .max_keep_alive_count(MAX_SILENCE.div_duration_f64(interval) as u32)
            .max_lifetime_count(LIFETIME.div_duration_f64(interval) as u32)
            .max_notifications_per_publish(MAX_CHANGES_PER_MESSAGE)
            .timeout(wait)
            .send(client.channel())
            .await?;

        let silence_ms =
            created.revised_publishing_interval * (f64::from(created.revised_max_keep_alive_count) + 1.0);
        let silence = Duration::from_millis(silence_ms as u64).min(LIFETIME);
        self.session.publisher.add(created.subscription_id, &self.inbox, silence + wait);
        self.newest = created.subscription_id;
        self.subscription_count += 1;
        Ok(())
    }

    /// Records the changes of the server's next message, which may have none.
    pub(crate) async fn receive(&mut self, log: &mut ReadingLog) -> Result<()> {
        if self.items.len() < log.indexes().len() && self.retry_at <= Instant::now() {
            self.monitor(log).await?;
            self.retry_at = Instant::now() + RETRY_PAUSE;
        }

        let delivery = tokio::select! {
            biased;
            delivery = self.inbox.next() => delivery,
            () = self.session.ended.cancelled() => Delivery::Failure(StatusCode::BadConnectionClosed),
        };
        match delivery {
            Delivery::Notifications(notifications) => {
                for notification in &notifications {
                    self.record(notification, log).await?;
                }
                Ok(())
            }
            Delivery::Gap(reason) => self.catch_up(reason, log).await,
            // The session still serves its other nodes.
            Delivery::Silence => Err(self
                .lease
                .link
                .server
                .unavailable("opcua.failed", "no longer answers for the subscription")),
            Delivery::Failure(status) => {
                let failure = self.session.fail(&UaError::new(status, "no changes"));
                self.session.abandon();
                Err(failure)
            }
        }
    }

    async fn record(&mut self, notification: &ExtensionObject, log: &mut ReadingLog) -> Result<()> {
        let Some((encoding, body)) = raw_body(notification) else { return Ok(()) };
        if *encoding == ObjectId::StatusChangeNotification_Encoding_DefaultBinary {
            let status = Decoder::new(body).status().unwrap_or(StatusCode::BadUnknownResponse);
            let problem = format!("has ended the subscription with {status}");
            return Err(self.lease.link.server.unavailable("opcua.failed", problem));
        }
        if *encoding != ObjectId::DataChangeNotification_Encoding_DefaultBinary {
            return Ok(());
        }

        let changes = match changes(body) {
            Ok(changes) => changes,
            Err(reason) => {
                return self.catch_up(&format!("a message cannot be decoded: {reason}"), log).await;
            }
        };
        for (handle, sample) in changes {
            let index = handle.wrapping_sub(1) as usize;
            log.record(index, &sample, &mut self.lease).await?;
            if sample.data.status() == StatusCode::BadNodeIdUnknown {
                self.orphans.extend(self.items.remove(&index));
            }
        }
        Ok(())
    }

    /// Reads all variables after changes were lost. That also finds a variable that spoils whole messages, which then
    /// leaves the subscription.
    async fn catch_up(&mut self, reason: &str, log: &mut ReadingLog) -> Result<()> {
        log.record_gap(reason);

        // A server that spoils each message must not be read without a pause.
        sleep(self.sampling.every.min(MAX_SILENCE)).await;
        self.lease.refresh_namespaces().await?;

        // The waiting changes are older than the values that are read now.
        self.inbox.discard_changes();
        log.read_all(&mut self.lease).await?;

        for (index, id) in log.resolve(log.indexes(), &self.lease.namespaces) {
            if self.is_suspect(&id) {
                self.orphans.extend(self.items.remove(&index));
            }
        }
        self.delete_orphans().await
    }

    fn is_suspect(&self, id: &NodeId) -> bool {
        self.lease.is_suspect(&id.into())
    }

    async fn delete_orphans(&mut self) -> Result<()> {
        let mut by_subscription: HashMap<u32, Vec<u32>> = HashMap::new();
        for item in self.orphans.drain(..) {
            by_subscription.entry(item.subscription).or_default().push(item.id);
        }

        let client = &self.session.client;
        for (subscription, ids) in by_subscription {
            let request = DeleteMonitoredItems::new(subscription, client).items_to_delete(ids);
            if let Err(error) = request.timeout(self.lease.link.server.timeout).send(client.channel()).await
                && matches!(FaultScope::of(error.status()), FaultScope::Connection | FaultScope::Session)
            {
                return Err(self.session.fail(&error));
            }
        }
        Ok(())
    }

    /// Asks the server to monitor the variables that it does not yet.
    async fn monitor(&mut self, log: &mut ReadingLog) -> Result<()> {
        self.delete_orphans().await?;
        self.lease.refresh_namespaces().await?;
        let missing = log.indexes().filter(|index| !self.items.contains_key(index));
        let missing = log.resolve(missing, &self.lease.namespaces);

        // The suspects share one read, so that only one of them can cost a timeout.
        let (suspects, mut wanted): (Vec<_>, Vec<_>) =
            missing.into_iter().partition(|(_, id)| self.is_suspect(id));
        let attributes: Vec<ReadValueId> = suspects.iter().map(|(_, id)| id.into()).collect();
        let samples = self.lease.read(&attributes).await?;
        for ((index, id), sample) in suspects.into_iter().zip(samples) {
            if self.is_suspect(&id) {
                log.record(index, &sample, &mut self.lease).await?;
            } else {
                wanted.push((index, id));
            }
        }

        loop {
            wanted = self.create_items(&wanted, log).await?;
            if wanted.is_empty() || !self.make_room().await? {
                break;
            }
        }
        for (index, _) in wanted {
            log.record_lack_of_room(index);
        }
        Ok(())
    }

    /// Adds a subscription, and returns whether that may help. It cannot if an empty one has no room either.
    async fn make_room(&mut self) -> Result<bool> {
        let is_newest_empty = self.items.values().all(|item| item.subscription != self.newest);
        if is_newest_empty || self.subscription_count == MAX_SUBSCRIPTIONS {
            return Ok(false);
        }
        match self.add_subscription().await {
            Ok(()) => Ok(true),
            Err(error) if FaultScope::of(error.status()).is_limited_to_request() => Ok(false),
            Err(error) => Err(self.session.fail(&error)),
        }
    }

    /// Adds `wanted` to the newest subscription, and returns those for which it has no room.
    async fn create_items(
        &mut self,
        wanted: &[(usize, NodeId)],
        log: &mut ReadingLog,
    ) -> Result<Vec<(usize, NodeId)>> {
        let mut left_over = Vec::new();
        let mut batches = Batches::new(wanted.len(), wanted.len(), self.batch_limit);
        while let Some(batch) = batches.next_batch() {
            let asked = &wanted[batch.clone()];
            if !left_over.is_empty() {
                left_over.extend_from_slice(asked);
                continue;
            }

            let results = match self.request_items(asked).await {
                Ok(results) => {
                    if let Some(halved) = batches.record_success(&batch) {
                        batches.lower_limit(&halved);
                    }
                    results
                }
                Err(error) if !FaultScope::of(error.status()).is_limited_to_request() => {
                    return Err(self
                        .session
                        .fail(&error)
                        .with_hint("without subscriptions, use `poll: true`"));
                }
                Err(error) => match batches.record_failure(batch) {
                    Some(_) => vec![(error.status(), 0)],
                    None => continue,
                },
            };
            for (variable, (status, id)) in asked.iter().zip(results) {
                if status == StatusCode::BadTooManyMonitoredItems {
                    left_over.push(variable.clone());
                } else if status.is_bad() {
                    let refusal =
                        Sample { data: DataValue { status: Some(status), ..DataValue::null() }, flaw: None };
                    log.record(variable.0, &refusal, &mut self.lease).await?;
                } else {
                    self.items.insert(variable.0, MonitoredItem { subscription: self.newest, id });
                }
            }
        }
        self.batch_limit = batches.limit;
        Ok(left_over)
    }

    /// Returns the status and the id of each item.
    async fn request_items(&self, variables: &[(usize, NodeId)]) -> Result<Vec<(StatusCode, u32)>, UaError> {
        let mut items = Vec::with_capacity(variables.len());
        for (index, id) in variables {
            let parameters = MonitoringParameters {
                // async-opcua would replace the handle 0.
                client_handle: *index as u32 + 1,
                sampling_interval: self.sampling.every.as_secs_f64() * 1000.0,
                queue_size: self.sampling.queue_size,
                discard_oldest: true,
                ..MonitoringParameters::default()
            };
            items.push(MonitoredItemCreateRequest::new(id.into(), MonitoringMode::Reporting, parameters));
        }

        let client = &self.session.client;
        let created = CreateMonitoredItems::new(self.newest, client)
            .items_to_create(items)
            .timestamps_to_return(TimestampsToReturn::Both)
            .timeout(self.lease.link.server.timeout)
            .send(client.channel())
            .await?;
        if created.results.len() != variables.len() {
            return Err(missing_result());
        }
        Ok(created
            .results
            .iter()
            .map(|item| (item.result.status_code, item.result.monitored_item_id))
            .collect())
    }
}

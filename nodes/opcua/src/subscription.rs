//! A subscription to the changes of variables.
//!
//! It asks for the next changes only when the flow has taken the last, so that the server queues them for a slow flow.
//! The subscriptions of async-opcua would deliver them without limit.

use std::{collections::HashMap, time::Duration};

use kailash_core::Result;
use opcua_client::{
    UARequest,
    services::{CreateMonitoredItems, CreateSubscription, DeleteMonitoredItems, Publish},
};
use opcua_types::{
    DataChangeNotification, DataValue, MonitoredItemCreateRequest, MonitoringMode, MonitoringParameters,
    StatusChangeNotification, StatusCode, SubscriptionAcknowledgement, TimestampsToReturn,
};
use tokio::time::Instant;

use crate::{readings::ReadingLog, session::ServerSession};

/// The longest that a server holds changes back, and that it stays silent without any.
const MAX_SILENCE: Duration = Duration::from_secs(1);
/// How long a server keeps the subscription of a flow that takes no changes.
const LIFETIME: Duration = Duration::from_secs(600);
const MAX_CHANGES_PER_MESSAGE: u32 = 5000;
/// A missing variable may come with the next program of a PLC.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Sampling {
    pub(crate) every: Duration,
    pub(crate) queue_size: u32,
}

pub(crate) struct Subscription<'s> {
    session: &'s ServerSession,
    sampling: Sampling,
    id: u32,
    answer_timeout: Duration,
    /// The server's id for each variable that it has accepted.
    items: HashMap<usize, u32>,
    /// The items whose node is gone. A new program may have it under another namespace index.
    orphans: Vec<u32>,
    retry_at: Instant,
    acknowledgement: Option<SubscriptionAcknowledgement>,
}

impl<'s> Subscription<'s> {
    pub(crate) async fn create(session: &'s ServerSession, sampling: Sampling) -> Result<Self> {
        let interval = sampling.every.clamp(Duration::from_millis(1), MAX_SILENCE);
        let created = CreateSubscription::new(&session.client)
            .publishing_interval(interval)
            .max_keep_alive_count(MAX_SILENCE.div_duration_f64(interval) as u32)
            .max_lifetime_count(LIFETIME.div_duration_f64(interval) as u32)
            .max_notifications_per_publish(MAX_CHANGES_PER_MESSAGE)
            .send(session.client.channel())
            .await
            .map_err(|error| {
                session.failure(error.status()).with_hint("without subscriptions, use `poll: true`")
            })?;
        let silence_ms =
            created.revised_publishing_interval * (f64::from(created.revised_max_keep_alive_count) + 1.0);
        let silence = Duration::from_millis(silence_ms as u64).min(LIFETIME);
        Ok(Self {
            session,
            sampling,
            id: created.subscription_id,
            answer_timeout: silence + session.server.timeout,
            items: HashMap::new(),
            orphans: Vec::new(),
            retry_at: Instant::now(),
            acknowledgement: None,
        })
    }

    /// Records the changes of the server's next message, which may have none.
    pub(crate) async fn receive(&mut self, log: &mut ReadingLog) -> Result<()> {
        if self.items.len() < log.indexes().len() && self.retry_at <= Instant::now() {
            self.monitor(log).await?;
            self.retry_at = Instant::now() + RETRY_PAUSE;
        }
        let client = &self.session.client;
        let request = Publish::new(client).acks(self.acknowledgement.take().into_iter().collect());
        let response = request.timeout(self.answer_timeout).send(client.channel()).await;
        let message = response.map_err(|error| self.session.failure(error.status()))?.notification_message;
        for notification in message.notification_data.iter().flatten() {
            if let Some(change) = notification.inner_as::<StatusChangeNotification>() {
                let problem = format!("has ended the subscription with {}", change.status);
                return Err(self.session.server.unavailable("opcua.failed", problem));
            }
            let changes = notification.inner_as::<DataChangeNotification>();
            for change in changes.and_then(|changes| changes.monitored_items.as_ref()).into_iter().flatten() {
                let index = change.client_handle.wrapping_sub(1) as usize;
                log.record(index, &change.value);
                if change.value.status() == StatusCode::BadNodeIdUnknown {
                    self.orphans.extend(self.items.remove(&index));
                }
            }
            self.acknowledgement = Some(SubscriptionAcknowledgement {
                subscription_id: self.id,
                sequence_number: message.sequence_number,
            });
        }
        Ok(())
    }

    async fn monitor(&mut self, log: &mut ReadingLog) -> Result<()> {
        let client = &self.session.client;
        if !self.orphans.is_empty() {
            let request =
                DeleteMonitoredItems::new(self.id, client).items_to_delete(std::mem::take(&mut self.orphans));
            request.send(client.channel()).await.map_err(|error| self.session.failure(error.status()))?;
        }
        let missing = log.indexes().filter(|index| !self.items.contains_key(index));
        let ids = log.resolve(missing, &self.session.namespaces().await?);
        let requests = ids.iter().map(|(index, id)| {
            let parameters = MonitoringParameters {
                // async-opcua would replace the handle 0.
                client_handle: *index as u32 + 1,
                sampling_interval: self.sampling.every.as_secs_f64() * 1000.0,
                queue_size: self.sampling.queue_size,
                discard_oldest: true,
                ..MonitoringParameters::default()
            };
            MonitoredItemCreateRequest::new(id.into(), MonitoringMode::Reporting, parameters)
        });
        let requests: Vec<_> = requests.collect();
        let subscription_id = self.id;
        let send = |batch| async move {
            let request = CreateMonitoredItems::new(subscription_id, client).items_to_create(batch);
            Ok(request.timestamps_to_return(TimestampsToReturn::Both).send(client.channel()).await?.results)
        };
        for ((index, _), created) in ids.iter().zip(self.session.in_batches(&requests, send).await?) {
            match created.result.status_code {
                status if status.is_bad() => {
                    log.record(*index, &DataValue { status: Some(status), ..DataValue::null() });
                }
                _ => self.items.extend([(*index, created.result.monitored_item_id)]),
            }
        }
        Ok(())
    }
}

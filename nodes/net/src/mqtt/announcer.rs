//! Publishes the birth message of each connection.

use std::time::Duration;

use rumqttc::AsyncClient;
use tokio::{task::JoinSet, time::sleep};

use super::{
    connection::BrokerCapabilities,
    presence::{PresenceMessage, PresenceMessages, warn_of_rejection},
};

pub(super) struct Announcer {
    presence: PresenceMessages,
    broker: String,
    /// The birth message of the present connection, until the request queue has room for it.
    due: Option<PresenceMessage>,
    /// Whether the will of a former process may still follow the birth message. Only under the same id does a broker end the
    /// old connection, and publish its will, before it accepts the new one.
    may_be_overtaken: bool,
    repetition: JoinSet<()>,
}

impl Announcer {
    pub(super) fn new(presence: PresenceMessages, broker: String, has_new_id: bool) -> Self {
        let may_be_overtaken = has_new_id && presence.will.is_some();
        Self { presence, broker, due: None, may_be_overtaken, repetition: JoinSet::new() }
    }

    /// Queues the birth message of a connection that has become ready.
    pub(super) fn on_ready(&mut self, client: &AsyncClient, broker: BrokerCapabilities, keep_alive_s: u16) {
        let Some(birth) = &self.presence.birth else { return };
        let birth = birth.within(broker.max_qos, broker.retain);

        if std::mem::take(&mut self.may_be_overtaken) && keep_alive_s > 0 {
            // A broker gives a dead connection up after one and a half times its keep-alive time.
            let delay = Duration::from_secs(2 * u64::from(keep_alive_s));
            let repeated = birth.clone();
            let client = client.clone();
            self.repetition.spawn(async move {
                sleep(delay).await;
                while repeated.try_publish(&client).is_none() {
                    sleep(delay).await;
                }
            });
        }

        self.due = Some(birth);
        self.queue_due(client);
    }

    /// Queues the birth message if it has found no room so far.
    pub(super) fn queue_due(&mut self, client: &AsyncClient) {
        if let Some(birth) = &self.due
            && let Some(notice) = birth.try_publish(client)
        {
            self.due = None;
            drop(tokio::spawn(warn_of_rejection(notice, self.broker.clone())));
        }
    }

    pub(super) fn on_disconnected(&mut self) {
        self.due = None;
    }

    /// Returns the will, which no birth message follows any more.
    pub(super) fn into_will(self) -> Option<PresenceMessage> {
        self.presence.will
    }
}

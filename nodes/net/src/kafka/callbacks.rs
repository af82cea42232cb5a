//! librdkafka callbacks that record partition assignments and connection errors.

use kailash_core::{Error, ErrorKind};
use rdkafka::{
    ClientContext, TopicPartitionList,
    config::RDKafkaLogLevel,
    consumer::{BaseConsumer, Consumer, ConsumerContext},
    error::{KafkaError, KafkaResult},
    producer::{DeliveryResult, ProducerContext},
    types::RDKafkaRespErr,
};
use tokio::sync::watch;

use super::error;

/// Records the events that librdkafka reports for a client. Clones share the state.
#[derive(Clone)]
pub(super) struct ClientCallbacks(watch::Sender<CallbackState>);

#[derive(Clone, Default)]
struct CallbackState {
    joined: bool,
    /// Partitions that the group has assigned, and that the consumer has not accepted yet.
    offer: Option<TopicPartitionList>,
    /// Whether the consumer is leaving its group, and declines all offers.
    closing: bool,
    /// Partitions revoked since the last call of `take_revoked`.
    revoked: Vec<(String, i32)>,
    /// The most recent error.
    error: Option<Error>,
}

impl Default for ClientCallbacks {
    fn default() -> Self {
        Self(watch::Sender::new(CallbackState::default()))
    }
}

impl ClientCallbacks {
    /// Returns whether the consumer has joined its group.
    pub(super) fn joined(&self) -> bool {
        self.0.borrow().joined
    }

    /// Waits until the group offers partitions.
    pub(super) async fn wait_for_offer(&self) {
        // Cannot fail, because `self` holds the sender.
        drop(self.0.subscribe().wait_for(|state| state.offer.is_some()).await);
    }

    /// Returns the offered partitions.
    pub(super) fn offer(&self) -> Option<TopicPartitionList> {
        self.0.borrow().offer.clone()
    }

    /// Records that the consumer has accepted the offer, and so has joined its group.
    pub(super) fn mark_accepted(&self) {
        self.0.send_modify(|state| (state.offer, state.joined) = (None, true));
    }

    /// Declines all later offers. Returns whether an offer is still pending.
    pub(super) fn close(&self) -> bool {
        self.0.send_modify(|state| state.closing = true);
        self.0.borrow().offer.is_some()
    }

    /// Stores `error` as the most recent error.
    pub(super) fn record(&self, error: Error) {
        self.0.send_modify(|state| state.error = Some(error));
    }

    /// Returns the partitions revoked since the last call.
    pub(super) fn take_revoked(&self) -> Vec<(String, i32)> {
        let mut revoked = Vec::new();
        self.0.send_if_modified(|state| {
            revoked = std::mem::take(&mut state.revoked);
            false
        });
        revoked
    }

    /// Returns the most recent error.
    pub(super) fn last_error(&self) -> Option<Error> {
        self.0.borrow().error.clone()
    }

    /// Waits for an error of kind `Denied`, which is permanent.
    pub(super) async fn wait_for_denial(&self) -> Error {
        let mut state = self.0.subscribe();
        let is_final = |state: &CallbackState| {
            state.error.as_ref().is_some_and(|error| error.kind() == ErrorKind::Denied)
        };
        // The wait cannot fail, because `self` holds the sender.
        let last = state.wait_for(is_final).await.ok().and_then(|state| state.error.clone());
        last.unwrap_or_else(|| Error::internal("an error was lost"))
    }
}

impl ClientContext for ClientCallbacks {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        match level {
            RDKafkaLogLevel::Notice | RDKafkaLogLevel::Info | RDKafkaLogLevel::Debug => {
                tracing::debug!(target: "kailash_nodes::kafka::callbacks", facility, message, "librdkafka");
            }
            _ => tracing::warn!(target: "kailash_nodes::kafka::callbacks", facility, message, "librdkafka"),
        }
    }

    fn error(&self, error: KafkaError, reason: &str) {
        let translated = error::from_kafka(&error);
        let message = format!("{}: {reason}", translated.message());
        let translated = Error::new(translated.kind(), translated.code().to_owned(), message)
            .with_retry(translated.retry());
        self.record(translated);
    }
}

/// For the client of a check, which sends no message.
impl ProducerContext for ClientCallbacks {
    type DeliveryOpaque = ();

    fn delivery(&self, _: &DeliveryResult<'_>, (): ()) {}
}

impl ConsumerContext for ClientCallbacks {
    /// Only records an assignment: its start offsets need blocking lookups, and this runs on the executor.
    fn rebalance(
        &self,
        consumer: &BaseConsumer<Self>,
        event: RDKafkaRespErr,
        partitions: &mut TopicPartitionList,
    ) {
        let closing = self.0.borrow().closing;
        let result = match event {
            RDKafkaRespErr::RD_KAFKA_RESP_ERR__ASSIGN_PARTITIONS if closing => {
                consumer.assign(&TopicPartitionList::new())
            }
            RDKafkaRespErr::RD_KAFKA_RESP_ERR__ASSIGN_PARTITIONS => {
                self.0.send_modify(|state| state.offer = Some(partitions.clone()));
                Ok(())
            }
            _ => {
                self.0.send_modify(|state| {
                    let elements = partitions.elements().into_iter();
                    state
                        .revoked
                        .extend(elements.map(|element| (element.topic().to_owned(), element.partition())));
                    state.offer = None;
                });
                consumer.unassign()
            }
        };
        if let Err(error) = result {
            tracing::warn!(
                target: "kailash_nodes::kafka::callbacks",
                %error,
                "cannot apply a rebalance of a Kafka consumer group"
            );
        }
    }

    fn commit_callback(&self, result: KafkaResult<()>, _: &TopicPartitionList) {
        if let Err(error) = result {
            tracing::warn!(
                target: "kailash_nodes::kafka::callbacks",
                %error,
                "cannot commit Kafka offsets; messages may be redelivered"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use rdkafka::{ClientConfig, config::FromClientConfigAndContext};

    use super::*;

    #[test]
    fn revoked_partitions_are_reported_once() {
        let callbacks = ClientCallbacks::default();
        let config = ClientConfig::new();
        let consumer = BaseConsumer::from_config_and_context(&config, callbacks.clone()).unwrap();
        let mut partitions = TopicPartitionList::new();
        partitions.add_partition("t", 3);
        callbacks.rebalance(&consumer, RDKafkaRespErr::RD_KAFKA_RESP_ERR__ASSIGN_PARTITIONS, &mut partitions);
        assert_eq!((callbacks.joined(), callbacks.offer().map(|offer| offer.count())), (false, Some(1)));
        callbacks.mark_accepted();
        assert!(callbacks.joined() && callbacks.take_revoked().is_empty());
        callbacks.rebalance(&consumer, RDKafkaRespErr::RD_KAFKA_RESP_ERR__REVOKE_PARTITIONS, &mut partitions);
        assert_eq!(callbacks.take_revoked(), [("t".to_owned(), 3)]);
        assert!(callbacks.take_revoked().is_empty());
    }

    #[tokio::test]
    async fn only_permanent_errors_count_as_denials() {
        let callbacks = ClientCallbacks::default();
        callbacks.error(
            KafkaError::Global(rdkafka::types::RDKafkaErrorCode::AllBrokersDown),
            "2/2 brokers are down",
        );
        let waited = tokio::time::timeout(std::time::Duration::ZERO, callbacks.wait_for_denial()).await;
        assert!(waited.is_err(), "a broker outage is temporary");
        assert!(callbacks.last_error().is_some_and(|error| error.message().contains("2/2 brokers")));
        callbacks
            .error(KafkaError::Global(rdkafka::types::RDKafkaErrorCode::Authentication), "wrong password");
        let error = callbacks.wait_for_denial().await;
        assert_eq!((error.kind(), error.code()), (ErrorKind::Denied, "kafka.denied"));
    }
}

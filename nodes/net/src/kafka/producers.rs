//! Kafka producers of a host, shared by nodes with equal settings.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use super::{callbacks::ClientCallbacks, error, publish::Compression, settings::KafkaSettings};
use crate::messaging::{CachedClient, ClientCache, ClientGuard};
use kailash_core::{Result, node::Context};
use rdkafka::{config::FromClientConfigAndContext, producer::FutureProducer};

/// The capacity of a producer's message queue, in kilobytes.
const MAX_QUEUE_KB: u32 = 32 << 10;

/// The settings that identify a shared producer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ProducerConfig {
    pub(super) settings: KafkaSettings,
    pub(super) timeout: Duration,
    pub(super) max_message_bytes: u32,
    pub(super) compression: Compression,
    pub(super) idempotence: bool,
}

/// A handle to the Kafka producers of a host. Producers are created on first use.
#[derive(Clone, Default)]
pub struct KafkaProducers(ClientCache<ProducerConfig, SharedProducer>);

/// A producer with its callbacks. Dropping it closes it on a separate thread, because that blocks.
pub(super) struct SharedProducer {
    inner: Option<FutureProducer<ClientCallbacks>>,
    pub(super) callbacks: ClientCallbacks,
    /// Whether the producer is permanently unusable.
    broken: AtomicBool,
}

impl SharedProducer {
    pub(super) fn inner(&self) -> Option<&FutureProducer<ClientCallbacks>> {
        self.inner.as_ref()
    }

    /// Marks the producer as unusable, so that the next user gets a new one.
    pub(super) fn mark_broken(&self) {
        self.broken.store(true, Ordering::Relaxed);
    }
}

impl Drop for SharedProducer {
    fn drop(&mut self) {
        let Some(inner) = self.inner.take() else { return };
        let spawned = std::thread::Builder::new().name("kafka-end".into()).spawn(move || drop(inner));
        if let Err(error) = spawned {
            tracing::warn!(
                target: "kailash_nodes::kafka::producers",
                %error,
                "cannot spawn a thread to close a Kafka producer; closing it on the current thread"
            );
        }
    }
}

impl CachedClient for SharedProducer {
    fn is_usable(&self) -> bool {
        !self.broken.load(Ordering::Relaxed)
    }
}

impl KafkaProducers {
    /// Returns the producer for `requested`, and creates it if necessary.
    ///
    /// # Errors
    /// Fails if the secret cannot be read or librdkafka rejects a setting.
    pub(super) async fn acquire(
        &self,
        requested: &ProducerConfig,
        cx: &Context,
    ) -> Result<ClientGuard<ProducerConfig, SharedProducer>> {
        if let Some(producer) = self.0.get(requested) {
            return Ok(producer);
        }
        let mut config = requested.settings.client_config(cx).await?;
        config
            .set("acks", "all")
            .set("enable.idempotence", requested.idempotence.to_string())
            .set("message.timeout.ms", requested.timeout.as_millis().max(1).to_string())
            .set(
                "message.max.bytes",
                (requested.max_message_bytes.saturating_add(1 << 16)).min(1_000_000_000).to_string(),
            )
            .set("queue.buffering.max.kbytes", MAX_QUEUE_KB.max(requested.max_message_bytes >> 9).to_string())
            .set("compression.type", requested.compression.as_str())
            // Matches the Java client, so that every client sends a key to the same partition.
            .set("partitioner", "murmur2_random");
        if !requested.idempotence {
            // Otherwise the next request could overtake a retried one.
            config.set("max.in.flight.requests.per.connection", "1");
        }
        let callbacks = ClientCallbacks::default();
        let inner = FutureProducer::<ClientCallbacks>::from_config_and_context(&config, callbacks.clone())
            .map_err(|error| error::from_kafka(&error))?;
        let producer = SharedProducer { inner: Some(inner), callbacks, broken: AtomicBool::new(false) };
        Ok(self.0.get_or_insert_with(requested, || producer))
    }

    #[cfg(test)]
    pub(super) fn count(&self) -> usize {
        self.0.count()
    }
}

//! Kafka nodes: `KafkaConsumer` and `StreamPublisher`.

mod callbacks;
mod cluster_check;
mod config;
mod consume;
mod consumer_settings;
mod delivery;
mod error;
mod format;
mod member;
mod positions;
mod producers;
mod publish;
mod record;
mod settings;
mod source;
mod stored_records;
#[cfg(test)]
mod tests;
mod topic;

pub use consume::KafkaConsumer;
use kailash_core::{Registry, Result};
pub use producers::KafkaProducers;
pub use publish::{Compression, StreamPublisher};
pub use settings::Brokers;

/// Registers the Kafka node types.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<KafkaConsumer>()?;
    registry.register::<StreamPublisher>()
}

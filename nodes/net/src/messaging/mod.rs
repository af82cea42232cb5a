//! Code that nodes for messages share: content formats, and for Kafka and MQTT client caching and publishing.

#![cfg_attr(
    not(any(feature = "kafka", feature = "mqtt")),
    allow(dead_code, unused_imports, reason = "only the nodes of brokers use all of it")
)]

mod client_cache;
mod format;
mod invalid;
mod publisher;
#[cfg(feature = "site")]
mod publishing_body;

pub(crate) use client_cache::{CachedClient, ClientCache, ClientGuard};
pub(crate) use format::encode;
#[doc(hidden)]
pub use format::{PayloadEncoding, PayloadFormat};
pub(crate) use invalid::log_skipped;
#[doc(hidden)]
pub use invalid::text_or_bytes;
pub(crate) use publisher::{
    MessagePublisher, PublishStage, RejectedMessage, messages_from_inputs, with_broker_check,
};
#[cfg(feature = "site")]
pub(crate) use publishing_body::publishing_body;

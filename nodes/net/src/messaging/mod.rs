//! Code that the Kafka and MQTT nodes share: content formats, client caching and publishing.

mod client_cache;
mod format;
mod invalid;
mod publisher;

pub(crate) use client_cache::{CachedClient, ClientCache, ClientGuard};
pub use format::MessageFormat;
pub(crate) use format::encode;
pub(crate) use invalid::{log_skipped, text_or_bytes};
pub(crate) use publisher::{MessagePublisher, PublishStage, RejectedMessage, messages_from_inputs};

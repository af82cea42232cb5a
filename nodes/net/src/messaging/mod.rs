//! Code that the Kafka and MQTT nodes share: content formats, client caching and publishing.

mod client_cache;
mod deprecated;
mod format;
mod invalid;
mod publisher;

pub(crate) use client_cache::{CachedClient, ClientCache, ClientGuard};
pub use deprecated::MessageFormat;
pub(crate) use format::{PayloadEncoding, PayloadFormat, encode};
pub(crate) use invalid::{log_skipped, text_or_bytes};
pub(crate) use publisher::{MessagePublisher, PublishStage, RejectedMessage, messages_from_inputs};

//! Node types that speak network protocols: HTTP as a client and as a server, MQTT, Kafka, Redis and SMTP.
//!
//! Each protocol is a feature. Its clients are services, so nodes and runs share their connections.

pub mod charset;
#[cfg(feature = "site")]
mod email;
#[cfg(feature = "gateway")]
pub mod gateway;
#[cfg(feature = "http")]
pub mod http;
#[cfg(all(feature = "gateway", feature = "http"))]
pub mod http_server;
#[cfg(feature = "kafka")]
pub mod kafka;
#[cfg(any(feature = "kafka", feature = "mqtt", feature = "site"))]
pub mod messaging;
#[cfg(feature = "mqtt")]
pub mod mqtt;
#[cfg(feature = "site")]
mod outage;
#[cfg(feature = "site")]
mod redis_queue;
#[cfg(feature = "gateway")]
pub mod senders;
#[cfg(feature = "site")]
mod server_access;

use kailash_core::{Registry, Result, ServicesBuilder};

/// Registers the node types of this family.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    #[cfg(feature = "gateway")]
    gateway::register(registry)?;
    #[cfg(feature = "http")]
    http::register(registry)?;
    #[cfg(all(feature = "gateway", feature = "http"))]
    http_server::register(registry)?;
    #[cfg(feature = "kafka")]
    kafka::register(registry)?;
    #[cfg(feature = "mqtt")]
    mqtt::register(registry)?;
    #[cfg(feature = "site")]
    redis_queue::register(registry)?;
    #[cfg(feature = "site")]
    registry.register_replaceable::<email::SendEmail>()?;
    Ok(())
}

/// Adds the services that the node types of this family need. Starts nothing.
///
/// # Errors
/// Fails if `services` already has one of them.
pub fn add_services(services: ServicesBuilder) -> Result<ServicesBuilder> {
    #[cfg(feature = "http")]
    let services = services
        .with(http::HttpClient::default())?
        .with(http::OAuthTokens::default())?
        .with(http::RateLimits::default())?;
    #[cfg(feature = "kafka")]
    let services = services.with(kafka::KafkaProducers::default())?;
    #[cfg(feature = "mqtt")]
    let services = services.with(mqtt::MqttClients::default())?;
    Ok(services)
}

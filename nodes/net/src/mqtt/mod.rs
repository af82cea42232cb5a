//! MQTT nodes: `MQTTPublish` and `MQTTSubscribe`.

mod address;
mod announcer;
mod backlog;
mod clients;
mod closing;
mod codec;
mod config;
mod connection;
mod connection_task;
mod delivery;
mod error;
mod inbox;
mod last_messages;
mod linger;
mod message;
mod payload;
mod pings;
mod presence;
mod publish;
mod received;
mod reply;
mod session;
mod session_store;
mod session_watch;
mod settings;
mod socket;
mod source;
mod subscribe;
#[cfg(test)]
mod tests;
mod topic;
mod transport;
mod v311;
mod version;

pub use clients::MqttClients;
use kailash_core::{Registry, Result};
pub use publish::MqttPublish;
pub use subscribe::MqttSubscribe;

/// Registers the MQTT node types.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<MqttPublish>()?;
    registry.register::<MqttSubscribe>()
}

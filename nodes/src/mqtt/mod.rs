//! Nodes that speak MQTT.

mod address;
mod clients;
mod config;
mod driver;
mod error;
mod inbox;
mod linger;
mod link;
mod message;
mod payload;
mod publish;
mod publishing;
mod receiving;
mod reply;
mod sessions;
mod settings;
mod socket;
mod subscribe;
#[cfg(test)]
mod tests;
mod topic;

pub use crate::messaging::MessageFormat;
pub use clients::MqttClients;
use kailash_core::{Registry, Result};
pub use publish::MqttPublish;
pub use subscribe::MqttSubscribe;

/// Adds the types of this family.
///
/// # Errors
/// A name that is taken.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<MqttPublish>()?;
    registry.register::<MqttSubscribe>()
}

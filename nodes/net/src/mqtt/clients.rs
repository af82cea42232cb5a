//! MQTT publishing connections of a host, shared by nodes with equal settings.

use kailash_core::{Error, Result, node::Context};
use tokio::runtime::Handle;

use super::{
    connection::{MqttConnection, SessionOptions},
    settings::{MqttSettings, SESSION_EXPIRY},
};
use crate::messaging::{CachedClient, ClientCache, ClientGuard};

/// A handle to the MQTT connections that the nodes of a host publish over. Connections open on first use.
#[derive(Clone, Default)]
pub struct MqttClients(ClientCache<MqttSettings, MqttConnection>);

impl CachedClient for MqttConnection {
    fn is_usable(&self) -> bool {
        self.is_alive()
    }
}

impl MqttClients {
    /// Returns the connection for `settings`, and opens it if necessary.
    ///
    /// # Errors
    /// Fails if a secret or certificate cannot be read. [`MqttConnection::ready`] reports connection errors.
    pub(super) async fn acquire(
        &self,
        settings: &MqttSettings,
        cx: &Context,
    ) -> Result<ClientGuard<MqttSettings, MqttConnection>> {
        if let Some(connection) = self.0.get(settings) {
            return Ok(connection);
        }
        let options = settings.connect_options(cx).await?;
        if Handle::try_current().is_err() {
            return Err(Error::internal("MQTT needs a tokio runtime"));
        }

        // After a change of the settings, the old connection and the new one would take the id from each other in turn.
        if settings.client_id.is_some() {
            self.0.evict_unused(|other| {
                other != settings
                    && other.client_id == settings.client_id
                    && other.address == settings.address
            });
        }

        let session = SessionOptions { expiry: SESSION_EXPIRY, persistent: false };
        Ok(self.0.get_or_insert_with(settings, || MqttConnection::open(options, session, None)))
    }
}

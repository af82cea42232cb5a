//! MQTT connection settings, and their conversion to rumqttc options.

use std::{path::PathBuf, sync::Arc, time::Duration};

use kailash_core::{Error, ErrorKind, Result, RunId, node::Context};
use kailash_nodes_kit::{
    client_certificate::CertificateFiles,
    policy::NodePolicy,
    secret::SecretRef,
    tls::{TrustedRoots, client_config},
};
use rumqttc::{AckMode, Broker, MqttOptions, tokio_rustls::TlsConnector};

use super::{
    address::BrokerAddress, announcer::Announcer, presence::PresenceMessages, transport::BrokerTransport,
    version::ProtocolVersion,
};

/// How long a broker stores the session of a disconnected client by default.
pub(super) const SESSION_EXPIRY: Duration = Duration::from_secs(60);

/// The connection settings of an MQTT client. Nodes with equal settings can share a connection.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct MqttSettings {
    pub(super) address: BrokerAddress,
    /// `None` generates a unique id.
    pub(super) client_id: Option<String>,
    pub(super) username: Option<String>,
    pub(super) password: Option<SecretRef>,
    /// The keep-alive interval in seconds; 0 disables it.
    pub(super) keep_alive: u16,
    /// The CA certificates that verify the broker; `None` uses those that the machine trusts.
    pub(super) ca_file: Option<PathBuf>,
    pub(super) certificate: Option<CertificateFiles>,
    pub(super) version: ProtocolVersion,
    pub(super) presence: PresenceMessages,
    pub(super) policy: NodePolicy,
}

/// The options of a new connection: [`MqttSettings`] with the secrets resolved.
pub(super) struct ConnectOptions {
    pub(super) options: MqttOptions,
    pub(super) transport: BrokerTransport,
    pub(super) version: ProtocolVersion,
    pub(super) announcer: Announcer,
}

impl MqttSettings {
    /// Builds the connection options, and reads the password and certificates.
    ///
    /// # Errors
    /// Kind `Missing`, code `mqtt.secret`; a file that cannot be read; kind `Invalid`, code `mqtt.tls`.
    pub(super) async fn connect_options(&self, cx: &Context) -> Result<ConnectOptions> {
        let id = self.client_id.clone().unwrap_or_else(unique_id);
        let mut options = MqttOptions::new(id, Broker::tcp(self.address.host.clone(), self.address.port));
        options.set_keep_alive(self.keep_alive);
        options.set_ack_mode(AckMode::Manual);
        options.set_connect_timeout(Duration::from_secs(10));
        if let Some(will) = &self.presence.will {
            options.set_last_will(will.to_will());
        }
        if self.policy.settings().is_some() {
            self.check_policy().await?;
        }
        match (&self.username, &self.password) {
            (Some(name), Some(password)) => {
                options.set_credentials(name.clone(), password.read("mqtt.secret", cx).await?);
            }
            (Some(name), None) => drop(options.set_username(name.clone())),
            (None, Some(password)) => drop(options.set_password(password.read("mqtt.secret", cx).await?)),
            (None, None) => {}
        }
        let tls = if self.address.tls {
            let settings = self.clone();
            Some(cx.blocking(move || settings.tls_connector()).await?)
        } else {
            None
        };
        let transport = BrokerTransport {
            address: self.address.clone(),
            policy: self.policy.clone(),
            tls,
            socket: Arc::default(),
            max_message_bytes: None,
        };
        let announcer =
            Announcer::new(self.presence.clone(), self.address.to_string(), self.client_id.is_none());
        Ok(ConnectOptions { options, transport, version: self.version, announcer })
    }

    /// Checks the secret, the CA file and the broker address against the node policy.
    async fn check_policy(&self) -> Result<()> {
        let policy = &self.policy;
        let BrokerAddress { host, port, .. } = &self.address;
        self.password.iter().try_for_each(|password| policy.check_secret(password))?;
        self.ca_file.iter().try_for_each(|file| policy.check_use(file))?;
        // The connection retries a name that does not resolve now.
        if let Err(error) = policy.resolve(host, *port).await
            && error.kind() == ErrorKind::Denied
        {
            return Err(error);
        }
        Ok(())
    }

    /// Reads the certificates. Blocks.
    fn tls_connector(&self) -> Result<TlsConnector> {
        let pem =
            self.ca_file.as_deref().map(|file| std::fs::read(file).map_err(|error| Error::io(file, error)));
        let pem = pem.transpose()?;
        let trust = pem.as_deref().map_or(TrustedRoots::Platform, TrustedRoots::Only);
        let mut config =
            client_config(&trust, &[], "mqtt.tls").map_err(|error| error.at(self.address.to_string()))?;
        if let Some(files) = &self.certificate {
            files.read(&self.policy)?.add_to(&mut config)?;
        }
        Ok(Arc::new(config).into())
    }
}

/// Generates a unique client id that is short enough for every broker.
pub(super) fn unique_id() -> String {
    let id = RunId::generate().to_string().replace('-', "");
    format!("kailash-{}", &id[id.len() - 15..])
}

#[cfg(test)]
mod tests {
    use super::unique_id;

    #[test]
    fn generated_client_id_is_unique_and_short_enough_for_every_broker() {
        let first = unique_id();
        let second = unique_id();
        assert_ne!(first, second);
        assert!(first.len() <= 23 && first.chars().all(|c| c.is_ascii_alphanumeric() || c == '-'), "{first}");
    }
}

//! How a broker is reached: the config that both types share, checked and made ready for the client.

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use kailash_core::{Error, ErrorKind, Result, RunId, node::Context};
use rumqttc::{AckMode, Broker, MqttOptions, TlsConfiguration, Transport, default_socket_connect};

use super::{
    address::Address,
    socket::{Socket, SocketControl},
};
use crate::{
    policy::NodePolicy,
    secret::SecretRef,
    tls::{Trust, client_config},
};

/// How long a broker keeps the session of a client that lost its connection, unless the config says otherwise.
pub(super) const SESSION_EXPIRY: Duration = Duration::from_secs(60);

/// How a broker is reached. Nodes with equal settings may share a connection.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Settings {
    pub(super) address: Address,
    /// None for one that nobody else has.
    pub(super) client_id: Option<String>,
    pub(super) username: Option<String>,
    pub(super) password: Option<SecretRef>,
    /// Seconds; 0 for none.
    pub(super) keep_alive: u16,
    /// The certificates of the authority that vouches for the broker; None for those that the machine trusts.
    pub(super) ca_file: Option<PathBuf>,
    pub(super) policy: NodePolicy,
}

/// What a connection is opened with: `Settings` with their secrets read.
pub(super) struct Opening {
    pub(super) options: MqttOptions,
    pub(super) place: String,
    pub(super) socket: Arc<SocketControl>,
}

impl Settings {
    /// Reads what the settings refer to: the password, certificates.
    ///
    /// # Errors
    /// Kind `Missing`, code `mqtt.secret`; a file that cannot be read; kind `Invalid`, code `mqtt.tls`.
    pub(super) async fn open(&self, cx: &Context) -> Result<Opening> {
        let place = self.address.to_string();
        let id = self.client_id.clone().unwrap_or_else(unique_id);
        let mut options = MqttOptions::new(id, Broker::tcp(self.address.host.clone(), self.address.port));
        options.set_keep_alive(self.keep_alive);
        options.set_ack_mode(AckMode::Manual);
        options.set_connect_timeout(Duration::from_secs(10));
        if self.policy.settings().is_some() {
            self.check_policy().await?;
        }
        let socket = self.set_connector(&mut options);
        match (&self.username, &self.password) {
            (Some(name), Some(password)) => {
                options.set_credentials(name.clone(), password.read("mqtt.secret", cx).await?);
            }
            (Some(name), None) => drop(options.set_username(name.clone())),
            (None, Some(password)) => drop(options.set_password(password.read("mqtt.secret", cx).await?)),
            (None, None) => {}
        }
        if self.address.tls {
            let (ca_file, at) = (self.ca_file.clone(), place.clone());
            let tls = cx.blocking(move || tls(ca_file, &at)).await?;
            options.set_transport(Transport::tls_with_config(tls));
        }
        Ok(Opening { options, place, socket })
    }

    /// Refuses what the policy forbids.
    async fn check_policy(&self) -> Result<()> {
        let (policy, Address { host, port, .. }) = (&self.policy, &self.address);
        self.password.iter().try_for_each(|password| policy.check_secret(password))?;
        self.ca_file.iter().try_for_each(|file| policy.check_read(file))?;
        // A name that cannot be resolved now is tried again by the connection.
        if let Err(error) = policy.resolve(host, *port).await
            && error.kind() == ErrorKind::Denied
        {
            return Err(error);
        }
        Ok(())
    }

    /// Has every attempt use a [`Socket`], and connect only to addresses that the policy allows.
    fn set_connector(&self, options: &mut MqttOptions) -> Arc<SocketControl> {
        let control = Arc::<SocketControl>::default();
        let (policy, shared) = (self.policy.clone(), Arc::clone(&control));
        options.set_socket_connector(move |endpoint, network| {
            let (policy, control) = (policy.clone(), Arc::clone(&shared));
            async move {
                let stream = if policy.settings().is_some() {
                    policy.connect(&endpoint, 0).await.map_err(io::Error::other)??
                } else {
                    default_socket_connect(endpoint, network).await?
                };
                Socket::new(stream, control)
            }
        });
        control
    }
}

/// A client id that nobody else has, as short as every broker takes.
fn unique_id() -> String {
    let id = RunId::generate().to_string().replace('-', "");
    format!("kailash-{}", &id[id.len() - 15..])
}

/// Blocks.
fn tls(ca_file: Option<PathBuf>, place: &str) -> Result<TlsConfiguration> {
    let pem =
        ca_file.map(|file| std::fs::read(&file).map_err(|error| Error::io(&file, error))).transpose()?;
    let trust = pem.as_deref().map_or(Trust::Platform, Trust::Only);
    client_config(&trust, &[], "mqtt.tls").map(Into::into).map_err(|error| error.at(place))
}

#[cfg(test)]
mod tests {
    use super::unique_id;

    #[test]
    fn a_derived_client_id_is_unique_and_short_enough_for_every_broker() {
        let (one, other) = (unique_id(), unique_id());
        assert_ne!(one, other);
        assert!(one.len() <= 23 && one.chars().all(|c| c.is_ascii_alphanumeric() || c == '-'), "{one}");
    }
}

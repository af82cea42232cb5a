//! Broker addresses and credentials of a Kafka client.

use kailash_core::{
    Error, ErrorKind, Result,
    node::{Context, Role},
};
use kailash_nodes_kit::{
    policy::{NodePolicy, is_loopback},
    secret::SecretRef,
};
use rdkafka::ClientConfig;
use schemars::JsonSchema;
use serde::Deserialize;

/// The bootstrap brokers as `host:port`, in a list or separated by commas.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected `host:port`, or a list of them")]
#[schemars(transform = Role::Servers { default_port: 9092 })]
pub enum Brokers {
    /// One or more brokers, separated by commas.
    One(String),
    /// A list of brokers.
    Several(Vec<String>),
}

impl Brokers {
    /// Returns the individual broker addresses.
    ///
    /// # Errors
    /// Kind `Invalid`, code `kafka.brokers`.
    pub(super) fn list(&self) -> Result<Vec<&str>> {
        let brokers: Vec<&str> = match self {
            Self::One(text) => text.split(',').map(str::trim).collect(),
            Self::Several(brokers) => brokers.iter().map(|broker| broker.trim()).collect(),
        };
        let is_port = |port: &str| port.parse::<u16>().is_ok_and(|port| port > 0);
        let is_valid = |broker: &&str| {
            let (host, port) = broker.rsplit_once(':').unwrap_or((broker, "9092"));
            !host.is_empty()
                && !host.contains(['/', ',', '@'])
                && !host.contains(char::is_whitespace)
                && is_port(port)
        };
        if brokers.is_empty() || !brokers.iter().all(is_valid) {
            return Err(Error::invalid("kafka.brokers", "each broker must be written as `host:port`"));
        }
        Ok(brokers)
    }

    /// Returns whether all brokers are on this machine.
    pub(super) fn are_local(&self) -> bool {
        let is_local = |broker: &str| is_loopback(broker.rsplit_once(':').map_or(broker, |(host, _)| host));
        self.list().is_ok_and(|brokers| brokers.into_iter().all(is_local))
    }
}

/// The connection settings of a Kafka client. Nodes with equal settings can share a client.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct KafkaSettings {
    pub(super) brokers: Brokers,
    pub(super) username: Option<String>,
    pub(super) password: Option<SecretRef>,
    pub(super) policy: NodePolicy,
}

impl KafkaSettings {
    /// Returns the librdkafka config for these settings.
    ///
    /// # Errors
    /// Fails if the secret cannot be read.
    pub(super) async fn client_config(&self, cx: &Context) -> Result<ClientConfig> {
        let mut config = ClientConfig::new();
        config.set("client.id", "kailash").set("bootstrap.servers", self.bootstrap().await?.join(","));
        if let (Some(username), Some(password)) = (&self.username, &self.password) {
            self.policy.check_secret(password)?;
            config.set("security.protocol", "sasl_plaintext").set("sasl.mechanism", "PLAIN");
            config.set("sasl.username", username);
            config.set("sasl.password", password.read("kafka.secret", cx).await?);
        }
        Ok(config)
    }

    /// Returns the bootstrap brokers. Under a node policy, returns the resolved addresses that the policy allows.
    async fn bootstrap(&self) -> Result<Vec<String>> {
        let brokers = self.brokers.list()?;
        if self.policy.settings().is_none() {
            return Ok(brokers.into_iter().map(str::to_owned).collect());
        }
        let mut addresses = Vec::new();
        let mut unresolved = None;
        for broker in brokers {
            match self.policy.resolve_endpoint(broker, 9092).await {
                Ok(resolved) => addresses.extend(resolved.iter().map(ToString::to_string)),
                Err(error) if error.kind() == ErrorKind::Denied => return Err(error),
                Err(error) => unresolved = Some(error),
            }
        }
        unresolved.filter(|_| addresses.is_empty()).map_or(Ok(addresses), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_are_hosts_with_ports() {
        let list = |text: &str| Brokers::One(text.into()).list().map(|brokers| brokers.join("|"));
        assert_eq!(list("a:9092, b").unwrap(), "a:9092|b");
        for invalid in ["", "a:", "a:0", "PLAINTEXT://a:1", "a b:1", ":9092", "a,,b"] {
            assert_eq!(list(invalid).unwrap_err().code(), "kafka.brokers", "{invalid}");
        }
    }

    #[test]
    fn only_localhost_and_loopback_addresses_are_local() {
        let are_local = |text: &str| Brokers::One(text.into()).are_local();
        for local in ["localhost", "localhost:1, 127.0.0.1:2", "127.1.2.3", "[::1]:9092"] {
            assert!(are_local(local), "{local}");
        }
        for remote in ["localhost.example.com:9092", "127.example.com", "localhost2:1", "localhost:1, b:2"] {
            assert!(!are_local(remote), "{remote}");
        }
        assert!(Brokers::Several(vec!["localhost:1".into(), "127.0.0.1:2".into()]).are_local());
    }
}

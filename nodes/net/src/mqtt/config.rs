//! Validates the config fields that both MQTT node types share.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    path::PathBuf,
};

use kailash_core::{
    Result, Services,
    node::{Claim, Setup},
    validate::Issue,
};
use kailash_nodes_kit::{
    client_certificate::CertificateFiles,
    policy::{NodePolicy, is_loopback},
    secret::SecretRef,
};

use super::{
    address::BrokerAddress,
    message,
    presence::{PresenceConfig, PresenceMessages},
    settings::MqttSettings,
    version::ProtocolVersion,
};

/// The broker settings that both MQTT node types share.
pub(super) struct MqttCommonConfig<'c> {
    pub(super) broker: &'c str,
    pub(super) client_id: &'c Option<String>,
    pub(super) username: &'c Option<String>,
    pub(super) password: &'c Option<SecretRef>,
    pub(super) keep_alive_s: u16,
    pub(super) ca_file: &'c Option<PathBuf>,
    pub(super) cert_file: &'c Option<PathBuf>,
    pub(super) key_file: &'c Option<PathBuf>,
    pub(super) version: ProtocolVersion,
    pub(super) qos: Option<u8>,
    pub(super) birth: Option<&'c PresenceConfig>,
    pub(super) will: Option<&'c PresenceConfig>,
}

impl MqttCommonConfig<'_> {
    /// Adds an issue to `setup` for each problem.
    pub(super) fn validate(&self, setup: &mut Setup<'_>) {
        match BrokerAddress::parse(self.broker) {
            Err(error) => setup.issues.push(Issue::from_error(&error).at("config.broker")),
            Ok(address) if self.password.is_some() && !address.tls && !is_loopback(&address.host) => {
                let message = format!("the password is sent to {} without TLS", address.host);
                let issue = Issue::warning("mqtt.cleartext", message).at("config.broker");
                setup.issues.push(issue.hint("use mqtts://"));
            }
            Ok(_) => {}
        }
        if let Some(qos) = self.qos
            && let Err(error) = message::parse_qos(Some(qos.into()))
        {
            setup.issues.push(Issue::from_error(&error).at("config.qos"));
        }
        let is_valid_id = |id: &String| !id.is_empty() && id.len() <= 65_535 && !id.contains('\0');
        if !self.client_id.as_ref().is_none_or(is_valid_id) {
            let issue =
                Issue::error("mqtt.client_id", "`client_id` must have 1 to 65535 bytes and no NUL character");
            setup.issues.push(issue.at("config.client_id").hint("omit it to get a unique id"));
        }
        let has_tls = BrokerAddress::parse(self.broker).is_ok_and(|address| address.tls);
        for (key, file) in [("ca_file", self.ca_file), ("cert_file", self.cert_file)] {
            if file.is_some() && !has_tls {
                let issue = Issue::error("mqtt.tls", format!("`{key}` requires an mqtts:// broker"));
                setup.issues.push(issue.at(format!("config.{key}")));
            }
        }
        CertificateFiles::validate(setup);
        self.validate_presence(setup);
    }

    fn validate_presence(&self, setup: &mut Setup<'_>) {
        for (key, config) in [("birth", self.birth), ("will", self.will)] {
            if let Some(Err(error)) = config.map(PresenceConfig::message) {
                setup.issues.push(Issue::from_error(&error).at(format!("config.{key}")));
            }
        }
    }

    /// Returns the claim to the client id of the config, if it has one.
    pub(super) fn claim(&self) -> Option<Claim> {
        let id = self.client_id.as_ref()?;
        let address = BrokerAddress::parse(self.broker).ok()?;
        Some(Claim::new(format!("the `client_id` `{id}` at {address}")))
    }

    /// Like [`claim`](Self::claim), for a node that shares its connection with those of equal settings.
    pub(super) fn shared_claim(&self) -> Option<Claim> {
        let mut claim = self.claim()?;
        let mut hasher = DefaultHasher::new();
        self.settings(&Services::default()).ok()?.hash(&mut hasher);
        claim.connection = Some(hasher.finish());
        Some(claim)
    }

    /// Returns the connection settings.
    pub(super) fn settings(&self, services: &Services) -> Result<MqttSettings> {
        Ok(MqttSettings {
            address: BrokerAddress::parse(self.broker)?,
            client_id: self.client_id.clone(),
            username: self.username.clone(),
            password: self.password.clone(),
            keep_alive: self.keep_alive_s,
            ca_file: self.ca_file.clone(),
            certificate: CertificateFiles::new(self.cert_file.clone(), self.key_file.clone()),
            version: self.version,
            presence: PresenceMessages {
                birth: self.birth.map(PresenceConfig::message).transpose()?,
                will: self.will.map(PresenceConfig::message).transpose()?,
            },
            policy: NodePolicy::of(services),
        })
    }
}

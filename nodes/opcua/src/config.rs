//! The parameters that all node types of OPC UA share.

use std::{fmt::Display, path::PathBuf, time::Duration};

use kailash_core::{Error, ErrorKind, Result};
use kailash_nodes_kit::{
    policy::{FileAccess, MachineAddress, NodePolicy},
    seconds::{SECOND, Seconds},
    secret::SecretRef,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const SCHEME: &str = "opc.tcp://";
const DEFAULT_PORT: u16 = 4840;

/// The protection of the messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Security {
    /// Signed and encrypted.
    #[default]
    Encrypt,
    /// Signed, but readable on the network.
    Sign,
    /// Neither, and without certificates.
    None,
}

kailash_nodes_site::shared_parameters! {
    macro opcua_config;
    #[allow(dead_code, reason = "the nodes read `namespace` from their configs")]
    pub(crate) struct ServerParameters {
        /// The server as `opc.tcp://HOST:PORT/PATH`, or only its host. The default port is 4840.
        #[schemars(transform = kailash_core::node::Role::Machine { default_port: Some(4840) })]
        address: String,
        /// The protection of the messages.
        #[serde(default)]
        security: crate::config::Security,
        /// Whether the deprecated policy Basic256, which depends on SHA-1, is used if the server has no better one.
        #[serde(default)]
        allow_basic256: bool,
        /// The folder with the node's own certificate, which it creates, and with the servers and CAs that it
        /// trusts [default: certificates].
        #[schemars(transform = kailash_core::node::Role::WriteFile)]
        certificates: Option<String>,
        /// The user. Without one, the session is anonymous.
        #[schemars(transform = kailash_core::node::Role::Data)]
        username: Option<String>,
        /// A reference to the password: `env:NAME` or `file:PATH`.
        password: Option<kailash_nodes_kit::secret::SecretRef>,
        /// The wait for an answer [default: 10s].
        timeout: Option<kailash_nodes_kit::seconds::Seconds>,
        /// The URI of the namespace of each node id that names none.
        #[schemars(transform = kailash_core::node::Role::Data)]
        namespace: Option<String>,
    }
}

impl ServerParameters {
    /// Validates the parameters, and returns the server with the rights of `access`.
    pub(crate) fn server(&self, access: &FileAccess) -> Result<Server> {
        if self.username.is_some() != self.password.is_some() {
            let error = Error::invalid("config.invalid", "`username` and `password` need each other");
            return Err(error.at("username"));
        }
        let timeout = self.timeout.unwrap_or(Seconds(10 * SECOND));
        timeout.positive("timeout")?;

        let folder = self.certificates.as_deref().unwrap_or("certificates");
        Ok(Server {
            address: ServerAddress::parse(&self.address).map_err(|error| error.at("address"))?,
            security: self.security,
            allows_basic256: self.allow_basic256,
            certificates: (self.security != Security::None).then(|| access.writable(folder)).transpose()?,
            login: self.username.clone().zip(self.password.clone()),
            timeout: timeout.duration(),
            policy: access.policy.clone(),
        })
    }
}

/// A server as a config describes it.
#[derive(Clone, Debug)]
pub(crate) struct Server {
    pub(crate) address: ServerAddress,
    pub(crate) security: Security,
    pub(crate) allows_basic256: bool,
    /// The folder, unless the security is `None`.
    pub(crate) certificates: Option<PathBuf>,
    pub(crate) login: Option<(String, SecretRef)>,
    pub(crate) timeout: Duration,
    pub(crate) policy: NodePolicy,
}

impl Server {
    /// Returns a failure that may pass, so that a flow keeps its items meanwhile.
    pub(crate) fn unavailable(&self, code: &'static str, problem: impl Display) -> Error {
        Error::new(ErrorKind::Unavailable, code, format!("{} {problem}", self.address.machine()))
    }
}

#[derive(Clone, Debug)]
pub(crate) struct ServerAddress {
    pub(crate) host: String,
    pub(crate) port: u16,
    /// What follows the port in `url`.
    pub(crate) path: String,
    pub(crate) url: String,
}

impl ServerAddress {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let text = text.trim();
        let rest = text.strip_prefix(SCHEME).unwrap_or(text);
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        if path.starts_with("//") {
            return Err(Error::invalid("machine.address", format!("the address must begin with `{SCHEME}`")));
        }
        if authority.contains('@') {
            return Err(Error::invalid("machine.address", "the address contains a user")
                .with_hint("set `username` and `password`"));
        }
        let MachineAddress::Host(host, port) = MachineAddress::parse(authority, Some(DEFAULT_PORT))? else {
            return Err(Error::internal("an address without a slash is a device file"));
        };
        Ok(Self { url: format!("{SCHEME}{host}:{port}{path}"), host, port, path: path.to_owned() })
    }

    pub(crate) fn machine(&self) -> MachineAddress {
        MachineAddress::Host(self.host.clone(), self.port)
    }
}

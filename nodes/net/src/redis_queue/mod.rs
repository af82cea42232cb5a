//! `RedisReader` and `RedisWriter`: streams and lists of Redis, also in the layouts of EdgeFlow.
//!
//! EdgeFlow puts a frame into the field `data` of a stream, or into a list. Its dual brokers put only the frame's id
//! there, and the frame itself under `KEY:data:ID` on a second server.

mod connection;
mod default_group;
mod group;
mod limited_replies;
mod queue;
mod reader;
#[cfg(test)]
mod tests;
mod writer;

use kailash_core::{Registry, Result};

pub(crate) fn register(registry: &mut Registry) -> Result<()> {
    registry.register_replaceable::<reader::RedisReader>()?;
    registry.register_replaceable::<writer::RedisWriter>()
}

/// The field of a stream entry with a whole value, and that with the id of a frame on the second server.
const DATA_FIELD: &str = "data";
const FRAME_ID_FIELD: &str = "frame_id";

fn frame_key(key: &str, frame_id: &[u8]) -> Vec<u8> {
    [key.as_bytes(), b":data:", frame_id].concat()
}

/// The data type of a key.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
enum QueueKind {
    #[default]
    Stream,
    List,
}

/// Declares a config struct that begins with the parameters of both nodes. Serde cannot flatten them in, because configs
/// refuse unknown fields.
macro_rules! redis_config {
    ($(#[$meta:meta])* $visibility:vis struct $name:ident { $($fields:tt)* }) => {
        $(#[$meta])*
        #[derive(Clone, Debug, serde::Deserialize, schemars::JsonSchema)]
        #[serde(deny_unknown_fields)]
        $visibility struct $name {
            /// The server: `redis://HOST:PORT/DATABASE`, or `rediss://` for TLS.
            #[schemars(transform = kailash_core::node::Role::Url)]
            url: String,
            /// The user name.
            #[schemars(transform = kailash_core::node::Role::Data)]
            username: Option<String>,
            /// A reference to the password: `env:NAME` or `file:PATH`.
            password: Option<kailash_nodes_kit::secret::SecretRef>,
            /// A PEM file with the certificate of the server or its CA [default: those that this machine trusts].
            #[schemars(transform = kailash_core::node::Role::TlsFile)]
            ca_file: Option<String>,
            /// The key of the stream or list.
            #[schemars(transform = kailash_core::node::Role::Topic)]
            key: String,
            /// The data type of the key.
            #[serde(default)]
            kind: super::QueueKind,
            /// Whether the entries are frames of EdgeFlow. An item is then the bytes of a frame, with its metadata.
            #[serde(default)]
            edgeflow: bool,
            /// With `edgeflow`, the server that holds the frames of a dual broker. It may be the same as `url`.
            #[schemars(transform = kailash_core::node::Role::Server)]
            data_url: Option<String>,
            $($fields)*
        }

        impl $name {
            fn servers(&self, access: &FileAccess) -> Result<super::connection::RedisServers> {
                use super::connection::{RedisServer, RedisServers};

                if self.data_url.is_some() && !self.edgeflow {
                    return Err(Error::invalid("config.invalid", "`data_url` needs `edgeflow: true`").at("data_url"));
                }
                let server = |url: &str| {
                    RedisServer::new(url, self.username.clone(), self.password.clone(), self.ca_file.as_deref(), access)
                };
                Ok(RedisServers {
                    queue: server(&self.url).map_err(|error| error.at("url"))?,
                    frames: self.data_url.as_deref().map(server).transpose().map_err(|error| error.at("data_url"))?,
                })
            }
        }
    };
}

use redis_config;

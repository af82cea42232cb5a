//! The config of a gateway's TCP listener.

use std::net::{IpAddr, SocketAddr};

use kailash_core::{
    Result,
    node::{Role, Setup},
    validate::Issue,
};
use kailash_nodes_kit::seconds::check_seconds;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::senders::Senders;

/// Below the length that the first bytes of an HTTP request spell, so that a web page cannot send frames.
const MAX_FRAME_BYTES: usize = 256 << 20;

/// The highest value of `max_topics` and `max_connections`.
const MAX_COUNT: usize = 1024;

/// A listener for the frames that nodes of EdgeFlow send over TCP. It cannot authenticate them.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct TcpFrames {
    /// The address to listen on. Port 0 selects a free port, which is logged.
    #[schemars(transform = Role::Listen)]
    pub listen: SocketAddr,
    /// The addresses and networks that may connect, such as `10.0.0.7` or `10.0.1.0/24`. Required unless `listen` is a
    /// loopback address (127.0.0.1).
    #[schemars(transform = Role::Data)]
    pub senders: Vec<String>,
    /// The maximum size of a frame in bytes, at most 256 MiB. A larger one closes its connection.
    pub max_frame_bytes: usize,
    /// The maximum number of topics, at most 1024. Frames of further topics are refused until the node restarts.
    pub max_topics: usize,
    /// The maximum number of connections, at most 1024. Further ones are closed at once.
    pub max_connections: usize,
    /// The time in seconds after which a connection is closed if no whole frame has arrived. A node of EdgeFlow then
    /// loses its next two frames, so set it above the longest pause of a sender.
    pub idle_timeout_s: f64,
}

impl Default for TcpFrames {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from(([127, 0, 0, 1], 8080)),
            senders: Vec::new(),
            max_frame_bytes: 8 << 20,
            max_topics: 16,
            max_connections: 32,
            idle_timeout_s: 300.0,
        }
    }
}

impl TcpFrames {
    /// Reports the invalid settings.
    pub(in crate::gateway) fn check(&self, setup: &mut Setup<'_>) {
        check_seconds(setup, "tcp.idle_timeout_s", self.idle_timeout_s);
        for (name, value, max) in [
            ("max_frame_bytes", self.max_frame_bytes, MAX_FRAME_BYTES),
            ("max_topics", self.max_topics, MAX_COUNT),
            ("max_connections", self.max_connections, MAX_COUNT),
        ] {
            if !(1..=max).contains(&value) {
                let issue =
                    Issue::error("gateway.limit", format!("`{name}` must be from 1 to {max}, not {value}"));
                setup.issues.push(issue.at(format!("config.tcp.{name}")));
            }
        }
        if let Err(error) = self.senders() {
            setup.issues.push(Issue::from_error(&error).at("config.tcp.senders"));
        }
    }

    fn senders(&self) -> Result<Senders> {
        Senders::new(&self.senders, self.listen, "gateway.senders")
    }

    /// Returns whether `peer` may connect.
    pub(super) fn admits(&self, peer: IpAddr) -> bool {
        self.senders().is_ok_and(|senders| senders.admits(peer))
    }
}

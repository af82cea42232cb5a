//! Decides which protocol each port of `deploy.ports` carries, and to which host it leads.

use std::{collections::BTreeSet, net::SocketAddr};

use kailash_core::{Error, Result, Text};

use super::plan::Plan;

/// Linux keeps the ports below this one for privileged processes.
const FIRST_FREE_PORT: u16 = 1024;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Protocol {
    Tcp,
    Udp,
}

impl Protocol {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
        }
    }
}

/// A node that listens.
pub(super) struct Listener {
    /// The node, as `DOCUMENT/ID`.
    pub(super) node: String,
    pub(super) address: SocketAddr,
    pub(super) protocol: Protocol,
    /// `None` if the node runs on every host. Otherwise the cluster chooses among these, or among all if it is empty.
    pub(super) hosts: Option<Vec<Text>>,
}

/// A port that is reachable from outside the containers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PublishedPort {
    pub(super) number: u16,
    pub(super) protocol: Protocol,
    /// The ordinal of the host that listens, unless all do.
    pub(super) host: Option<u16>,
}

/// Returns the ports of `deploy.ports`. Refuses one whose host is not known beforehand.
pub(super) fn published(plan: &Plan) -> Result<BTreeSet<PublishedPort>> {
    let mut ports = BTreeSet::new();
    for &number in &plan.settings.ports {
        let mut listeners =
            plan.needs.listeners.iter().filter(|listener| listener.address.port() == number).peekable();

        // Code may listen without a declared address, and with either protocol.
        if listeners.peek().is_none() {
            ports.extend([Protocol::Tcp, Protocol::Udp].map(|protocol| PublishedPort {
                number,
                protocol,
                host: None,
            }));
        }

        for listener in listeners {
            let host = host_of(plan, listener)?;
            if ports.iter().any(|other| other.number == number && other.host != host) {
                let message = format!("`{}` shares port {number} with a node on another host", listener.node);
                return Err(Error::invalid("deploy.invalid", message).with_hint("give it a port of its own"));
            }
            ports.insert(PublishedPort { number, protocol: listener.protocol, host });
        }
    }
    Ok(ports)
}

fn host_of(plan: &Plan, listener: &Listener) -> Result<Option<u16>> {
    let replicas = plan.settings.replicas;
    let Some(hosts) = listener.hosts.as_deref().filter(|_| replicas > 1) else { return Ok(None) };
    if let [host] = hosts
        && let Some(ordinal) = plan.ordinal(host).filter(|ordinal| *ordinal < replicas)
    {
        return Ok(Some(ordinal));
    }

    let message = format!(
        "port {} cannot lead to `{}`, which is not pinned to one of the {replicas} hosts",
        listener.address.port(),
        listener.node
    );
    let hint = format!(
        "give the node `hosts: {}` in `place`, or run its flow on every host, without `place`",
        plan.host(0)
    );
    Err(Error::invalid("deploy.invalid", message).with_hint(hint))
}

/// Returns a warning for each node that seems meant for senders outside its container, which cannot reach it.
pub(super) fn warnings(plan: &Plan) -> Vec<String> {
    let mut warnings = Vec::new();
    for Listener { node, address, .. } in &plan.needs.listeners {
        let port = address.port();
        match (plan.settings.ports.contains(&port), address.ip().is_loopback()) {
            (true, true) => {
                warnings.push(format!("nothing reaches `{node}` at {address}: listen on 0.0.0.0:{port}"));
            }
            (false, false) if port != 0 => {
                warnings.push(format!("the port of `{node}` is not published: add {port} to `deploy.ports`"));
            }
            _ => {}
        }
    }
    warnings
}

/// Returns whether a node needs a port such as 514, that of syslog.
pub(super) fn has_privileged(plan: &Plan) -> bool {
    let declared = plan.needs.listeners.iter().map(|listener| listener.address.port());
    declared.chain(plan.settings.ports.iter().copied()).any(|port| (1..FIRST_FREE_PORT).contains(&port))
}

//! A registered node with its runtime, and the rules by which it accepts a function.

use kailash_core::{Error, ErrorKind, Result, Text};
use kailash_edge::fleet::{FleetHost, HostSelector};

use super::{EdgeNode, FunctionRuntime, FunctionSpec};

pub(super) struct ClusterMember {
    pub(super) node: EdgeNode,
    pub(super) runtime: FunctionRuntime,
    pub(super) is_draining: bool,
}

impl ClusterMember {
    pub(super) fn function_ids(&self) -> impl ExactSizeIterator<Item = Text> + use<> {
        self.runtime.list().into_iter().map(|function| function.spec.id.clone())
    }

    pub(super) fn snapshot(&self) -> EdgeNode {
        let mut node = self.node.clone();
        node.resources.active_functions = self.function_ids().len();
        node
    }

    pub(super) fn fleet_host(&self) -> FleetHost {
        FleetHost {
            capabilities: self.node.capabilities.iter().cloned().collect(),
            status: self.node.status,
            is_draining: self.is_draining,
            is_overloaded: self.node.resources.is_overloaded(),
            functions: self.function_ids().collect(),
            max_functions: Some(self.node.max_functions),
            ..FleetHost::new(&self.node.id)
        }
    }

    pub(super) fn check_accepts(&self, spec: &FunctionSpec) -> Result<()> {
        let host = self.fleet_host();
        let missing = spec.required_capabilities.iter().find(|name| !self.node.has_capability(name));
        let (reason, hint) = if !host.status.is_in_service() {
            (format!("its status is {}", host.status), "wait for a heartbeat that brings it online")
        } else if host.is_draining {
            ("it is draining".to_owned(), "undrain it")
        } else if let Some(capability) = missing {
            (format!("it lacks the capability `{capability}`"), "choose a node that has it")
        } else if !host.has_room() && !host.functions.contains(&spec.id) {
            (format!("it has {} functions", host.functions.len()), "undeploy one, or raise `max_functions`")
        } else {
            return Ok(());
        };
        let message = format!("the node `{}` refuses the function `{}`: {reason}", host.id, spec.id);
        Err(Error::new(ErrorKind::Conflict, "fleet.node_refuses", message).with_hint(hint))
    }
}

/// Returns the selector of all nodes that can run a function.
pub(super) fn selector_of(spec: &FunctionSpec) -> HostSelector {
    HostSelector { capabilities: spec.required_capabilities.clone(), ..HostSelector::default() }
}

pub(super) fn unknown_node(id: &str) -> Error {
    Error::missing("fleet.node_missing", format!("the cluster has no node `{id}`"))
        .with_hint("register it first")
}

pub(super) fn no_node() -> Error {
    Error::new(ErrorKind::Unavailable, "fleet.no_node", "No edge nodes are currently available for workload.")
        .with_hint("add a node, or wait until one has room")
}

//! How a placed flow gets other nodes or links: a new deployment succeeds the present one, and inherits its state.
//!
//! ```text
//! the record gets a succession ──> the present parts stop, and are sealed ──> the new parts inherit, and get standbys
//!        │                                                                         │
//!        └── withdrawn: the present parts run again                                └── the record names the new deployment
//! ```
//! Until the last step, no new part runs, and no sealed one writes. That step and the withdrawal are writes to the same
//! record, so exactly one of the two deployments continues, whichever hosts fail meanwhile.
//!
//! An heir with another name needs a record of its own. Its last step is therefore three writes: the succession is marked
//! as decided, the new record is created, and the former one is deleted.

use std::{collections::BTreeMap, time::Duration};

use kailash_core::{Result, RunId, Text, Value, from_value, to_ordered_value};
use serde::{Deserialize, Serialize};

use super::{ClusterView, FlowSpec, PartId, ViewChange};
use crate::desired::Revised;

/// Ends the topology of a deployment that inherits, because its parts have further ledgers for the items that wait.
const HEIR_SUFFIX: &str = "+backlogs";

/// How many ancestors the record of a flow lists.
const MAX_ANCESTORS: usize = 64;

/// A deployment that a flow has replaced. A host that was down meanwhile learns from it whose dead letters it has.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Ancestor {
    /// The name that the flow had.
    pub name: Text,
    /// The id of the deployment.
    pub deployment: RunId,
}

/// The record of a flow that has a succession, or has had one.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ChangedFlow {
    /// The deployment that counts.
    pub present: FlowSpec,
    /// The one that is about to replace it.
    pub succession: Option<Succession>,
    /// Those that it has replaced, oldest first.
    pub ancestors: Vec<Ancestor>,
}

/// The deployment that is about to replace the present one of a flow.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Succession {
    /// The new deployment, with the revision of the flow's record.
    pub heir: Revised<FlowSpec>,
    /// For each new part that continues a present one, the name of that part.
    pub origins: BTreeMap<Text, Text>,
    /// The name of the heir, if it is not that of the present flow.
    pub new_name: Option<Text>,
    /// Whether an heir with a new name has inherited everything. Nothing but the controller may write the record then.
    pub is_decided: bool,
}

impl Succession {
    /// How long a succession may take before the controller withdraws it. The sources of the flow are off meanwhile.
    pub const MAX_DURATION: Duration = Duration::from_secs(120);

    /// Lets `next`, which has an id of its own, succeed the deployment `present`.
    #[must_use]
    pub fn new(present: &FlowSpec, next: FlowSpec, origins: BTreeMap<Text, Text>) -> Self {
        let topology = format!("{}{HEIR_SUFFIX}", next.own_topology()).into();
        let heir = Revised::new(0, FlowSpec { version: present.version + 1, topology, ..next });
        Self { heir, origins, new_name: None, is_decided: false }
    }
}

impl FlowSpec {
    /// Returns whether the deployment inherits, or has inherited, from an earlier one.
    #[must_use]
    pub fn is_heir(&self) -> bool {
        self.topology.ends_with(HEIR_SUFFIX)
    }

    /// Returns whether `other` has the same nodes and links, so that it can be a version of this deployment.
    #[must_use]
    pub fn has_topology_of(&self, other: &Self) -> bool {
        self.own_topology() == other.own_topology()
    }

    /// Makes it a deployment that starts from nothing. Call it together with a change of its id.
    pub fn forget_inheritance(&mut self) {
        self.topology = self.own_topology().into();
    }

    fn own_topology(&self) -> &str {
        self.topology.strip_suffix(HEIR_SUFFIX).unwrap_or(&self.topology)
    }
}

impl ClusterView {
    /// Returns the write that makes `present` the flow `name`, with `succession` in place of any earlier one.
    #[must_use]
    pub fn write_flow(&self, name: &Text, present: FlowSpec, succession: Option<Succession>) -> ViewChange {
        self.write_with(
            name,
            ChangedFlow { present, succession, ancestors: self.ancestors_of(name).to_vec() },
        )
    }

    /// Returns the write that makes the heir of the flow `former_name` the flow `name`.
    pub(super) fn write_heir(&self, name: &Text, former_name: &Text, heir: FlowSpec) -> ViewChange {
        let mut ancestors = self.ancestors_of(former_name).to_vec();
        if let Some(former) = self.flows.get(former_name) {
            ancestors.push(Ancestor { name: former_name.clone(), deployment: former.value.id });
        }
        ancestors.drain(..ancestors.len().saturating_sub(MAX_ANCESTORS));
        self.write_with(name, ChangedFlow { present: heir, succession: None, ancestors })
    }

    fn write_with(&self, name: &Text, value: ChangedFlow) -> ViewChange {
        let expected = self.flows.get(name).map(|flow| flow.revision);
        if value.succession.is_none() && !value.present.is_heir() {
            return ViewChange::Flow { name: name.clone(), expected, value: Some(value.present) };
        }
        ViewChange::ChangedFlow { name: name.clone(), expected, value: Box::new(value) }
    }

    /// Returns the deployments that the flow `name` has replaced, oldest first.
    #[must_use]
    pub fn ancestors_of(&self, name: &str) -> &[Ancestor] {
        self.ancestors.get(name).map(Vec::as_slice).unwrap_or_default()
    }

    /// Returns the deployment that is about to replace that of `part`.
    #[must_use]
    pub fn heir_of(&self, part: &PartId) -> Option<RunId> {
        let heir = self.successions.get(&part.flow)?.heir.value.id;
        (heir != part.deployment).then_some(heir)
    }

    /// Returns the succession whose heir `part` belongs to, with the name of the flow that it replaces.
    #[must_use]
    pub fn succession_of(&self, part: &PartId) -> Option<(&Text, &Succession)> {
        self.successions.iter().find(|(_, succession)| succession.heir.value.id == part.deployment)
    }

    /// Returns whether `part` belongs to a deployment that does not count yet.
    #[must_use]
    pub fn is_waiting_heir(&self, part: &PartId) -> bool {
        self.succession_of(part).is_some()
    }

    /// Returns whether `part` has stopped for its heir, and will write nothing more unless that is withdrawn.
    #[must_use]
    pub fn is_sealed(&self, part: &PartId) -> bool {
        let Some(heir) = self.heir_of(part) else { return false };
        // The owner of a later assignment would see the succession too, and never start the nodes.
        self.parts.get(part).is_none_or(|assignment| assignment.value.sealed_for == Some(heir))
    }

    /// Returns the present parts of the flow `name`, whether or not they are assigned.
    #[must_use]
    pub fn present_parts(&self, name: &Text) -> Vec<PartId> {
        let Some(flow) = self.flows.get(name) else { return Vec::new() };
        let id_of =
            |part: &Text| PartId { flow: name.clone(), deployment: flow.value.id, part: part.clone() };
        flow.value.parts.keys().map(id_of).collect()
    }
}

/// The stored form of a [`ChangedFlow`]. Releases without successions cannot read it, and so keep the state of its parts
/// without running them.
#[derive(Serialize, Deserialize)]
struct StoredChangedFlow {
    present: FlowSpec,
    #[serde(default)]
    succession: Option<StoredSuccession>,
    #[serde(default)]
    ancestors: Vec<Ancestor>,
}

#[derive(Serialize, Deserialize)]
struct StoredSuccession {
    heir: FlowSpec,
    origins: BTreeMap<Text, Text>,
    new_name: Option<Text>,
    is_decided: bool,
}

impl ChangedFlow {
    /// Returns the content of the record.
    pub(super) fn encode(&self) -> Result<Value> {
        let Self { present, succession, ancestors } = self.clone();
        let succession = succession.map(|Succession { heir, origins, new_name, is_decided }| {
            StoredSuccession { heir: FlowSpec::clone(&heir.value), origins, new_name, is_decided }
        });
        to_ordered_value(&StoredChangedFlow { present, succession, ancestors })
    }

    /// Reads the `content` of any flow's record at `revision`.
    pub(super) fn decode(content: &Value, revision: u64) -> Result<Self> {
        if content.get("present").is_none() {
            return Ok(Self { present: from_value(content)?, succession: None, ancestors: Vec::new() });
        }

        let StoredChangedFlow { present, succession, ancestors } = from_value(content)?;
        let succession = succession.map(|StoredSuccession { heir, origins, new_name, is_decided }| {
            Succession { heir: Revised::new(revision, heir), origins, new_name, is_decided }
        });
        Ok(Self { present, succession, ancestors })
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::Map;

    use super::*;

    fn flow(id: u128) -> FlowSpec {
        FlowSpec {
            id: RunId::from_u128(id),
            version: 1,
            document: Value::Null,
            files: None,
            parameters: Map::new(),
            topology: id.to_string().into(),
            parts: BTreeMap::new(),
            is_stopped: false,
        }
    }

    fn changed_flow() -> ChangedFlow {
        let succession = Succession::new(&flow(2), flow(3), [("new".into(), "old".into())].into());
        let ancestors = vec![Ancestor { name: "first".into(), deployment: flow(1).id }];
        ChangedFlow { present: flow(2), succession: Some(succession), ancestors }
    }

    #[test]
    fn record_keeps_the_succession_and_the_ancestors() {
        let content = changed_flow().encode().unwrap();

        assert_eq!(ChangedFlow::decode(&content, 0).unwrap(), changed_flow());
    }

    #[test]
    fn earlier_releases_cannot_mistake_the_record_for_a_flow_without_backlogs() {
        let content = changed_flow().encode().unwrap();

        from_value::<FlowSpec>(&content).unwrap_err();
    }
}

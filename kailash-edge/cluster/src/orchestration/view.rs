//! A typed view of the records that orchestration uses, together with the leases of the hosts.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use kailash_core::{
    Map, Result, RunId, Text, Value, exec::FencingToken, from_value, to_ordered_value, workflow::PlaceRules,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Ancestor, Assignment, ChangedFlow, Migration, Succession};
use crate::{
    desired::{DesiredRecord, DesiredState, DesiredStore, DesiredTarget, RecordKey, Revised},
    directory::{HostLoad, HostProfile},
    lifecycle::State,
};

const HOST: &str = "host";
const FLOW: &str = "flow";
const PART: &str = "part";
const MIGRATION: &str = "migration";
const SETTING: &str = "setting";
const MIGRATOR: &str = "migrator";

/// A flow whose nodes the cluster places.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FlowSpec {
    /// The id of the deployment. It stays the same until the flow is removed, or gets other nodes or links.
    pub id: RunId,
    /// The version, which increases with each deployment of other documents or parameters.
    pub version: u32,
    /// The workflow document.
    pub document: Value,
    /// A hash of the documents that its nodes read from files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<Text>,
    /// The run parameters.
    pub parameters: Map,
    /// A hash of the nodes and links. All versions of a deployment share it, so that their parts can be connected.
    pub topology: Text,
    /// The parts, by the id of their first node.
    pub parts: BTreeMap<Text, PartSpec>,
    /// Whether the flow was stopped on request.
    pub is_stopped: bool,
}

/// The nodes of a flow that run on one host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PartSpec {
    /// The ids of the nodes.
    pub nodes: Vec<Text>,
    /// The types of the nodes.
    pub node_types: BTreeSet<Text>,
    /// The combined rules of the nodes. `apart_from` names parts of the same flow.
    pub rules: PlaceRules,
    /// The parts that this one has links with.
    pub neighbours: BTreeSet<Text>,
}

/// Identifies a part. No later deployment has the same id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartId {
    /// The name of the flow.
    pub flow: Text,
    /// The id of its deployment.
    pub deployment: RunId,
    /// The id of the part's first node.
    pub part: Text,
}

impl PartId {
    fn record_name(&self) -> String {
        format!("{}/{}/{}", self.flow, self.deployment, self.part)
    }

    fn from_record_name(name: &str) -> Option<Self> {
        let mut pieces = name.splitn(3, '/');
        Some(Self {
            flow: pieces.next()?.into(),
            deployment: pieces.next()?.parse().ok()?,
            part: pieces.next()?.into(),
        })
    }
}

/// Formats the name of the part as a [workload](super::Workload): `FLOW/NODE`.
impl fmt::Display for PartId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.flow, self.part)
    }
}

/// A member of the cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HostView {
    /// What the host has published, or `None` if its release cannot run placed flows.
    pub profile: Option<Revised<HostProfile>>,
    /// Why the host takes no new work, such as `offline` or `draining`.
    pub unavailable: Option<Text>,
    /// Its recent measurements. Empty unless they were requested.
    pub load: HostLoad,
}

/// The hosts, placed flows and migrations of a cluster at one moment.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct ClusterView {
    /// The members, by host id.
    pub hosts: BTreeMap<Text, HostView>,
    /// The number of members that vote. With fewer than three, no majority survives the loss of a host.
    pub voters: usize,
    /// The hosts that hold their lease. They take one only while the cluster has a placed flow or an active migration.
    pub leases: BTreeMap<Text, FencingToken>,
    /// The placed flows, by name.
    pub flows: BTreeMap<Text, Revised<FlowSpec>>,
    /// The deployments that are about to replace some of them, by the name of the flow.
    pub successions: BTreeMap<Text, Succession>,
    /// The deployments that some of them have replaced.
    pub ancestors: BTreeMap<Text, Vec<Ancestor>>,
    /// The assignments of their parts.
    pub parts: BTreeMap<PartId, Revised<Assignment>>,
    /// The planned, active and recently ended migrations, by id.
    pub migrations: BTreeMap<Text, Revised<Migration>>,
    /// Whether migrations may proceed, if that was ever set. They do by default.
    pub migrator: Option<Revised<bool>>,
    /// Whether a later release has written flows or assignments that are missing here. Their parts must not be deleted.
    pub has_unreadable_flows: bool,
    /// The records of those flows and assignments.
    pub(super) unreadable: Vec<RecordKey>,
}

/// A write to one record. `expected` is the revision that it replaces, and a `value` of `None` deletes the record.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "the fields are the same in each variant")]
#[non_exhaustive]
pub enum ViewChange {
    /// The profile of a host.
    Host { id: Text, expected: Option<u64>, value: Option<HostProfile> },
    /// A placed flow that has never had a succession; see [`ClusterView::write_flow`].
    Flow { name: Text, expected: Option<u64>, value: Option<FlowSpec> },
    /// Any other placed flow.
    ChangedFlow { name: Text, expected: Option<u64>, value: Box<ChangedFlow> },
    /// The assignment of a part.
    Part { id: PartId, expected: Option<u64>, value: Option<Assignment> },
    /// A migration.
    Migration { id: Text, expected: Option<u64>, value: Option<Migration> },
    /// Whether migrations may proceed.
    Migrator { expected: Option<u64>, value: bool },
}

impl ViewChange {
    /// Writes the change to `store`. Returns the new revision, or 0 after a deletion.
    ///
    /// # Errors
    /// As [`DesiredStore::put`].
    pub async fn write(&self, store: &dyn DesiredStore) -> Result<u64> {
        fn record<T: Serialize>(key: &RecordKey, value: Option<&T>) -> Result<Option<DesiredRecord>> {
            value.map(|value| Ok(DesiredRecord::new(key.clone(), to_ordered_value(value)?))).transpose()
        }
        let (key, expected) = match self {
            Self::Host { id, expected, .. } => (RecordKey::new(HOST, id.clone()), *expected),
            Self::Flow { name, expected, .. } | Self::ChangedFlow { name, expected, .. } => {
                (RecordKey::new(FLOW, name.clone()), *expected)
            }
            Self::Part { id, expected, .. } => (RecordKey::new(PART, id.record_name()), *expected),
            Self::Migration { id, expected, .. } => (RecordKey::new(MIGRATION, id.clone()), *expected),
            Self::Migrator { expected, .. } => (RecordKey::new(SETTING, MIGRATOR), *expected),
        };
        let record = match self {
            Self::Host { value, .. } => record(&key, value.as_ref())?,
            Self::Flow { value, .. } => record(&key, value.as_ref())?
                .zip(value.as_ref())
                .map(|(record, flow)| record.with_version(flow.version.to_string())),
            Self::ChangedFlow { value, .. } => Some(
                DesiredRecord::new(key.clone(), value.encode()?)
                    .with_version(value.present.version.to_string()),
            ),
            Self::Part { value, .. } => {
                record(&key, value.as_ref())?.zip(value.as_ref()).map(|(record, part)| {
                    record
                        .with_version(part.version.to_string())
                        .with_target(DesiredTarget::Host(part.owner.clone()))
                })
            }
            Self::Migration { value, .. } => record(&key, value.as_ref())?,
            Self::Migrator { value, .. } => record(&key, Some(value))?,
        };
        match (record, expected) {
            (Some(record), _) => store.put(&record, expected).await,
            (None, Some(expected)) => store.delete(&key, expected).await.map(|()| 0),
            (None, None) => Ok(0),
        }
    }
}

impl ClusterView {
    /// Replaces the records of the view with those of `state`. `previous` is the state of the last call: records that are
    /// the same in both are not decoded again. Only hosts that are already in the view get a profile.
    pub fn update(&mut self, state: &DesiredState, previous: &DesiredState) {
        let flows = std::mem::take(&mut self.flows);
        let mut successions = std::mem::take(&mut self.successions);
        let mut ancestors = std::mem::take(&mut self.ancestors);
        let parts = std::mem::take(&mut self.parts);
        let migrations = std::mem::take(&mut self.migrations);
        self.migrator = None;
        for (key, record) in state {
            let is_same =
                previous.get(key).is_some_and(|old| std::sync::Arc::ptr_eq(&old.value, &record.value));
            let name = &key.name;
            match key.kind.as_str() {
                HOST => {
                    if let Some(host) = self.hosts.get_mut(name) {
                        host.profile = decode(record, host.profile.as_ref().filter(|_| is_same));
                    }
                }
                FLOW => {
                    if let Some(known) = flows.get(name).filter(|_| is_same) {
                        self.flows.insert(name.clone(), known.clone());
                        self.successions.extend(successions.remove_entry(name));
                        self.ancestors.extend(ancestors.remove_entry(name));
                    } else if let Ok(flow) = ChangedFlow::decode(&record.value.parameters, record.revision) {
                        self.flows.insert(name.clone(), Revised::new(record.revision, flow.present));
                        self.successions.extend(flow.succession.map(|succession| (name.clone(), succession)));
                        if !flow.ancestors.is_empty() {
                            self.ancestors.insert(name.clone(), flow.ancestors);
                        }
                    } else if !is_same {
                        tracing::warn!(target: "kailash_edge::orchestration", flow = %name, "cannot read a placed flow");
                    }
                }
                PART => {
                    let Some(id) = PartId::from_record_name(name) else { continue };
                    let part = decode(record, parts.get(&id).filter(|_| is_same));
                    self.parts.extend(part.map(|part| (id, part)));
                }
                MIGRATION => {
                    let migration = decode(record, migrations.get(name).filter(|_| is_same));
                    if migration.is_none() && !is_same {
                        tracing::warn!(target: "kailash_edge::orchestration", migration = %name, "cannot read a migration");
                    }
                    self.migrations.extend(migration.map(|migration| (name.clone(), migration)));
                }
                SETTING if name == MIGRATOR => self.migrator = decode(record, None),
                _ => {}
            }
        }
        let is_missing = |key: &&RecordKey| match key.kind.as_str() {
            FLOW => !self.flows.contains_key(&key.name),
            PART => PartId::from_record_name(&key.name).is_none_or(|id| !self.parts.contains_key(&id)),
            _ => false,
        };
        self.unreadable = state.keys().filter(is_missing).cloned().collect();
        self.has_unreadable_flows = !self.unreadable.is_empty();
    }

    /// Returns whether a record of the deployment of `part` cannot be read. Its assignments and state must stay then.
    #[doc(hidden)]
    #[must_use]
    pub fn is_unreadable(&self, part: &PartId) -> bool {
        self.unreadable.iter().any(|key| {
            key.name.split('/').next() == Some(part.flow.as_str())
                && PartId::from_record_name(&key.name).is_none_or(|id| id.deployment == part.deployment)
        })
    }

    /// Returns whether migrations may proceed.
    #[must_use]
    pub fn is_migrator_active(&self) -> bool {
        self.migrator.as_ref().is_none_or(|is_active| *is_active.value)
    }

    /// Returns whether hosts must hold their leases. Renewing them writes to disk, so an idle cluster has none.
    #[must_use]
    pub fn needs_leases(&self) -> bool {
        !self.flows.is_empty() || self.migrations.values().any(|migration| migration.value.is_active())
    }

    /// Returns whether `host` is a member that takes new work.
    #[must_use]
    pub fn is_available(&self, host: &str) -> bool {
        self.hosts.get(host).is_some_and(|host| host.profile.is_some() && host.unavailable.is_none())
    }

    /// Returns the standby to which an owner that stops hands `part`.
    #[doc(hidden)]
    #[must_use]
    pub fn standby_for_hand_over<'a>(&self, part: &'a Assignment) -> Option<&'a Text> {
        let candidates = || part.in_sync().filter(|host| self.leases.contains_key(*host));
        if let Some(active) = candidates().find(|host| self.is_available(host)) {
            return Some(active);
        }

        // The copies of a restarted host can be in sync before it is active. Without a hand-over, it would take the
        // part over anyway, but only after a longer pause.
        candidates().find(|host| self.is_warming(host))
    }

    fn is_warming(&self, host: &str) -> bool {
        self.hosts.get(host).is_some_and(|host| host.unavailable.as_deref() == Some(State::Warming.as_str()))
    }

    /// Returns a running part that would have to wait if `host` stopped now, but will soon have a current copy elsewhere.
    #[doc(hidden)]
    #[must_use]
    pub fn part_that_needs(&self, host: &str) -> Option<&PartId> {
        let needs = |part: &Assignment| match part.owner == host {
            true => {
                part.in_sync().next().is_none() && part.standbys.keys().any(|other| self.is_available(other))
            }
            false => !self.leases.contains_key(&part.owner) && part.in_sync().eq([host]),
        };
        let runs = |id: &PartId| self.flow_of(id).is_some_and(|flow| !flow.value.is_stopped);
        let mut parts = self.parts.iter().filter(|(id, part)| runs(id) && part.value.suspended.is_none());
        parts.find(|(_, part)| needs(&part.value)).map(|(id, _)| id)
    }

    /// Returns the host that runs the controller: the leader, unless its release has none.
    #[must_use]
    pub fn controller<'a>(&'a self, leader: &'a Text) -> Option<&'a Text> {
        // A host that was rolled back to such a release keeps its profile, but takes no lease.
        let has_controller = |host: &&Text| {
            self.hosts.get(*host).is_some_and(|host| host.profile.is_some())
                && (!self.needs_leases() || self.leases.contains_key(*host))
        };
        let others = self.hosts.keys().filter(|host| self.is_available(host));
        std::iter::once(leader).chain(others).find(has_controller)
    }

    /// Returns the deployment of a part, which may be a waiting heir, unless it was removed.
    #[must_use]
    pub fn flow_of(&self, part: &PartId) -> Option<&Revised<FlowSpec>> {
        let heir = self.succession_of(part).map(|(_, succession)| &succession.heir);
        self.flows.get(&part.flow).into_iter().chain(heir).find(|flow| flow.value.id == part.deployment)
    }

    /// Returns the part that contains `node` of `flow`.
    #[must_use]
    pub fn part_of(&self, flow: &str, node: &str) -> Option<PartId> {
        let (name, spec) = self.flows.get_key_value(flow)?;
        let (part, _) = spec.value.parts.iter().find(|(_, part)| part.nodes.iter().any(|id| id == node))?;
        Some(PartId { flow: name.clone(), deployment: spec.value.id, part: part.clone() })
    }

    /// Iterates over the assigned parts of `flow`.
    pub fn parts_of<'a>(
        &'a self,
        flow: &'a str,
    ) -> impl Iterator<Item = (&'a PartId, &'a Revised<Assignment>)> {
        self.parts
            .iter()
            .filter(move |(id, _)| id.flow == flow && self.flow_of(id).is_some() && !self.is_waiting_heir(id))
    }
}

/// Decodes the parameters of a record, unless the `known` value is still valid.
fn decode<T: DeserializeOwned>(
    record: &Revised<DesiredRecord>,
    known: Option<&Revised<T>>,
) -> Option<Revised<T>> {
    known.cloned().or_else(|| match from_value(&record.value.parameters) {
        Ok(value) => Some(Revised::new(record.revision, value)),
        Err(error) => {
            tracing::debug!(target: "kailash_edge::orchestration", record = %record.value.key, code = error.code(), "skipping a record that this release cannot read");
            None
        }
    })
}

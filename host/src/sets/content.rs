//! The payload of a version of a set. Field names are stored, and travel between hosts.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::{
    Map, Result, Text, Value,
    artifact::ArtifactHash,
    format::{document_of, write},
    from_value, to_ordered_value,
    workflow::Dialect,
};
use kailash_host_fleet::{
    rollouts::SubjectVersion,
    schedules::{ScheduleDefinition, ScheduleRecord},
};
use serde::{Deserialize, Serialize};

/// What the hosts do with a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum MemberKind {
    Workflow,
    /// Each host runs all of it.
    Flow,
    /// It runs once, on the hosts that the cluster chooses.
    PlacedFlow,
}

impl MemberKind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Workflow => "workflow",
            Self::Flow => "flow",
            Self::PlacedFlow => "placed flow",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct SetDocument {
    pub(super) kind: MemberKind,
    pub(super) document: Value,
    /// The hash of the documents that its nodes read from files, so that an edit of one is a new version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) files: Option<Text>,
}

impl SetDocument {
    pub(super) fn former_name(&self) -> Option<&str> {
        self.document.get("former_name")?.as_str()
    }
}

/// A placed flow as the cluster has it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct PlacedDefinition {
    pub(super) document: Value,
    pub(super) parameters: Map,
    /// As [`SetDocument::files`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) files: Option<Text>,
}

/// All members of a set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct SetContent {
    pub(super) documents: BTreeMap<Text, SetDocument>,
    pub(super) schedules: BTreeMap<Text, ScheduleDefinition>,
    /// The hosts also read this field to list functions and to route their calls.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) functions: BTreeMap<Text, SubjectVersion>,
    pub(super) vars: Map,
    pub(super) step: SetStep,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) hub: Option<HubMark>,
}

/// Marks a version that a device has got from its hub.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HubMark {
    /// The hub's name for it.
    pub(super) version: Text,
    pub(super) attempt: i64,
    /// The program that it names.
    pub(super) program: Option<ArtifactHash>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) program_version: Option<Text>,
    /// The folders of its files.
    pub(super) groups: BTreeSet<Text>,
    /// The hashes of its files, by which the device notices damage.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) files: BTreeMap<Text, ArtifactHash>,
    /// Its flows that were working before it, which the gates must know also after a restart.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) working_flows: BTreeSet<Text>,
}

/// Returns the members of `version` that each host runs as flows. It decodes no document, because each report asks.
pub(super) fn flow_names(version: &SubjectVersion) -> BTreeSet<&Text> {
    let is_flow = |member: &Value| member.get("kind").and_then(Value::as_str) == Some("flow");
    let documents = version.payload.get("documents").and_then(Value::as_map).into_iter().flatten();
    documents.filter(|(_, member)| is_flow(member)).map(|(name, _)| name).collect()
}

impl HubMark {
    pub(super) fn of(version: &SubjectVersion) -> Option<Self> {
        from_value(version.payload.get("hub")?).ok()
    }
}

/// How a version differs from the one before it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct SetStep {
    /// The hash of that version.
    pub(super) base: Option<Text>,
    /// The documents that are new or differ. The gates judge only their calls.
    pub(super) changed: BTreeSet<Text>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) changed_functions: BTreeSet<Text>,
    pub(super) pruned: BTreeMap<Text, MemberKind>,
    /// The schedules that this version replaces or prunes, with the progress and the owner that an undo gives back.
    pub(super) former_schedules: BTreeMap<Text, ScheduleRecord>,
    /// The placed flows that it takes over, and that an undo gives back.
    pub(super) adopted_flows: BTreeMap<Text, PlacedDefinition>,
}

impl SetContent {
    pub(super) fn decode(version: &SubjectVersion) -> Result<Self> {
        from_value(&version.payload)
    }

    pub(super) fn encode(&self) -> Result<SubjectVersion> {
        let mut encoded = SubjectVersion::of(to_ordered_value(self)?)?;
        if let Some(mark) = &self.hub {
            encoded.version = mark.version.clone();
        }
        Ok(encoded)
    }

    /// Returns a document with the vars of the set. A value that the document has fixed itself stays.
    pub(super) fn with_vars(&self, member: &SetDocument) -> Result<Value> {
        let mut document = document_of(&member.document)?;
        document.default_vars_to(&self.vars);
        write(&document, Dialect::Own)
    }

    /// Returns the version of one document. It stays the same while others change, so that its flow keeps running.
    pub(super) fn member_version(&self, set: &str, member: &SetDocument) -> Result<SubjectVersion> {
        let document = self.with_vars(member)?;
        let mut payload = Map::new();
        payload.insert("document", document);
        payload.insert("set", set);
        // The results of a workflow go to the hub that has assigned it, and name its version of the set.
        if let Some(hub) = self.hub.as_ref().filter(|_| member.kind == MemberKind::Workflow) {
            payload.insert("hub_version", hub.version.clone());
        }
        if let Some(files) = &member.files {
            payload.insert("files", files.clone());
        }
        SubjectVersion::of(payload.into())
    }

    pub(super) fn placed_flows(&self) -> Result<BTreeMap<Text, PlacedDefinition>> {
        let placed = self.documents.iter().filter(|(_, member)| member.kind == MemberKind::PlacedFlow);
        placed
            .map(|(name, member)| {
                Ok((
                    name.clone(),
                    PlacedDefinition {
                        document: self.with_vars(member)?,
                        parameters: Map::new(),
                        files: member.files.clone(),
                    },
                ))
            })
            .collect()
    }
}

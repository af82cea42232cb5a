//! The inputs that take one of a few names.

use kailash_core::{Error, Map, Result, Value, workflow::PlacementGoal};
use kailash_edge::{
    data::DataConsistency,
    sync::{ConflictStrategy, MergeType, Resolution},
};

use super::CODES;
use crate::edge::operation_inputs::OperationInputs;

/// The most characters of a rejected name that an error repeats.
const MAX_SHOWN_CHARS: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DataAction {
    Read,
    Write,
    Replicate,
    Sync,
    Update,
    Add,
    Insert,
    Remove,
    Delete,
    List,
    Conflicts,
    Resolve,
}

/// An input with the meaning of each name that it takes.
pub(super) struct NamedChoices<T: 'static> {
    input: &'static str,
    code: &'static str,
    names: &'static [(&'static str, T)],
}

pub(super) const ACTION: NamedChoices<DataAction> = NamedChoices {
    input: "action",
    code: CODES.unknown_operation,
    names: &[
        ("read", DataAction::Read),
        ("write", DataAction::Write),
        ("replicate", DataAction::Replicate),
        ("sync", DataAction::Sync),
        ("update", DataAction::Update),
        ("add", DataAction::Add),
        ("insert", DataAction::Insert),
        ("remove", DataAction::Remove),
        ("delete", DataAction::Delete),
        ("list", DataAction::List),
        ("conflicts", DataAction::Conflicts),
        ("resolve", DataAction::Resolve),
    ],
};

pub(super) const CONSISTENCY: NamedChoices<DataConsistency> = NamedChoices::new(
    "consistency",
    &[
        ("strong", DataConsistency::Strong),
        ("eventual", DataConsistency::Eventual),
        ("causal", DataConsistency::Causal),
        ("bounded_staleness", DataConsistency::BoundedStaleness),
    ],
);

pub(super) const MERGE: NamedChoices<MergeType> = NamedChoices::new(
    "merge",
    &[
        ("last_write", MergeType::LastWrite),
        ("counter", MergeType::Counter),
        ("set", MergeType::Set),
        ("map", MergeType::Map),
        ("register", MergeType::Register),
        ("function", MergeType::Function),
    ],
);

pub(super) const CONFLICT_RESOLUTION: NamedChoices<ConflictStrategy> = NamedChoices::new(
    "conflict_resolution",
    &[
        ("last_write_wins", ConflictStrategy::LatestWins),
        ("latest_wins", ConflictStrategy::LatestWins),
        ("local_wins", ConflictStrategy::LocalWins),
        ("remote_wins", ConflictStrategy::RemoteWins),
    ],
);

/// The names of `EdgeAffinity`, then those of the SDK. Compliance is never a matter of score.
pub(super) const EDGE_STRATEGY: NamedChoices<PlacementGoal> = NamedChoices::new(
    "edge_strategy",
    &[
        ("balanced", PlacementGoal::Balanced),
        ("latency", PlacementGoal::Latency),
        ("geographic", PlacementGoal::Geographic),
        ("load", PlacementGoal::Load),
        ("cost", PlacementGoal::Cost),
        ("compliance", PlacementGoal::Balanced),
        ("latency_optimal", PlacementGoal::Latency),
        ("performance_optimal", PlacementGoal::Latency),
        ("capacity_optimal", PlacementGoal::Load),
        ("load_balanced", PlacementGoal::Load),
        ("cost_optimal", PlacementGoal::Cost),
        ("compliance_first", PlacementGoal::Balanced),
    ],
);

pub(super) const RESOLUTION: NamedChoices<Resolution> =
    NamedChoices::new("resolution", &[("current", Resolution::Current), ("delete", Resolution::Delete)]);

impl<T> NamedChoices<T> {
    const fn new(input: &'static str, names: &'static [(&'static str, T)]) -> Self {
        Self { input, code: CODES.missing, names }
    }
}

impl<T: Clone + PartialEq> NamedChoices<T> {
    pub(super) fn parse(&self, name: &str) -> Result<T> {
        if let Some((_, meaning)) = self.names.iter().find(|(known, _)| *known == name) {
            return Ok(meaning.clone());
        }
        let shown: String = name.chars().take(MAX_SHOWN_CHARS).collect();
        let names: Vec<_> = self.names.iter().map(|(name, _)| *name).collect();
        let error = Error::invalid(self.code, format!("`{}` cannot be `{shown}`", self.input));
        Err(error.at(self.input).with_hint(format!("one of: {}", names.join(", "))))
    }

    pub(super) fn in_inputs(&self, inputs: &OperationInputs) -> Result<Option<T>> {
        inputs.text(self.input).map(|name| self.parse(name)).transpose()
    }

    pub(super) fn in_config(&self, config: &Map) -> Result<Option<T>> {
        config.get(self.input).and_then(Value::as_str).map(|name| self.parse(name)).transpose()
    }

    /// Returns the first name that has this meaning.
    pub(super) fn name_of(&self, meaning: &T) -> &'static str {
        self.names.iter().find(|(_, known)| known == meaning).map_or("unknown", |(name, _)| name)
    }
}

//! [`SetChange`]: what a request does with one member of a set.

use std::collections::BTreeMap;

use kailash_core::Text;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{SetRequest, content::SetContent, difference::describe};

/// What a request does with one member of a set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SetChange {
    /// What happens to it.
    pub action: ChangeAction,
    /// What it is.
    #[schemars(extend("enum" = ["workflow", "flow", "placed flow", "schedule", "function", "hosts", "document", "program", "devices"]))]
    pub kind: String,
    /// Its name.
    pub name: Text,
    /// The places at which it changes, with secrets masked.
    pub details: Vec<String>,
}

/// What happens to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeAction {
    /// It is new.
    Add,
    /// It existed outside of the set, which takes it over.
    Adopt,
    /// It changes.
    Change,
    /// It stays as it is.
    Unchanged,
    /// The request lacks it, and it stays because that does not prune.
    Keep,
    /// It is pruned.
    Remove,
}

impl SetChange {
    pub(super) fn new(action: ChangeAction, kind: &str, name: &str) -> Self {
        Self { action, kind: kind.to_owned(), name: name.into(), details: Vec::new() }
    }

    /// Compares a member with its `own` version in the set, or else with one `outside`.
    pub(super) fn between<T: Serialize + PartialEq>(
        kind: &str,
        name: &str,
        own: Option<&T>,
        outside: Option<&T>,
        new: &T,
    ) -> Self {
        let action = match (own, outside) {
            (Some(own), _) if own == new => ChangeAction::Unchanged,
            (Some(_), _) => ChangeAction::Change,
            (None, Some(_)) => ChangeAction::Adopt,
            (None, None) => ChangeAction::Add,
        };
        let details = own.or(outside).map(|old| describe(old, new)).unwrap_or_default();
        Self { details, ..Self::new(action, kind, name) }
    }

    pub(super) fn kept_unless(mut self, is_requested: bool) -> Self {
        if !is_requested && self.action == ChangeAction::Unchanged {
            self.action = ChangeAction::Keep;
        }
        self
    }

    /// Compares all members of one kind. A member that `is_requested` rejects has stayed from `current`.
    pub(super) fn of_members<T: Serialize + PartialEq>(
        kind: &str,
        current: &BTreeMap<Text, T>,
        next: &BTreeMap<Text, T>,
        is_requested: impl Fn(&Text) -> bool,
    ) -> Vec<Self> {
        let compare = |(name, new): (&Text, &T)| {
            Self::between(kind, name, current.get(name), None, new).kept_unless(is_requested(name))
        };
        let pruned = current.keys().filter(|name| !next.contains_key(*name));
        next.iter()
            .map(compare)
            .chain(pruned.map(|name| Self::new(ChangeAction::Remove, kind, name)))
            .collect()
    }

    /// Compares functions. Any value of their environment may be a secret, so only their versions are shown.
    pub(super) fn of_functions(current: &SetContent, next: &SetContent, request: &SetRequest) -> Vec<Self> {
        let is_requested = |name: &Text| request.functions.contains_key(name);
        let changes = Self::of_members("function", &current.functions, &next.functions, is_requested);
        changes.into_iter().map(Self::with_only_version).collect()
    }

    pub(super) fn with_only_version(mut self) -> Self {
        self.details.retain(|detail| detail.starts_with("version:"));
        self
    }

    pub(super) fn has_effect(&self) -> bool {
        !matches!(self.action, ChangeAction::Unchanged | ChangeAction::Keep)
    }
}

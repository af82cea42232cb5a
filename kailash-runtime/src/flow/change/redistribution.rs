//! Moves the saved state of a node to other replicas: each key to the one that its items will reach.

use kailash_core::{Path, Result, Text, Value, node::is_runtime_entry};

use super::{
    layout::{NodeLayout, path_of},
    shape::refusal,
};
use crate::{
    flow::{dead_letters::is_dead_letter_key, durable::SavedState, partitioning::partition_of},
    plan::FlowMember,
};

/// Finds the replica of a state entry.
pub(super) struct KeyRouter<'m> {
    member: &'m FlowMember,
    prefixes: &'static [&'static str],
    /// The part of a key that is the partition key, if the key has several parts.
    part: Option<usize>,
}

impl<'m> KeyRouter<'m> {
    /// Returns the router for a state that `earlier` has saved, or why its entries cannot be assigned to replicas.
    pub(super) fn new(member: &'m FlowMember, earlier: &NodeLayout) -> Result<Self, &'static str> {
        let state = member.state.as_ref();
        let Some((prefixes, setting)) = state.and_then(|state| Some((state.entries, state.key?))) else {
            return Err("its replicas change, and its state is not divided by key");
        };
        let parts: Vec<&Value> = match member.setting(setting) {
            Some(Value::List(parts)) => parts.iter().collect(),
            Some(Value::Map(parts)) => parts.values().collect(),
            only => only.into_iter().collect(),
        };
        let position_of = |partition_key: Option<Path>| {
            let names_it = |source: &str| {
                Some(Path::parse(source.strip_prefix("item.").unwrap_or(source))) == partition_key
            };
            parts.iter().position(|part| part.as_str().map(str::trim).is_some_and(names_it))
        };

        // Otherwise one key would have a state in several replicas, or would need one in several.
        let was_divided =
            earlier.replicas == 1 || position_of(earlier.partition_by.as_deref().map(path_of)).is_some();
        let position = position_of(member.partition_by.clone());
        if !was_divided || member.replicas > 1 && position.is_none() {
            return Err("its replicas change, and `partition_by` is no part of its `key`");
        }
        Ok(Self { member, prefixes, part: position.filter(|_| parts.len() > 1) })
    }

    /// Returns the replica of the entry `name`, or `None` if the entry belongs to no key.
    fn replica_of(&self, name: &str) -> Option<usize> {
        let json = self.prefixes.iter().find_map(|prefix| name.strip_prefix(prefix))?;
        let key = Value::from_json(json).ok()?;
        let value = match self.part {
            Some(position) => key.as_list()?.get(position)?,
            None => &key,
        };
        Some(partition_of(&Path::new([]), value, self.member.replicas))
    }
}

/// Returns the state of each replica of `member`, from the `states` of those of `earlier`.
///
/// # Errors
/// Code `flow.state` if entries that come from items cannot be assigned to replicas.
pub(super) fn redistribute(
    states: Vec<SavedState>,
    earlier: &NodeLayout,
    member: &FlowMember,
) -> Result<Vec<SavedState>> {
    let router = KeyRouter::new(member, earlier);
    let comes_from_items = |name: &Text| match earlier.shape.is_declared() {
        true => earlier.shape.has_entry(name),
        false => !is_runtime_entry(name),
    };

    let mut replicas: Vec<SavedState> = (0..member.replicas).map(|_| SavedState::default()).collect();
    for state in states {
        // The replicas of a node share one window of fingerprints, so any of them can store it.
        replicas[0].admitted.extend(state.admitted);

        for (name, value) in state.entries {
            let owner = match &router {
                _ if !comes_from_items(&name) => None,
                Ok(router) => router.replica_of(&name),
                Err(obstacle) => return Err(refusal(member, obstacle)),
            };
            if let Some(owner) = owner {
                replicas[owner].entries.entry(name).or_insert(value);
            } else if !is_dead_letter_key(&name) {
                // Settings and clocks are the same for all keys.
                for replica in &mut replicas {
                    replica.entries.entry(name.clone()).or_insert_with(|| value.clone());
                }
            }
        }
    }
    replicas[0].admitted.sort_unstable();
    Ok(replicas)
}

//! Moves the saved state of a node to other replicas: each key to the one that its items will reach.

use std::collections::HashMap;

use kailash_core::{Path, Result, Text, Value, node::is_runtime_entry};

use crate::{
    flow::{
        nodes::dead_letter_writer::is_dead_letter_key,
        storage::{
            durable::SavedState,
            layout::{NodeLayout, path_of},
            partition_key::PartitionRule,
            shape::refusal,
        },
    },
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

    /// Returns the JSON of the key in the entry `name` and its replica, or `None` if the entry belongs to no key.
    fn replica_of<'n>(&self, name: &'n str) -> Option<(&'n str, usize)> {
        let json = self.prefixes.iter().find_map(|prefix| name.strip_prefix(prefix))?;
        let key = Value::from_json(json.lines().next()?).ok()?;
        let value = match (self.part, key.as_list()) {
            (Some(position), Some(parts)) => parts.get(position)?,
            // The setting may also name one key for each of several streams.
            _ => &key,
        };
        Some((json, PartitionRule::Matching.replica_of(value, self.member.replicas)))
    }

    /// Returns what must follow the `json` of a key for its entries to move `from` one replica `to` another.
    ///
    /// Two replicas can have the same JSON, if one has got `1` and the other `1.0`. Spaces keep both entries, and the node
    /// unites them at its start, as it does with other spellings of one key.
    fn padding(&self, json: &str, from: &HashMap<Text, Value>, to: &HashMap<Text, Value>) -> String {
        let is_in = |entries: &HashMap<Text, Value>, padding: &str| {
            self.prefixes
                .iter()
                .any(|prefix| entries.contains_key(format!("{prefix}{json}{padding}").as_str()))
        };

        let mut padding = String::new();
        while is_in(to, &padding) || !padding.is_empty() && is_in(from, &padding) {
            padding.push(' ');
        }
        padding
    }
}

/// Returns whether the replicas with these `states` can change to [`PartitionRule::Matching`]. If not, they keep their
/// rule, because a refusal would stop a flow whose document has not changed.
pub(super) fn can_change_rule(
    states: &[SavedState],
    earlier: &NodeLayout,
    member: &FlowMember,
    is_reset: bool,
) -> bool {
    // A replica that has ended has emitted its keys, which another would emit again.
    if states.iter().any(|state| state.end.is_some()) {
        return false;
    }
    if is_reset || states.iter().flat_map(|state| state.entries.keys()).all(|name| is_runtime_entry(name)) {
        return true;
    }

    // A replica without a checkpoint has no clock by which its waiting items are in time.
    states.iter().all(|state| state.partition_rule.is_some()) && KeyRouter::new(member, earlier).is_ok()
}

/// Returns the state of each replica of `member`, from the `states` of those of `earlier`.
///
/// # Errors
/// Code `flow.state` if entries that come from items cannot be assigned to replicas.
pub(super) fn redistribute(
    mut states: Vec<SavedState>,
    earlier: &NodeLayout,
    member: &FlowMember,
) -> Result<Vec<SavedState>> {
    let router = KeyRouter::new(member, earlier);
    let comes_from_items = |name: &Text| match earlier.shape.is_declared() {
        true => earlier.shape.has_entry(name),
        false => !is_runtime_entry(name),
    };

    // All replicas start with the clock of the slowest. By a later one, the items that wait for it would be late.
    states.sort_by_key(|state| state.passed_items);

    let empty = |_| SavedState { partition_rule: Some(PartitionRule::Matching), ..SavedState::default() };
    let mut replicas: Vec<SavedState> = (0..member.replicas).map(empty).collect();
    for state in states {
        // The replicas of a node share one window of fingerprints, so any of them can store it.
        replicas[0].admitted.extend(state.admitted);

        let mut moved = Vec::new();
        for (name, value) in &state.entries {
            let place = match &router {
                _ if !comes_from_items(name) => None,
                Ok(router) => router.replica_of(name).map(|(json, owner)| (router, json, owner)),
                Err(obstacle) => return Err(refusal(member, obstacle)),
            };
            if let Some((router, json, owner)) = place {
                let padding = router.padding(json, &state.entries, &replicas[owner].entries);
                moved.push((owner, Text::from(format!("{name}{padding}")), value.clone()));
            } else if !is_dead_letter_key(name) {
                // Settings and clocks are the same for all keys.
                for replica in &mut replicas {
                    replica.entries.entry(name.clone()).or_insert_with(|| value.clone());
                }
            }
        }

        for (owner, name, value) in moved {
            replicas[owner].entries.insert(name, value);
        }
    }
    replicas[0].admitted.sort_unstable();
    Ok(replicas)
}

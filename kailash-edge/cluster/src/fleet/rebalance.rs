//! Moves functions off overloaded hosts.

use std::collections::BTreeMap;

use kailash_core::Text;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{FleetHost, HostSelector};

/// The move of a function from one host to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FunctionMove {
    /// The name of the function.
    pub function: Text,
    /// The host that gives it up.
    pub from: Text,
    /// The host that takes it.
    pub to: Text,
}

/// Returns the moves that relieve the overloaded hosts.
///
/// A function moves to the least loaded host that matches its entry in `selectors`, takes new functions, and is not
/// overloaded. A function without an entry stays. It never returns to a host that it left in one of the `recent`
/// moves: a function that overloads every host would otherwise alternate between two of them.
#[must_use]
pub fn rebalance(
    hosts: &[FleetHost],
    selectors: &BTreeMap<Text, HostSelector>,
    recent: &[FunctionMove],
) -> Vec<FunctionMove> {
    let mut targets: Vec<_> = hosts.iter().filter(|host| !host.is_overloaded).cloned().collect();
    let mut moves = Vec::new();
    for source in hosts.iter().filter(|host| host.is_overloaded) {
        for function in &source.functions {
            let Some(selector) = selectors.get(function) else { continue };
            let has_left =
                |id: &Text| recent.iter().any(|past| past.function == *function && past.from == *id);
            let candidates = targets.iter_mut().filter(|host| {
                host.takes_new_functions()
                    && selector.matches(host)
                    && !host.functions.contains(function)
                    && !has_left(&host.id)
            });
            if let Some(target) = candidates.min_by_key(|host| host.functions.len()) {
                target.functions.insert(function.clone());
                let from = source.id.clone();
                let to = target.id.clone();
                moves.push(FunctionMove { function: function.clone(), from, to });
            }
        }
    }
    moves
}

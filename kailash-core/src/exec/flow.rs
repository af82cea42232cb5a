//! Per-node options for flows: replicas, joins, error handling and deduplication.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Error, Result};

/// The maximum number of replicas of a node.
const MAX_REPLICAS: u32 = 64;

/// Options of a node in a flow. Runs ignore them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct FlowOptions {
    /// Number of replicas that work in parallel, 1 to 64. Each item is routed to one replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u32>,
    /// Dot path of the partition key. Items with the same key are routed to the same replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition_by: Option<String>,
    /// Whether replicas emit their results in the order in which they received the items.
    #[serde(skip_serializing_if = "is_default")]
    pub in_order: bool,
    /// How items are matched when links lead to several inputs.
    #[serde(skip_serializing_if = "is_default")]
    pub join: Join,
    /// What happens when the node fails on an item.
    #[serde(skip_serializing_if = "is_default")]
    pub on_error: OnError,
    /// Drops duplicates among the last 65,536 items. `true` compares item ids; a dot path compares the value at that
    /// path.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub distinct: Option<Distinct>,
    /// Whether items record, from this node on, when they were received. The metadata key `trace` holds the
    /// microseconds since the item was created.
    #[serde(skip_serializing_if = "is_default")]
    pub trace: bool,
    /// The limit of the node's dead letters: items of durable links on which it has failed.
    #[serde(skip_serializing_if = "is_default")]
    pub dead_letters: DeadLetterLimit,
    /// The id that the node had in an earlier version of the flow. The node continues with the state, the waiting
    /// items and the dead letters of that one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub former_id: Option<String>,
    /// A number to raise when the node should start without its saved state.
    #[serde(skip_serializing_if = "is_default")]
    pub state_version: u32,
}

/// How many dead letters a node of a flow may have, and what happens then.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct DeadLetterLimit {
    /// The maximum number of dead letters.
    pub max: u32,
    /// What happens to a further item that fails.
    pub when_full: WhenFull,
}

impl Default for DeadLetterLimit {
    fn default() -> Self {
        Self { max: 10_000, when_full: WhenFull::Wait }
    }
}

/// What a node does with a failed item when its dead letters are at their limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum WhenFull {
    /// It waits until a dead letter is removed or sent again. Nothing is lost.
    Wait,
    /// It drops the item.
    Drop,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// How a node matches the items of several inputs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Join {
    /// Matches items that derive from the same source item.
    #[default]
    Origin,
    /// Matches each arriving item with the latest item of every other input.
    Latest,
}

/// What happens when a node of a flow fails on an item and retries do not help.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnError {
    /// The item is counted and dropped, or becomes a dead letter if its link is durable. A workflow may stop at its
    /// first failure instead.
    #[default]
    Continue,
    /// Like `continue`, and the item is also emitted on the output `error`, together with the error.
    Output,
    /// The flow stops.
    Stop,
}

/// The key by which items are deduplicated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum Distinct {
    /// The item id if true; no deduplication if false.
    Number(bool),
    /// The value at this dot path.
    Key(String),
}

impl FlowOptions {
    /// Validates the combination of options.
    ///
    /// # Errors
    /// Kind `Invalid`.
    pub fn validate(&self) -> Result<()> {
        if self.replicas.is_some_and(|count| !(1..=MAX_REPLICAS).contains(&count)) {
            let message = format!("replicas must be from 1 to {MAX_REPLICAS}");
            return Err(Error::invalid("replicas.count", message));
        }
        let replica_options = [("partition_by", self.partition_by.is_some()), ("in_order", self.in_order)];
        if let Some((option, _)) =
            replica_options.iter().find(|(_, is_set)| *is_set && self.replicas.is_none())
        {
            let message = format!("{option} requires several replicas, but `replicas` is not set");
            return Err(Error::invalid("replicas.none", message).with_hint("add `replicas: 4`"));
        }
        if self.partition_by.is_some() && self.in_order {
            let message = "in_order cannot be combined with partition_by, which preserves order only per key";
            return Err(Error::invalid("replicas.order", message));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_options_require_replicas() {
        let code = |options: FlowOptions| options.validate().err().map(|error| error.code().to_owned());
        let none = FlowOptions::default();
        let in_order = true;
        assert_eq!(code(none.clone()), None);
        assert_eq!(code(FlowOptions { replicas: Some(65), ..none.clone() }).unwrap(), "replicas.count");
        assert_eq!(code(FlowOptions { in_order, ..none.clone() }).unwrap(), "replicas.none");
        let keyed = FlowOptions { replicas: Some(2), partition_by: Some("machine".into()), ..none };
        assert_eq!(code(keyed.clone()), None);
        assert_eq!(code(FlowOptions { in_order, ..keyed }).unwrap(), "replicas.order");
    }
}

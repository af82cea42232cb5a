//! An alarm of the plant, and what happens to it.

use kailash_core::{Text, Value, exec::Timestamp};
use kailash_insights::monitor::Severity;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An alarm of the plant. It is listed until it has cleared and is acknowledged.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Alarm {
    /// The id. An alarm that is raised again after it has left the list gets a new one.
    pub id: u64,
    /// The flow that has raised it.
    pub flow: Text,
    /// The node that has raised it.
    pub node: Text,
    /// Its key in that node, masked if it may be a secret.
    pub key: Value,
    /// The rule, if the node has several.
    pub rule: Option<Text>,
    /// What is wrong.
    pub text: Text,
    /// How urgent it is.
    pub severity: Severity,
    /// Since when it has been wrong.
    pub since: Timestamp,
    /// When the list last got it, by the clock of the host.
    pub raised: Timestamp,
    /// How often it was raised while it was listed.
    pub count: u64,
    /// When it cleared.
    pub cleared: Option<Timestamp>,
    /// When and by whom it was acknowledged.
    pub acknowledged: Option<Acknowledgement>,
    /// Until when and by whom it is shelved.
    pub shelved: Option<Shelving>,
    /// Whether its node runs. If not, the alarm may have cleared.
    pub is_watched: bool,
}

/// Says that a person has seen an alarm.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Acknowledgement {
    /// The time.
    pub at: Timestamp,
    /// The name of the API key, or the address of a caller without one.
    pub by: Text,
}

/// Silences an alarm for a time, however often it is raised.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Shelving {
    /// The end.
    pub until: Timestamp,
    /// The name of the API key, or the address of a caller without one.
    pub by: Text,
}

/// A change of an alarm.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AlarmEvent {
    /// The number. Later events have higher ones.
    pub number: u64,
    /// The time.
    pub time: Timestamp,
    /// What has happened.
    pub event: AlarmChange,
    /// Who has done it, if that was a person.
    pub by: Option<Text>,
    /// The alarm afterwards.
    pub alarm: Alarm,
}

/// What has happened to an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AlarmChange {
    /// Its condition has begun.
    Raised,
    /// Its condition has ended.
    Cleared,
    /// A person has seen it.
    Acknowledged,
    /// A person has silenced it for a time.
    Shelved,
    /// That time is over, or a person has ended it.
    Unshelved,
    /// A new version of its flow has given it another text, another severity, or another name of its flow or node.
    Changed,
    /// It was acknowledged, and its node has not run for a long time.
    Abandoned,
}

/// What a node says about an alarm that is raised.
#[derive(Clone, Debug)]
pub struct Raised {
    /// Its key in the node.
    pub key: Value,
    /// That key as people may see it.
    pub shown_key: Value,
    /// Whether the node has other templates than at its last report, so that a listed alarm takes this text and severity.
    pub is_reworded: bool,
    /// The rule, if the node has several.
    pub rule: Option<Text>,
    /// What is wrong.
    pub text: Text,
    /// How urgent it is.
    pub severity: Severity,
    /// Since when it has been wrong.
    pub since: Timestamp,
}

impl Alarm {
    /// Returns whether it is raised, and has been neither acknowledged nor shelved.
    #[must_use]
    pub fn needs_attention(&self) -> bool {
        self.cleared.is_none() && self.acknowledged.is_none() && self.shelved.is_none()
    }

    pub(super) fn is_over(&self) -> bool {
        self.cleared.is_some() && self.acknowledged.is_some() && self.shelved.is_none()
    }
}

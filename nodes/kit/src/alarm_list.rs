//! The port through which nodes publish their alarms to the list of their host.

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{Result, Text, Value, exec::Timestamp};
use serde::{Deserialize, Serialize};

/// The severities of alarms, in ascending order.
pub const SEVERITIES: [&str; 3] = ["warning", "error", "critical"];

/// The service of the alarm list. Only a host has it.
#[derive(Clone)]
pub struct AlarmList(pub Arc<dyn AlarmPublisher>);

/// An alarm that is raised.
#[derive(Clone, Debug, PartialEq)]
pub struct RaisedAlarm {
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
    /// One of the [`SEVERITIES`].
    pub severity: &'static str,
    /// Since when it has been wrong.
    pub since: Timestamp,
}

/// The names of one replica of a node that raises alarms.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaNames {
    /// The name of the flow.
    pub flow: Text,
    /// The name of the replica, such as `hot` or `hot#2`.
    pub replica: Text,
}

/// The alarm list of a host.
pub trait AlarmPublisher: Send + Sync {
    /// Returns the reporter of one replica of a node. Its alarms count as watched until it is dropped. It keeps those that
    /// it had under its `former` names.
    fn reporter(&self, names: ReplicaNames, former: Option<ReplicaNames>) -> Box<dyn AlarmReporter>;
}

/// Reports the alarms of one replica of a node.
#[async_trait]
pub trait AlarmReporter: Send + Sync {
    /// Makes `raised` the raised alarms of one `key`, or else of all keys. Any others have cleared.
    ///
    /// # Errors
    /// The list has no room for some of them.
    fn report(&self, key: Option<&Value>, raised: Vec<RaisedAlarm>) -> Result<()>;

    /// Returns whether a person has acknowledged or shelved the alarm of `key`.
    fn is_silenced(&self, key: &Value) -> bool;

    /// Waits until all reports are on disk.
    ///
    /// # Errors
    /// A storage failure.
    async fn flush(&self) -> Result<()>;
}

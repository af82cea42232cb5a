//! [`HealthLog`]: turns the health of a flow's nodes into sentences about losses and recoveries.

use std::collections::HashMap;

use kailash_core::Text;

use crate::flow::nodes::{health::NodeHealth, stats::NodeStats};

/// Follows the nodes of a flow, and reports when one loses its peer, stalls or keeps failing, and when that is over.
#[derive(Debug, Default)]
pub struct HealthLog {
    nodes: HashMap<Text, NodeCondition>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum NodeCondition {
    #[default]
    Well,
    /// It has failed at one look, which a single bad item also causes.
    FailedOnce,
    Failing,
    Disconnected,
    Stalled,
}

impl HealthLog {
    /// Returns a sentence for each node whose condition has changed since the last call. `health` is in the order of
    /// `stats`.
    pub fn changes(&mut self, stats: &[NodeStats], health: &[NodeHealth]) -> Vec<String> {
        let mut sentences = Vec::new();
        for (stats, health) in stats.iter().zip(health).filter(|(stats, _)| !stats.ended) {
            let before = self.nodes.get(&stats.node).copied().unwrap_or_default();
            let now = condition_after(before, health);
            self.nodes.insert(stats.node.clone(), now);
            if let Some(change) = describe(before, now, stats, health) {
                sentences.push(format!("node `{}` {change}", stats.node));
            }
        }
        sentences
    }
}

fn condition_after(before: NodeCondition, health: &NodeHealth) -> NodeCondition {
    let has_failed = health.is_failing || health.is_blocked;
    match before {
        _ if health.is_disconnected() => NodeCondition::Disconnected,
        NodeCondition::FailedOnce | NodeCondition::Failing if has_failed => NodeCondition::Failing,
        _ if has_failed => NodeCondition::FailedOnce,
        _ if health.is_stalled() => NodeCondition::Stalled,
        _ => NodeCondition::Well,
    }
}

fn describe(
    before: NodeCondition,
    now: NodeCondition,
    stats: &NodeStats,
    health: &NodeHealth,
) -> Option<String> {
    Some(match (before, now) {
        _ if before == now => return None,
        (_, NodeCondition::Disconnected) => {
            format!("is not connected: {}", health.connection.as_ref()?.reason.as_ref()?)
        }
        (NodeCondition::Disconnected, _) => "is connected again".to_owned(),
        (_, NodeCondition::Stalled) => {
            format!("makes no progress: it waits for {}", health.stall.as_ref()?.waits_for)
        }
        (_, NodeCondition::Failing) => format!("is failing: {}", stats.error.as_ref()?.message()),
        (NodeCondition::Stalled, NodeCondition::Well) => "makes progress again".to_owned(),
        (NodeCondition::Failing, NodeCondition::Well) => "works again".to_owned(),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kailash_core::{Error, exec::Timestamp};

    use super::*;
    use crate::flow::nodes::health::PeerConnection;

    fn look(log: &mut HealthLog, health: NodeHealth) -> Vec<String> {
        let stats = NodeStats {
            node: "send".into(),
            taken: 0,
            given: 0,
            failed: 0,
            missed: 0,
            waiting: 0,
            age: [Duration::ZERO; 2],
            error: Some(Error::node("test", "no number")),
            ended: false,
        };
        log.changes(&[stats], &[health])
    }

    fn failing() -> NodeHealth {
        NodeHealth { is_failing: true, ..NodeHealth::default() }
    }

    #[test]
    fn loss_and_recovery_of_a_peer_are_each_reported_once() {
        let since = Timestamp::from_unix_millis(0);
        let connection = PeerConnection { is_connected: false, since, reason: Some("refused".to_owned()) };
        let lost = NodeHealth { connection: Some(connection), ..NodeHealth::default() };
        let mut log = HealthLog::default();

        assert_eq!(look(&mut log, lost.clone()), ["node `send` is not connected: refused"]);
        assert_eq!(look(&mut log, lost), [""; 0]);
        assert_eq!(look(&mut log, NodeHealth::default()), ["node `send` is connected again"]);
    }

    #[test]
    fn failure_is_reported_only_if_it_lasts() {
        let mut log = HealthLog::default();
        assert_eq!(look(&mut log, failing()), [""; 0]);
        assert_eq!(look(&mut log, NodeHealth::default()), [""; 0]);

        look(&mut log, failing());
        assert_eq!(look(&mut log, failing()), ["node `send` is failing: no number"]);
        assert_eq!(look(&mut log, NodeHealth::default()), ["node `send` works again"]);
    }
}

//! What a device reports about its flows. It holds codes but no messages, because those may quote items.

use kailash_core::Text;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const MAX_FLOWS: usize = 100;
const MAX_FAILING_NODES: usize = 5;
const MAX_TEXT_CHARS: usize = 100;

/// The flows of a device.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FlowReports {
    /// Those with a problem come first.
    pub flows: Vec<FlowReport>,
    /// The number of further flows.
    pub omitted: u64,
}

/// The health of a flow on a device.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(title = "DeviceFlow")]
pub struct FlowReport {
    /// The name of the flow.
    pub name: Text,
    /// `running`, `ended`, `stopped` or `failed`.
    pub status: Text,
    /// Whether it is stopped although a set holds it.
    pub should_run: bool,
    /// Its first five failing nodes.
    pub failing_nodes: Vec<FailingNode>,
    /// The number of items that wait for its nodes, or that waited when it stopped.
    pub backlog: u64,
    /// The number of its dead letters.
    pub dead_letters: u64,
}

/// A node that cannot do its work.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FailingNode {
    /// The id of the node.
    pub node: Text,
    /// The code of its error, or a few words such as `not connected`.
    pub cause: Text,
}

impl FlowReport {
    /// Returns why the flow does not do its work, if it does not.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        let name = &self.name;
        if self.status == "failed" {
            return Some(format!("flow `{name}` has failed"));
        }
        if self.should_run {
            return Some(format!("flow `{name}` is stopped"));
        }

        let FailingNode { node, cause } = self.failing_nodes.first()?;
        Some(format!("node `{node}` of flow `{name}` is failing: {cause}"))
    }
}

impl FlowReports {
    /// Cuts the reports down to a size that a hub can keep for every device. Healthy flows give way first.
    pub(crate) fn bounded(mut self) -> Self {
        self.flows.sort_by_cached_key(|flow| (flow.failure().is_none(), flow.dead_letters == 0));
        self.omitted = self.omitted.saturating_add(self.flows.len().saturating_sub(MAX_FLOWS) as u64);
        self.flows.truncate(MAX_FLOWS);

        for flow in &mut self.flows {
            shorten(&mut flow.name);
            shorten(&mut flow.status);
            flow.failing_nodes.truncate(MAX_FAILING_NODES);
            for failing in &mut flow.failing_nodes {
                shorten(&mut failing.node);
                shorten(&mut failing.cause);
            }
        }
        self
    }
}

/// Also removes control characters, because the text becomes a part of alerts, which other programs show.
fn shorten(text: &mut Text) {
    let printable = text.chars().filter(|character| !character.is_control());
    *text = printable.take(MAX_TEXT_CHARS).collect::<String>().into();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_flow_survives_the_bound_with_a_short_and_printable_name() {
        let mut flows = vec![FlowReport::default(); MAX_FLOWS + 2];
        let name = format!("\u{1b}\n{}", "x".repeat(500)).into();
        flows.push(FlowReport { name, status: "failed".into(), ..FlowReport::default() });

        let reports = FlowReports { flows, omitted: 0 }.bounded();
        assert_eq!(reports.flows[0].name.as_str(), "x".repeat(MAX_TEXT_CHARS));
        assert_eq!(reports.flows.len(), MAX_FLOWS);
        assert_eq!(reports.omitted, 3);
    }
}

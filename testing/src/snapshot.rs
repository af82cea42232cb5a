//! Writes a whole test run as YAML. Nodes appear in document order, so the order of concurrent work has no effect.

use kailash_core::{ErrorKind, Map, Value};
use kailash_runtime::{NodeStatus, RunError};
use serde_json::Value as Json;

use super::{
    TestRun,
    node_index::IndexedNode,
    probe::{CallState, NodeCall},
    render::{YamlText, duration_text, key_text, masked_json},
};

pub(crate) fn snapshot(run: &TestRun) -> String {
    let mut writer = SnapshotWriter { run, text: YamlText::default() };
    writer.text.line(0, &format!("status: {}", run.status().as_str()));
    if let Some(RunError::Unfinished(unfinished)) = run.error() {
        writer.error(0, unfinished.error.code(), &unfinished.error.to_string());
    }
    writer.text.line(0, &format!("elapsed: {}", duration_text(run.elapsed())));
    writer.text.line(0, "nodes:");
    for (node, history) in run.index.nodes().iter().zip(&run.histories) {
        if node.is_internal() {
            continue;
        }
        if history.calls.is_empty() {
            writer.node_without_calls(node);
        }
        for calls in history.calls.chunk_by(|a, b| a.unit == b.unit) {
            writer.unit(calls, history.is_faked);
        }
    }
    writer.text.0
}

struct SnapshotWriter<'r> {
    run: &'r TestRun,
    text: YamlText,
}

impl SnapshotWriter<'_> {
    /// Writes a node that was skipped, failed before its body started, or holds a workflow.
    fn node_without_calls(&mut self, node: &IndexedNode) {
        let run = self.run;
        let is_outermost = node.path.len() == 1;
        if node.holds_workflow && !is_outermost {
            // Only the nodes inside it are recorded.
            return;
        }
        let failure = run.failures.get(node.name.as_str());
        let status = match run.results().status(&node.name).filter(|_| is_outermost) {
            Some(NodeStatus::Done) => "done",
            Some(NodeStatus::Failed) => "failed",
            _ if failure.is_some() => "failed",
            _ => "skipped",
        };
        self.heading(&node.name, status);
        if let Some(outputs) = run.results().node(&node.name) {
            self.ports(2, "outputs:", &outputs);
        }
        if let Some(failure) = failure {
            self.error(2, &failure.code, &failure.message);
        }
    }

    /// Writes the calls of one node for one item and iteration.
    fn unit(&mut self, calls: &[NodeCall], is_faked: bool) {
        let (Some(first), Some(last)) = (calls.first(), calls.last()) else { return };
        let run = self.run;
        let name = first.unit.to_string();
        let failure = match (run.failures.get(name.as_str()), &last.state) {
            // How far a node got before another node of its pipeline failed depends on timing.
            (Some(failure), _) if failure.kind == ErrorKind::Cancelled => {
                return self.heading(&name, "cancelled");
            }
            (_, CallState::Done) => None,
            (Some(failure), _) => Some((failure.code.as_str(), failure.message.clone())),
            (None, CallState::Failed(error)) => Some((error.code(), error.to_string())),
            (None, _) => None,
        };
        let status = match last.state {
            CallState::Done => "done",
            _ if failure.is_some() => "failed",
            _ => "cancelled",
        };
        self.heading(&name, status);
        if is_faked {
            self.text.line(2, "fake: true");
        }
        self.text.line(2, &format!("attempts: {}", last.attempt));
        for (label, time) in [("started", Some(first.started)), ("finished", last.finished)] {
            if let Some(time) = time.filter(|time| !time.is_zero()) {
                self.text.line(2, &format!("{label}: {}", duration_text(time)));
            }
        }
        // Attempts repeat the same inputs. Several calls within one attempt are the items or batches of a stream.
        if calls.len() > 1 && first.attempt == last.attempt {
            self.text.line(2, "calls:");
            for call in calls {
                self.text.line(3, "-");
                self.values(4, call);
            }
        } else {
            self.values(2, last);
        }
        if let Some((code, message)) = failure {
            self.error(2, code, &message);
        }
    }

    fn heading(&mut self, name: &str, status: &str) {
        self.text.line(1, &format!("{}:", key_text(name)));
        self.text.line(2, &format!("status: {status}"));
    }

    fn values(&mut self, depth: usize, call: &NodeCall) {
        self.ports(depth, "inputs:", &call.inputs);
        if matches!(call.state, CallState::Done) {
            self.ports(depth, "outputs:", &call.outputs);
        }
    }

    fn ports(&mut self, depth: usize, label: &str, ports: &Map) {
        self.text.entry(depth, label, &masked_json(&Value::from(ports.clone())));
    }

    fn error(&mut self, depth: usize, code: &str, message: &str) {
        self.text.entry(depth, "error:", &Json::from(format!("{code}: {message}")));
    }
}

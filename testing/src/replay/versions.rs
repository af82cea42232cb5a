//! Relates the new version of a flow to the recorded one: which nodes run, and what their links are compared with.

use std::{collections::BTreeSet, fs, sync::Arc, time::UNIX_EPOCH};

use kailash_core::{
    Error, Map, Path, Result, Text, Value, Workflow,
    exec::Timestamp,
    workflow::{ConnectionField, Edge},
};
use kailash_runtime::recording::{Header, RecordedLink, StreamKind, config_digest};

use super::recording::{Cursor, Recording};
use crate::{node_index::choices, trial::has_side_effect};

/// A node, and one of its inputs if the recorded node had several. Links are compared at their ends, so that a node
/// can be inserted before another.
pub(super) type InputId = (Text, Option<Text>);

pub(super) struct Versions {
    pub(super) recording: Arc<Recording>,
    pub(super) workflow: Workflow,
    /// The links of the new version.
    pub(super) links: Vec<Edge>,
    /// For each node, whether it runs. The others are switched off.
    pub(super) runs: Vec<bool>,
}

impl Versions {
    /// Switches off the sources, the nodes with side effects other than `real`, and the nodes that would lack items.
    pub(super) fn new(recording: Arc<Recording>, workflow: Workflow, real: &[Text]) -> Result<Self> {
        let edges = workflow.edges_with_fields().filter(|(_, field)| *field != ConnectionField::After);
        let links: Vec<Edge> = edges.map(|(edge, _)| edge.clone()).collect();
        let is_source = |node| {
            links.iter().all(|link| link.to != node)
                && (links.is_empty() || links.iter().any(|link| link.from == node))
        };
        for name in real {
            let Some(node) = workflow.position(name) else {
                let hint = choices(name, "its nodes", workflow.nodes().iter().map(|node| node.id.as_str()));
                return Err(
                    Error::missing("replay.node", format!("the flow has no node `{name}`")).with_hint(hint)
                );
            };
            if is_source(node) {
                return Err(Error::invalid(
                    "replay.node",
                    format!("the source `{name}` cannot run in a replay"),
                )
                .with_hint("its items come from the recording"));
            }
        }
        let is_wanted = |node| {
            !is_source(node)
                && (!has_side_effect(&workflow, node) || real.contains(&workflow.nodes()[node].id))
        };
        let runs = (0..workflow.nodes().len()).map(is_wanted).collect();
        let mut versions = Self { recording, workflow, links, runs };
        while let Some(starved) = versions
            .links
            .iter()
            .find(|link| versions.runs[link.to] && !versions.is_fed(link))
            .map(|link| link.to)
        {
            versions.runs[starved] = false;
        }
        Ok(versions)
    }

    pub(super) fn header(&self) -> &Header {
        &self.recording.header
    }

    pub(super) fn id(&self, node: usize) -> &Text {
        &self.workflow.nodes()[node].id
    }

    pub(super) fn output_name(&self, node: usize, output: usize) -> &Text {
        &self.workflow.nodes()[node].config.ports.outputs[output].name
    }

    /// Returns the stream of what an output emitted live.
    pub(super) fn emitted_stream(&self, node: usize, output: usize) -> Option<usize> {
        self.header().stream(StreamKind::Emitted, self.id(node), self.output_name(node, output))
    }

    /// Whether the replay has the items of `link`.
    pub(super) fn is_fed(&self, link: &Edge) -> bool {
        self.runs[link.from] || self.emitted_stream(link.from, link.output).is_some()
    }

    pub(super) fn was_recorded(&self, node: &str) -> bool {
        self.header().nodes.iter().any(|recorded| recorded.id == node)
    }

    pub(super) fn input_id(&self, node: &Text, input: &Text) -> InputId {
        let inputs = self.header().links.iter().filter(|link| link.to == *node).map(|link| &link.input);
        (node.clone(), (inputs.collect::<BTreeSet<_>>().len() > 1).then(|| input.clone()))
    }

    pub(super) fn end_of(&self, node: usize, input: usize) -> InputId {
        self.input_id(self.id(node), &self.workflow.nodes()[node].inputs[input])
    }

    pub(super) fn new_links_to(&self, input: &InputId) -> Vec<&Edge> {
        self.links.iter().filter(|link| self.end_of(link.to, link.input) == *input).collect()
    }

    pub(super) fn recorded_links_to(&self, input: &InputId) -> Vec<&RecordedLink> {
        self.header().links.iter().filter(|link| self.input_id(&link.to, &link.input) == *input).collect()
    }

    /// Returns the items that were sent to `input`, if all its links were recorded.
    pub(super) fn sent_to(&self, input: &InputId) -> Option<Cursor> {
        let streams = self.recorded_links_to(input).into_iter().map(|link| {
            let stream = self.header().stream(StreamKind::Emitted, &link.from, &link.output)?;
            Some((stream, Path::new(link.path.iter().map(Text::as_str))))
        });
        Some(Cursor::with_paths(&self.recording, streams.collect::<Option<_>>()?))
    }

    /// Returns the stream of the items that were taken at `input`. A new node inherits that of a node which is gone
    /// and had the same producer.
    pub(super) fn taken_stream(&self, input: &InputId) -> Option<usize> {
        let predecessor = || {
            let new = *self.new_links_to(input).first()?;
            let start = (self.id(new.from), self.output_name(new.from, new.output));
            let mut links = self.header().links.iter();
            links.find(|old| (&old.from, &old.output) == start && self.workflow.position(&old.to).is_none())
        };
        let link = self.recorded_links_to(input).first().copied().or_else(predecessor)?;
        self.header().stream(StreamKind::Taken, &link.to, &link.input)
    }

    /// Returns `nodes`, and all nodes from which links lead to them.
    pub(super) fn with_ancestors(&self, nodes: impl IntoIterator<Item = usize>) -> BTreeSet<usize> {
        let mut found = BTreeSet::new();
        let mut pending: Vec<usize> = nodes.into_iter().collect();
        while let Some(node) = pending.pop() {
            if found.insert(node) {
                pending.extend(self.links.iter().filter(|link| link.to == node).map(|link| link.from));
            }
        }
        found
    }

    /// Returns whether a file among the settings of `node` was written after the recording began.
    fn has_newer_file(&self, node: usize) -> bool {
        let started = UNIX_EPOCH + self.header().started.saturating_since(Timestamp::from_unix_micros(0));
        let type_name = self.workflow.nodes()[node].registered.spec().name;
        let files = setting_files(type_name, self.workflow.config_of(node));

        // Reading a SQLite database creates an empty log beside it.
        let mut files = files.iter().filter_map(|file| fs::metadata(file).ok()).filter(|file| file.len() > 0);
        files.any(|file| file.modified().is_ok_and(|written| written > started))
    }

    /// Returns a doubt for each node that is new or changed, and does not run.
    pub(super) fn untried_changes(&self) -> impl Iterator<Item = String> {
        let drafts = self.workflow.document().nodes.iter().enumerate();
        drafts.filter(|(node, _)| !self.runs[*node]).filter_map(|(node, draft)| {
            let digest = config_digest(&draft.type_name, &draft.config, draft.into.as_ref());
            let change = match self.header().nodes.iter().find(|recorded| recorded.id == draft.id) {
                Some(recorded) if recorded.digest == digest && !self.has_newer_file(node) => return None,
                Some(_) => "has changed",
                None => "is new",
            };
            Some(format!("`{}` {change}, but did not run", draft.id))
        })
    }
}

/// Returns the local files that decide what a node does. The digest of its config covers only their names.
fn setting_files(type_name: &str, config: &Map) -> Vec<String> {
    let paths: &[&str] = match type_name {
        // The program, and the script of an interpreter.
        "Program" => &["command.0", "command.1"],
        "Lookup" | "Rules" => &["table", "table.config.file_path", "table.config.connection_string"],
        "Forecast" => &["holidays"],
        "ModbusRead" | "ModbusWrite" => &["registers_file"],
        "S7Read" | "S7Write" => &["variables_file"],
        "ONNXModel" | "FaceDetector" => &["model_path", "labels_path"],
        "Python" => &["models"],
        "WebAssembly" => &["module"],
        _ => &["workflow_file"],
    };

    let config = Value::from(config.clone());
    let mut files = Vec::new();
    for setting in paths.iter().filter_map(|path| Path::parse(path).resolve(&config).ok()) {
        let entries = setting.as_list().unwrap_or(std::slice::from_ref(&setting));
        for text in entries.iter().filter_map(Value::as_str) {
            match sqlite_file(text) {
                Some(file) => files.extend([file.to_owned(), format!("{file}-wal")]),
                None => files.push(text.to_owned()),
            }
        }
    }
    files
}

fn sqlite_file(connection_string: &str) -> Option<&str> {
    let path = connection_string.strip_prefix("sqlite:")?;
    Some(path.strip_prefix("///").or_else(|| path.strip_prefix("//")).unwrap_or(path))
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    #[test]
    fn files_that_hold_settings_are_found_and_files_of_data_are_not() {
        let database =
            value!({"table": {"type": "SQLDatabase", "config": {"connection_string": "sqlite:///a.db"}}});
        for (type_name, config, expected) in [
            ("Rules", value!({"table": "rules.csv"}), &["rules.csv"][..]),
            ("Lookup", database, &["a.db", "a.db-wal"]),
            ("ModbusRead", value!({"registers_file": "meter.csv"}), &["meter.csv"]),
            ("Program", value!({"command": ["sh", "node.sh", "out.txt"]}), &["sh", "node.sh"]),
            ("CSVReader", value!({"file_path": "items.csv"}), &[]),
        ] {
            assert_eq!(setting_files(type_name, config.as_map().unwrap()), expected, "{type_name}");
        }
    }
}

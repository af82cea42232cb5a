//! Folds the nodes of sub-flows into one node each, for a diagram.

use std::collections::{HashMap, HashSet};

use super::{FILE, IS_INSTANCE, groups_of, prefixes_of};
use crate::{
    Map, Text,
    workflow::{Document, NodeDraft},
};

/// A document whose sub-flows are folded.
#[derive(Debug)]
pub struct Folded {
    /// It can be drawn, but not run.
    pub document: Document,
    /// The ids of the nodes that each folded node stands for, by its id.
    pub inside: HashMap<Text, Vec<Text>>,
}

/// Returns `document` with one node for each sub-flow and each instance whose id is not among `open`, or `None` if it
/// has no sub-flows.
///
/// Such a node has the type `Subflow` or `Instance`.
#[must_use]
pub fn fold(document: &Document, open: &[&str]) -> Option<Folded> {
    let groups = groups_of(document)?;
    let shown_id = |id: &Text| {
        let closed = prefixes_of(id).find(|prefix| groups.contains_key(prefix) && !open.contains(prefix));
        closed.map_or_else(|| id.clone(), Text::from)
    };

    let mut folded = Document { name: document.name.clone(), short_form: true, ..Document::default() };
    let mut inside: HashMap<Text, Vec<Text>> = HashMap::new();
    for node in &document.nodes {
        let id = shown_id(&node.id);
        if id == node.id {
            folded.nodes.push(node.clone());
            continue;
        }

        let members = inside.entry(id.clone()).or_default();
        members.push(node.id.clone());
        if let Some(group) = groups.get(&id).filter(|_| members.len() == 1) {
            let type_name = if group.get(IS_INSTANCE).is_some() { "Instance" } else { "Subflow" }.into();
            let config: Map = group.get(FILE).map(|file| (FILE.into(), file.clone())).into_iter().collect();
            folded.nodes.push(NodeDraft { id, type_name, config, ..NodeDraft::default() });
        }
    }

    let mut seen_lines = HashSet::new();
    for connection in &document.connections {
        let mut line = connection.renamed(shown_id(&connection.from), shown_id(&connection.to));
        let is_from_folded = line.from != connection.from;
        let is_to_folded = line.to != connection.to;
        if is_from_folded {
            line.output = Text::default();
        }
        if is_to_folded {
            line.input = Text::default();
        }

        let is_inside = is_from_folded && line.from == line.to;
        let ends = (line.from.clone(), line.output.clone(), line.to.clone(), line.input.clone());
        if !is_inside && seen_lines.insert(ends) {
            folded.connections.push(line);
        }
    }
    Some(Folded { document: folded, inside })
}

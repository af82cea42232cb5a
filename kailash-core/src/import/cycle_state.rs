//! Adds cycle connections for the state that an SDK node keeps between iterations.

use std::collections::{HashMap, HashSet};

use super::node_record;
use crate::{
    Text,
    workflow::{ConnectionDraft, CycleDraft, Document},
};

/// Connects the state output of each of `nodes` back to its input, within the cycle that contains the node.
pub(super) fn connect(document: &mut Document, nodes: &[(Text, &'static str)]) {
    let added: Vec<ConnectionDraft> =
        nodes.iter().filter_map(|(node, port)| state_connection(document, node, port)).collect();
    document.connections.extend(added);
}

fn state_connection(document: &Document, node: &Text, port: &str) -> Option<ConnectionDraft> {
    let closing = document.connections.iter().find(|connection| {
        connection.cycle.is_some()
            && is_reachable(document, &connection.to, node)
            && is_reachable(document, node, &connection.from)
    })?;
    let id = closing.cycle.as_ref().and_then(|cycle| cycle.id.clone());
    let id = id.unwrap_or_else(|| format!("{}->{}", closing.from, closing.to).into());
    Some(ConnectionDraft {
        from: node.clone(),
        output: port.into(),
        to: node.clone(),
        input: port.into(),
        cycle: Some(CycleDraft { id: Some(id), ..CycleDraft::default() }),
        extra: node_record::added_connection_extra(),
        ..ConnectionDraft::default()
    })
}

/// Whether `end` is reachable from `start` without following a connection that closes a cycle.
fn is_reachable(document: &Document, start: &Text, end: &Text) -> bool {
    let mut successors: HashMap<&Text, Vec<&Text>> = HashMap::new();
    for connection in document.connections.iter().filter(|connection| connection.cycle.is_none()) {
        successors.entry(&connection.from).or_default().push(&connection.to);
    }
    let mut seen: HashSet<&Text> = HashSet::new();
    let mut stack = vec![start];
    while let Some(node) = stack.pop() {
        if node == end {
            return true;
        }
        if seen.insert(node) {
            stack.extend(successors.get(node).into_iter().flatten().copied());
        }
    }
    false
}

//! Passes the context that SDK nodes share within a run over connections, so that it survives a crash.
//!
//! ```text
//! SDK   a ──> x ──> b      a and b read and change one map
//! here  a ──> x ──> b
//!       └─_context──┘
//! ```

use std::collections::{HashMap, HashSet};

use super::node_record;
use crate::{
    Text,
    workflow::{ConnectionDraft, Document},
};

/// Connects each node in `sharing` to its nearest upstream nodes that also share the context.
pub(super) fn connect(document: &mut Document, sharing: &HashSet<Text>) {
    if sharing.len() < 2 {
        return;
    }
    let mut predecessors: HashMap<&Text, Vec<&Text>> = HashMap::new();
    for connection in document.connections.iter().filter(|connection| connection.cycle.is_none()) {
        predecessors.entry(&connection.to).or_default().push(&connection.from);
    }
    let mut added = Vec::new();
    for node in document.nodes.iter().map(|node| &node.id).filter(|id| sharing.contains(*id)) {
        let mut seen: HashSet<&Text> = HashSet::new();
        let mut stack: Vec<&Text> = predecessors.get(node).cloned().unwrap_or_default();
        while let Some(upstream) = stack.pop() {
            if !seen.insert(upstream) {
                continue;
            }
            if sharing.contains(upstream) {
                added.push(context_connection(upstream, node));
            } else {
                stack.extend(predecessors.get(upstream).into_iter().flatten());
            }
        }
    }
    document.connections.extend(added);
}

fn context_connection(from: &Text, to: &Text) -> ConnectionDraft {
    ConnectionDraft {
        from: from.clone(),
        output: "_context".into(),
        to: to.clone(),
        input: format!("_context_{from}").into(),
        extra: node_record::added_connection_extra(),
        ..ConnectionDraft::default()
    }
}

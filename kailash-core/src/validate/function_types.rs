//! Uses the Rust types of two connected functions: a struct passes whole, and the items of lists should match.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use super::Issue;
use crate::{
    Kind, Registry,
    registry::AS_ITEM,
    workflow::{ConnectionField, Document, Edge, Node},
};

/// Sets `as_item` in the config of each function that receives its own struct over a connection that names no input.
///
/// The choice is written into the config, so that a journal and a worker get the same ports from the document.
pub(super) fn pass_structs_whole(document: &mut Arc<Document>, registry: &Registry) {
    for position in receivers_of_structs(document, registry) {
        Arc::make_mut(document).nodes[position].config.insert(AS_ITEM, true);
    }
}

fn receivers_of_structs(document: &Document, registry: &Registry) -> Vec<usize> {
    let takes_struct = |name: &str| registry.find(name).is_some_and(|found| found.has_item_form());
    let has_unnamed_input = document.connections.iter().any(|connection| connection.input.is_empty());
    if !has_unnamed_input || !document.nodes.iter().any(|node| takes_struct(&node.type_name)) {
        return Vec::new();
    }

    // A function with a field that something else sets cannot take the struct whole.
    let mut has_set_field: HashSet<&str> = HashSet::new();
    for connection in &document.connections {
        if !connection.input.is_empty() && connection.field != ConnectionField::After {
            has_set_field.insert(&connection.to);
        }
    }
    for (node, _) in document.inputs.iter().flatten().flat_map(|input| &input.to) {
        has_set_field.insert(node);
    }

    let positions: HashMap<&str, usize> =
        document.nodes.iter().map(|node| node.id.as_str()).zip(0..).collect();
    let type_of = |id: &str| registry.find(&document.nodes[*positions.get(id)?].type_name);
    let mut receivers = Vec::new();
    for connection in document.connections.iter().filter(|connection| connection.input.is_empty()) {
        let (Some(source), Some(target)) = (type_of(&connection.from), type_of(&connection.to)) else {
            continue;
        };
        let position = positions[connection.to.as_str()];
        let is_free =
            document.nodes[position].config.is_empty() && !has_set_field.contains(connection.to.as_str());
        if is_free && target.has_item_form() && target.takes_fields_of(source) {
            receivers.push(position);
        }
    }
    receivers
}

/// Returns an issue if `edge` leads from a function that returns a list to one that takes a list of something else.
pub(super) fn check_list_items(source: &Node, target: &Node, edge: &Edge) -> Option<Issue> {
    let actual = source.registered.result_items();
    let expected = target.registered.input_items(&target.inputs[edge.input]);
    // A number without a fraction is an integer, which only the run can tell.
    let may_fit = expected.accepts_kind(actual) || actual.accepts_kind(expected);
    // Calls for each item add a level of lists or take one away.
    let is_nested = actual == Kind::List || expected == Kind::List;
    if may_fit || is_nested || edge.path.is_some() || edge.stream.is_some() {
        return None;
    }

    let message =
        format!("`{}` returns a list of {actual}, but `{}` takes a list of {expected}", source.id, target.id);
    let hint = "give both functions the same type, or convert the items in a function between them";
    // Text that holds a number or a boolean is read as one, so such a workflow can succeed.
    let is_readable = actual != Kind::Map && matches!(expected, Kind::Int | Kind::Number | Kind::Bool);
    let issue = if is_readable {
        Issue::warning("connection.kind", message)
    } else {
        Issue::error("connection.kind", message)
    };
    Some(issue.hint(hint))
}

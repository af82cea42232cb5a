//! The translation of a whole document.

use std::collections::{HashMap, HashSet};

use super::{
    SdkConfig, SdkNode, cycle_state, inputs,
    node_record::{self, RECORD},
    sdk_config::Found,
    shared_context,
};
use crate::{
    Map, RegisteredType, Registry, Text, Value,
    validate::Issue,
    workflow::{ConnectionDraft, Dialect, Document, NodeDraft},
};

/// Keys that every node of the SDK may carry and that only describe it, unless its type has a parameter of this name.
const DESCRIPTION: [&str; 5] = ["name", "description", "version", "author", "tags"];

/// Translates `document` into Kailash's own terms, in place, and returns what cannot be translated. A document in
/// Kailash's own form stays as it is. A key that has no counterpart stays in its config.
pub fn translate(document: &mut Document, registry: &Registry) -> Vec<Issue> {
    if document.dialect == Dialect::Own {
        return Vec::new();
    }
    document.dialect = Dialect::Own;
    // The SDK's type names end in `Node`. A document with our names was not written for the SDK's runtime.
    let sequential = document.nodes.iter().filter(|node| node.type_name.ends_with("Node")).count() > 1;
    document.extra.insert(RECORD, node_record::of_document(sequential));
    let mut connected = ends(&document.connections);
    let mut sdk_nodes: HashMap<Text, SdkNode> = HashMap::new();
    for node in &document.nodes {
        // An unknown type is reported by the validation.
        if let Ok(registered) = registry.get(&node.type_name) {
            sdk_nodes.entry(node.type_name.clone()).or_insert_with(|| registered.sdk_node(&node.type_name));
        }
    }
    let (mut issues, mut types, mut sharing) = (Vec::new(), inputs::Types::new(), HashSet::new());
    let mut stateful = Vec::new();
    for index in 0..document.nodes.len() {
        let node = &mut document.nodes[index];
        let Some(sdk) = sdk_nodes.get(&node.type_name) else { continue };
        let ends = connected.remove(&node.id).unwrap_or_default();
        let found = translate_node(node, sdk, registry, &ends);
        if let Some(port) = found.state {
            stateful.push((node.id.clone(), port));
        }
        if found.shares_context {
            sharing.insert(node.id.clone());
        }
        if let Ok(registered) = registry.get(&node.type_name) {
            types.insert(node.id.clone(), (sdk, &**registered));
        }
        if !found.issues.is_empty() {
            let (id, place) = (document.nodes[index].id.clone(), document.node_place(index));
            issues.extend(found.issues.into_iter().map(|issue| issue.in_node(&id, &place)));
        }
    }
    inputs::translate(document, &types);
    shared_context::connect(document, &sharing);
    cycle_state::connect(document, &stateful);
    issues
}

/// The outputs (`true`) and inputs that connections name, by node.
fn ends(connections: &[ConnectionDraft]) -> HashMap<Text, Vec<(bool, Text)>> {
    let mut ends: HashMap<Text, Vec<(bool, Text)>> = HashMap::new();
    for connection in connections {
        ends.entry(connection.from.clone()).or_default().push((true, connection.output.clone()));
        ends.entry(connection.to.clone()).or_default().push((false, connection.input.clone()));
    }
    ends
}

fn translate_node(
    node: &mut NodeDraft,
    sdk: &SdkNode,
    registry: &Registry,
    connected: &[(bool, Text)],
) -> Found {
    let (before, type_name) = (node.config.clone(), node.type_name.clone());
    if let Ok(registered) = registry.get(&type_name) {
        unwrap_config(&mut node.config, registered);
        node.config.retain(|key, _| {
            !key.starts_with('_') && (!DESCRIPTION.contains(&key.as_str()) || registered.has_parameter(key))
        });
    }
    let mut config = SdkConfig::new(&type_name, &mut node.config, registry, connected);
    sdk.apply(&mut config);
    let found = config.found;
    for issue in found.issues.iter().filter(|issue| issue.is_error()) {
        let key = issue.place.as_deref().and_then(|place| place.strip_prefix("config."));
        if let Some((key, value)) = key.and_then(|key| Some((key, before.get(key)?))) {
            node.config.insert(key, value.clone());
        }
    }
    if let Some(new) = &found.type_name {
        node.type_name = new.clone();
    }
    let types = found.type_name.clone().map(|ours| (ours, type_name));
    if let Some(record) = node_record::of_node(&before, &node.config, types) {
        node.extra.insert(RECORD, record);
    }
    found
}

/// Older exports put the parameters of a node under `config` inside its config.
fn unwrap_config(config: &mut Map, registered: &RegisteredType) {
    if registered.has_parameter("config") || !matches!(config.get("config"), Some(Value::Map(_))) {
        return;
    }
    let inner = config.remove("config").and_then(|inner| inner.into_map().ok()).unwrap_or_default();
    for (key, value) in inner {
        if config.get(&key).is_none_or(Value::is_null) {
            config.insert(key, value);
        }
    }
}

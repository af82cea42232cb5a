//! Translates a whole SDK document into the native dialect.

use std::collections::{HashMap, HashSet};

use super::{
    SdkConfig, SdkNode, cycle_state, inputs,
    node_record::{self, SDK_RECORD},
    sdk_config::NodeTranslation,
    shared_context,
};
use crate::{
    Map, RegisteredType, Registry, Text, Value,
    validate::{Issue, Severity},
    workflow::{ConnectionDraft, Dialect, Document, NodeDraft},
};

/// Descriptive keys that any SDK node may have. They are dropped unless the type has a parameter of the same name.
const DESCRIPTIVE_KEYS: [&str; 5] = ["name", "description", "version", "author", "tags"];

/// Translates `document` into the native dialect in place, and returns the issues for what cannot be translated. A
/// native document is unchanged. A key of the SDK that has no counterpart stays in its config.
pub fn translate(document: &mut Document, registry: &Registry) -> Vec<Issue> {
    if document.dialect == Dialect::Own {
        return Vec::new();
    }
    document.dialect = Dialect::Own;
    // The SDK's type names end in `Node`. A document with native names was not written for the SDK's runtime.
    let sequential = document.nodes.iter().filter(|node| node.type_name.ends_with("Node")).count() > 1;
    document.extra.insert(SDK_RECORD, node_record::for_document(sequential));
    let mut connected = connected_ports(&document.connections);
    let mut sdk_nodes: HashMap<Text, SdkNode> = HashMap::new();
    for node in &document.nodes {
        // Validation reports unknown types.
        if let Ok(registered) = registry.get(&node.type_name) {
            sdk_nodes.entry(node.type_name.clone()).or_insert_with(|| registered.sdk_node(&node.type_name));
        }
    }
    let mut issues = Vec::new();
    let mut types = inputs::NodeTypesById::new();
    let mut sharing = HashSet::new();
    let mut stateful = Vec::new();
    for index in 0..document.nodes.len() {
        let node = &mut document.nodes[index];
        let Some(sdk) = sdk_nodes.get(&node.type_name) else { continue };
        let ports = connected.remove(&node.id).unwrap_or_default();
        let result = translate_node(node, sdk, registry, &ports);
        if let Some(port) = result.state {
            stateful.push((node.id.clone(), port));
        }
        if result.shares_context {
            sharing.insert(node.id.clone());
        }
        if let Ok(registered) = registry.get(&node.type_name) {
            types.insert(node.id.clone(), (sdk, &**registered));
        }
        if !result.issues.is_empty() {
            let id = document.nodes[index].id.clone();
            let location = document.node_place(index);
            issues.extend(result.issues.into_iter().map(|issue| issue.in_node(&id, &location)));
        }
    }
    inputs::translate(document, &types);
    shared_context::connect(document, &sharing);
    cycle_state::connect(document, &stateful);
    issues
}

/// Returns the connected outputs (`true`) and inputs (`false`), by node.
fn connected_ports(connections: &[ConnectionDraft]) -> HashMap<Text, Vec<(bool, Text)>> {
    let mut ports: HashMap<Text, Vec<(bool, Text)>> = HashMap::new();
    for connection in connections {
        ports.entry(connection.from.clone()).or_default().push((true, connection.output.clone()));
        ports.entry(connection.to.clone()).or_default().push((false, connection.input.clone()));
    }
    ports
}

fn translate_node(
    node: &mut NodeDraft,
    sdk: &SdkNode,
    registry: &Registry,
    connected: &[(bool, Text)],
) -> NodeTranslation {
    let before = node.config.clone();
    let type_name = node.type_name.clone();
    if let Ok(registered) = registry.get(&type_name) {
        unwrap_config(&mut node.config, registered);
        node.config.retain(|key, _| {
            !key.starts_with('_')
                && (!DESCRIPTIVE_KEYS.contains(&key.as_str()) || registered.has_parameter(key))
        });
    }
    let mut config = SdkConfig::new(&type_name, &mut node.config, registry, connected);
    sdk.apply(&mut config);
    let mut result = config.result;
    for issue in result.issues.iter().filter(|issue| issue.is_error()) {
        let key = issue.place.as_deref().and_then(|location| location.strip_prefix("config."));
        if let Some((key, value)) = key.and_then(|key| Some((key, before.get(key)?))) {
            node.config.insert(key, value.clone());
        }
    }
    if let Some(new_type) = &result.type_name {
        node.type_name = new_type.clone();
    }
    if let Ok(registered) = registry.get(&node.type_name) {
        drop_unknown_keys(&mut node.config, registered, sdk, &mut result.issues);
    }
    let types = result.type_name.clone().map(|native_name| (native_name, type_name));
    if let Some(record) = node_record::for_node(&before, &node.config, types) {
        node.extra.insert(SDK_RECORD, record);
    }
    result
}

/// Removes the keys that the SDK ignores, each with a warning. A key that `issues` already rejects stays.
fn drop_unknown_keys(config: &mut Map, registered: &RegisteredType, sdk: &SdkNode, issues: &mut Vec<Issue>) {
    let rejected: Vec<_> =
        issues.iter().filter(|issue| issue.is_error()).map(|issue| issue.place.clone()).collect();
    config.retain(|key, value| match registered.unknown_key_issue(key, value) {
        Some(issue) if !sdk.is_unsupported(key) && !rejected.contains(&issue.place) => {
            let message = format!("{}, so the key is ignored", issue.message);
            issues.push(Issue { severity: Severity::Warning, message, ..issue });
            false
        }
        _ => true,
    });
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

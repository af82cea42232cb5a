//! Reads and writes nodes in any dialect.

use std::borrow::Cow;

use serde::{Serialize, de::DeserializeOwned};

use super::{
    dialects::DialectSpec,
    endpoints::NodeIds,
    extra::{self, HIDDEN_CONFIG, LevelWriter, PreservedFields},
    issue_collector::{DocumentLocation, IssueCollector},
    raw::{RawEntry, RawSection},
    redaction, signature, sources, typed, vars,
};
use crate::{
    Error, Map, Result, Text, Value,
    import::{restore_sdk_config, sdk_type},
    to_value,
    workflow::{ConnectionDraft, Document, NodeDraft},
};

/// The mark of a builder node whose config is called `parameters`.
const PARAMETERS: &str = "parameters";

/// Reads all nodes. Returns the connections that they name.
pub(super) fn read(
    nodes: RawSection,
    spec: &DialectSpec,
    document: &mut Document,
    issues: &mut IssueCollector,
) -> Vec<ConnectionDraft> {
    document.nodes.reserve_exact(nodes.len());
    let mut short_fields = Vec::new();
    let mut read =
        |at: DocumentLocation<'_>, key: Option<&Text>, node| match read_node(node, at, key, spec, issues) {
            Ok(Some((node, fields))) => {
                short_fields.extend((!fields.is_empty()).then_some((document.nodes.len(), fields)));
                document.nodes.push(node);
            }
            Ok(None) => {}
            Err(error) => issues.push(at, "", crate::validate::Issue::from_error(&error)),
        };
    match nodes {
        RawSection::Map(nodes) => {
            for (id, node) in nodes {
                read(DocumentLocation::Node(&id), Some(&id), node);
            }
        }
        RawSection::List(nodes) => {
            for (index, node) in nodes.into_iter().enumerate() {
                read(DocumentLocation::NodeIndex(index), None, node);
            }
            document.nodes_as_list = true;
        }
        RawSection::Other(other) => {
            issues.wrong_shape(DocumentLocation::Top, "nodes", "a map by id or a list", &other);
        }
    }
    read_short_fields(short_fields, document, issues)
}

/// Reads the fields that only the short form has, by the index of their node. They may name any other node.
fn read_short_fields(
    mut fields: Vec<(usize, Map)>,
    document: &mut Document,
    issues: &mut IssueCollector,
) -> Vec<ConnectionDraft> {
    let ids = NodeIds::new(&document.nodes);
    let mut connections = Vec::new();
    let mut answers = Vec::new();
    for (index, fields) in &mut fields {
        let id = &document.nodes[*index].id;
        let at = if document.nodes_as_list {
            DocumentLocation::NodeIndex(*index)
        } else {
            DocumentLocation::Node(id)
        };
        if !document.short_form {
            fields.keys().for_each(|field| signature::reject_short_field(at, field, issues));
            continue;
        }
        answers.extend(fields.remove("into").map(|into| (*index, typed::text(into, at, "into", issues))));
        connections.extend(sources::read(id, std::mem::take(fields), &ids, at, issues));
    }
    answers.into_iter().for_each(|(index, into)| document.nodes[index].into = into);
    connections
}

/// Reads a node, and returns it with its fields of the short form. `key` is its id if the nodes are a map.
fn read_node(
    node: RawEntry,
    at: DocumentLocation<'_>,
    key: Option<&Text>,
    spec: &DialectSpec,
    issues: &mut IssueCollector,
) -> Result<Option<(NodeDraft, Map)>> {
    let fields = match node {
        RawEntry::Fields(fields) => fields,
        RawEntry::Other(other) => {
            issues.wrong_shape(at, "", "a map", &other);
            return Ok(None);
        }
    };
    let mut draft = NodeDraft { id: key.cloned().unwrap_or_default(), ..NodeDraft::default() };
    let mut preserved = PreservedFields::default();
    let mut id = None;
    let mut type_name = None;
    let mut config = None;
    let mut parameters = None;
    let mut short_fields = Map::new();
    let mut extra = None;
    for (field, value) in fields {
        match &*field {
            name if name == spec.id_field => id = Some(value),
            name if name == spec.type_field => type_name = Some(value),
            "config" => config = Some(value),
            PARAMETERS if spec.is_builder() => parameters = Some(value),
            "retry" => draft.options.retry = read_policy("retry", value, at, &mut preserved, issues),
            "breaker" => draft.options.breaker = read_policy("breaker", value, at, &mut preserved, issues),
            "flow" => draft.options.flow = read_policy("flow", value, at, &mut preserved, issues),
            "timeout_ms" if value.is_null() => preserved.record(field, value),
            "timeout_ms" => draft.options.timeout_ms = typed::unsigned(&value, at, "timeout_ms", issues),
            "queue" | "capability" | "priority" if value.is_null() => {
                preserved.record(field, value);
            }
            "queue" => draft.options.queue = read_string(value, at, "queue", issues),
            "capability" => draft.options.capability = read_string(value, at, "capability", issues),
            "priority" if value.as_str().is_some() => {
                draft.options.priority = typed::deserialize(&value, at, "priority", issues);
            }
            "priority" => issues.wrong_shape(at, "priority", "text", &value),
            "position" if spec.strict => {
                if !value.is_null() && !typed::is_position(&value) {
                    issues.wrong_shape(at, "position", "a list of two numbers", &value);
                }
                preserved.record(field, value);
            }
            vars::VARS if spec.strict => {
                if vars::decode_scopes(&value).is_none() {
                    issues.wrong_shape(at, vars::VARS, "a list of maps that declare vars", &value);
                }
                preserved.record(field, value);
            }
            "extra" if spec.strict => extra = Some(value),
            name if spec.strict && sources::NODE_FIELDS.contains(&name) => {
                short_fields.insert(field, value);
            }
            _ => preserved.add_unknown((field, value), at, spec, spec.node_fields, issues),
        }
    }
    read_id(&mut draft, id, key, spec, at, &mut preserved, issues);
    match type_name {
        Some(value) => draft.type_name = typed::text(value, at, spec.type_field, issues).unwrap_or_default(),
        None => issues.missing_field(at, spec.type_field),
    }
    draft.config = read_config(config, parameters, spec, at, &mut preserved, issues);
    if spec.is_export() {
        extract_hidden_config(&mut draft, &mut preserved);
    }
    redaction::check(&draft.config, at, issues);
    let names = preserved.add_extra(extra, at, Some(&draft.id), spec.node_fields, issues);
    draft.extra = preserved.into_extra();
    if !names.is_empty() {
        extra::check_misplaced(&names, write_node(&draft, None, key.is_none(), spec), at, issues)?;
    }
    Ok(Some((draft, short_fields)))
}

/// Reads a string option of a node, such as its queue or capability.
fn read_string(
    value: Value,
    at: DocumentLocation<'_>,
    field: &str,
    issues: &mut IssueCollector,
) -> Option<String> {
    typed::text(value, at, field, issues).map(|name| name.to_string())
}

fn read_id(
    draft: &mut NodeDraft,
    value: Option<Value>,
    key: Option<&Text>,
    spec: &DialectSpec,
    at: DocumentLocation<'_>,
    preserved: &mut PreservedFields,
    issues: &mut IssueCollector,
) {
    match (value, key) {
        (None, None) => issues.missing_field(at, spec.id_field),
        (None, Some(_)) if spec.id_in_map => preserved.mark(&format!("-{}", spec.id_field)),
        (None, Some(_)) => {}
        (Some(id), None) => draft.id = typed::text(id, at, spec.id_field, issues).unwrap_or_default(),
        (Some(Value::Null), Some(_)) => preserved.record(spec.id_field, Value::Null),
        (Some(id), Some(key)) => match id.as_str() {
            Some(text) if text == key.as_str() && spec.id_in_map => {}
            Some(text) if text == key.as_str() => preserved.record(spec.id_field, id),
            _ => {
                let actual = id.as_str().map_or_else(|| id.kind().to_string(), |id| format!("`{id}`"));
                let message = format!("`{}` is {actual}, but the key of the node is `{key}`", spec.id_field);
                issues.add(at, spec.id_field, "node.id.mismatch", message);
            }
        },
    }
}

fn read_config(
    config: Option<Value>,
    parameters: Option<Value>,
    spec: &DialectSpec,
    at: DocumentLocation<'_>,
    preserved: &mut PreservedFields,
    issues: &mut IssueCollector,
) -> Map {
    let is_set = |value: &Option<Value>| value.as_ref().is_some_and(|value| !value.is_null());
    if is_set(&config) && is_set(&parameters) {
        issues.add(at, PARAMETERS, "document.field.twice", "set either `config` or `parameters`, not both");
    }
    let use_parameters = is_set(&parameters) || (config.is_none() && parameters.is_some());
    let (field, chosen, other, other_field) = if use_parameters {
        preserved.mark(PARAMETERS);
        (PARAMETERS, parameters, config, "config")
    } else {
        ("config", config, parameters, PARAMETERS)
    };
    if let Some(other) = other {
        preserved.record(other_field, other);
    }
    match chosen {
        None => {
            if spec.writes_defaults {
                preserved.mark("-config");
            }
            Map::new()
        }
        Some(value) => {
            if value.is_null() || (typed::is_empty(&value) && !spec.writes_defaults) {
                preserved.record(field, value.clone());
            }
            typed::map(value, at, field, issues)
        }
    }
}

/// Moves the entries that an export adds out of the config.
fn extract_hidden_config(draft: &mut NodeDraft, preserved: &mut PreservedFields) {
    if !draft.config.iter().any(|(name, value)| extra::is_hidden(name, value, &draft.id)) {
        return;
    }
    let mut hidden = Map::new();
    draft.config.retain(|name, value| {
        let is_hidden = extra::is_hidden(name, value, &draft.id);
        if is_hidden {
            hidden.insert(name.clone(), std::mem::take(value));
        }
        !is_hidden
    });
    preserved.record(HIDDEN_CONFIG, hidden.into());
}

/// Reads a policy; null means no policy.
fn read_policy<T: DeserializeOwned + Serialize>(
    field: &'static str,
    value: Value,
    at: DocumentLocation<'_>,
    preserved: &mut PreservedFields,
    issues: &mut IssueCollector,
) -> Option<T> {
    let policy = if value.is_null() { None } else { Some(typed::deserialize(&value, at, field, issues)?) };
    if encode_policy(policy.as_ref()).ok().flatten().as_ref() != Some(&value) {
        preserved.record(field, value);
    }
    policy
}

fn encode_policy<T: Serialize>(policy: Option<&T>) -> Result<Option<Value>> {
    policy.map(to_value).transpose()
}

/// Writes all nodes.
pub(super) fn write(document: &Document, spec: &DialectSpec) -> Result<Value> {
    let as_list = document.nodes_as_list && !spec.is_export();
    let sources = sources::write(document)?;
    let write = |node: &NodeDraft| {
        write_node(node, sources.get(&node.id), as_list, spec)
            .map_err(|error| error.at(format!("nodes.{}", node.id)))
    };
    if as_list {
        return document.nodes.iter().map(write).collect::<Result<Vec<_>>>().map(Value::list);
    }
    let mut nodes = Map::with_capacity(document.nodes.len());
    for node in &document.nodes {
        if nodes.insert(node.id.clone(), write(node)?).is_some() {
            let message =
                format!("two nodes have the id `{}`, so they cannot be written as a map by id", node.id);
            return Err(Error::invalid("node.id.duplicate", message));
        }
    }
    extra::untagged_map(nodes)
}

fn write_node(node: &NodeDraft, sources: Option<&Map>, as_list: bool, spec: &DialectSpec) -> Result<Value> {
    let mut out = LevelWriter::new(&node.extra);
    if as_list {
        out.insert(spec.id_field, node.id.clone());
    } else {
        let canonical = spec.id_in_map.then(|| node.id.clone().into());
        out.field(spec.id_field, canonical, true, |original| {
            original.is_null() || original.as_str() == Some(&node.id)
        });
    }
    let type_name = if spec.strict { node.type_name.clone() } else { sdk_type(node) };
    out.insert(spec.type_field, type_name);
    out.map.extend(sources.cloned().unwrap_or_default());
    write_config(&mut out, node, spec)?;
    if let Some(into) = &node.into {
        out.insert("into", into.clone());
    }
    let options = &node.options;
    let is_equivalent =
        |original: &Value| typed::decode(original).is_some_and(|retry| retry == options.retry);
    out.field("retry", encode_policy(options.retry.as_ref())?, false, is_equivalent);
    let is_equivalent =
        |original: &Value| typed::decode(original).is_some_and(|breaker| breaker == options.breaker);
    out.field("breaker", encode_policy(options.breaker.as_ref())?, false, is_equivalent);
    let is_unset = options.timeout_ms.is_none();
    out.field("timeout_ms", options.timeout_ms.map(Value::from), false, |original| {
        is_unset && original.is_null()
    });
    for (field, name) in [("queue", &options.queue), ("capability", &options.capability)] {
        let is_unset = name.is_none();
        out.field(field, name.clone().map(Value::from), false, |original| is_unset && original.is_null());
    }
    let priority_value = options.priority.map(|priority| priority.as_str().into());
    let is_unset = options.priority.is_none();
    out.field("priority", priority_value, false, |original| is_unset && original.is_null());
    let is_equivalent = |original: &Value| typed::decode(original).is_some_and(|flow| flow == options.flow);
    out.field("flow", encode_policy(options.flow.as_ref())?, false, is_equivalent);
    if spec.strict {
        out.preserved_field("position", typed::is_position);
        out.preserved_field(vars::VARS, |scopes| vars::decode_scopes(scopes).is_some());
    }
    let mut written = out.finish(spec, spec.node_fields)?;
    if spec.is_builder() && !as_list && written.get("node_type").is_some() {
        // A node with `node_type` in a map would make the document look like an export.
        let mut fields = written.into_map().unwrap_or_default();
        fields.remove("node_type");
        written = fields.into();
    }
    Ok(written)
}

fn write_config(out: &mut LevelWriter<'_>, node: &NodeDraft, spec: &DialectSpec) -> Result<()> {
    let hidden = node.extra.get(HIDDEN_CONFIG).and_then(Value::as_map).filter(|_| spec.is_export());
    let config = if spec.strict { Cow::Borrowed(&node.config) } else { restore_sdk_config(node) };
    let config = match hidden {
        None => config.into_owned(),
        Some(hidden) => {
            let entries = hidden.iter().chain(config.as_ref());
            entries.map(|(name, value)| (name.clone(), value.clone())).collect()
        }
    };
    let empty = config.is_empty();
    let renamed = spec.is_builder() && out.has_mark(|mark| mark == PARAMETERS);
    let (field, other) = if renamed { (PARAMETERS, "config") } else { ("config", PARAMETERS) };
    let canonical = if spec.writes_defaults || !empty { Some(extra::untagged_map(config)?) } else { None };
    out.field(field, canonical, empty, |original| empty && typed::is_empty(original));
    if spec.is_builder() {
        out.field(other, None, true, Value::is_null);
    }
    Ok(())
}

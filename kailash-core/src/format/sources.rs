//! Reads and writes the connections that a node of format 2.0 names itself.
//!
//! ```text
//! from: read                          one source, with or without its output: read.data.rows
//! from: [hall, cellar]                several sources for one input
//! from: { left: a, right: [b, c] }    sources by input
//! stream: realtime                    the kind of these links
//! after: [create]                     nodes that must end first
//! ```

use std::collections::HashMap;

use super::{
    connections::{decode_stream, encode_stream},
    endpoints::{NodeIds, split_source},
    issue_collector::{DocumentLocation, IssueCollector},
};
use crate::{
    Error, Map, Result, Text, Value,
    workflow::{AFTER, ConnectionDraft, ConnectionField, Document},
};

/// The fields of a node that format 2.0 adds.
pub(super) const NODE_FIELDS: [&str; 4] = ["from", AFTER, "stream", "into"];

/// Takes `from`, `stream` and `after` from the `fields` of the node `to`, and returns its connections.
pub(super) fn read(
    to: &Text,
    mut fields: Map,
    ids: &NodeIds<'_>,
    at: DocumentLocation<'_>,
    issues: &mut IssueCollector,
) -> Vec<ConnectionDraft> {
    let mut sources = Vec::new();
    if let Some(from) = fields.remove("from")
        && collect(&from, None, &mut sources).is_none()
    {
        issues.wrong_shape(at, "from", "a node, a list of nodes, or a map of them by input", &from);
    }
    let stream = fields.remove("stream").and_then(|stream| {
        let link = decode_stream(&stream);
        if link.is_none() || sources.is_empty() {
            issues.wrong_shape(at, "stream", "true, a quality of service or a map, beside `from`", &stream);
        }
        link.flatten()
    });
    let connection = |source: &str, input: Text, field| {
        let (from, output) = split_source(source, ids);
        ConnectionDraft { from, output, to: to.clone(), input, field, ..ConnectionDraft::default() }
    };
    let mut connections: Vec<_> = sources
        .drain(..)
        .map(|(source, input)| ConnectionDraft {
            stream,
            ..connection(&source, input, ConnectionField::From)
        })
        .collect();
    if let Some(after) = fields.remove(AFTER)
        && collect(&after, Some(&AFTER.into()), &mut sources).is_none()
    {
        issues.wrong_shape(at, AFTER, "a node or a list of nodes", &after);
    }
    connections.extend(
        sources.into_iter().map(|(source, input)| connection(&source, input, ConnectionField::After)),
    );
    connections
}

/// Adds each source in `value` to `sources`, with its input. Returns `None` for any other shape.
fn collect(value: &Value, input: Option<&Text>, sources: &mut Vec<(Text, Text)>) -> Option<()> {
    match value {
        Value::Str(source) => sources.push((source.clone(), input.cloned().unwrap_or_default())),
        Value::List(items) => items.iter().try_for_each(|item| collect(item, input, sources))?,
        Value::Map(by_input) if input.is_none() => {
            by_input.iter().try_for_each(|(input, value)| collect(value, Some(input), sources))?;
        }
        _ => return None,
    }
    Some(())
}

/// Returns the fields `from`, `stream` and `after` of each node that has any, by id.
///
/// # Errors
/// Code `document.format` if the links in one `from` differ.
pub(super) fn write(document: &Document) -> Result<HashMap<&Text, Map>> {
    let mut by_node: HashMap<&Text, Vec<&ConnectionDraft>> = HashMap::new();
    for connection in document.connections.iter().filter(|connection| connection.is_in_node()) {
        by_node.entry(&connection.to).or_default().push(connection);
    }
    by_node.into_iter().map(|(id, connections)| Ok((id, write_node(&connections)?))).collect()
}

fn write_node(connections: &[&ConnectionDraft]) -> Result<Map> {
    let (from, after): (Vec<&ConnectionDraft>, Vec<_>) =
        connections.iter().partition(|connection| connection.field == ConnectionField::From);
    let mut fields = Map::new();
    if let Some(first) = from.first() {
        if from.iter().any(|connection| connection.stream != first.stream || connection.cycle.is_some()) {
            let message =
                format!("the connections in `from` of `{}` differ in their link, or close a cycle", first.to);
            return Err(
                Error::invalid("document.format", message).with_hint("move one of them to `connections`")
            );
        }
        fields.insert("from", write_from(&from));
        fields.extend(first.stream.map(|link| ("stream".into(), encode_stream(link))));
    }
    if !after.is_empty() {
        fields.insert(
            AFTER,
            one_or_list(after.iter().map(|connection| connection.from.clone().into()).collect()),
        );
    }
    Ok(fields)
}

fn write_from(connections: &[&ConnectionDraft]) -> Value {
    let source = |connection: &ConnectionDraft| match connection.output.as_str() {
        "" => Value::from(connection.from.clone()),
        output => format!("{}.{output}", connection.from).into(),
    };
    // Only neighbours are grouped, because a run joins the sources of an input in their order.
    let mut parts: Vec<Value> = Vec::new();
    for group in connections.chunk_by(|a, b| a.input.is_empty() == b.input.is_empty()) {
        let mut by_input = Map::new();
        for same in group.chunk_by(|a, b| a.input == b.input) {
            let sources = same.iter().map(|connection| source(connection));
            let input = &same[0].input;
            if input.is_empty() {
                parts.extend(sources);
                continue;
            }
            if by_input.contains_key(input) {
                parts.push(std::mem::take(&mut by_input).into());
            }
            by_input.insert(input.clone(), one_or_list(sources.collect()));
        }
        parts.extend((!by_input.is_empty()).then(|| by_input.into()));
    }
    one_or_list(parts)
}

fn one_or_list(mut values: Vec<Value>) -> Value {
    if values.len() == 1 { values.remove(0) } else { Value::list(values) }
}

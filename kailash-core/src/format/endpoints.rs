//! Reads and writes connection endpoints (a node and one of its outputs or inputs) in each dialect.
//!
//! ```text
//! native   from: read.data.rows     or {node: id.with.dots, output: data.rows}
//! export   source_node: read, source_output: data.rows
//! builder  from_node: read, from_output: data.rows
//!          from: read.data.rows     or just `read` for its output `result`; `to` alone means `input`
//! ```

use std::{cell::OnceCell, collections::HashSet};

use super::{
    dialects::DialectSpec,
    extra::{LevelWriter, PreservedFields},
    issue_collector::{DocumentLocation, IssueCollector},
    typed,
};
use crate::{Map, Text, Value, validate::MAX_ID_BYTES, workflow::NodeDraft};

/// An endpoint: a node and a port.
pub(super) type Endpoint = (Text, Text);

/// The source or the target of a connection.
#[derive(Clone, Copy, Debug)]
pub(super) enum EndpointSide {
    From,
    To,
}

impl EndpointSide {
    /// The name of the field that holds the whole endpoint.
    pub(super) fn field(self) -> &'static str {
        match self {
            Self::From => "from",
            Self::To => "to",
        }
    }

    /// The names of the fields that hold the node and the port.
    fn fields(self, spec: &DialectSpec) -> (&'static str, &'static str) {
        match self {
            Self::From => (spec.endpoint_fields[0], spec.endpoint_fields[1]),
            Self::To => (spec.endpoint_fields[2], spec.endpoint_fields[3]),
        }
    }

    /// The key of the port in the native dialect, and the default port in the builder dialect.
    fn port(self) -> (&'static str, &'static str) {
        match self {
            Self::From => ("output", "result"),
            Self::To => ("input", "input"),
        }
    }
}

/// The ids of a document's nodes, indexed on first use.
pub(super) struct NodeIds<'d> {
    nodes: &'d [NodeDraft],
    set: OnceCell<HashSet<&'d str>>,
}

impl<'d> NodeIds<'d> {
    pub(super) fn new(nodes: &'d [NodeDraft]) -> Self {
        Self { nodes, set: OnceCell::new() }
    }

    fn contains(&self, id: &str) -> bool {
        self.set.get_or_init(|| self.nodes.iter().map(|node| node.id.as_str()).collect()).contains(id)
    }
}

/// Parses a builder endpoint: a node alone, or a node and a port. The longest matching id is the node.
fn parse_shorthand(endpoint: &str, side: EndpointSide, ids: &NodeIds<'_>) -> Endpoint {
    if !endpoint.contains('.') || ids.contains(endpoint) {
        return (endpoint.into(), side.port().1.into());
    }
    split_source(endpoint, ids)
}

/// Splits a node from its port, which is empty if there is none. The longest matching id is the node.
pub(super) fn split_source(endpoint: &str, ids: &NodeIds<'_>) -> Endpoint {
    if !endpoint.contains('.') || ids.contains(endpoint) {
        return (endpoint.into(), Text::default());
    }
    // No id is longer than `MAX_ID`, which bounds the number of lookups per endpoint.
    let mut dots = endpoint.rmatch_indices('.').map(|(dot, _)| dot).filter(|dot| *dot <= MAX_ID_BYTES);
    let dot = dots
        .find(|dot| ids.contains(&endpoint[..*dot]))
        .or_else(|| endpoint.find('.'))
        .unwrap_or(endpoint.len());
    (endpoint[..dot].into(), endpoint[dot + 1..].into())
}

/// Parses a native endpoint. A port that equals `previous_port` shares its allocation.
fn parse_native(endpoint: &Value, side: EndpointSide, previous_port: &Text) -> Option<Endpoint> {
    let intern =
        |port: &str| if port == previous_port.as_str() { previous_port.clone() } else { port.into() };
    match endpoint {
        Value::Str(text) => text.split_once('.').map(|(node, port)| (node.into(), intern(port))),
        Value::Map(parts) if parts.len() == 2 => match (parts.get("node"), parts.get(side.port().0)) {
            (Some(Value::Str(node)), Some(Value::Str(port))) => Some((node.clone(), port.clone())),
            _ => None,
        },
        _ => None,
    }
}

/// Whether `endpoint`, a port of `node`, has the form that [`canonical_native`] returns.
fn is_canonical(endpoint: &Value, node: &Text) -> bool {
    matches!(endpoint, Value::Map(_)) == node.contains('.')
}

/// Returns the canonical native form of an endpoint.
fn canonical_native(node: &Text, port: &Text, side: EndpointSide) -> Value {
    if node.contains('.') {
        let parts = [("node", node), (side.port().0, port)];
        parts.into_iter().map(|(key, text)| (key.into(), text.clone().into())).collect::<Map>().into()
    } else {
        format!("{node}.{port}").into()
    }
}

/// Reads a native endpoint; `previous_port` is the port of the previous connection.
pub(super) fn read_native(
    value: Option<Value>,
    side: EndpointSide,
    previous_port: &Text,
    at: DocumentLocation<'_>,
    preserved: &mut PreservedFields,
    issues: &mut IssueCollector,
) -> Endpoint {
    let field = side.field();
    let Some(value) = value else {
        issues.missing_field(at, field);
        return Endpoint::default();
    };
    let Some((node, port)) = parse_native(&value, side, previous_port) else {
        let message = format!("`{field}` must be `node.{0}` or a map of `node` and `{0}`", side.port().0);
        issues.add(at, field, "connection.form", message);
        return Endpoint::default();
    };
    if !is_canonical(&value, &node) {
        preserved.record(field, value);
    }
    (node, port)
}

/// The fields of an endpoint in the two dialects of the SDK for Python.
#[derive(Debug, Default)]
pub(super) struct EndpointFields {
    pub(super) node: Option<Value>,
    pub(super) port: Option<Value>,
    pub(super) shorthand: Option<Value>,
}

/// Reads an endpoint in an SDK dialect.
pub(super) fn read_sdk(
    fields: EndpointFields,
    side: EndpointSide,
    (spec, ids): (&DialectSpec, &NodeIds<'_>),
    at: DocumentLocation<'_>,
    preserved: &mut PreservedFields,
    issues: &mut IssueCollector,
) -> Endpoint {
    let (node_field, port_field) = side.fields(spec);
    let mut preserve_null = |field: &'static str, value: Option<Value>| match value {
        Some(Value::Null) => {
            preserved.record(field, Value::Null);
            None
        }
        other => other,
    };
    if fields.shorthand.as_ref().is_none_or(Value::is_null) {
        preserve_null(side.field(), fields.shorthand);
        if spec.is_builder() && fields.node.is_some() && fields.port.is_none() {
            preserved.mark(&format!("-{port_field}"));
            return (
                typed::text(fields.node.unwrap_or_default(), at, node_field, issues).unwrap_or_default(),
                side.port().1.into(),
            );
        }
        let mut part = |value: Option<Value>, field| match value {
            Some(value) => typed::text(value, at, field, issues).unwrap_or_default(),
            None => {
                issues.missing_field(at, field);
                Text::default()
            }
        };
        return (part(fields.node, node_field), part(fields.port, port_field));
    }
    let node = preserve_null(node_field, fields.node);
    let port = preserve_null(port_field, fields.port);
    let Some(text) = typed::text(fields.shorthand.unwrap_or_default(), at, side.field(), issues) else {
        return Endpoint::default();
    };
    preserved.record(side.field(), text.clone().into());
    if node.is_none() && port.is_none() {
        return parse_shorthand(&text, side, ids);
    }
    let mut part = |value: Option<Value>, field| match value {
        Some(value) => {
            preserved.mark(&format!("+{field}"));
            typed::text(value, at, field, issues)
        }
        None => None,
    };
    let node = part(node, node_field);
    let port = part(port, port_field);
    let port = port.unwrap_or_else(|| parse_shorthand(&text, side, ids).1);
    let node = node.unwrap_or_else(|| text.clone());
    if !is_consistent(&text, &node, &port) {
        let message = format!("`{}` is `{text}`, but `{node_field}` is `{node}`", side.field());
        issues.add(at, side.field(), "connection.form", message);
    }
    (node, port)
}

/// Whether `shorthand` names `node`, with or without `port`.
fn is_consistent(shorthand: &str, node: &str, port: &str) -> bool {
    shorthand.strip_prefix(node).is_some_and(|rest| rest.is_empty() || rest.strip_prefix('.') == Some(port))
}

/// Writes an endpoint.
pub(super) fn write(
    out: &mut LevelWriter<'_>,
    side: EndpointSide,
    (node, port): (&Text, &Text),
    spec: &DialectSpec,
    ids: &NodeIds<'_>,
) {
    let is_equivalent = |endpoint: Option<Endpoint>| endpoint.is_some_and(|(n, p)| n == *node && p == *port);
    if spec.strict {
        let canonical = canonical_native(node, port, side);
        out.field(side.field(), Some(canonical), false, |original| {
            is_equivalent(parse_native(original, side, port))
        });
        return;
    }
    let (node_field, port_field) = side.fields(spec);
    let explicit =
        [node_field, port_field].map(|field| out.has_mark(|mark| mark.strip_prefix('+') == Some(field)));
    if spec.is_builder() && explicit != [false, false] {
        out.field(side.field(), None, true, |original| {
            original.as_str().is_some_and(|shorthand| {
                is_consistent(shorthand, node, port) && (explicit[0] || shorthand == node.as_str())
            })
        });
        let write = if out.map.get(side.field()).is_some() { explicit } else { [true; 2] };
        for (write, field, text) in [(write[0], node_field, node), (write[1], port_field, port)] {
            match write {
                true => out.insert(field, text.clone()),
                false => out.field(field, None, true, Value::is_null),
            }
        }
        return;
    }
    if spec.is_builder() {
        let parse = |original: &Value| original.as_str().map(|endpoint| parse_shorthand(endpoint, side, ids));
        out.field(side.field(), None, true, |original| original.is_null() || is_equivalent(parse(original)));
        if out.map.get(side.field()).is_some_and(|written| !written.is_null()) {
            out.field(node_field, None, true, Value::is_null);
            out.field(port_field, None, true, Value::is_null);
            return;
        }
    }
    out.insert(node_field, node.clone());
    out.field(port_field, Some(port.clone().into()), spec.is_builder() && port == side.port().1, |_| false);
}

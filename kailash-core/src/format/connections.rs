//! Reads and writes connections in any dialect.

use super::{
    dialects::{CYCLE_FIELDS, DialectSpec},
    endpoints::{self, EndpointFields, EndpointSide, NodeIds},
    extra::{self, LevelWriter, PreservedFields},
    issue_collector::{DocumentLocation, IssueCollector},
    raw::{RawEntry, RawFields, RawSection},
    schema::CycleForm,
    typed,
};
use crate::{
    Map, Result, Text, Value,
    import::{is_added, sdk_input},
    workflow::{ConnectionDraft, CycleDraft, Link, NodeDraft, Qos},
};

/// Reads all connections; `nodes` are those of the document.
pub(super) fn read(
    connections: RawSection,
    spec: &DialectSpec,
    nodes: &[NodeDraft],
    issues: &mut IssueCollector,
) -> Vec<ConnectionDraft> {
    let connections = match connections {
        RawSection::List(connections) => connections,
        RawSection::Map(_) => {
            issues.wrong_shape(DocumentLocation::Top, "connections", "a list", &Map::new().into());
            return Vec::new();
        }
        RawSection::Other(other) => {
            issues.wrong_shape(DocumentLocation::Top, "connections", "a list", &other);
            return Vec::new();
        }
    };
    let ids = NodeIds::new(nodes);
    let mut drafts: Vec<ConnectionDraft> = Vec::with_capacity(connections.len());
    for (index, connection) in connections.into_iter().enumerate() {
        let at = DocumentLocation::Connection(index);
        let result = match connection {
            RawEntry::Fields(fields) if spec.strict => {
                read_native(fields, drafts.last(), at, spec, &ids, issues)
            }
            RawEntry::Fields(fields) => Ok(read_sdk(fields, at, spec, &ids, issues)),
            RawEntry::Other(other) => {
                issues.wrong_shape(at, "", "a map", &other);
                continue;
            }
        };
        match result {
            Ok(draft) => drafts.push(draft),
            Err(error) => issues.push(at, "", crate::validate::Issue::from_error(&error)),
        }
    }
    drafts
}

fn read_native(
    fields: RawFields,
    previous: Option<&ConnectionDraft>,
    at: DocumentLocation<'_>,
    spec: &DialectSpec,
    ids: &NodeIds<'_>,
    issues: &mut IssueCollector,
) -> Result<ConnectionDraft> {
    let mut draft = ConnectionDraft::default();
    let mut preserved = PreservedFields::default();
    let mut from = None;
    let mut to = None;
    let mut extra = None;
    for (field, value) in fields {
        match &*field {
            "from" => from = Some(value),
            "to" => to = Some(value),
            "cycle" => draft.cycle = read_cycle_map(value, at, &mut preserved, issues),
            "stream" => draft.stream = read_stream(value, at, &mut preserved, issues),
            "extra" => extra = Some(value),
            _ => preserved.add_unknown((field, value), at, spec, spec.connection_fields, issues),
        }
    }
    let (output, input) = previous.map(|previous| (&previous.output, &previous.input)).unzip();
    let empty = Text::default();
    (draft.from, draft.output) = endpoints::read_native(
        from,
        EndpointSide::From,
        output.unwrap_or(&empty),
        at,
        &mut preserved,
        issues,
    );
    (draft.to, draft.input) =
        endpoints::read_native(to, EndpointSide::To, input.unwrap_or(&empty), at, &mut preserved, issues);
    let names = preserved.add_extra(extra, at, None, spec.connection_fields, issues);
    draft.extra = preserved.into_extra();
    if !names.is_empty() {
        extra::check_misplaced(&names, write_connection(&draft, spec, ids), at, issues)?;
    }
    Ok(draft)
}

fn read_sdk(
    fields: RawFields,
    at: DocumentLocation<'_>,
    spec: &DialectSpec,
    ids: &NodeIds<'_>,
    issues: &mut IssueCollector,
) -> ConnectionDraft {
    let mut draft = ConnectionDraft::default();
    let mut preserved = PreservedFields::default();
    let mut from = EndpointFields::default();
    let mut to = EndpointFields::default();
    let mut cycle = None;
    let mut cycle_fields: [Option<Value>; CYCLE_FIELDS.len()] = Default::default();
    for (field, value) in fields {
        match &*field {
            name if name == spec.endpoint_fields[0] => from.node = Some(value),
            name if name == spec.endpoint_fields[1] => from.port = Some(value),
            name if name == spec.endpoint_fields[2] => to.node = Some(value),
            name if name == spec.endpoint_fields[3] => to.port = Some(value),
            "from" if spec.is_builder() => from.shorthand = Some(value),
            "to" if spec.is_builder() => to.shorthand = Some(value),
            "cycle" => cycle = Some(value),
            "stream" => draft.stream = read_stream(value, at, &mut preserved, issues),
            name => match CYCLE_FIELDS.iter().position(|field| *field == name) {
                Some(index) => cycle_fields[index] = Some(value),
                None => preserved.add_unknown((field, value), at, spec, spec.connection_fields, issues),
            },
        }
    }
    (draft.from, draft.output) =
        endpoints::read_sdk(from, EndpointSide::From, (spec, ids), at, &mut preserved, issues);
    (draft.to, draft.input) =
        endpoints::read_sdk(to, EndpointSide::To, (spec, ids), at, &mut preserved, issues);
    draft.cycle = read_inline_cycle(cycle, cycle_fields, at, &mut preserved, issues);
    draft.extra = preserved.into_extra();
    draft
}

/// Reads the `stream` field: `true`, a quality of service, or a map with a quality of service and a capacity.
fn read_stream(
    value: Value,
    at: DocumentLocation<'_>,
    preserved: &mut PreservedFields,
    issues: &mut IssueCollector,
) -> Option<Link> {
    let link = match &value {
        Value::Bool(false) | Value::Null => None,
        Value::Bool(true) => Some(Link::default()),
        Value::Str(_) => Some(typed::deserialize::<Qos>(&value, at, "stream", issues)?.into()),
        Value::Map(_) => Some(typed::deserialize::<Link>(&value, at, "stream", issues)?),
        other => {
            issues.wrong_shape(at, "stream", "true, a quality of service or a map", other);
            return None;
        }
    };
    if link.map(encode_stream).as_ref() != Some(&value) {
        preserved.record("stream", value);
    }
    link
}

/// Returns the canonical form of a link.
pub(super) fn encode_stream(link: Link) -> Value {
    match link {
        Link { qos: Qos::Reliable, capacity: None } => true.into(),
        Link { qos, capacity: None } => crate::to_value(&qos).unwrap_or_default(),
        link => crate::to_value(&link).unwrap_or_default(),
    }
}

/// Decodes a `stream` field. Returns `None` if it is invalid.
pub(super) fn decode_stream(original: &Value) -> Option<Option<Link>> {
    match original {
        Value::Bool(false) | Value::Null => Some(None),
        Value::Bool(true) => Some(Some(Link::default())),
        Value::Str(_) => typed::decode::<Qos>(original).map(|qos| qos.map(Link::from)),
        _ => typed::decode(original),
    }
}

/// Reads a cycle that is written as a nested map.
fn read_cycle_map(
    value: Value,
    at: DocumentLocation<'_>,
    preserved: &mut PreservedFields,
    issues: &mut IssueCollector,
) -> Option<CycleDraft> {
    let cycle = match &value {
        Value::Null => None,
        map @ Value::Map(_) => {
            Some(CycleDraft::from(typed::deserialize::<CycleForm>(map, at, "cycle", issues)?))
        }
        other => {
            issues.wrong_shape(at, "cycle", "a map", other);
            return None;
        }
    };
    if cycle.as_ref().map(encode_cycle).as_ref() != Some(&value) {
        preserved.record("cycle", value);
    }
    cycle
}

fn encode_cycle(cycle: &CycleDraft) -> Value {
    let texts = [
        ("until", &cycle.convergence),
        ("while", &cycle.condition),
        ("id", &cycle.id),
        ("parent", &cycle.parent),
    ];
    let texts = texts.into_iter().filter_map(|(field, text)| Some((field.into(), text.clone()?.into())));
    std::iter::once((Text::from("max_iterations"), cycle.max_iterations.into()))
        .chain(texts)
        .collect::<Map>()
        .into()
}

/// Reads a cycle whose fields are written directly on the connection.
fn read_inline_cycle(
    flag: Option<Value>,
    cycle_fields: [Option<Value>; CYCLE_FIELDS.len()],
    at: DocumentLocation<'_>,
    preserved: &mut PreservedFields,
    issues: &mut IssueCollector,
) -> Option<CycleDraft> {
    let entries = CYCLE_FIELDS.into_iter().zip(cycle_fields);
    match flag {
        Some(Value::Bool(true)) => {}
        other => {
            match other {
                None => {}
                Some(flag @ (Value::Bool(_) | Value::Null)) => preserved.record("cycle", flag),
                Some(flag) => issues.wrong_shape(at, "cycle", "true or false", &flag),
            }
            entries
                .filter_map(|(field, value)| Some((field, value?)))
                .for_each(|(f, v)| preserved.record(f, v));
            return None;
        }
    }
    let mut cycle = CycleDraft::default();
    for (field, value) in entries {
        let text = match (field, value) {
            ("max_iterations", None) => {
                preserved.mark("-max_iterations");
                continue;
            }
            (_, None) => continue,
            (_, Some(Value::Null)) => {
                preserved.record(field, Value::Null);
                continue;
            }
            ("max_iterations", Some(value)) => {
                match value.as_u64().and_then(|iterations| u32::try_from(iterations).ok()) {
                    Some(iterations) => cycle.max_iterations = iterations,
                    None => issues.wrong_shape(at, field, "a whole number below 2^32", &value),
                }
                continue;
            }
            (_, Some(value)) => typed::text(value, at, field, issues),
        };
        match field {
            "convergence_check" => cycle.convergence = text,
            "condition" => cycle.condition = text,
            "cycle_id" => cycle.id = text,
            _ => cycle.parent = text,
        }
    }
    Some(cycle)
}

/// Writes all connections.
pub(super) fn write(
    connections: &[ConnectionDraft],
    spec: &DialectSpec,
    nodes: &[NodeDraft],
) -> Result<Value> {
    let ids = NodeIds::new(nodes);
    let listed = connections.iter().enumerate().filter(|(_, connection)| !connection.is_in_node());
    let numbered = listed.filter(|(_, connection)| spec.strict || !is_added(&connection.extra));
    let written = numbered.map(|(index, connection)| {
        write_connection(connection, spec, &ids).map_err(|error| error.at(format!("connections[{index}]")))
    });
    written.collect::<Result<Vec<_>>>().map(Value::list)
}

fn write_connection(connection: &ConnectionDraft, spec: &DialectSpec, ids: &NodeIds<'_>) -> Result<Value> {
    let mut out = LevelWriter::new(&connection.extra);
    endpoints::write(&mut out, EndpointSide::From, (&connection.from, &connection.output), spec, ids);
    let input =
        if spec.strict { connection.input.clone() } else { sdk_input(&connection.input, &connection.extra) };
    endpoints::write(&mut out, EndpointSide::To, (&connection.to, &input), spec, ids);
    let cycle = connection.cycle.as_ref();
    if spec.strict {
        let decode = |original: &Value| typed::decode::<CycleForm>(original).map(|c| c.map(CycleDraft::from));
        let is_equivalent =
            |original: &Value| decode(original).is_some_and(|original| original.as_ref() == cycle);
        out.field("cycle", cycle.map(encode_cycle), false, is_equivalent);
    } else {
        write_inline_cycle(&mut out, cycle);
    }
    let link = connection.stream;
    out.field("stream", link.map(encode_stream), false, |original| decode_stream(original) == Some(link));
    out.finish(spec, spec.connection_fields)
}

fn write_inline_cycle(out: &mut LevelWriter<'_>, cycle: Option<&CycleDraft>) {
    let is_off = |original: &Value| original.is_null() || original.as_bool() == Some(false);
    out.field("cycle", cycle.map(|_| true.into()), false, |original| cycle.is_none() && is_off(original));
    let Some(cycle) = cycle else {
        for field in CYCLE_FIELDS {
            out.field(field, None, true, |_| true);
        }
        return;
    };
    let is_default = cycle.max_iterations == CycleDraft::default().max_iterations;
    let iterations = Some(cycle.max_iterations.into());
    out.field("max_iterations", iterations, is_default, |original| is_default && original.is_null());
    let texts = [&cycle.convergence, &cycle.condition, &cycle.id, &cycle.parent];
    for (field, text) in CYCLE_FIELDS.into_iter().skip(1).zip(texts) {
        out.field(field, text.clone().map(Value::from), false, |original| {
            text.is_none() && original.is_null()
        });
    }
}

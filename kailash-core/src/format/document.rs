//! Reads and writes the top level of a document, and detects its dialect.

use super::{
    MAX_CONNECTIONS, MAX_NODES, SHORT_FORMAT, connections,
    dialects::DialectSpec,
    extra::{self, LevelWriter, PreservedFields},
    inputs,
    issue_collector::{DocumentLocation, IssueCollector},
    nodes, outputs, place,
    raw::{RawDocument, RawSection},
    signature, typed, vars,
};
use crate::{
    FormatVersion, Map, Result, Text, Value, to_value,
    validate::{Issue, Issues},
    workflow::{ConnectionDraft, Dialect, Document},
};

/// The text fields of the native dialect that do not affect what the workflow computes.
const DESCRIPTIVE_FIELDS: [&str; 4] = ["former_name", "description", "version", "author"];
/// The field that provides the name of an export without `name`.
const WORKFLOW_ID: &str = "workflow_id";

/// Parses `value` as a document and detects its dialect. A `format` field marks the native dialect, and `node_type` in
/// the nodes marks an export of the Kailash SDK for Python. Anything else is in the SDK's builder dialect.
///
/// # Errors
/// Returns all issues found.
pub fn document_of(value: &Value) -> Result<Document, Issues> {
    document_of_raw(value.clone().into())
}

/// Converts `raw` into a document.
pub(super) fn document_of_raw(raw: RawDocument) -> Result<Document, Issues> {
    let mut issues = IssueCollector::default();
    if let Some(other) = &raw.other {
        issues.wrong_shape(DocumentLocation::Top, "", "a map", other);
        return issues.finish(Document::default());
    }
    let spec = DialectSpec::for_dialect(raw.dialect());
    let mut document = Document { dialect: spec.dialect, ..Document::default() };
    let result = read_fields(raw, spec, &mut document, &mut issues);
    if let Err(error) = result {
        issues.push(DocumentLocation::Top, "", Issue::from_error(&error));
    }
    issues.finish(document)
}

fn read_fields(
    raw: RawDocument,
    spec: &DialectSpec,
    document: &mut Document,
    issues: &mut IssueCollector,
) -> Result<()> {
    let at = DocumentLocation::Top;
    let mut preserved = PreservedFields::default();
    let mut format = None;
    let mut short_fields = Map::new();
    let mut name = None;
    let mut extra = None;
    for (field, value) in raw.fields {
        match &*field {
            "format" => format = Some(value),
            "name" => name = Some(value),
            "parameters" => {
                if typed::is_empty(&value) {
                    preserved.record(field, value.clone());
                }
                document.parameters = typed::map(value, at, "parameters", issues);
            }
            inputs::INPUTS if spec.strict => {
                document.inputs = inputs::read(&value, issues);
                let canonical = document.inputs.as_deref().map(inputs::write).transpose()?;
                if canonical.as_ref() != Some(&value) {
                    preserved.record(field, value);
                }
            }
            outputs::OUTPUTS if spec.strict => {
                document.outputs = outputs::read(&value, issues);
                let canonical = document.outputs.as_deref().map(outputs::write).transpose()?;
                if canonical.as_ref() != Some(&value) {
                    preserved.record(field, value);
                }
            }
            place::PLACE if spec.strict => {
                document.place = place::read(&value, issues);
                let canonical = document.place.as_ref().map(place::write).transpose()?;
                if canonical.as_ref() != Some(&value) {
                    preserved.record(field, value);
                }
            }
            inputs::INPUTS | outputs::OUTPUTS | place::PLACE => signature::reject_unversioned(&field, issues),
            vars::VARS | "links" | "folder" if spec.strict => drop(short_fields.insert(field, value)),
            "on_failure" | "timeout_ms" if value.is_null() => preserved.record(field, value),
            "on_failure" if value.as_str().is_some() => {
                document.on_failure = typed::deserialize(&value, at, "on_failure", issues);
            }
            "on_failure" => issues.wrong_shape(at, "on_failure", "text", &value),
            "timeout_ms" => document.timeout_ms = typed::unsigned(&value, at, "timeout_ms", issues),
            name if spec.strict && (DESCRIPTIVE_FIELDS.contains(&name) || name == "metadata") => {
                let (expected, is_valid) = match name {
                    "metadata" => ("a map", value.as_map().is_some()),
                    _ => ("text", value.as_str().is_some()),
                };
                if !is_valid && !value.is_null() {
                    issues.wrong_shape(at, name, expected, &value);
                }
                preserved.record(field, value);
            }
            "extra" if spec.strict => extra = Some(value),
            _ => preserved.add_unknown((field, value), at, spec, spec.document_fields, issues),
        }
    }
    if let Some(format) = format {
        read_format(format, document, &mut preserved, issues);
    }
    read_short_fields(short_fields, document, issues);
    document.name = read_name(name, spec, &mut preserved, issues);
    let mut in_nodes = Vec::new();
    match raw.nodes {
        None | Some(RawSection::Other(Value::Null)) => issues.missing_field(at, "nodes"),
        Some(nodes) if check_count(&nodes, "nodes", MAX_NODES, issues) => {
            in_nodes = nodes::read(nodes, spec, document, issues);
        }
        Some(_) => {}
    }
    match raw.connections {
        None if spec.writes_defaults => preserved.mark("-connections"),
        None => {}
        Some(RawSection::Other(Value::Null)) => preserved.record("connections", Value::Null),
        Some(connections) => {
            if matches!(&connections, RawSection::List(list) if list.is_empty()) && !spec.writes_defaults {
                preserved.record("connections", Value::list(Vec::new()));
            }
            if check_count(&connections, "connections", MAX_CONNECTIONS, issues) {
                document.connections = connections::read(connections, spec, &document.nodes, issues);
            }
        }
    }
    document.connections.extend(in_nodes);
    if document.connections.len() > MAX_CONNECTIONS {
        issues.add(
            at,
            "nodes",
            "document.limit",
            format!("a document may have {MAX_CONNECTIONS} connections at most"),
        );
    }
    let names = preserved.add_extra(extra, at, None, spec.document_fields, issues);
    document.extra = preserved.into_extra();
    if !names.is_empty() && issues.is_empty() {
        extra::check_misplaced(&names, write(document, Dialect::Own), at, issues)?;
    }
    Ok(())
}

/// Reads the top-level fields that only the short form has.
fn read_short_fields(fields: Map, document: &mut Document, issues: &mut IssueCollector) {
    let at = DocumentLocation::Top;
    for (field, value) in fields {
        match field.as_str() {
            _ if !document.short_form => signature::reject_short_field(at, &field, issues),
            vars::VARS => document.vars = vars::read(value, issues),
            "folder" => document.folder = typed::text(value, at, &field, issues),
            _ => match connections::decode_stream(&value) {
                Some(link @ Some(_)) => document.links = link,
                _ => issues.wrong_shape(
                    at,
                    &field,
                    "`durable`, `reliable`, `balanced`, `realtime` or a map",
                    &value,
                ),
            },
        }
    }
}

fn read_format(
    value: Value,
    document: &mut Document,
    preserved: &mut PreservedFields,
    issues: &mut IssueCollector,
) {
    let Value::Str(text) = &value else {
        issues.wrong_shape(DocumentLocation::Top, "format", "text such as \"1.0\", in quotes", &value);
        return;
    };
    let version = text.parse().and_then(|version| SHORT_FORMAT.check(version).map(|()| version));
    // A newer document gets one issue for its version, not one for each field.
    document.short_form = version.as_ref().map_or(true, |version| version.major == SHORT_FORMAT.major);
    match version {
        Ok(_) if **text == *signature::required_format(document).to_string() => {}
        Ok(version) => {
            signature::check_format(version, document, issues);
            preserved.record("format", value);
        }
        Err(error) => issues.push(DocumentLocation::Top, "format", Issue::from_error(&error)),
    }
}

fn read_name(
    value: Option<Value>,
    spec: &DialectSpec,
    preserved: &mut PreservedFields,
    issues: &mut IssueCollector,
) -> Text {
    match value {
        Some(Value::Str(name)) if !name.is_empty() || spec.writes_defaults => return name,
        Some(empty @ (Value::Null | Value::Str(_))) => preserved.record("name", empty),
        Some(other) => issues.wrong_shape(DocumentLocation::Top, "name", "text", &other),
        None if spec.writes_defaults => preserved.mark("-name"),
        None => {}
    }
    fallback_name(spec, &preserved.extra)
}

/// Returns the name of a document that has no `name`.
fn fallback_name(spec: &DialectSpec, extra: &Map) -> Text {
    let id = extra.get(WORKFLOW_ID).and_then(Value::as_str).filter(|_| spec.writes_defaults);
    id.unwrap_or_default().into()
}

/// Checks that a list or map has at most `max` entries, and reports an issue otherwise.
fn check_count(section: &RawSection, field: &str, max: usize, issues: &mut IssueCollector) -> bool {
    let count = section.len();
    if count > max {
        let message = format!("a document may have {max} {field} at most, this one has {count}");
        issues.add(DocumentLocation::Top, field, "document.limit", message);
    }
    count <= max
}

/// Converts `document` to a value in `dialect`. In its original dialect, the result is the value that it was read from.
/// In another dialect, the result is equivalent and retains the parts of `extra` that the dialect can hold.
///
/// # Errors
/// Kind `Invalid`: code `node.id.duplicate` for a duplicate id in a map of nodes, code `document.tag` for a map that
/// would be read as bytes, code `document.format` for `inputs`, `outputs` or `place` in a dialect other than the
/// native one.
pub fn write(document: &Document, dialect: Dialect) -> Result<Value> {
    let spec = DialectSpec::for_dialect(dialect);
    let mut out = LevelWriter::new(&document.extra);
    if spec.strict {
        let needed = signature::required_format(document);
        let readable = |version: FormatVersion| version.major <= needed.major && version >= needed;
        let version = |original: &Value| original.as_str().and_then(|text| text.parse().ok());
        out.field("format", Some(needed.to_string().into()), false, |original| {
            version(original).is_some_and(readable)
        });
    } else {
        signature::check_unversioned(document)?;
        out.preserved_field(WORKFLOW_ID, |_| true);
    }
    write_name(&mut out, document, spec);
    for field in DESCRIPTIVE_FIELDS {
        out.preserved_field(field, |value| !spec.strict || value.as_str().is_some());
    }
    out.preserved_field("metadata", |value| !spec.strict || value.as_map().is_some());
    let no_parameters = document.parameters.is_empty();
    let parameters =
        if no_parameters { None } else { Some(extra::untagged_map(document.parameters.clone())?) };
    out.field("parameters", parameters, false, |original| no_parameters && typed::is_empty(original));
    let declared = document.inputs.as_ref();
    let canonical = declared.map(|declared| inputs::write(declared)).transpose()?;
    out.field(inputs::INPUTS, canonical, false, |original| {
        declared.is_some() && inputs::decode(original).as_ref() == declared
    });
    let declared = document.outputs.as_ref();
    let canonical = declared.map(|declared| outputs::write(declared)).transpose()?;
    out.field(outputs::OUTPUTS, canonical, false, |original| {
        declared.is_some() && outputs::decode(original).as_ref() == declared
    });
    if !document.vars.is_empty() {
        out.insert(vars::VARS, vars::write(&document.vars)?);
    }
    if let Some(link) = document.links {
        out.insert("links", if link.capacity.is_none() { to_value(&link.qos)? } else { to_value(&link)? });
    }
    if let Some(folder) = &document.folder {
        out.insert("folder", folder.clone());
    }
    let on_failure = document.on_failure.as_ref();
    out.field("on_failure", on_failure.map(to_value).transpose()?, false, |original| {
        (original.is_null() || original.as_str().is_some())
            && typed::decode(original).is_some_and(|policy| policy.as_ref() == on_failure)
    });
    let timeout = document.timeout_ms;
    out.field("timeout_ms", timeout.map(Value::from), false, |original| {
        timeout.is_none() && original.is_null()
    });
    out.insert("nodes", nodes::write(document, spec)?);
    let is_empty = document.connections.iter().all(ConnectionDraft::is_in_node);
    let canonical = connections::write(&document.connections, spec, &document.nodes)?;
    let canonical = (spec.writes_defaults || !is_empty).then_some(canonical);
    out.field("connections", canonical, is_empty, |original| {
        is_empty && (original.is_null() || original.as_list().is_some_and(<[Value]>::is_empty))
    });
    let section = document.place.as_ref();
    out.field(place::PLACE, section.map(place::write).transpose()?, false, |original| {
        section.is_some() && place::decode(original).as_ref() == section
    });
    out.finish(spec, spec.document_fields)
}

fn write_name(out: &mut LevelWriter<'_>, document: &Document, spec: &DialectSpec) {
    let name = &document.name;
    let fallback = *name == fallback_name(spec, &document.extra);
    let empty =
        |original: &Value| original.is_null() || (!spec.writes_defaults && original.as_str() == Some(""));
    let canonical = (spec.writes_defaults || !name.is_empty()).then(|| name.clone().into());
    out.field("name", canonical, fallback, |original| fallback && empty(original));
}

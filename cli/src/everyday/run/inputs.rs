//! `kailash run FILE --inputs`: lists the inputs of a workflow.

use std::io::{self, Write};

use anyhow::Result;
use kailash_core::{
    Map, Text, Value, Workflow, secrets,
    workflow::{DeclaredInput, OpenInputs, UnconnectedVariable},
};

use crate::terminal::{
    file,
    term::{self, TermPainter, columns, one_line, padded, sanitize},
};

/// The maximum width at which a default value is shown.
const MAX_DEFAULT_WIDTH: usize = 40;

/// One row of the list of inputs.
struct InputRow {
    name: String,
    kind: String,
    requirement: String,
    doc: String,
}

/// Prints the inputs of `workflow` as a table, or as a JSON Schema.
pub(super) fn list(workflow: &Workflow, json: bool) -> Result<()> {
    if json {
        return file::write(None, &format!("{:#}\n", workflow.input_schema()));
    }
    let declared = workflow.inputs();
    let variables = workflow.unconnected_variables();
    let rows: Vec<InputRow> = match declared {
        Some(declared) => declared.iter().map(|input| declared_row(workflow, input, &variables)).collect(),
        None => open_rows(workflow, &variables),
    };
    match print(&rows, declared.is_some()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(()),
    }
}

fn declared_row(workflow: &Workflow, input: &DeclaredInput, variables: &[UnconnectedVariable]) -> InputRow {
    let draft = &input.draft;
    let is_needed =
        variables.iter().any(|variable| variable.required && variable.declared.as_ref() == Some(&draft.name));
    let default = workflow.document().parameters.get(&draft.name).or(draft.default.as_ref());
    let choices: Vec<String> = draft.one_of.iter().map(format_value).collect();
    let kind = if choices.is_empty() { draft.kind.as_str().to_owned() } else { choices.join(" | ") };
    let doc = draft.description.as_deref().unwrap_or_default().to_owned();
    InputRow {
        name: draft.name.to_string(),
        kind,
        requirement: describe_requirement(&draft.name, default, input.required || is_needed),
        doc,
    }
}

/// Returns the open inputs of a document that declares none.
fn open_rows(workflow: &Workflow, mut variables: &[UnconnectedVariable]) -> Vec<InputRow> {
    let open = OpenInputs::of(workflow);
    let parameters = workflow.params(workflow.document().parameters.clone());
    let mut rows = Vec::new();
    for (index, node) in workflow.nodes().iter().enumerate() {
        let (own, others) = variables.split_at(variables.partition_point(|variable| variable.node == index));
        variables = others;
        let is_needed = |name: &str| own.iter().any(|variable| variable.required && variable.name == name);
        let ports = node.config.ports.inputs.iter().filter(|port| open.closed(index, &port.name).is_none());
        rows.extend(ports.map(|port| {
            let of_node = parameters.of_node(&node.id).and_then(|inputs| inputs.get(&port.name));
            let default =
                of_node.or_else(|| parameters.everywhere().get(&port.name)).or(port.default.as_ref());
            let name = format!("{}.{}", node.id, port.name);
            InputRow {
                name,
                kind: port.kind.to_string(),
                requirement: describe_requirement(
                    &port.name,
                    default,
                    port.required || is_needed(&port.name),
                ),
                doc: port.doc.to_string(),
            }
        }));
        if node.config.ports.open_inputs {
            // Inputs that the node does not declare, but for which the document has a value.
            let named = parameters.of_node(&node.id).into_iter().flatten();
            let named = named.filter(|(name, _)| node.config.ports.input(name).is_none());
            rows.extend(named.map(|(name, value)| {
                let requirement = describe_requirement(name, Some(value), false);
                let name = format!("{}.{name}", node.id);
                InputRow { name, kind: "any".to_owned(), requirement, doc: String::new() }
            }));
            let has_row = |name: &str| {
                node.config.ports.input(name).is_some()
                    || parameters.of_node(&node.id).is_some_and(|inputs| inputs.contains_key(name))
            };
            let unlisted =
                own.iter().filter(|variable| variable.is_settable(workflow) && !has_row(&variable.name));
            rows.extend(unlisted.map(|variable| InputRow {
                name: format!("{}.{}", node.id, variable.name),
                kind: "any".to_owned(),
                requirement: describe_requirement(
                    &variable.name,
                    parameters.everywhere().get(&variable.name),
                    variable.required,
                ),
                doc: "A variable of the node.".to_owned(),
            }));
            let doc = "any other name".to_owned();
            rows.push(InputRow {
                name: format!("{}.*", node.id),
                kind: "any".to_owned(),
                requirement: "optional".to_owned(),
                doc,
            });
        }
    }
    rows
}

fn format_value(value: &Value) -> String {
    value.to_json().unwrap_or_else(|_| value.kind().to_string())
}

/// Formats the default of the input `name`, without its secrets.
fn format_default(name: &str, default: &Value) -> String {
    let input = Map::from_iter([(Text::from(name), default.clone())]);
    if secrets::find("", &input).is_empty() {
        return secrets::mask_line(&format_value(default));
    }
    let mut masked = serde_json::to_value(&input).unwrap_or_default();
    secrets::mask_json(&mut masked);
    masked[name].to_string()
}

fn describe_requirement(name: &str, default: Option<&Value>, required: bool) -> String {
    match default {
        Some(default) => format!("default {}", one_line(&format_default(name, default), MAX_DEFAULT_WIDTH)),
        None if required => "required".to_owned(),
        None => "optional".to_owned(),
    }
}

fn print(rows: &[InputRow], declared: bool) -> io::Result<()> {
    let mut out = term::out();
    let paint = TermPainter::stdout();
    if rows.is_empty() {
        writeln!(out, "The workflow takes no inputs.")?;
        return out.flush();
    }
    let width = |column: fn(&InputRow) -> &String| {
        rows.iter().map(|row| columns(&sanitize(column(row)))).max().unwrap_or_default()
    };
    let widths = [width(|row| &row.name), width(|row| &row.kind), width(|row| &row.requirement)];
    for InputRow { name, kind, requirement, doc } in rows {
        let [name, kind, requirement] = [(name, widths[0]), (kind, widths[1]), (requirement, widths[2])]
            .map(|(text, width)| padded(&sanitize(text), width));
        let line = format!("{}  {kind}  {requirement}  {}", paint.cyan(name), paint.dim(one_line(doc, 200)));
        writeln!(out, "{}", line.trim_end())?;
    }
    if !declared {
        let note =
            "The document declares no `inputs`. These are the ones that it neither connects nor configures.";
        writeln!(out, "\n{}", paint.dim(note))?;
    }
    out.flush()
}

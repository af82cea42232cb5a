//! `kailash run FILE --inputs`: what a workflow takes.

use std::io::{self, Write};

use anyhow::Result;
use kailash_core::{
    Value, Workflow,
    workflow::{DeclaredInput, OpenInputs},
};

use crate::cli::{
    file,
    term::{self, Paint, clean, columns, one_line, padded},
};

/// The most characters of a default that are shown.
const DEFAULT_WIDTH: usize = 40;

/// An input as a line of the list.
struct Row {
    name: String,
    kind: String,
    need: String,
    doc: String,
}

/// Lists the inputs of `workflow` for people, or as a JSON Schema.
pub(super) fn list(workflow: &Workflow, json: bool) -> Result<()> {
    if json {
        return file::write(None, &format!("{:#}\n", workflow.input_schema()));
    }
    let declared = workflow.inputs();
    let rows: Vec<Row> = match declared {
        Some(declared) => declared.iter().map(|input| declared_row(workflow, input)).collect(),
        None => open_rows(workflow),
    };
    match print(&rows, declared.is_some()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(()),
    }
}

fn declared_row(workflow: &Workflow, input: &DeclaredInput) -> Row {
    let draft = &input.draft;
    let default = workflow.document().parameters.get(&draft.name).or(draft.default.as_ref());
    let choices: Vec<String> = draft.one_of.iter().map(text).collect();
    let kind = if choices.is_empty() { draft.kind.as_str().to_owned() } else { choices.join(" | ") };
    let doc = draft.description.as_deref().unwrap_or_default().to_owned();
    Row { name: draft.name.to_string(), kind, need: need(default, input.required), doc }
}

/// The inputs that a document without a declaration leaves open.
fn open_rows(workflow: &Workflow) -> Vec<Row> {
    let open = OpenInputs::of(workflow);
    let parameters = workflow.params(workflow.document().parameters.clone());
    let mut rows = Vec::new();
    for (at, node) in workflow.nodes().iter().enumerate() {
        let ports = node.config.ports.inputs.iter().filter(|port| open.closed(at, &port.name).is_none());
        rows.extend(ports.map(|port| {
            let of_node = parameters.of_node(&node.id).and_then(|inputs| inputs.get(&port.name));
            let default =
                of_node.or_else(|| parameters.everywhere().get(&port.name)).or(port.default.as_ref());
            let name = format!("{}.{}", node.id, port.name);
            Row {
                name,
                kind: port.kind.to_string(),
                need: need(default, port.required),
                doc: port.doc.to_string(),
            }
        }));
        if node.config.ports.open_inputs {
            // Names that the node knows only because the document has a value for them.
            let named = parameters.of_node(&node.id).into_iter().flatten();
            let named = named.filter(|(name, _)| node.config.ports.input(name).is_none());
            rows.extend(named.map(|(name, value)| {
                let (name, need) = (format!("{}.{name}", node.id), need(Some(value), false));
                Row { name, kind: "any".to_owned(), need, doc: String::new() }
            }));
            let doc = "any other name".to_owned();
            rows.push(Row {
                name: format!("{}.*", node.id),
                kind: "any".to_owned(),
                need: need(None, false),
                doc,
            });
        }
    }
    rows
}

fn text(value: &Value) -> String {
    value.to_json().unwrap_or_else(|_| value.kind().to_string())
}

fn need(default: Option<&Value>, required: bool) -> String {
    match default {
        Some(default) => {
            format!("default {}", one_line(&kailash_core::secrets::mask_line(&text(default)), DEFAULT_WIDTH))
        }
        None if required => "required".to_owned(),
        None => "optional".to_owned(),
    }
}

fn print(rows: &[Row], declared: bool) -> io::Result<()> {
    let (mut out, paint) = (term::out(), Paint::stdout());
    if rows.is_empty() {
        writeln!(out, "The workflow takes no inputs.")?;
        return out.flush();
    }
    let width = |column: fn(&Row) -> &String| {
        rows.iter().map(|row| columns(&clean(column(row)))).max().unwrap_or_default()
    };
    let widths = [width(|row| &row.name), width(|row| &row.kind), width(|row| &row.need)];
    for Row { name, kind, need, doc } in rows {
        let [name, kind, need] = [(name, widths[0]), (kind, widths[1]), (need, widths[2])]
            .map(|(text, width)| padded(&clean(text), width));
        let line = format!("{}  {kind}  {need}  {}", paint.cyan(name), paint.dim(one_line(doc, 200)));
        writeln!(out, "{}", line.trim_end())?;
    }
    if !declared {
        let about =
            "The document declares no `inputs`. These are the ones that it neither connects nor configures.";
        writeln!(out, "\n{}", paint.dim(about))?;
    }
    out.flush()
}

//! The human-readable summary of a run: the status, duration and abbreviated outputs of each node.

use std::{
    io::{self, Write},
    time::Duration,
};

use kailash_core::{Map, RunStatus, Value, Workflow};
use kailash_runtime::{NodeError, NodeStatus, Results, Unfinished};

use super::{listener::NodeDurations, values::lines};
use crate::terminal::{
    json_output,
    term::{TermPainter, columns, err, one_line, out, padded, sanitize, width},
};

/// The maximum number of nodes to list. `--json` includes all of them.
const MAX_NODES: usize = 200;

/// Prints a completed run.
pub(super) fn print_completed(
    workflow: &Workflow,
    results: &Results,
    durations: &NodeDurations,
    elapsed: Duration,
) -> io::Result<()> {
    print_nodes(workflow, results, &[], durations)?;
    if let Some(outputs) = results.outputs() {
        let mut out = out();
        writeln!(out, "{}", TermPainter::stdout().bold("outputs"))?;
        write_outputs(&mut out, &outputs)?;
        out.flush()?;
    }
    print_totals(RunStatus::Completed, workflow, results, elapsed)
}

/// Prints the partial results of an unfinished run, and its errors to stderr.
pub(super) fn print_unfinished(
    workflow: &Workflow,
    unfinished: &Unfinished,
    durations: &NodeDurations,
    elapsed: Duration,
) -> io::Result<()> {
    print_nodes(workflow, &unfinished.results, &unfinished.errors, durations)?;
    print_totals(unfinished.status, workflow, &unfinished.results, elapsed)?;
    print_errors(unfinished)
}

/// Prints the errors of an unfinished run to stderr.
pub(super) fn print_errors(unfinished: &Unfinished) -> io::Result<()> {
    let mut err = err();
    let paint = TermPainter::stderr();
    for (node, error) in json_output::failures(unfinished) {
        let label = paint.red(format!("error[{}]", error.code()));
        let node = node.map(|node| format!("node `{node}`: ")).unwrap_or_default();
        writeln!(err, "{label}: {}", paint.bold(sanitize(&format!("{node}{}", error.message()))))?;
        if let Some(place) = error.place() {
            writeln!(err, "  {} {}", paint.cyan("-->"), sanitize(place))?;
        }
        write_given_values(&mut err, paint, error.item(), error.inputs())?;
        if let Some(hint) = error.hint() {
            writeln!(err, "   {} {}: {}", paint.cyan("="), paint.green("help"), sanitize(hint))?;
        }
    }
    Ok(())
}

/// Writes the item and the inputs that a failed node was given, one per line.
pub(crate) fn write_given_values(
    out: &mut impl Write,
    paint: TermPainter,
    item: Option<&Value>,
    inputs: Option<&Map>,
) -> io::Result<()> {
    item.into_iter().try_for_each(|item| write_value(out, paint, "item", item))?;
    inputs
        .into_iter()
        .flatten()
        .try_for_each(|(name, value)| write_value(out, paint, &format!("input {name}"), value))
}

/// Writes a line with `value` as JSON.
pub(crate) fn write_value(
    out: &mut impl Write,
    paint: TermPainter,
    label: &str,
    value: &Value,
) -> io::Result<()> {
    let json = value.to_json().unwrap_or_default();
    writeln!(out, "   {} {}: {}", paint.cyan("="), sanitize(label), sanitize(&json))
}

fn print_nodes(
    workflow: &Workflow,
    results: &Results,
    failed: &[NodeError],
    durations: &NodeDurations,
) -> io::Result<()> {
    let mut out = out();
    let paint = TermPainter::stdout();
    let width = width();
    let longest = workflow.nodes().iter().take(MAX_NODES).map(|node| columns(&node.id)).max();
    let id_width = longest.unwrap_or(0).min(28);
    for node in workflow.nodes().iter().take(MAX_NODES) {
        let id = one_line(&node.id, id_width.max(8));
        let id = paint.bold(padded(&id, id_width));
        let duration = durations.get(&node.id).map(|ms| format_millis(*ms)).unwrap_or_default();
        match results.status(&node.id) {
            Some(NodeStatus::Done) => writeln!(out, "{} {id}  {}", paint.green("✓"), paint.dim(duration))?,
            Some(NodeStatus::Failed) => {
                let reason =
                    one_line(&failure_reason(failed, &node.id), width.saturating_sub(id_width + 14).max(20));
                writeln!(out, "{} {id}  {} {reason}", paint.red("✗"), paint.red("failed:"))?;
            }
            _ => writeln!(out, "{} {id}  {}", paint.dim("-"), paint.dim("skipped"))?,
        }
        if let Some(outputs) = results.node(&node.id) {
            write_outputs(&mut out, &outputs)?;
        }
    }
    if workflow.nodes().len() > MAX_NODES {
        writeln!(out, "... and {} more nodes: --json lists all of them", workflow.nodes().len() - MAX_NODES)?;
    }
    out.flush()
}

/// Writes abbreviated values below their node or heading.
pub(crate) fn write_outputs(out: &mut impl Write, outputs: &Map) -> io::Result<()> {
    let paint = TermPainter::stdout();
    let width = width();
    let name_width = outputs.keys().map(|name| columns(name)).max().unwrap_or(0).min(24);
    for (name, value) in outputs {
        let name = padded(&one_line(name, name_width.max(8)), name_width);
        let value_lines = lines(value, width.saturating_sub(name_width + 6).max(20));
        writeln!(
            out,
            "    {}  {}",
            paint.cyan(&name),
            value_lines.join(&format!("\n{:indent$}", "", indent = name_width + 6))
        )?;
    }
    Ok(())
}

/// Returns the error message of a node, or else that of a unit nested in it.
fn failure_reason(failed: &[NodeError], id: &str) -> String {
    if let Some(own) = failed.iter().find(|failed| failed.node == id) {
        return own.error.message().to_owned();
    }
    let nested = failed.iter().find(|failed| failed.concerns(id));
    nested.map(|failed| format!("{}: {}", failed.node, failed.error.message())).unwrap_or_default()
}

fn print_totals(
    status: RunStatus,
    workflow: &Workflow,
    results: &Results,
    elapsed: Duration,
) -> io::Result<()> {
    let mut out = out();
    let paint = TermPainter::stdout();
    let done = results.to_map().len();
    let skipped = results.skipped().count();
    let counts = [done, workflow.nodes().len().saturating_sub(done + skipped), skipped];
    let parts = counts.iter().zip(["done", "failed", "skipped"]).filter(|(count, _)| **count > 0);
    let parts: Vec<String> = parts.map(|(count, label)| format!("{count} {label}")).collect();
    let name = status.as_str();
    let word = if status == RunStatus::Completed { paint.green(name) } else { paint.red(name) };
    writeln!(out, "{word} in {}: {}", format_millis(elapsed.as_secs_f64() * 1e3), parts.join(", "))?;
    out.flush()
}

/// Formats milliseconds in a suitable unit.
pub(crate) fn format_millis(ms: f64) -> String {
    match ms {
        ms if ms < 1.0 => format!("{:.0} µs", ms * 1e3),
        ms if ms < 1e3 => format!("{ms:.1} ms"),
        ms if ms < 60e3 => format!("{:.2} s", ms / 1e3),
        ms => format!("{:.0} min {:02.0} s", (ms / 60e3).floor(), (ms / 1e3) % 60.0),
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::Error;
    use kailash_runtime::NodeError;

    #[test]
    fn failure_reason_falls_back_to_a_nested_unit() {
        let failed = |node: &str, message: &str| NodeError {
            node: node.into(),
            error: Error::node("test.no", message.to_owned()),
        };
        let errors =
            [failed("a", "itself"), failed("a/x", "no"), failed("each[3]/y", "third"), failed("t#2", "turn")];
        let actual = ["a", "each", "t", "b", "eac"].map(|id| super::failure_reason(&errors, id));
        assert_eq!(actual, ["itself", "each[3]/y: third", "t#2: turn", "", ""]);
    }

    #[test]
    fn durations_use_a_suitable_unit() {
        let actual = [0.012, 3.25, 1500.0, 123_456.0].map(super::format_millis);
        assert_eq!(actual, ["12 µs", "3.2 ms", "1.50 s", "2 min 03 s"]);
    }
}

//! The output of `kailash run --json`: one JSON object on one line, with the same shape for every outcome.
//!
//! ```text
//! {"run_id", "status": "completed" | "failed" | "cancelled" | "refused", "results": {node: {output: value}},
//!  "errors": [{"node", "kind", "code", "message", "retry": "never" | "now" | "after", "hint"?, "place"?,
//!              "item"?, "inputs"?}],
//!  "warnings"?: [{"count", and the members of an error}],
//!  "outputs"?: {name: value}, "output"?: value, "skipped": [node], "duration_ms"}
//! ```

use std::{cell::Cell, io::Write, time::Duration};

use anyhow::Result;
use kailash_core::json::Lenient;
use kailash_core::{Error, Map, RunId, Value};
use kailash_nodes::pipeline;
use kailash_runtime::{NodeWarning, Results, Unfinished};
use serde::Serialize;

use crate::terminal::{refusal::Refusal, term::out};

/// The top-level JSON object.
#[derive(Serialize)]
struct RunJson<'a> {
    run_id: Option<String>,
    status: &'a str,
    results: Lenient<'a>,
    /// The declared outputs, if the document has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    outputs: Option<Lenient<'a>>,
    /// The output of a pipeline, or null if it did not complete.
    #[serde(skip_serializing_if = "Option::is_none")]
    output: Option<Lenient<'a>>,
    errors: Vec<ErrorJson<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<WarningJson<'a>>,
    skipped: Vec<&'a str>,
    duration_ms: f64,
}

/// An entry of `errors`: a run-time error, or an issue that caused a refusal.
#[derive(Serialize)]
struct ErrorJson<'a> {
    node: Option<&'a str>,
    kind: &'a str,
    code: &'a str,
    message: &'a str,
    retry: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    hint: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    place: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    item: Option<&'a Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    inputs: Option<&'a Map>,
}

impl<'a> ErrorJson<'a> {
    fn new(node: Option<&'a str>, error: &'a Error) -> Self {
        Self {
            node,
            kind: error.kind().as_str(),
            code: error.code(),
            message: error.message(),
            retry: error.retry().as_str(),
            hint: error.hint(),
            place: error.place(),
            item: error.item(),
            inputs: error.inputs(),
        }
    }
}

/// An entry of `warnings`.
#[derive(Serialize)]
struct WarningJson<'a> {
    count: u64,
    #[serde(flatten)]
    example: ErrorJson<'a>,
}

impl<'a> From<&'a NodeWarning> for WarningJson<'a> {
    fn from(warning: &'a NodeWarning) -> Self {
        Self { count: warning.count, example: ErrorJson::new(Some(&warning.node), &warning.example) }
    }
}

/// Returns the errors of an unfinished run: node errors first, then the run's own error, which has no node.
pub(crate) fn failures(unfinished: &Unfinished) -> impl Iterator<Item = (Option<&str>, &Error)> {
    let nodes = unfinished.errors.iter().map(|failed| (Some(failed.node.as_str()), &failed.error));
    let include_run_error = unfinished.errors.is_empty() || unfinished.error.code().starts_with("run.");
    nodes.chain(include_run_error.then_some((None, &unfinished.error)))
}

/// Prints the results of a completed run. Returns how many non-finite numbers were written as null.
pub(crate) fn print_completed(run: RunId, results: &Results, elapsed: Duration) -> Result<usize> {
    print(Some(run), "completed", results, Vec::new(), elapsed)
}

/// Prints the partial results and the errors of an unfinished run.
pub(crate) fn print_unfinished(unfinished: &Unfinished, elapsed: Duration) -> Result<usize> {
    let errors = failures(unfinished).map(|(node, error)| ErrorJson::new(node, error)).collect();
    print(Some(unfinished.run), unfinished.status.as_str(), &unfinished.results, errors, elapsed)
}

/// Prints the issues that prevented a run from starting.
pub(crate) fn print_refused(refusal: &Refusal) -> Result<()> {
    let errors = refusal.issues.iter().filter(|issue| issue.is_error()).map(|issue| ErrorJson {
        node: issue.node.as_deref(),
        kind: "invalid",
        code: &issue.code,
        message: &issue.message,
        retry: "never",
        hint: issue.hint.as_deref(),
        place: issue.place.as_deref(),
        item: None,
        inputs: None,
    });
    let empty = Value::from(Map::new());
    let non_finite = Cell::new(0);
    write(&RunJson {
        run_id: None,
        status: "refused",
        results: Lenient(&empty, &non_finite),
        outputs: None,
        output: None,
        errors: errors.collect(),
        warnings: Vec::new(),
        skipped: Vec::new(),
        duration_ms: 0.0,
    })
}

fn print(
    run: Option<RunId>,
    status: &str,
    results: &Results,
    errors: Vec<ErrorJson<'_>>,
    elapsed: Duration,
) -> Result<usize> {
    let values = Value::from(results.to_map());
    let non_finite = Cell::new(0);
    // The declared outputs repeat values of the results, which are counted there.
    let outputs = results.outputs().map(Value::from);
    let repeated = Cell::new(0);
    let output = pipeline::is_translated(results.workflow()).then(|| {
        let output = outputs.as_ref().and_then(|outputs| outputs.get(pipeline::OUTPUT));
        output.filter(|_| errors.is_empty()).cloned().unwrap_or_default()
    });
    write(&RunJson {
        run_id: run.map(|run| run.to_string()),
        status,
        results: Lenient(&values, &non_finite),
        outputs: outputs.as_ref().map(|outputs| Lenient(outputs, &repeated)),
        output: output.as_ref().map(|output| Lenient(output, &repeated)),
        errors,
        warnings: results.warnings().iter().map(WarningJson::from).collect(),
        skipped: results.skipped().map(|id| id.as_str()).collect(),
        duration_ms: (elapsed.as_secs_f64() * 1e6).round() / 1e3,
    })?;
    Ok(non_finite.get())
}

fn write(output: &RunJson<'_>) -> Result<()> {
    let mut out = out();
    // Convert to `io::Error` so that the caller can detect a broken pipe.
    serde_json::to_writer(&mut out, output).map_err(std::io::Error::from)?;
    out.write_all(b"\n")?;
    Ok(out.flush()?)
}

//! Reports the outliers in the request latencies of a real server, or runs the JSON or YAML document at `PATH`.
//!
//! `cargo run -p first-run [PATH]`

mod document;

use std::{env, error::Error, process::ExitCode};

use kailash::{Params, WorkflowBuilder, value};

const LATENCIES: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../data/nab/ec2_request_latency_system_failure.csv");

const REPORT: &str = "\
{{ usual.count }} measurements of request latency: mean {{ usual.mean|round(2) }}, deviation {{ usual.std|round(2) }}
{{ worst|length }} are more than three deviations above the mean. The worst:
{%- for row in worst[:5] %}
  {{ row.timestamp }}  {{ row.value|round(1) }}
{%- endfor %}";

async fn latency_report() -> Result<String, Box<dyn Error>> {
    let metrics = value!({
        "count": {"op": "count"},
        "mean": {"op": "mean", "field": "value"},
        "std": {"op": "std", "field": "value"},
    });
    let workflow = WorkflowBuilder::new("latency report")
        .add_node("CSVReader", "read", value!({"infer_types": true}))
        .add_node("Aggregate", "usual", value!({"metrics": metrics}))
        .add_node("Expression", "limit", value!({"expression": "usual.mean + 3 * usual.std"}))
        .add_node("Filter", "outliers", value!({"field": "value", "operator": ">"}))
        .add_node("Sort", "worst", value!({"field": "value", "reverse": true}))
        .add_node("Template", "report", value!({"template": REPORT}))
        .connect("read.data", "usual.data")
        .connect("usual.result.0", "limit.usual")
        .connect("read.data", "outliers.data")
        .connect("limit.result", "outliers.value")
        .connect("outliers.filtered_data", "worst.data")
        .connect("usual.result.0", "report.usual")
        .connect("worst.sorted_data", "report.worst")
        .build(&kailash::catalog())?;

    // A service keeps the workflow and the runtime, and calls `execute_async` for each request.
    let runtime = kailash::runtime()?;
    let params = Params::new().at("read.file_path", LATENCIES);
    let (results, _run_id) = runtime.execute_async(&workflow, params).await?;
    Ok(results.read("report.text")?)
}

#[tokio::main]
async fn main() -> ExitCode {
    let arguments: Vec<_> = env::args_os().skip(1).collect();
    let report = match arguments.as_slice() {
        [] => latency_report().await,
        [path] if path != "--help" && path != "-h" => document::run(path.as_ref()).await,
        _ => Err("usage: cargo run -p first-run [WORKFLOW.yaml | WORKFLOW.json]".into()),
    };
    match report {
        Ok(report) => {
            println!("{report}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

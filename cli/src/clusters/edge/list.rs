//! `kailash edge list`: lists the pipelines, models, results, dead letters and conflicts of a device.

use std::process::ExitCode;

use anyhow::Result;
use kailash_core::{Map, Value, value};
use kailash_edge::sync::Conflict;
use kailash_host_api::device::ResultResponse;
use kailash_host_devices::device::{CachedPipeline, DeadLetter, DeviceStatus, PipelineOrigin};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::json;

use super::{
    args::ListArgs,
    client::{DeviceClient, decode},
    output::{EdgeOutput, time_text},
};
use crate::terminal::{
    refusal::Refusal,
    term::{aligned, format_bytes, one_line},
};

/// The width at which a message in a cell is cut off.
const MESSAGE_WIDTH: usize = 80;

/// A model file, which a device may list even if this build has no model cache.
#[derive(Deserialize)]
struct ModelRow {
    name: String,
    size_bytes: u64,
    family: String,
    quantization: Option<String>,
    path: String,
}

/// The sections that were fetched, in both forms.
struct DeviceListing<'a> {
    device: &'a DeviceClient,
    json: Map,
    lines: Vec<String>,
}

impl DeviceListing<'_> {
    /// Returns the list `member` of the response for `path`, and adds it to the JSON.
    async fn fetch<T: DeserializeOwned>(&mut self, path: &str, member: &str) -> Result<Vec<T>, Refusal> {
        let list = self.device.get(path).await?.get(member).cloned().unwrap_or_default();
        self.json.insert(member, list.clone());
        decode(&list)
    }

    fn add_table<T, const N: usize>(
        &mut self,
        title: &str,
        head: [&str; N],
        items: Vec<T>,
        row: fn(T) -> [String; N],
    ) {
        if !self.lines.is_empty() {
            self.lines.push(String::new());
        }
        self.lines.push(title.to_owned());
        let rows = match items.is_empty() {
            true => vec!["none".to_owned()],
            false => aligned([head.map(str::to_owned)].into_iter().chain(items.into_iter().map(row))),
        };
        self.lines.extend(rows.into_iter().map(|row| format!("  {row}")));
    }
}

pub(super) async fn main(args: &ListArgs, device: &DeviceClient, output: EdgeOutput) -> Result<ExitCode> {
    let all = !(args.pipelines || args.models || args.results || args.dead_letters || args.conflicts);
    let mut listing = DeviceListing { device, json: Map::new(), lines: Vec::new() };
    if all || args.pipelines {
        let pipelines = listing.fetch("/pipelines", "pipelines").await?;
        listing.add_table("Pipelines", ["NAME", "VERSION", "SOURCE", "CACHED", ""], pipelines, pipeline_row);
    }
    if all || args.models {
        let models = listing.fetch("/models", "models").await?;
        listing.add_table("Models", ["NAME", "SIZE", "FAMILY", "QUANTIZATION", "PATH"], models, model_row);
    }
    if all || args.results {
        let results = listing.fetch(&format!("/results?limit={}", args.limit), "results").await?;
        let DeviceStatus { stored_results: total, pending_results: pending, dead_letters, .. } =
            decode(&device.get("/status").await?)?;
        listing.json.insert(
            "counts",
            value!({ "total": total, "pending": pending, "rejected": (dead_letters as u64) }),
        );
        let title = format!("Results: {total} stored, {pending} pending");
        listing.add_table(
            &title,
            ["RUN", "PIPELINE", "STATUS", "ENDED", "DELIVERY", ""],
            results,
            result_row,
        );
    }
    if all || args.dead_letters {
        let letters = listing.fetch("/dead-letters", "dead_letters").await?;
        if args.dead_letters || !letters.is_empty() {
            let title = "Dead letters; `kailash edge sync --retry-rejected` sends them again";
            listing.add_table(
                title,
                ["ID", "KIND", "PIPELINE", "CREATED", "REASON"],
                letters,
                dead_letter_row,
            );
        }
    }
    if all || args.conflicts {
        let conflicts = listing.fetch("/conflicts", "conflicts").await?;
        if args.conflicts || !conflicts.is_empty() {
            let title = "Conflicts; `kailash hub resolve` or POST /conflicts/KEY settles one";
            listing.add_table(title, ["KEY", "VERSIONS"], conflicts, conflict_row);
        }
    }
    output.print(&Value::from(listing.json), listing.lines)
}

fn pipeline_row(pipeline: CachedPipeline) -> [String; 5] {
    let source = match pipeline.source {
        PipelineOrigin::Local => "local",
        PipelineOrigin::Cloud => "cloud",
        _ => "unknown",
    };
    let problem =
        pipeline.problem.map(|problem| format!("cannot run: {}", one_line(&problem, MESSAGE_WIDTH)));
    let marks =
        [pipeline.stale.then_some("stale"), pipeline.has_conflict.then_some("conflict"), problem.as_deref()];
    let marks = marks.into_iter().flatten().collect::<Vec<_>>().join(", ");
    [
        pipeline.name.to_string(),
        pipeline.version.to_string(),
        source.to_owned(),
        time_text(pipeline.cached_at),
        marks,
    ]
}

fn model_row(model: ModelRow) -> [String; 5] {
    let size = format_bytes(model.size_bytes as f64);
    [model.name, size, model.family, model.quantization.unwrap_or_default(), model.path]
}

fn result_row(result: ResultResponse<'static>) -> [String; 6] {
    let [pipeline, ended, delivery] = result.details.map_or_else(Default::default, |details| {
        let delivery = json!(details.delivery).as_str().unwrap_or_default().to_owned();
        [details.pipeline_name.to_string(), time_text(details.completed_at), delivery]
    });
    let error = one_line(&result.error.unwrap_or_default(), MESSAGE_WIDTH);
    [result.run_id.to_string(), pipeline, result.status.as_str().to_owned(), ended, delivery, error]
}

fn dead_letter_row(letter: DeadLetter) -> [String; 5] {
    let pipeline = letter.pipeline.map(|name| name.to_string()).unwrap_or_default();
    [
        letter.id.to_string(),
        letter.kind.as_str().to_owned(),
        pipeline,
        time_text(letter.created_at),
        letter.reason,
    ]
}

fn conflict_row(conflict: Conflict) -> [String; 2] {
    let versions = conflict.versions.into_iter().map(|version| {
        let change = if version.is_deleted { "deleted" } else { "changed" };
        let applies = if version.is_shown { " (applies)" } else { "" };
        format!("{change} by the {} at {}{applies}", version.host, time_text(version.timestamp))
    });
    [conflict.key.to_string(), versions.collect::<Vec<_>>().join(", ")]
}

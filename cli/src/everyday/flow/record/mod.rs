//! `kailash flow record`: keeps the items of a flow's links on disk, for `kailash flow replay`.

mod feed;
mod writer;

use std::{
    io::Write,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::{Context, Result};
use kailash_core::{Error, locks::MutexExt};
use kailash_nodes::policy::NodePolicy;
use kailash_runtime::{FlowRuntime, recording::Recorder};
use kailash_testing::render::duration_text;
use serde_json::json;

use self::{
    feed::RecordFeed,
    writer::{Bounds, RecordingEnd, RecordingWriter},
};
use super::{
    launch::RunningFlow,
    live::REFRESH_INTERVAL,
    replay::{parse_duration_option, print_gaps},
    run::default_state_dir,
    watch::{watch, write_error},
};
use crate::{
    client::{attachments::Attachments, remote::HostOptions},
    local::{
        executor::block_on,
        load::{WorkflowArgs, services},
    },
    terminal::{
        params::ParamArgs,
        refusal::Refusal,
        signals,
        term::{err, format_bytes, out},
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash flow record ovens --to monday --for 8h      a flow that runs on a host
  kailash flow record --flow ovens.yaml --to trial    run a document here, with its side effects
  kailash flow record faces --to small --from detect  only the links that start at `detect`

The recording ends at the first bound, at Ctrl-C, or when the flow ends, stops or is changed. It keeps all that it
has by then. It never slows the flow: items that come too fast, or that exceed 14 MiB, leave a gap.
Secrets in items are masked as in a tap, and only the owner can read the folder.";

/// Record the items of a flow's links with their times, to replay them later
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    /// Name of a flow on a host
    #[arg(required_unless_present = "flow", conflicts_with_all = ["flow", "InputArgs", "VarArgs"])]
    name: Option<String>,
    /// Document to run here while it is recorded
    #[arg(long, value_name = "FILE")]
    flow: Option<PathBuf>,
    /// New or empty folder for the recording
    #[arg(long, value_name = "FOLDER")]
    to: PathBuf,
    /// Start of the links to record; can be repeated [default: all links]
    #[arg(long, value_name = "NODE[.OUTPUT]")]
    from: Vec<String>,
    /// Longest time to record
    #[arg(long = "for", value_name = "DURATION", default_value = "1d", value_parser = parse_duration_option)]
    max_duration: Duration,
    /// Largest size of the recording, in megabytes
    #[arg(long, value_name = "MEGABYTES", default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    max_mb: u32,
    /// Keep the secrets in items, for a flow whose results depend on them
    #[arg(long)]
    unmasked: bool,
    #[command(flatten)]
    params: ParamArgs,
    #[command(flatten)]
    host: HostOptions,
    /// Print one JSON object at the end
    #[arg(long)]
    json: bool,
}

/// Runs the command.
pub(super) fn main(args: &Args) -> Result<ExitCode> {
    // Running a document changes the current folder.
    let folder = std::path::absolute(&args.to).map_err(|error| Refusal::from(Error::io(&args.to, error)))?;
    let bounds = Bounds { duration: args.max_duration, bytes: u64::from(args.max_mb) * 1_000_000 };
    let mut writer = RecordingWriter::create(&folder, bounds).map_err(Refusal::from)?;
    let is_interrupted = Arc::new(AtomicBool::new(false));
    let interrupted = Arc::clone(&is_interrupted);
    signals::install()
        .context("cannot listen for signals")?
        .on_cancel(move || interrupted.store(true, Relaxed));
    let (end, flow_error) = match (&args.flow, &args.name) {
        (Some(file), _) => record_document(args, file, &mut writer, &is_interrupted)?,
        (None, name) => {
            let client = args.host.client()?;
            let recorded = block_on(async {
                let feed = RecordFeed::of_host(
                    &client,
                    name.as_deref().unwrap_or_default(),
                    &args.from,
                    args.unmasked,
                )
                .await?;
                Ok::<_, Refusal>(writer.write_all(feed, &is_interrupted).await)
            });
            (recorded??, None)
        }
    };
    print_end(args, &writer, end.as_ref().ok().copied())?;
    flow_error.iter().try_for_each(|error| write_error(&mut err(), error))?;
    end.map(|_| ExitCode::from(u8::from(flow_error.is_some())))
}

/// Runs a document as `kailash flow run` does, and stops it when the recording ends. Returns the flow's error too.
fn record_document(
    args: &Args,
    file: &Path,
    writer: &mut RecordingWriter,
    is_interrupted: &AtomicBool,
) -> Result<(Result<RecordingEnd>, Option<Error>)> {
    let (source, workflow, params, state_dir) =
        WorkflowArgs::new(file, &args.params).prepare(|document| {
            Attachments::default().attach(document, file, &crate::local::load::registry())?;
            super::nameless::name_after_file(document, file);
            let state_dir = default_state_dir(document);
            std::path::absolute(&state_dir).map_err(|error| Refusal::from(Error::io(&state_dir, error)))
        })?;
    let executor = tokio::runtime::Runtime::new().context("cannot start the async runtime")?;
    let recorder = Arc::new(Mutex::new(None));
    let (flow, finished) = {
        let started = Arc::clone(&recorder);
        let outputs = args.from.clone();
        let is_masked = !args.unmasked;
        let is_from_start = !has_ledgers(&state_dir);
        let runtime = FlowRuntime::new(services(NodePolicy::default()).map_err(Refusal::from)?)
            .in_folder(state_dir)
            .before_start(move |control| {
                let recorder = Recorder::start(control.clone(), &outputs, is_from_start)?;
                *started.locked() = Some(recorder.masking(is_masked));
                Ok(())
            });
        executor
            .block_on(RunningFlow::in_process(&runtime, &workflow, &params))
            .map_err(|issues| Refusal::in_source(source, issues))?
    };
    let recorder = recorder.locked().take().context("the flow has started without its recorder")?;
    let is_stopping = AtomicBool::new(false);
    let record = async {
        let end = writer.write_all(RecordFeed::of_recorder(recorder), is_interrupted).await;
        if !(flow.has_ended)() {
            is_stopping.store(true, Relaxed);
            (flow.stop)();
        }
        end
    };
    let (end, outcome) =
        executor.block_on(async { tokio::join!(record, watch(&flow, finished, &is_stopping, false)) });
    executor.shutdown_timeout(REFRESH_INTERVAL);
    Ok((end, outcome?.error))
}

/// Whether an earlier start has left state in `state_dir`.
fn has_ledgers(state_dir: &Path) -> bool {
    let mut entries = std::fs::read_dir(state_dir).into_iter().flatten().flatten();
    entries.any(|entry| entry.path().is_dir() && entry.file_name() != "dead-letters")
}

/// Prints what was recorded. `end` is `None` after a failure.
fn print_end(args: &Args, writer: &RecordingWriter, end: Option<RecordingEnd>) -> Result<()> {
    let Some(summary) = writer.summary() else { return Ok(()) };
    let mut out = out();
    if args.json {
        writeln!(out, "{}", json!({ "recording": summary, "bytes": writer.bytes(), "end": end }))?;
        return Ok(out.flush()?);
    }
    let reason = match end {
        Some(RecordingEnd::Duration) => "reached `--for`",
        Some(RecordingEnd::Size) => "reached `--max-mb`",
        Some(RecordingEnd::Interrupt) => "interrupted",
        Some(RecordingEnd::FlowEnd) => "the flow has ended",
        Some(RecordingEnd::FlowStop) => "the flow has stopped or changed, or the host has closed the stream",
        None => "failed",
    };
    let size = format_bytes(writer.bytes() as f64);
    writeln!(
        out,
        "recorded {} item(s) in {}, {size}: {reason}",
        summary.items,
        duration_text(summary.duration())
    )?;
    print_gaps(&mut out, summary)?;
    Ok(out.flush()?)
}

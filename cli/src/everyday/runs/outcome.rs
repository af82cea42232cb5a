//! Waits for a run of a host, and prints how it has ended.

use std::{io::Write, process::ExitCode, time::Duration};

use anyhow::Result;
use kailash_core::{Map, RunId, RunStatus, Value, from_value};
use kailash_host_api::run_response::{RunFailure, RunOverview, RunWarning};
use kailash_host_runs::runs::RunOrigin;
use kailash_runtime::ResumeCondition;
use serde::Deserialize;

use crate::{
    client::remote::{ClientError, HostClient, HostOptions},
    everyday::run::{format_millis, write_outputs},
    terminal::{
        exit::exit_with,
        output_option::OutputOption,
        refusal::Refusal,
        term::{TermPainter, err, out, sanitize},
        text::json_text,
        time_argument,
    },
};

/// The exit status of a wait that reaches its limit, as of `timeout`.
pub(crate) const EXIT_TIMED_OUT: u8 = 124;

/// The outputs of a run can be as large as its values.
const MAX_RESPONSE_BYTES: usize = 1 << 30;

/// A synchronous run sends nothing until it ends.
const READ_TIMEOUT: Duration = Duration::from_secs(366 * 86_400);

/// The status of a run, as a host reports it.
#[derive(Deserialize)]
pub(crate) struct RunReport {
    #[serde(flatten)]
    pub(crate) overview: RunOverview,
    pub(super) version: u32,
    pub(super) outputs: Option<Map>,
    #[serde(default)]
    pub(super) errors: Vec<RunFailure>,
    #[serde(default)]
    warnings: Vec<RunWarning>,
    pub(super) waits: Option<ResumeCondition>,
    pub(super) started_by: Option<RunOrigin>,
    #[serde(default)]
    pub(super) quarantined: bool,
}

impl RunReport {
    pub(crate) fn decode(client: &HostClient, body: &Value) -> Result<Self, Refusal> {
        Ok(from_value(body).map_err(|error| ClientError::not_a_host(client.url(), error.message()))?)
    }
}

/// The options of a command that waits for a run.
#[derive(Debug, clap::Args)]
pub(crate) struct WaitOptions {
    /// Stop waiting after this time, such as `90s` or `2h`; the run continues
    #[arg(long, value_name = "DURATION", value_parser = time_argument::duration)]
    pub(crate) timeout: Option<Duration>,
    #[command(flatten)]
    output: OutputOption,
    #[command(flatten)]
    pub(crate) host: HostOptions,
}

impl WaitOptions {
    pub(crate) fn client(&self) -> Result<HostClient, Refusal> {
        Ok(self.host.client()?.with_response_limit(MAX_RESPONSE_BYTES))
    }

    /// Returns whether `--output` selects what a run prints.
    pub(crate) fn selects_outputs(&self) -> bool {
        self.output.is_set()
    }

    /// Returns a client for a request whose response comes when its run has ended.
    pub(crate) fn patient_client(&self) -> Result<HostClient, Refusal> {
        Ok(self.host.client_with_read_timeout(READ_TIMEOUT)?.with_response_limit(MAX_RESPONSE_BYTES))
    }

    /// Waits for the end of `run`. Returns `None`, and says so, if the time is over before.
    pub(crate) async fn wait(&self, client: &HostClient, run: RunId) -> Result<Option<RunOverview>> {
        let show = self.host.command(&format!("runs show {run}"));
        let tell = || drop(writeln!(err(), "run {run} is suspended; `{show}` shows what it waits for"));
        match tokio::time::timeout(self.timeout.unwrap_or(Duration::MAX), client.wait_for_end(run, tell))
            .await
        {
            // The run has started, so this is no refusal.
            Ok(ended) => {
                Ok(Some(ended.map_err(|error| {
                    anyhow::anyhow!("cannot wait for run {run}: {}", error.issue.message)
                })?))
            }
            Err(_) => {
                writeln!(err(), "run {run} has not ended in time, and continues")?;
                Ok(None)
            }
        }
    }

    /// Waits for the end of `run`, and prints it. The exit status is 0 only if it has completed.
    pub(crate) async fn wait_and_print(
        &self,
        client: &HostClient,
        run: RunId,
        as_json: bool,
    ) -> Result<ExitCode> {
        if self.wait(client, run).await?.is_none() {
            return Ok(ExitCode::from(EXIT_TIMED_OUT));
        }
        let body: Value = client.get_json(&format!("runs/{run}"), &[]).await.map_err(Refusal::from)?;
        self.print(&RunReport::decode(client, &body)?, &body, as_json)
    }

    /// Prints a run that has ended.
    pub(crate) fn print(&self, report: &RunReport, body: &Value, as_json: bool) -> Result<ExitCode> {
        let RunOverview { run_id, status, .. } = report.overview;
        let is_completed = status == RunStatus::Completed;
        let printed = if self.output.is_set() {
            if is_completed { self.output.print(report.outputs.as_slice()) } else { Ok(()) }
        } else if as_json {
            crate::terminal::file::write(None, &(json_text(body) + "\n"))
        } else {
            print_summary(report)
        };
        if !as_json {
            write_problems(&mut err(), TermPainter::stderr(), report)?;
            if status == RunStatus::Failed {
                writeln!(err(), "`{}` shows its nodes", self.host.command(&format!("runs show {run_id}")))?;
            }
        }
        exit_with(printed, if is_completed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}

/// Prints the id of a detached run, or with `as_json` the response about it.
pub(crate) fn print_started(run: RunId, body: &Value, as_json: bool) -> Result<ExitCode> {
    let text = if as_json { json_text(body) } else { run.to_string() };
    exit_with(crate::terminal::file::write(None, &(text + "\n")), ExitCode::SUCCESS)
}

/// Returns how long a run took, if it has ended.
pub(super) fn duration_text(run: &RunOverview) -> Option<String> {
    Some(format_millis(run.ended?.saturating_since(run.began).as_secs_f64() * 1e3))
}

fn print_summary(RunReport { overview, outputs, .. }: &RunReport) -> Result<()> {
    let mut out = out();
    let paint = TermPainter::stdout();
    if let Some(outputs) = outputs.as_ref().filter(|outputs| !outputs.is_empty()) {
        writeln!(out, "{}", paint.bold("outputs"))?;
        write_outputs(&mut out, outputs)?;
    }
    let status = overview.status.as_str();
    let status =
        if overview.status == RunStatus::Completed { paint.green(status) } else { paint.red(status) };
    writeln!(out, "{status} in {}: run {}", duration_text(overview).unwrap_or_default(), overview.run_id)?;
    Ok(out.flush()?)
}

/// Writes the warnings and the errors of a run.
pub(super) fn write_problems(
    out: &mut impl Write,
    paint: TermPainter,
    report: &RunReport,
) -> std::io::Result<()> {
    let warnings = report.warnings.iter().map(|RunWarning { count, example }| {
        (paint.yellow(format!("warning[{}] ({count} times)", example.code)), example)
    });
    let errors = report.errors.iter().map(|error| (paint.red(format!("error[{}]", error.code)), error));
    for (label, failure) in warnings.chain(errors) {
        let node = failure.node.as_ref().map(|node| format!("node `{node}`: ")).unwrap_or_default();
        writeln!(out, "{}: {}", label, sanitize(&format!("{node}{}", failure.message)))?;
        if let Some(place) = &failure.place {
            writeln!(out, "  {} {}", paint.cyan("-->"), sanitize(place))?;
        }
        if let Some(hint) = &failure.hint {
            writeln!(out, "   {} {}: {}", paint.cyan("="), paint.green("help"), sanitize(hint))?;
        }
    }
    Ok(())
}

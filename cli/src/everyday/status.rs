//! `kailash status`: shows on one screen what is wrong on a host, and the command that shows more.

use std::{io::Write, process::ExitCode};

use anyhow::Result;
use kailash_host_api::{
    flows::{FlowHealth, FlowList, FlowOverview},
    run_response::RunOverview,
    schedules::{ScheduleList, ScheduleResponse},
    system::ReadinessResponse,
};
#[cfg(feature = "sql")]
use kailash_host_devices::hub::{DevicePage, ProblemKind};
use serde::Serialize;

use crate::{
    client::remote::{ClientError, HostClient, HostOptions, PAGE_SIZE},
    everyday::{alert::ListedAlert, runs::search},
    local::executor::block_on,
    terminal::{
        exit::exit_with,
        refusal::Refusal,
        term::{TermPainter, one_line, out, sanitize, width},
        text::shell_word,
        time_argument,
    },
};

/// More would not fit on a screen.
const MAX_PROBLEMS: usize = 10;

/// Show what is wrong on a host: flows, schedules, workflows, devices and alerts
#[derive(Debug, clap::Args)]
#[command(after_help = "Exit status: 0 nothing is wrong, 1 something is, 2 the host cannot be asked.")]
pub(crate) struct Args {
    #[command(flatten)]
    host: HostOptions,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// What the command reports.
#[derive(Serialize)]
struct HostStatus {
    problems: Vec<HostProblem>,
    flows: usize,
    schedules: usize,
    open_runs: usize,
    /// The failed runs of the last 24 hours that have no retry, among the latest 1,000 failed ones.
    failed_runs: usize,
    acknowledged_alerts: usize,
}

#[derive(Serialize)]
struct HostProblem {
    message: String,
    /// The command that shows more, without the program and the host.
    see: Option<String>,
}

impl HostProblem {
    fn new(message: String, see: String) -> Self {
        Self { message, see: Some(see) }
    }
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let client = args.host.client()?;
    let status = block_on(fetch(&client))??;
    let code = if status.problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    exit_with(print(&status, args, client.url()), code)
}

async fn fetch(client: &HostClient) -> Result<HostStatus, Refusal> {
    let ready: ReadinessResponse = client.readiness().await?;
    let FlowList { flows } = client.get_json("flows", &[]).await?;
    let alerts: Vec<ListedAlert> = client.decode(&client.alerts(true).await?.alerts.into())?;
    let since = time_argument::past("24h").map(|since| since.to_string()).unwrap_or_default();
    let failed = search(client, &[("status", "failed".to_owned()), ("since", since)], PAGE_SIZE).await?;
    let failed: Vec<RunOverview> = client.decode(&failed.into())?;

    let mut problems: Vec<HostProblem> = host_problems(&ready).collect();
    problems.extend(flows.iter().flat_map(flow_problems));
    // A host without a majority cannot list its schedules, and that is when its status matters most.
    let schedules = match client.get_json("schedules", &[]).await {
        Ok(ScheduleList { schedules, unreadable }) => {
            let message = |name| format!("schedule `{name}` cannot be read");
            problems.extend(
                unreadable.keys().map(|name| HostProblem::new(message(name), "schedule list".to_owned())),
            );
            schedules
        }
        Err(ClientError { issue, .. }) => {
            problems.push(HostProblem {
                message: format!("cannot list the schedules: {}", issue.message),
                see: None,
            });
            Vec::new()
        }
    };
    problems.extend(schedules.iter().filter_map(schedule_problem));
    #[cfg(feature = "sql")]
    problems.extend(device_problems(client).await);
    problems.extend(alerts.iter().filter_map(alert_problem));
    Ok(HostStatus {
        problems,
        flows: flows.len(),
        schedules: schedules.len(),
        open_runs: ready.running + ready.pending + ready.suspended,
        failed_runs: failed.iter().filter(|run| run.retried_by.is_none()).count(),
        acknowledged_alerts: alerts.iter().filter(|alert| alert.acknowledged.is_some()).count(),
    })
}

fn host_problems(ready: &ReadinessResponse) -> impl Iterator<Item = HostProblem> {
    let state = match ready.status.as_str() {
        "ready" => None,
        "waits_for_room" => {
            Some("runs wait because the journal cannot be written; is its disk full?".to_owned())
        }
        other => Some(format!("the host is {other}")),
    };
    let files = ready
        .unusable_files
        .map(|count| format!("the host skips {count} files that it cannot use; its log names them"));
    let quorum = (ready.quorum == Some(false)).then(|| {
        HostProblem::new(
            "the host reaches no majority of its cluster".to_owned(),
            "cluster status".to_owned(),
        )
    });
    state.into_iter().chain(files).map(|message| HostProblem { message, see: None }).chain(quorum)
}

fn flow_problems(flow: &FlowOverview) -> impl Iterator<Item = HostProblem> {
    let name = &flow.name;
    let failing = (flow.health == FlowHealth::Failing).then(|| {
        let cause = flow.failure.as_deref().or(flow.note.as_deref()).unwrap_or(&flow.status);
        format!("flow `{name}`: {cause}")
    });
    let stalled =
        flow.parts.iter().flatten().find(|part| matches!(part.status.as_str(), "pending" | "unreachable"));
    let stalled =
        stalled.map(|part| format!("flow `{name}`: `{}` is {}", part.nodes.join(", "), part.status));
    let letters =
        (flow.dead_letters > 0).then(|| format!("flow `{name}` has {} dead letters", flow.dead_letters));
    let see = format!("flow status {}", shell_word(name));
    let see_letters = format!("dlq list --flow {}", shell_word(name));
    let letters = letters.map(|message| HostProblem::new(message, see_letters));
    failing.or(stalled).map(|message| HostProblem::new(message, see)).into_iter().chain(letters)
}

/// Returns the problems of the first page of sick devices, if the host is a hub.
#[cfg(feature = "sql")]
async fn device_problems(client: &HostClient) -> Vec<HostProblem> {
    let page: DevicePage = match client.get_json("devices", &[("sick", "true".to_owned())]).await {
        Ok(page) => page,
        Err(ClientError { issue, .. }) => {
            // The host is no hub, or one of an earlier release.
            if matches!(issue.code.as_str(), "hub.disabled" | "http.path" | "http.query") {
                return Vec::new();
            }
            return vec![HostProblem {
                message: format!("cannot list the devices: {}", issue.message),
                see: None,
            }];
        }
    };

    let mut problems = Vec::new();
    if page.next.is_some() {
        let message = format!("more than {} devices are sick", page.devices.len());
        problems.push(HostProblem::new(message, "hub devices --sick".to_owned()));
    }

    for device in &page.devices {
        let name = shell_word(&device.name);
        for problem in &device.health.problems {
            let see = match problem.flow.as_deref().filter(|_| device.health.is_current).map(shell_word) {
                Some(flow) if problem.kind == ProblemKind::DeadLetters => {
                    format!("dlq list --flow {flow} --device {name}")
                }
                Some(flow) => format!("flow status {flow} --device {name}"),
                None => format!("hub devices {name}"),
            };
            problems.push(HostProblem::new(format!("device `{}`: {}", device.name, problem.message), see));
        }
    }
    problems
}

fn schedule_problem(schedule: &ScheduleResponse) -> Option<HostProblem> {
    let error = schedule.last_error.as_ref()?;
    let message = format!("schedule `{}`: {}: {}", schedule.name, error.code, error.message);
    Some(HostProblem::new(message, format!("schedule show {}", shell_word(&schedule.name))))
}

fn alert_problem(alert: &ListedAlert) -> Option<HostProblem> {
    // Flows, schedules and sick devices have lines of their own, which name the cause.
    let kind = alert.metric_type.as_str();
    let is_of_device = matches!(kind, "device_flow_failed" | "device_dead_letters" | "device_key_shared");
    let has_own_line =
        matches!(kind, "flow_failed" | "schedule_failed") || (is_of_device && cfg!(feature = "sql"));
    if alert.acknowledged.is_some() || has_own_line {
        return None;
    }
    let see = match (alert.metric_type.as_str(), alert.tags.get("workflow"), alert.tags.get("rollout")) {
        ("run_failed", Some(workflow), _) => {
            format!("runs list --status failed --workflow {}", shell_word(workflow))
        }
        (_, _, Some(rollout)) => format!("rollout status {}", shell_word(rollout)),
        _ => "alert list".to_owned(),
    };
    Some(HostProblem::new(
        format!("alert {}, {}: {}", alert.alert_id, alert.severity.name(), alert.message),
        see,
    ))
}

fn print(status: &HostStatus, args: &Args, url: &str) -> Result<()> {
    let mut out = out();
    if args.json {
        writeln!(out, "{}", serde_json::to_string(status)?)?;
        return Ok(out.flush()?);
    }
    let paint = TermPainter::stdout();
    let HostStatus { problems, flows, schedules, open_runs, failed_runs, acknowledged_alerts } = status;
    if problems.is_empty() {
        writeln!(out, "{} nothing is wrong on {}", paint.green("✓"), sanitize(url))?;
    }
    for HostProblem { message, see } in problems.iter().take(MAX_PROBLEMS) {
        writeln!(out, "{} {}", paint.red("✗"), one_line(message, 2 * width()))?;
        if let Some(see) = see {
            writeln!(out, "    {}", paint.dim(sanitize(&args.host.command(see))))?;
        }
    }
    if problems.len() > MAX_PROBLEMS {
        writeln!(out, "and {} more; --json lists them", problems.len() - MAX_PROBLEMS)?;
    }
    writeln!(
        out,
        "flows: {flows}, schedules: {schedules}, open runs: {open_runs}, failed runs in 24 h without a retry: \
         {failed_runs}, acknowledged alerts: {acknowledged_alerts}"
    )?;
    Ok(out.flush()?)
}

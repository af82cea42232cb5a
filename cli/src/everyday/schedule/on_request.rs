//! `kailash schedule run` and `fill`: start runs of a schedule outside its times.

use std::{io::Write, process::ExitCode};

use anyhow::Result;
use kailash_core::{
    Error, RunStatus, Value,
    exec::Timestamp,
    time_text::{ParsedTime, parse_zone},
};
use kailash_host_api::schedules::{MAX_TIMES, ScheduleResponse, ScheduleRunBody, ScheduleTimes};
use reqwest::{Method, StatusCode};
use serde_json::json;

use crate::{
    client::remote::{ClientError, HostClient, encode_segment},
    everyday::runs::{EXIT_TIMED_OUT, RunReport, WaitOptions, end_text, print_started},
    terminal::{
        file,
        refusal::Refusal,
        term::{err, sanitize},
        time_argument,
    },
};

/// Start a run of a schedule now, and wait for it
#[derive(Debug, clap::Args)]
pub(super) struct RunArgs {
    /// Name of the schedule
    name: String,
    /// Print the id of the run, and do not wait
    #[arg(long)]
    detach: bool,
    #[command(flatten)]
    wait: WaitOptions,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Run the past times of a cron schedule that have no run or a failed one, oldest first and one at a time
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each run gets its time from `now()`. The command stops at the first run that fails. When it is repeated, it continues
that run as `kailash runs retry` does, and repeats no side effect. A time whose run the host has deleted runs again.
A date, or a time without an offset, is in the time zone of the schedule.")]
pub(super) struct FillArgs {
    /// Name of the schedule
    name: String,
    /// First time of the range, or a duration before now, such as `7d`
    #[arg(long, value_name = "TIME", value_parser = time_argument::past_in_any_zone)]
    since: ParsedTime,
    /// Time before which the range ends [default: now]
    #[arg(long, value_name = "TIME", value_parser = time_argument::past_in_any_zone)]
    until: Option<ParsedTime>,
    /// List the times of the range instead
    #[arg(long, conflicts_with = "names")]
    dry_run: bool,
    #[command(flatten)]
    wait: WaitOptions,
    /// Print one JSON object for each time
    #[arg(long)]
    json: bool,
}

/// Returns the response about the run for `time`, and whether that run is new.
async fn start(
    client: &HostClient,
    name: &str,
    time: Option<Timestamp>,
) -> Result<(Value, bool), ClientError> {
    let path = format!("schedules/{}/run", encode_segment(name));
    let request = client.request(Method::POST, &path, "application/json")?.json(&ScheduleRunBody { time });
    let response = client.execute(request).await?;
    let is_new = response.status() == StatusCode::ACCEPTED;
    Ok((client.read_json(response).await?, is_new))
}

pub(super) async fn run(args: &RunArgs) -> Result<ExitCode> {
    let client = args.wait.client()?;
    let (body, _) = start(&client, &args.name, None).await.map_err(Refusal::from)?;
    let run = RunReport::decode(&client, &body)?.overview.run_id;
    if args.detach {
        return print_started(run, &body, args.json);
    }
    args.wait.wait_and_print(&client, run, args.json).await
}

pub(super) async fn fill(args: &FillArgs) -> Result<ExitCode> {
    let client = args.wait.client()?;
    let times = times_in_range(args, &client).await?;
    if times.is_empty() {
        writeln!(err(), "the schedule has no time in this range")?;
    }
    for time in times {
        let label = time_argument::to_seconds(time);
        if args.dry_run {
            file::write(
                None,
                &format!("{}\n", if args.json { json!({ "time": time }).to_string() } else { label }),
            )?;
            continue;
        }

        let (body, is_new) = start(&client, &args.name, Some(time)).await.map_err(Refusal::from)?;
        let run = RunReport::decode(&client, &body)?.overview.run_id;
        if args.wait.selects_outputs() {
            let status = args.wait.wait_and_print(&client, run, args.json).await?;
            if status != ExitCode::SUCCESS {
                return Ok(status);
            }
            continue;
        }

        let Some(ended) = args.wait.wait(&client, run).await? else {
            return Ok(ExitCode::from(EXIT_TIMED_OUT));
        };
        let line = match args.json {
            true => {
                json!({ "time": time, "run_id": run, "status": ended.status, "is_new": is_new }).to_string()
            }
            false => format!(
                "{label}  {run}  {}{}",
                sanitize(&end_text(&ended)),
                if is_new { "" } else { " before" }
            ),
        };
        file::write(None, &(line + "\n"))?;
        if ended.status != RunStatus::Completed {
            return Ok(ExitCode::FAILURE);
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn times_in_range(args: &FillArgs, client: &HostClient) -> Result<Vec<Timestamp>, Refusal> {
    let path = format!("schedules/{}", encode_segment(&args.name));
    let schedule: ScheduleResponse = client.get_json(&path, &[]).await?;
    let zone = parse_zone(schedule.definition.timezone.as_deref().unwrap_or("UTC"))?;
    let in_zone = |time| {
        time_argument::in_zone(time, &zone).map_err(|message| Error::invalid("schedule.invalid", message))
    };

    let since = in_zone(args.since)?;
    let mut until = Timestamp::from_unix_micros(jiff::Timestamp::now().as_microsecond());
    if let Some(stated) = args.until {
        until = until.min(in_zone(stated)?);
    }

    let query = [("since", since.to_string()), ("limit", MAX_TIMES.to_string())];
    let ScheduleTimes { mut times } = client.get_json(&format!("{path}/times"), &query).await?;
    times.retain(|time| *time < until);
    match times.last() {
        Some(last) if times.len() == MAX_TIMES => {
            let error = Error::invalid("schedule.range", format!("the range has {MAX_TIMES} times or more"));
            Err(error
                .with_fixed_limit(&format!(
                    "fill it in parts, first with --until {}",
                    time_argument::to_seconds(*last)
                ))
                .into())
        }
        _ => Ok(times),
    }
}

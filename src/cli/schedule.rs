//! `kailash schedule`: lists and changes the schedules of a host.

use std::{io::Write, num::NonZeroU64, process::ExitCode, time::Duration};

use anyhow::Result;
use clap::{ArgGroup, Subcommand};
use kailash_core::{
    Value,
    exec::{RetryPolicy, Timestamp},
};
use kailash_host_api::schedules::{ScheduleList, ScheduleResponse};
use kailash_host_fleet::schedules::{ScheduleDefinition, machine::DEFAULT_RETRY};
use reqwest::Method;
use serde_json::{Value as Json, json};

use super::{
    journal::block_on,
    refusal::Refusal,
    remote::{HostOptions, encode_segment},
    term::{aligned, err, one_line, out},
    time_argument,
    warning::warn_of_unreadable,
};

const EXAMPLES: &str = "\
Examples:
  kailash schedule add morning --workflow report --cron '30 6 * * mon-fri' --timezone Europe/Vienna
  kailash schedule add poll --function read-sensor --every 30s --input '[4]'
  kailash schedule add later --workflow report --at 2h
  kailash schedule pause poll";

/// The width at which the error of a schedule is cut.
const MAX_ERROR_COLUMNS: usize = 120;

/// Run workflows and functions of a host once, at intervals or at cron times
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, arg_required_else_help = true)]
pub(super) struct Args {
    #[command(subcommand)]
    command: ScheduleCommand,
}

#[derive(Debug, Subcommand)]
enum ScheduleCommand {
    /// List the stored schedules and those of the config
    List(ScheduleHostArgs),
    /// Create or replace a schedule
    Add(Box<AddScheduleArgs>),
    /// Delete a schedule; an open run continues
    Rm(NamedScheduleArgs),
    /// Pause a schedule; an open run continues
    Pause(NamedScheduleArgs),
    /// Resume a paused schedule
    Resume(NamedScheduleArgs),
}

#[derive(Debug, clap::Args)]
struct ScheduleHostArgs {
    #[command(flatten)]
    host: HostOptions,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, clap::Args)]
struct NamedScheduleArgs {
    /// Name of the schedule
    name: String,
    #[command(flatten)]
    options: ScheduleHostArgs,
}

#[derive(Debug, clap::Args)]
#[command(group(ArgGroup::new("target").required(true)), group(ArgGroup::new("timing").required(true)))]
struct AddScheduleArgs {
    /// Registered workflow to run
    #[arg(long, value_name = "NAME", group = "target")]
    workflow: Option<String>,
    /// Deployed function to call
    #[arg(long, value_name = "NAME", group = "target")]
    function: Option<String>,
    /// Inputs of the workflow, or input of the function
    #[arg(long, value_name = "JSON", value_parser = parse_input)]
    input: Option<Value>,
    /// Time of the only run, or a duration from now
    #[arg(long, value_name = "TIME", group = "timing", value_parser = time_argument::future)]
    at: Option<Timestamp>,
    /// Time between the starts of runs, such as `30s` or `2h`; the first run starts at once
    #[arg(long, value_name = "DURATION", group = "timing", value_parser = parse_interval)]
    every: Option<Duration>,
    /// Cron pattern; with six fields, the first is the second
    #[arg(long, value_name = "PATTERN", group = "timing")]
    cron: Option<String>,
    /// IANA time zone of the cron pattern [default: UTC]
    #[arg(long, value_name = "ZONE")]
    timezone: Option<String>,
    /// Number of successful runs after which the schedule ends
    #[arg(long, value_name = "N")]
    max_runs: Option<NonZeroU64>,
    /// Attempts for each occurrence, including the first [default: 5]
    #[arg(long, value_name = "N")]
    attempts: Option<u32>,
    #[command(flatten)]
    schedule: NamedScheduleArgs,
}

impl AddScheduleArgs {
    fn definition(&self) -> ScheduleDefinition {
        ScheduleDefinition {
            workflow: self.workflow.as_deref().map(Into::into),
            function: self.function.as_deref().map(Into::into),
            input: self.input.clone().unwrap_or_default(),
            at: self.at,
            every_s: self.every.map(|every| every.as_secs_f64()),
            cron: self.cron.clone(),
            timezone: self.timezone.clone(),
            max_runs: self.max_runs,
            retry: self.attempts.map(|max_attempts| RetryPolicy { max_attempts, ..DEFAULT_RETRY }),
        }
    }
}

fn parse_input(text: &str) -> Result<Value, String> {
    Value::from_json(text).map_err(|error| error.message().to_owned())
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    let of_span = || {
        let days = jiff::SpanRelativeTo::days_are_24_hours();
        Duration::try_from(text.parse::<jiff::Span>().ok()?.to_duration(days).ok()?).ok()
    };
    let of_seconds = || Duration::try_from_secs_f64(text.parse().ok()?).ok();
    of_span().or_else(of_seconds).ok_or_else(|| "expected a duration such as `30s`, `2h` or `1d`".to_owned())
}

/// Runs the command.
pub(super) fn main(args: &Args) -> Result<ExitCode> {
    let (options, name) = match &args.command {
        ScheduleCommand::List(options) => (options, ""),
        ScheduleCommand::Add(add) => (&add.schedule.options, add.schedule.name.as_str()),
        ScheduleCommand::Rm(named) | ScheduleCommand::Pause(named) | ScheduleCommand::Resume(named) => {
            (&named.options, named.name.as_str())
        }
    };
    let client = options.host.client()?;
    let request = async {
        let path = format!("schedules/{}", encode_segment(name));
        match &args.command {
            ScheduleCommand::List(_) => client.get_json("schedules", &[]).await,
            ScheduleCommand::Add(add) => client.send_json(Method::PUT, &path, &add.definition()).await,
            ScheduleCommand::Pause(_) => client.call(Method::POST, &format!("{path}/pause")).await,
            ScheduleCommand::Resume(_) => client.call(Method::POST, &format!("{path}/resume")).await,
            ScheduleCommand::Rm(_) => {
                client.send_empty(Method::DELETE, &path).await.map(|()| json!({ "removed": name }))
            }
        }
    };
    let response: Json = block_on(request)?.map_err(Refusal::from)?;
    let schedules = match args.command {
        ScheduleCommand::List(_) => {
            let list: ScheduleList = client.decode(&response)?;
            warn_of_unreadable(&list.unreadable)?;
            list.schedules
        }
        ScheduleCommand::Rm(_) => Vec::new(),
        _ => vec![client.decode(&response)?],
    };
    let mut out = out();
    if options.json {
        writeln!(out, "{response}")?;
    } else if matches!(args.command, ScheduleCommand::Rm(_)) {
        writeln!(err(), "removed the schedule")?;
    } else if schedules.is_empty() {
        writeln!(err(), "the host has no schedules: create one with `kailash schedule add`")?;
    } else {
        let header =
            ["NAME", "SOURCE", "TARGET", "WHEN", "STATE", "RUNS", "NEXT", "ERROR"].map(str::to_owned);
        for line in aligned([header].into_iter().chain(schedules.iter().map(row))) {
            writeln!(out, "{line}")?;
        }
    }
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

fn row(schedule: &ScheduleResponse) -> [String; 8] {
    let cell = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    let time = |time: Option<Timestamp>| {
        let time = time.and_then(|time| jiff::Timestamp::from_millisecond(time.unix_millis()).ok());
        cell(time.map(|time| format!("{time:.0}")))
    };
    let definition = &schedule.definition;
    let target = match &definition.function {
        Some(function) => format!("function {function}"),
        None => format!("workflow {}", definition.workflow.as_deref().unwrap_or("-")),
    };
    let when = match (definition.every_s, &definition.cron) {
        (Some(seconds), _) => format!("every {seconds} s"),
        (_, Some(cron)) => format!("{cron} {}", definition.timezone.as_deref().unwrap_or("UTC")),
        _ => format!("at {}", time(definition.at)),
    };
    let error = schedule.last_error.as_ref();
    [
        schedule.name.clone(),
        schedule.source.clone(),
        target,
        when,
        schedule.state.clone(),
        cell(schedule.run_count.map(|count| count.to_string())),
        time(schedule.next_run),
        cell(error.map(|error| one_line(&format!("{}: {}", error.code, error.message), MAX_ERROR_COLUMNS))),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_says_why_the_last_run_failed() {
        let failed = json!({ "last_error": { "code": "expression.eval", "message": "division by zero" } });
        assert_eq!(row(&serde_json::from_value(failed).unwrap())[7], "expression.eval: division by zero");
        assert_eq!(row(&ScheduleResponse::default())[7], "-");
    }
}

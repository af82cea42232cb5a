//! `kailash schedule`: lists and changes the schedules of a host.

mod on_request;

use std::{io::Write, num::NonZeroU64, process::ExitCode, time::Duration};

use anyhow::Result;
use clap::{
    ArgGroup, Subcommand,
    builder::{PossibleValuesParser, TypedValueParser},
};
use kailash_core::{
    Value,
    exec::{RetryPolicy, Timestamp},
};
use kailash_host_api::{
    rollouts::sets::StartedRollout,
    schedules::{ScheduleList, ScheduleResponse, ScheduleTimes},
};
use kailash_host_base::config::{MissedPolicy, OverlapPolicy};
use kailash_host_fleet::schedules::{ScheduleDefinition, machine::DEFAULT_RETRY};
use reqwest::Method;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value as Json, json};

use crate::{
    client::remote::{HostClient, HostOptions, encode_segment},
    clusters::rollout::wait_for_set,
    local::executor::block_on,
    terminal::{
        params::InputArgs,
        refusal::Refusal,
        term::{aligned, err, one_line, out},
        time_argument,
        warning::warn_of_unreadable,
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash schedule add morning --workflow report --cron '30 6 * * mon-fri' --timezone Europe/Vienna
  kailash schedule add poll --function read-sensor --every 30s --input '[4]'
  kailash schedule add later --workflow report --at 2h
  kailash schedule show morning                 its next five times
  kailash schedule run morning
  kailash schedule fill morning --since 7d      run the times that were missed
  kailash schedule pause poll";

/// The width at which the error of a schedule is cut.
const MAX_ERROR_COLUMNS: usize = 120;

/// Run workflows and functions of a host once, at intervals or at cron times
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, arg_required_else_help = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: ScheduleCommand,
}

#[derive(Debug, Subcommand)]
enum ScheduleCommand {
    /// List the stored schedules and those of the config
    List(ScheduleHostArgs),
    /// Create or replace a schedule
    Add(Box<AddScheduleArgs>),
    /// Show a schedule with its next five times
    Show(NamedScheduleArgs),
    Run(on_request::RunArgs),
    Fill(on_request::FillArgs),
    /// Delete a schedule; an open run continues
    #[command(alias = "rm", alias = "delete")]
    Remove(NamedScheduleArgs),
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
    #[command(flatten)]
    inputs: InputArgs,
    /// Whole input as JSON, such as the list of arguments of a function
    #[arg(long, value_name = "JSON", value_parser = parse_input, conflicts_with = "InputArgs")]
    input: Option<Value>,
    /// Time of the only run, such as `2027-01-31T06:30` (UTC) or `2027-01-31T06:30+01:00`, or a duration from now
    #[arg(long, value_name = "TIME", group = "timing", value_parser = time_argument::future)]
    at: Option<Timestamp>,
    /// Time between the starts of runs, such as `30s` or `2h`; the first run starts at once
    #[arg(long, value_name = "DURATION", group = "timing", value_parser = time_argument::duration)]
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
    /// At a time at which the previous run has not ended [default: wait]
    #[arg(long, value_name = "POLICY", value_parser = policy::<OverlapPolicy>(&["skip", "wait", "allow"]))]
    overlap: Option<OverlapPolicy>,
    /// For the cron times at which no host was up [default: latest]
    #[arg(long, value_name = "POLICY", value_parser = policy::<MissedPolicy>(&["skip", "latest"]))]
    missed: Option<MissedPolicy>,
    #[command(flatten)]
    schedule: NamedScheduleArgs,
}

impl AddScheduleArgs {
    async fn definition(&self, client: &HostClient) -> Result<ScheduleDefinition, Refusal> {
        let input = match &self.workflow {
            _ if self.inputs.is_empty() => self.input.clone().unwrap_or_default(),
            Some(workflow) => self.inputs.for_host(client, workflow, None).await?.into(),
            None => self.inputs.flat()?.into(),
        };
        Ok(ScheduleDefinition {
            workflow: self.workflow.as_deref().map(Into::into),
            function: self.function.as_deref().map(Into::into),
            input,
            at: self.at,
            every_s: self.every.map(|every| every.as_secs_f64()),
            cron: self.cron.clone(),
            timezone: self.timezone.clone(),
            max_runs: self.max_runs,
            retry: self.attempts.map(|max_attempts| RetryPolicy { max_attempts, ..DEFAULT_RETRY }),
            overlap: self.overlap,
            missed: self.missed,
        })
    }
}

fn policy<T: DeserializeOwned + Clone + Send + Sync + 'static>(
    names: &'static [&'static str],
) -> impl TypedValueParser<Value = T> {
    PossibleValuesParser::new(names).try_map(|name| serde_json::from_value(name.into()))
}

fn parse_input(text: &str) -> Result<Value, String> {
    Value::from_json(text).map_err(|error| error.message().to_owned())
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    block_on(async {
        match &args.command {
            ScheduleCommand::List(options) => list(options).await?,
            ScheduleCommand::Add(add) => {
                let client = add.schedule.options.host.client()?;
                let definition = add.definition(&client).await?;
                let path = add.schedule.path();
                let mut stored: Json =
                    client.send_json(Method::PUT, &path, &definition).await.map_err(Refusal::from)?;
                if let Ok(started) = StartedRollout::deserialize(&stored) {
                    if wait_for_set(&client, &started).await? != ExitCode::SUCCESS {
                        return Ok(ExitCode::FAILURE);
                    }
                    stored = client.get_json(&path, &[]).await.map_err(Refusal::from)?;
                }
                add.schedule.print(&client, &stored)?;
            }
            ScheduleCommand::Show(schedule) => show(schedule).await?,
            ScheduleCommand::Run(run) => return on_request::run(run).await,
            ScheduleCommand::Fill(fill) => return on_request::fill(fill).await,
            ScheduleCommand::Pause(schedule) => schedule.post("pause").await?,
            ScheduleCommand::Resume(schedule) => schedule.post("resume").await?,
            ScheduleCommand::Remove(schedule) => {
                let client = schedule.options.host.client()?;
                client.send_empty(Method::DELETE, &schedule.path()).await.map_err(Refusal::from)?;
                match schedule.options.json {
                    true => print_lines([json!({ "removed": schedule.name }).to_string()])?,
                    false => writeln!(err(), "removed the schedule")?,
                }
            }
        }
        Ok(ExitCode::SUCCESS)
    })?
}

impl NamedScheduleArgs {
    fn path(&self) -> String {
        format!("schedules/{}", encode_segment(&self.name))
    }

    async fn post(&self, action: &str) -> Result<()> {
        let client = self.options.host.client()?;
        let response = client.call(Method::POST, &format!("{}/{action}", self.path())).await;
        self.print(&client, &response.map_err(Refusal::from)?)
    }

    fn print(&self, client: &HostClient, response: &Json) -> Result<()> {
        match self.options.json {
            true => print_lines([response.to_string()]),
            false => print_lines(table(&[client.decode(response)?])),
        }
    }
}

async fn list(options: &ScheduleHostArgs) -> Result<()> {
    let client = options.host.client()?;
    let response: Json = client.get_json("schedules", &[]).await.map_err(Refusal::from)?;
    let ScheduleList { schedules, unreadable } = client.decode(&response)?;
    warn_of_unreadable(&unreadable)?;
    if options.json {
        print_lines([response.to_string()])
    } else if schedules.is_empty() {
        Ok(writeln!(err(), "the host has no schedules: create one with `kailash schedule add`")?)
    } else {
        print_lines(table(&schedules))
    }
}

async fn show(args: &NamedScheduleArgs) -> Result<()> {
    let client = args.options.host.client()?;
    let mut response: Json = client.get_json(&args.path(), &[]).await.map_err(Refusal::from)?;
    let ScheduleTimes { times } =
        client.get_json(&format!("{}/times", args.path()), &[]).await.map_err(Refusal::from)?;
    let schedule: ScheduleResponse = client.decode(&response)?;
    if args.options.json {
        response["times"] = json!(times);
        return print_lines([response.to_string()]);
    }
    let zone = schedule.definition.timezone.as_deref().and_then(|zone| jiff::tz::TimeZone::get(zone).ok());
    let local = |time: &Timestamp| {
        let time = jiff::Timestamp::from_millisecond(time.unix_millis()).ok()?;
        Some(
            time.to_zoned_datetime(zone.clone().unwrap_or(jiff::tz::TimeZone::UTC))
                .strftime("%a %F %T %Z")
                .to_string(),
        )
    };
    let [.., target, when, state, runs, _, _] = row(&schedule);
    let error =
        schedule.last_error.iter().map(|error| ("error", format!("{}: {}", error.code, error.message)));
    let run = schedule.last_run_id.map(|run| ("last run", run.to_string()));
    let next = times.iter().filter_map(local).map(|time| ("next", time));
    let lines = [("runs", target), ("when", when), ("state", state), ("successes", runs)].into_iter();
    print_lines(aligned(
        lines.chain(run).chain(error).chain(next).map(|(label, text)| [label.to_owned(), text]),
    ))
}

fn print_lines(lines: impl IntoIterator<Item = String>) -> Result<()> {
    let mut out = out();
    lines.into_iter().try_for_each(|line| writeln!(out, "{line}"))?;
    Ok(out.flush()?)
}

fn table(schedules: &[ScheduleResponse]) -> Vec<String> {
    let header = ["NAME", "SOURCE", "TARGET", "WHEN", "STATE", "RUNS", "NEXT", "ERROR"].map(str::to_owned);
    aligned([header].into_iter().chain(schedules.iter().map(row)))
}

fn row(schedule: &ScheduleResponse) -> [String; 8] {
    let cell = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    let time = |time: Option<Timestamp>| cell(time.map(time_argument::to_seconds));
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
    let state = match (schedule.state.as_str(), error, schedule.failures) {
        ("waiting", Some(_), Some(failures @ 2..)) => format!("failing, {failures} times"),
        ("waiting", Some(_), _) => "failing".to_owned(),
        (state, ..) => state.to_owned(),
    };
    [
        schedule.name.clone(),
        schedule.source.clone(),
        target,
        when,
        state,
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

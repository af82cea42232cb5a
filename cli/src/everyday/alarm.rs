//! `kailash alarm`: lists, acknowledges and shelves the alarms of the plant.

use std::{io::Write, process::ExitCode, time::Duration};

use anyhow::Result;
use clap::Subcommand;
use kailash_edge::plant::alarms::{Alarm, AlarmEvent};
use kailash_host_api::plant::{AlarmEventList, AlarmList};
use reqwest::Method;
use serde::Serialize;
use serde_json::json;

use crate::{
    client::remote::{HostClient, HostOptions},
    local::executor::block_on,
    terminal::{
        refusal::Refusal,
        term::{aligned, err, out},
        time_argument::{self, to_seconds},
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash alarm list
  kailash alarm ack 12
  kailash alarm shelve 12 --for 8h
  kailash alarm events --limit 1000

These are the alarms that `Alarm` and `Rules` publish. `kailash alert` has the faults of Kailash itself.";

/// List, acknowledge and shelve the alarms of the plant
#[derive(Debug, clap::Args)]
#[command(arg_required_else_help = true, after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: AlarmCommand,
}

#[derive(Debug, Subcommand)]
enum AlarmCommand {
    /// List the alarms, the most urgent first
    List {
        /// Print JSON
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        host: HostOptions,
    },
    /// List what has happened to alarms, the newest first
    Events {
        /// Maximum number of events
        #[arg(long, value_name = "NUMBER", default_value_t = 100)]
        limit: usize,
        /// Print JSON
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        host: HostOptions,
    },
    /// Say that you have seen alarms, which stops their reminders and escalations
    #[command(visible_alias = "ack")]
    Acknowledge {
        /// Ids of the alarms
        #[arg(required = true, value_name = "ID")]
        ids: Vec<u64>,
        #[command(flatten)]
        host: HostOptions,
    },
    /// Silence an alarm for a time, however often it is raised
    Shelve {
        /// Id of the alarm
        id: u64,
        /// For how long, up to a week; 0 ends the shelving
        #[arg(long = "for", value_name = "DURATION", value_parser = time_argument::duration)]
        duration: Duration,
        #[command(flatten)]
        host: HostOptions,
    },
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    block_on(async {
        match &args.command {
            AlarmCommand::List { json, host } => {
                let list: AlarmList = host.client()?.get_json("alarms", &[]).await.map_err(Refusal::from)?;
                print(&list.alarms, *json, ["ID", "SEVERITY", "STATE", "SINCE", "FLOW", "TEXT"], alarm_row)?;
            }
            AlarmCommand::Events { limit, json, host } => {
                let query = [("limit", limit.to_string())];
                let list: AlarmEventList =
                    host.client()?.get_json("alarms/events", &query).await.map_err(Refusal::from)?;
                print(&list.events, *json, ["TIME", "ID", "EVENT", "BY", "FLOW", "TEXT"], event_row)?;
            }
            AlarmCommand::Acknowledge { ids, host } => acknowledge(&host.client()?, ids).await?,
            AlarmCommand::Shelve { id, duration, host } => shelve(&host.client()?, *id, *duration).await?,
        }
        Ok(ExitCode::SUCCESS)
    })?
}

async fn acknowledge(client: &HostClient, ids: &[u64]) -> Result<()> {
    for id in ids {
        client.send_empty(Method::POST, &format!("alarms/{id}/acknowledge")).await.map_err(Refusal::from)?;
        writeln!(err(), "acknowledged alarm {id}")?;
    }
    Ok(())
}

async fn shelve(client: &HostClient, id: u64, duration: Duration) -> Result<()> {
    let body = json!({ "seconds": duration.as_secs_f64().ceil() as u64 });
    let alarm: Alarm =
        client.send_json(Method::POST, &format!("alarms/{id}/shelve"), &body).await.map_err(Refusal::from)?;

    match alarm.shelved {
        Some(shelved) => writeln!(err(), "shelved alarm {id} until {}", to_seconds(shelved.until))?,
        None => writeln!(err(), "alarm {id} is not shelved")?,
    }
    Ok(())
}

fn print<T: Serialize>(
    entries: &[T],
    as_json: bool,
    header: [&str; 6],
    row: fn(&T) -> [String; 6],
) -> Result<()> {
    let mut out = out();
    if as_json {
        writeln!(out, "{}", json!(entries))?;
    } else if entries.is_empty() {
        writeln!(err(), "the host has no alarms")?;
    } else {
        for line in aligned([header.map(str::to_owned)].into_iter().chain(entries.iter().map(row))) {
            writeln!(out, "{line}")?;
        }
    }
    Ok(out.flush()?)
}

fn alarm_row(alarm: &Alarm) -> [String; 6] {
    let mut state = vec![if alarm.cleared.is_some() { "cleared" } else { "raised" }.to_owned()];
    if let Some(acknowledged) = &alarm.acknowledged {
        state.push(format!("acknowledged by {}", acknowledged.by));
    }
    if let Some(shelved) = &alarm.shelved {
        state.push(format!("shelved until {}", to_seconds(shelved.until)));
    }
    if !alarm.is_watched {
        state.push("its node does not run".to_owned());
    }

    [
        alarm.id.to_string(),
        alarm.severity.name().to_owned(),
        state.join(", "),
        to_seconds(alarm.since),
        alarm.flow.to_string(),
        alarm.text.to_string(),
    ]
}

fn event_row(event: &AlarmEvent) -> [String; 6] {
    [
        to_seconds(event.time),
        event.alarm.id.to_string(),
        json!(event.event).as_str().unwrap_or_default().to_owned(),
        event.by.as_deref().unwrap_or("-").to_owned(),
        event.alarm.flow.to_string(),
        event.alarm.text.to_string(),
    ]
}

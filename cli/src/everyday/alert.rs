//! `kailash alert`: lists and acknowledges the alerts of a host.

use std::{collections::BTreeMap, io::Write, process::ExitCode};

use anyhow::Result;
use clap::Subcommand;
use kailash_core::exec::Timestamp;
use kailash_edge::monitor::Severity;
use kailash_host_api::monitor::AlertList;
use reqwest::Method;
use serde::{Deserialize, de::IgnoredAny};
use serde_json::Value as Json;

use crate::{
    client::remote::{ClientError, HostClient, HostOptions},
    local::executor::block_on,
    terminal::{
        refusal::Refusal,
        term::{aligned, err, out},
        time_argument,
    },
};

/// The most alerts in one response.
const MAX_ALERTS: usize = 1000;

/// List and acknowledge the alerts of a host
#[derive(Debug, clap::Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: AlertCommand,
}

#[derive(Debug, Subcommand)]
enum AlertCommand {
    /// List the active alerts, newest first
    List {
        /// Also list those that have ended
        #[arg(long)]
        all: bool,
        /// Print JSON
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        host: HostOptions,
    },
    /// Mark alerts as known, so that they cause no further notifications until they end
    #[command(visible_alias = "ack")]
    Acknowledge {
        /// Ids of the alerts
        #[arg(required = true, value_name = "ID")]
        ids: Vec<u64>,
        #[command(flatten)]
        host: HostOptions,
    },
}

/// An alert as a host lists it.
#[derive(Deserialize)]
pub(crate) struct ListedAlert {
    pub(crate) alert_id: u64,
    timestamp: Timestamp,
    pub(crate) severity: Severity,
    pub(crate) metric_type: String,
    pub(crate) tags: BTreeMap<String, String>,
    pub(crate) message: String,
    pub(crate) acknowledged: Option<Timestamp>,
    resolved: Option<IgnoredAny>,
}

impl HostClient {
    pub(crate) async fn alerts(&self, only_active: bool) -> Result<AlertList<Json>, ClientError> {
        let query = [("active", only_active.to_string()), ("limit", MAX_ALERTS.to_string())];
        self.get_json("monitor/alerts", &query).await
    }
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    block_on(async {
        match &args.command {
            AlertCommand::List { all, json, host } => list(&host.client()?, *all, *json).await?,
            AlertCommand::Acknowledge { ids, host } => {
                let client = host.client()?;
                for id in ids {
                    let path = format!("monitor/alerts/{id}/acknowledge");
                    client.send_empty(Method::POST, &path).await.map_err(Refusal::from)?;
                    writeln!(err(), "acknowledged alert {id}")?;
                }
            }
        }
        Ok(ExitCode::SUCCESS)
    })?
}

async fn list(client: &HostClient, with_ended: bool, as_json: bool) -> Result<()> {
    let AlertList { alerts, count } = client.alerts(!with_ended).await.map_err(Refusal::from)?;
    let omitted = count.saturating_sub(alerts.len());
    let mut out = out();
    if as_json {
        writeln!(out, "{}", Json::from(alerts))?;
    } else if alerts.is_empty() {
        writeln!(err(), "the host has no {}alerts", if with_ended { "" } else { "active " })?;
    } else {
        let alerts: Vec<ListedAlert> = client.decode(&alerts.into())?;
        let header = ["ID", "SEVERITY", "STATE", "RAISED", "MESSAGE"].map(str::to_owned);
        for line in aligned([header].into_iter().chain(alerts.into_iter().map(row))) {
            writeln!(out, "{line}")?;
        }
    }
    out.flush()?;
    if omitted > 0 {
        writeln!(err(), "{omitted} older alerts are not listed")?;
    }
    Ok(())
}

fn row(alert: ListedAlert) -> [String; 5] {
    let state = match (alert.resolved, alert.acknowledged) {
        (Some(_), _) => "ended",
        (None, Some(_)) => "acknowledged",
        (None, None) => "active",
    };
    let raised = time_argument::to_seconds(alert.timestamp);
    [alert.alert_id.to_string(), alert.severity.name().to_owned(), state.to_owned(), raised, alert.message]
}

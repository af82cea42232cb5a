//! The options of every command that starts a rollout: its hosts, its strategy and its gates.

use std::collections::BTreeMap;

use clap::ValueEnum;
use serde::Serialize;

/// Selects the hosts of a rollout and how they get the version. The host supplies the defaults.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct RolloutFlags {
    #[command(flatten)]
    selector: SelectorFlags,
    #[command(flatten)]
    options: OptionFlags,
}

impl RolloutFlags {
    /// Returns the `selector` of a request.
    pub(crate) fn selector(&self) -> serde_json::Value {
        let SelectorFlags { hosts, labels, capabilities, replicas } = &self.selector;
        let labels: BTreeMap<_, _> = labels.iter().cloned().collect();
        serde_json::json!({ "hosts": hosts, "labels": labels, "capabilities": capabilities, "replicas": replicas })
    }

    /// Returns the options of a request, without those that were not passed.
    pub(crate) fn options(&self) -> serde_json::Value {
        self.options.to_json()
    }
}

impl OptionFlags {
    pub(crate) fn to_json(&self) -> serde_json::Value {
        let mut options = serde_json::json!(self);
        if let Some(fields) = options.as_object_mut() {
            fields.retain(|_, value| !value.is_null());
        }
        options
    }
}

#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "Hosts")]
struct SelectorFlags {
    /// Host that gets the version; may be repeated [default: all hosts]
    #[arg(long = "to", value_name = "HOST", value_delimiter = ',')]
    hosts: Vec<String>,
    /// Label that a host must have; may be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = parse_label)]
    labels: Vec<(String, String)>,
    /// Capability that a host must have; may be repeated
    #[arg(long = "capability", value_name = "NAME")]
    capabilities: Vec<String>,
    /// Number of hosts, the least loaded first [default: all that match]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    replicas: Option<u32>,
}

#[derive(Debug, Default, clap::Args, Serialize)]
#[command(next_help_heading = "Rollout")]
pub(crate) struct OptionFlags {
    /// Order in which the hosts switch [default: rolling]
    #[arg(long, value_enum)]
    strategy: Option<StrategyFlag>,
    /// Share of the hosts that serve a canary, at least one host
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(1..=100))]
    canary_percent: Option<u8>,
    /// Number of hosts that switch at a time
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    batch: Option<u32>,
    /// Time for which the new version is observed before the rollout continues
    #[arg(long = "observe", value_name = "SECONDS", value_parser = parse_number)]
    observe_s: Option<f64>,
    /// Number of calls that the gates need for a verdict
    #[arg(long, value_name = "COUNT")]
    min_calls: Option<u64>,
    /// Largest allowed increase of the error rate, such as 0.05 for five percentage points; a flow then drops its failed items
    #[arg(long, value_name = "RATE", value_parser = parse_number)]
    max_error_increase: Option<f64>,
    /// Largest allowed ratio of the new version's latency to the old one's
    #[arg(long, value_name = "RATIO", value_parser = parse_number)]
    max_latency_ratio: Option<f64>,
    /// Time that a host may take to stage or serve the version
    #[arg(long = "deadline", value_name = "SECONDS", value_parser = parse_number)]
    deadline_s: Option<f64>,
    /// Whether a failure returns the hosts to the previous version [default: true]
    #[arg(long, value_name = "BOOL")]
    rollback_on_error: Option<bool>,
}

#[derive(Clone, Copy, Debug, Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
enum StrategyFlag {
    /// A batch of hosts at a time
    Rolling,
    /// All hosts at once, after all have staged the version
    #[value(name = "blue_green", alias = "blue-green")]
    BlueGreen,
    /// A few hosts first, and the rest if the gates pass
    Canary,
}

fn parse_label(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE, such as `site=berlin`")?;
    Ok((key.to_owned(), value.to_owned()))
}

/// JSON has no infinity and no NaN: they would become null, and so select the default.
fn parse_number(text: &str) -> Result<f64, &'static str> {
    let number = text.parse().ok().filter(|number: &f64| number.is_finite() && *number >= 0.0);
    number.ok_or("expected a number of at least 0")
}

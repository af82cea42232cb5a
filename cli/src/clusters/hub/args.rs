//! The arguments of `kailash hub`.

use std::path::PathBuf;

use clap::Subcommand;
use kailash_core::{Text, workflow::Coordinates};

use crate::{client::remote::HostOptions, host::data::args::ResolutionArgs};

const EXAMPLES: &str = r#"Examples:
  kailash serve --set devices.keep_days=90              start a hub
  kailash hub code van-7 --label fleet=north            print a one-time code for `kailash edge enrol`
  kailash hub push cold-room.pipeline.json              add a draft version
  kailash hub test cold-room && kailash hub publish cold-room
  kailash hub assign cold-room --label fleet=north
  kailash hub set van-7 settings/LIMIT 8
  kailash hub results van-7 --limit 5

Exit status: 0 success, 1 a test run did not pass, 2 the request was refused."#;

/// Enrol devices at a hub, give them pipelines, and read their results
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
#[command(mut_args = |option| option.global(true))]
pub(crate) struct Args {
    #[command(subcommand)]
    pub(super) command: HubCommand,
    #[command(flatten)]
    pub(super) host: HostOptions,
    /// Print JSON
    #[arg(long)]
    pub(super) json: bool,
}

#[derive(Debug, Subcommand)]
pub(super) enum HubCommand {
    /// Print a one-time code with which a device enrols, or replaces its key
    Code {
        #[command(flatten)]
        device: NewDeviceArgs,
        /// Lifetime of the code in seconds [default: 3600]
        #[arg(long, value_name = "S")]
        valid: Option<u64>,
    },
    /// Create a device without enrolment, such as one of FlowMason, and print its key
    Add {
        #[command(flatten)]
        device: NewDeviceArgs,
        /// Lifetime of the key in days; 0 for no expiry [default: devices.key_days]
        #[arg(long, value_name = "DAYS")]
        expires_in_days: Option<u32>,
        /// Write the key to this file instead; if it exists, do nothing
        #[arg(long, value_name = "FILE")]
        save: Option<PathBuf>,
    },
    /// List the devices, or show one
    Devices {
        /// Name of the device [default: all]
        #[arg(value_parser = name)]
        name: Option<String>,
        /// Label that a device must have; repeatable
        #[arg(long = "label", value_name = "KEY=VALUE", value_parser = label, conflicts_with = "name")]
        labels: Vec<(Text, Text)>,
        /// List only devices with a problem
        #[arg(long, conflicts_with = "name")]
        sick: bool,
    },
    /// Change the labels, the position or the expiry of a device
    Update {
        #[command(flatten)]
        device: NewDeviceArgs,
        /// Remaining lifetime of the key in days; 0 for no expiry
        #[arg(long, value_name = "DAYS")]
        expires_in_days: Option<u32>,
    },
    /// Revoke the key of a device, and keep its results
    Revoke(DeviceNameArg),
    /// Delete a device with its results
    #[command(alias = "rm", alias = "delete")]
    Remove(DeviceNameArg),
    /// List results, newest first
    Results {
        /// Name of the device [default: all]
        #[arg(value_parser = name)]
        device: Option<String>,
        /// Only results of this pipeline
        #[arg(long, value_name = "NAME")]
        pipeline: Option<String>,
        /// Only results with this status
        #[arg(long, value_parser = ["completed", "failed", "cancelled"])]
        status: Option<String>,
        #[command(flatten)]
        page: HistoryPageArgs,
    },
    /// List the alerts, log lines and samples of a device, newest first
    Events {
        #[command(flatten)]
        device: DeviceNameArg,
        /// Only events of this kind
        #[arg(long, value_parser = ["alert", "log", "sample"])]
        kind: Option<String>,
        #[command(flatten)]
        page: HistoryPageArgs,
    },
    /// Add a draft version of a pipeline, with the pipelines beside it that it extends, calls or composes
    Push {
        /// FlowMason pipeline, or workflow document in JSON or YAML; `-` reads stdin
        file: PathBuf,
        /// Name at the hub [default: the document's, or else the file's]
        #[arg(long, value_parser = name)]
        name: Option<String>,
        /// Version that was edited; the command fails if the hub has a later one
        #[arg(long, value_name = "N")]
        base: Option<u32>,
    },
    /// Run a version of a pipeline on the hub, with all its side effects
    Test {
        #[command(flatten)]
        pipeline: PipelineVersionArgs,
        /// Inputs as a JSON object; `-` reads stdin [default: the pipeline's sample_input]
        #[arg(long, value_name = "JSON", conflicts_with = "InputArgs")]
        inputs: Option<String>,
        #[command(flatten)]
        params: crate::terminal::params::InputArgs,
        /// Device whose settings the run reads [default: the first that has them]
        #[arg(long, value_name = "NAME")]
        device: Option<String>,
    },
    /// Make a version that has passed a test the one that devices get
    Publish(PipelineVersionArgs),
    /// Publish the previously published version again
    Rollback(PipelineNameArg),
    /// Choose the devices that get a pipeline
    Assign {
        #[command(flatten)]
        pipeline: PipelineNameArg,
        #[command(flatten)]
        devices: AssignmentArgs,
    },
    /// List the pipelines, or the versions of one
    Pipelines {
        /// Name of the pipeline [default: all]
        #[arg(value_parser = name)]
        name: Option<String>,
    },
    /// Delete a pipeline from the hub and its devices
    RemovePipeline(PipelineNameArg),
    /// Print the key and the value of each entry of a device, separated by a tab
    Entries {
        #[command(flatten)]
        device: DeviceNameArg,
        /// Only keys that start with this, such as settings/
        #[arg(long)]
        prefix: Option<String>,
    },
    /// Set a setting or a state of a device
    Set {
        #[command(flatten)]
        entry: DeviceEntryArgs,
        /// Value as JSON; `-` reads stdin
        #[arg(value_name = "JSON", allow_negative_numbers = true)]
        value: String,
    },
    /// Delete a setting or a state of a device
    Unset(DeviceEntryArgs),
    /// Show the entries that both the hub and a device have changed
    Conflicts(DeviceNameArg),
    /// Settle a conflict, for example with `--keep hub` or `--keep device`
    Resolve {
        #[command(flatten)]
        entry: DeviceEntryArgs,
        #[command(flatten)]
        resolution: ResolutionArgs,
        /// Id of the conflict; the command fails if a version has arrived since
        #[arg(long)]
        id: Option<String>,
    },
    /// Write a consistent copy of the hub's SQLite database into its data folder
    Backup,
}

#[derive(Debug, clap::Args)]
pub(super) struct DeviceNameArg {
    /// Name of the device
    #[arg(value_name = "DEVICE", value_parser = name)]
    pub(super) name: String,
}

#[derive(Debug, clap::Args)]
pub(super) struct PipelineNameArg {
    /// Name of the pipeline
    #[arg(value_name = "PIPELINE", value_parser = name)]
    pub(super) name: String,
}

#[derive(Debug, clap::Args)]
pub(super) struct PipelineVersionArgs {
    /// Name of the pipeline
    #[arg(value_name = "PIPELINE", value_parser = name)]
    pub(super) name: String,
    /// Number of the version [default: the latest]
    #[arg(value_name = "VERSION")]
    pub(super) number: Option<u32>,
}

#[derive(Debug, clap::Args)]
pub(super) struct NewDeviceArgs {
    /// Name of the device
    #[arg(value_name = "DEVICE", value_parser = name)]
    pub(super) name: String,
    /// Label of the device; repeatable, and replaces the present labels
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = label)]
    pub(super) labels: Vec<(Text, Text)>,
    /// Position of the device in degrees
    #[arg(long, value_name = "LAT,LON", value_parser = location, allow_hyphen_values = true)]
    pub(super) location: Option<Coordinates>,
}

#[derive(Debug, clap::Args)]
pub(super) struct DeviceEntryArgs {
    /// Name of the device
    #[arg(value_parser = name)]
    pub(super) device: String,
    /// Key of the entry, such as settings/LIMIT
    #[arg(id = "entry_key", value_name = "KEY", value_parser = name)]
    pub(super) key: String,
}

#[derive(Debug, clap::Args)]
pub(super) struct HistoryPageArgs {
    /// Maximum number of rows
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) limit: u32,
    /// Only rows whose sequence number is below this
    #[arg(long, value_name = "SEQUENCE")]
    pub(super) before: Option<u64>,
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub(super) struct AssignmentArgs {
    /// All devices, including later ones
    #[arg(long)]
    pub(super) all: bool,
    /// Name of a device; repeatable
    #[arg(long = "device", value_name = "DEVICE")]
    pub(super) devices: Vec<String>,
    /// Label that a device must have; repeatable
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = label)]
    pub(super) labels: Vec<(Text, Text)>,
    /// No device
    #[arg(long)]
    none: bool,
}

/// Rejects what would select another route. The hub checks the rest.
pub(super) fn name(text: &str) -> Result<String, String> {
    match text {
        "" | "." | ".." => Err(format!("`{text}` is not a name")),
        _ => Ok(text.to_owned()),
    }
}

fn label(text: &str) -> Result<(Text, Text), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE, such as `fleet=north`")?;
    Ok((key.into(), value.into()))
}

fn location(text: &str) -> Result<Coordinates, &'static str> {
    let degrees = |text: &str| text.trim().parse().ok().filter(|degrees: &f64| degrees.is_finite());
    let coordinates = text.split_once(',').and_then(|(north, east)| degrees(north).zip(degrees(east)));
    let (latitude, longitude) = coordinates.ok_or("expected LATITUDE,LONGITUDE, such as `52.52,13.40`")?;
    Ok(Coordinates { latitude, longitude })
}

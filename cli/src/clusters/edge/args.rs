//! The arguments of `kailash edge`.

use std::{net::IpAddr, path::PathBuf};

use clap::{ArgAction, Subcommand};
use kailash_host_base::config::Endpoint;

use crate::terminal::params::text_with_paths;

const EXAMPLES: &str = "\
Examples:
  kailash edge -d device cache cold-room.pipeline.json
  kailash edge -d device run cold-room -j '{\"celsius\": 4}'
  kailash edge -d device enrol https://hub.example.com CODE
  kailash edge -d device start                    on 127.0.0.1:8080, until SIGTERM or Ctrl-C
  kailash edge -d device status
  kailash edge -d device config set sync_interval 300

Flags override variables such as FLOWMASON_CLOUD_URL and KAILASH_EDGE__CLOUD_URL, which override `config.toml` in the
data folder, which overrides the defaults.

While a device runs, the other commands reach it through a socket in its data folder. They need no API key, and cannot
change its settings. Otherwise they open the folder themselves.

Exit status: 0 success, 1 failed, 2 refused before anything started. `run` and `sync` exit with 1 in both cases.";

/// Run an offline-first device, and manage its pipelines, results and models
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Data folder of the device [default: FLOWMASON_EDGE_DATA_DIR, or else /var/flowmason/edge]
    #[arg(short, long, visible_alias = "data", value_name = "FOLDER", global = true)]
    pub(super) data_dir: Option<PathBuf>,
    /// Override a setting that `config` shows, or any key of a host's config
    #[arg(long, value_name = "KEY=VALUE", value_parser = text_with_paths(), global = true)]
    pub(super) set: Vec<String>,
    /// Print JSON; `start` and `serve` log JSON lines
    #[arg(long, global = true)]
    pub(super) json: bool,
    #[command(subcommand)]
    pub(super) command: EdgeCommand,
}

impl Args {
    /// Returns whether the command runs until it is stopped.
    pub(crate) fn is_server(&self) -> bool {
        matches!(self.command, EdgeCommand::Start(_) | EdgeCommand::Serve(_))
    }
}

#[derive(Debug, Subcommand)]
pub(super) enum EdgeCommand {
    /// Run the device with its HTTP API and its sync, until a stop signal
    #[command(disable_help_flag = true)]
    Start(StartArgs),
    /// Do the same as `start`
    #[command(disable_help_flag = true)]
    Serve(StartArgs),
    /// Show the state of the device, its outbox and its sync
    Status,
    /// Run a pipeline, store its result for the hub, and print it as JSON
    Run(RunArgs),
    /// Send the results to the hub, and exchange pipelines, settings and state
    Sync(SyncArgs),
    /// List pipelines, models and results, with any dead letters and conflicts
    List(ListArgs),
    /// Store a pipeline on the device, with those that it needs
    Cache(CacheArgs),
    /// Delete the cached pipelines, the model files, or by default both; results stay
    ClearCache(ClearArgs),
    /// Show the settings, or change those in `config.toml`
    Config {
        #[command(subcommand)]
        action: Option<ConfigAction>,
    },
    /// Download a model file from Hugging Face and verify its checksum, or pull a model into Ollama
    #[cfg(feature = "http")]
    DownloadModel(DownloadArgs),
    /// Exchange a one-time code for this device's key at a hub
    #[command(visible_alias = "enroll")]
    Enrol {
        /// URL of the hub
        url: Endpoint,
        /// Code that `kailash hub code` has printed
        code: String,
    },
}

#[derive(Debug, clap::Args)]
pub(super) struct ModelArgs {
    /// Model for stages that name none (`llm_model`)
    #[arg(short, long, value_name = "NAME")]
    pub(super) model: Option<String>,
    /// API of the model server: ollama, llamacpp or openai (`llm_backend`)
    #[arg(short, long, value_name = "NAME")]
    pub(super) backend: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(super) struct StartArgs {
    /// Port to listen on; 0 picks a free one [default: 8080]
    #[arg(short, long)]
    pub(super) port: Option<u16>,
    /// Address to listen on; any but a loopback address requires an API key [default: 127.0.0.1]
    #[arg(short, long, value_name = "ADDRESS", value_parser = parse_address)]
    pub(super) host: Option<IpAddr>,
    /// URL of the hub (`cloud_url`)
    #[arg(long, value_name = "URL")]
    pub(super) cloud_url: Option<String>,
    /// Key of this device at the hub, or env:NAME or file:PATH; other users can see arguments (`api_key`)
    #[arg(long, value_name = "KEY")]
    pub(super) api_key: Option<String>,
    /// Time between two syncs (`sync_interval`)
    #[arg(long, value_name = "SECONDS")]
    pub(super) sync_interval: Option<String>,
    #[command(flatten)]
    pub(super) model: ModelArgs,
    /// Print help
    // FlowMason uses `-h` for the address.
    #[arg(id = "help", long = "help", action = ArgAction::Help)]
    _help: Option<bool>,
}

#[derive(Debug, clap::Args)]
pub(super) struct RunArgs {
    /// File of a pipeline, or else the name of a cached one
    pub(super) pipeline: PathBuf,
    /// File with the inputs as a JSON object; `-` reads stdin
    #[arg(short, long, value_name = "FILE")]
    pub(super) input: Option<PathBuf>,
    /// Inputs as a JSON object
    #[arg(short = 'j', long, value_name = "JSON", conflicts_with = "input")]
    pub(super) input_json: Option<String>,
    #[command(flatten)]
    pub(super) params: crate::terminal::params::InputArgs,
    /// File to write the result to, instead of stdout
    #[arg(short, long, value_name = "FILE")]
    pub(super) output: Option<PathBuf>,
    #[command(flatten)]
    pub(super) model: ModelArgs,
}

#[derive(Debug, clap::Args)]
pub(super) struct SyncArgs {
    /// URL of the hub (`cloud_url`)
    #[arg(short, long, value_name = "URL")]
    pub(super) url: Option<String>,
    /// Key of this device at the hub, or env:NAME or file:PATH; other users can see arguments (`api_key`)
    #[arg(short = 'k', long, value_name = "KEY")]
    pub(super) api_key: Option<String>,
    /// Pipelines that must have come from the hub, or the command fails
    #[arg(short, long, value_name = "NAME", num_args = 1..)]
    pub(super) pipelines: Vec<String>,
    /// Send the records that the hub has rejected again
    #[arg(long)]
    pub(super) retry_rejected: bool,
}

#[derive(Debug, clap::Args)]
pub(super) struct ListArgs {
    /// List the pipelines
    #[arg(short, long)]
    pub(super) pipelines: bool,
    /// List the model files
    #[arg(short, long)]
    pub(super) models: bool,
    /// List the newest results, and count all
    #[arg(short, long)]
    pub(super) results: bool,
    /// List the records that the hub has rejected
    #[arg(long)]
    pub(super) dead_letters: bool,
    /// List the entries that the device and the hub have both changed
    #[arg(long)]
    pub(super) conflicts: bool,
    /// Number of results to list
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    pub(super) limit: u16,
}

#[derive(Debug, clap::Args)]
pub(super) struct CacheArgs {
    /// Pipeline of either dialect, or a workflow document; `-` reads stdin
    pub(super) file: PathBuf,
    /// Name on the device [default: that in the file, or else the file's]
    #[arg(short, long)]
    pub(super) name: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(super) struct ClearArgs {
    /// Delete the pipelines
    #[arg(short, long)]
    pub(super) pipelines: bool,
    /// Delete the model files; those that you have added by path stay on the disk
    #[arg(short, long)]
    pub(super) models: bool,
}

#[derive(Debug, Subcommand)]
pub(super) enum ConfigAction {
    /// Print the effective settings, with the key masked
    Show,
    /// Store a setting; a running device reads it at its next start
    Set {
        /// A name that `config` shows, or any key of a host's config, as SECTION.KEY
        key: String,
        /// New value
        #[arg(value_parser = text_with_paths(), allow_hyphen_values = true)]
        value: String,
    },
    /// Remove a setting, so that its default applies
    Unset {
        /// Name or key of the setting
        key: String,
    },
}

#[cfg(feature = "http")]
#[derive(Debug, clap::Args)]
pub(super) struct DownloadArgs {
    /// Repository, as OWNER/NAME; without FILE, the name of a model for Ollama, such as llama3.2
    pub(super) repository: String,
    /// Path of the file in the repository; for a split model, that of its first part
    pub(super) file: Option<String>,
    /// Name in the cache [default: the file's, without its extension]
    #[arg(short, long, requires = "file")]
    pub(super) name: Option<String>,
    /// Branch, tag or commit
    #[arg(long, default_value = "main", requires = "file")]
    pub(super) revision: String,
    /// Checksum that the file must have [default: the one that the hub states]
    #[arg(long, value_name = "HEX", requires = "file")]
    pub(super) sha256: Option<String>,
}

fn parse_address(text: &str) -> Result<IpAddr, std::net::AddrParseError> {
    if text == "localhost" { Ok([127, 0, 0, 1].into()) } else { text.parse() }
}

//! The top-level argument parser: subcommands and global options.

use clap::{ArgAction, CommandFactory, Parser, Subcommand};

use super::{
    artifact, audit, backup, cluster, completions, convert, custom_tool::CustomTool, data, detect, eval,
    flow, forecast, graph, keys, man, migrate, monitor, new, nodes, place, resume, run, runs, schedule,
    schema, serve, simulate_placement, simulate_warming, test, validate,
};
#[cfg(feature = "redis")]
use super::{fleet, worker};

const EXAMPLES: &str = "\
Examples:
  kailash new demo                                  create a ready-to-run project
  kailash run demo/workflow.yaml --dir demo         run it
  kailash run flow.json --param read.file_path=today.csv --json
  kailash validate flow.json                        list all problems, with lines and hints
  kailash nodes CSVReader                           show the parameters and outputs of a node type
  kailash workflow deploy flow.json                 store it on a host, which `kailash serve` starts
  kailash status                                    show what is wrong on that host

Exit status: 0 success, 1 the run failed or was cancelled, 2 refused before anything started.
Data is written to stdout, diagnostics to stderr. NO_COLOR disables colours, RUST_LOG enables logs.
KAILASH_URL selects the host, and KAILASH_KEY holds the API key for that host alone.";

/// Build, validate and run fault-tolerant workflows.
#[derive(Debug, Parser)]
#[command(name = "kailash", version, about, after_help = EXAMPLES, propagate_version = true)]
#[command(arg_required_else_help = true, max_term_width = 110)]
pub(super) struct Cli {
    /// Log to stderr: -v for operational events, -vv for debug details, -vvv for all Kailash logs
    #[arg(short, long, global = true, action = ArgAction::Count)]
    pub(super) verbose: u8,
    #[command(subcommand)]
    pub(super) command: Command,
}

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    Run(run::Args),
    Resume(resume::Args),
    Apply(super::apply::Args),
    Deploy(super::deploy::Args),
    Status(super::status::Args),
    Doctor(super::doctor::Args),
    Probe(super::probe::Args),
    #[command(alias = "workflows")]
    Workflow(super::workflow::Args),
    Runs(runs::Args),
    Flow(flow::Args),
    #[command(name = "fn")]
    Function(super::function::Args),
    #[command(visible_alias = "engine")]
    Serve(serve::Args),
    Start(super::container::start::Args),
    Health(super::container::health::Args),
    #[cfg(feature = "redis")]
    Worker(worker::Args),
    #[cfg(feature = "redis")]
    Workers(fleet::Workers),
    #[cfg(feature = "redis")]
    Queues(fleet::Queues),
    #[cfg(feature = "redis")]
    Dlq(fleet::DlqArgs),
    Cluster(cluster::Args),
    Place(place::Args),
    Migrate(migrate::Args),
    Rollout(super::rollout::Args),
    Fleet(super::rollout::FleetArgs),
    Data(data::Args),
    Edge(super::edge::Args),
    #[cfg(feature = "sql")]
    Hub(super::hub::Args),
    Schedule(schedule::Args),
    #[command(alias = "alerts")]
    Alert(super::alert::Args),
    Artifact(artifact::Args),
    Monitor(monitor::Args),
    Mcp(super::mcp::Args),
    Keys(keys::Args),
    Audit(audit::Args),
    /// Copy the data folder of a running or stopped host to a new folder
    Backup(backup::Args),
    /// Create the data folder of a host from a backup
    Restore(backup::Args),
    Upgrade(super::upgrade::Args),
    Validate(validate::Args),
    Eval(eval::Args),
    Test(test::Args),
    Nodes(nodes::Args),
    Schema(schema::Args),
    Graph(graph::Args),
    Convert(convert::Args),
    New(new::Args),
    Detect(detect::Args),
    Forecast(forecast::Args),
    #[command(name = "simulate-warming", visible_alias = "warm-policy")]
    SimulateWarming(simulate_warming::Args),
    SimulatePlacement(simulate_placement::Args),
    Completions(completions::Args),
    Man(man::Args),
}

impl Command {
    /// Returns whether the command is a server that runs until it is stopped.
    pub(super) fn is_server(&self) -> bool {
        match self {
            Self::Serve(_) | Self::Start(_) => true,
            Self::Edge(args) => args.is_server(),
            #[cfg(feature = "redis")]
            Self::Worker(_) => true,
            _ => false,
        }
    }
}

/// Returns the parser of [`Cli`]. In a custom tool, usage lines and examples have that program's name.
pub(super) fn parser() -> clap::Command {
    let root = super::help::with_headings(Cli::command());
    match CustomTool::installed() {
        Some(tool) => rename_in_examples(root.bin_name(tool.name.as_str()), &tool.name),
        None => root,
    }
}

fn rename_in_examples(mut command: clap::Command, program: &str) -> clap::Command {
    if let Some(examples) = command.get_after_help().map(ToString::to_string) {
        command = command.after_help(examples.replace("\n  kailash ", &format!("\n  {program} ")));
    }
    command.mut_subcommands(|subcommand| rename_in_examples(subcommand, program))
}

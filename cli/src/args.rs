//! The top-level argument parser: subcommands and global options.

use clap::{ArgAction, CommandFactory, Parser, Subcommand};

#[cfg(feature = "sql")]
use crate::clusters::hub;
#[cfg(feature = "redis")]
use crate::clusters::{worker, worker_pool};
use crate::{
    analysis::{detect, forecast, history, simulate_placement, simulate_warming},
    clusters::{cluster, edge, migrate, place, rollout},
    documents::{convert, eval, graph, nodes, probe, resume, schema, test, validate},
    everyday::{alarm, alert, apply, flow, new, run, runs, schedule, serve, status, workflow},
    host::{artifact, audit, backup, container, data, deploy, doctor, function, keys, mcp, monitor, upgrade},
    local::custom_tool::CustomTool,
    shell::{completions, man},
};

const ABOUT: &str = "An edge workflow SDK: build, validate and run workflows that keep working.";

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
#[command(name = "kailash", version, about = ABOUT, after_help = EXAMPLES, propagate_version = true)]
#[command(arg_required_else_help = true, max_term_width = 110)]
pub(crate) struct Cli {
    /// Log to stderr: -v for operational events, -vv for debug details, -vvv for all Kailash logs
    #[arg(short, long, global = true, action = ArgAction::Count)]
    pub(crate) verbose: u8,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Run(run::Args),
    Resume(resume::Args),
    Apply(apply::Args),
    Deploy(deploy::Args),
    Status(status::Args),
    Doctor(doctor::Args),
    Probe(probe::Args),
    #[command(alias = "workflows")]
    Workflow(workflow::Args),
    Runs(runs::Args),
    Flow(flow::Args),
    #[command(name = "fn")]
    Function(function::Args),
    #[command(visible_alias = "engine")]
    Serve(serve::Args),
    Start(container::start::Args),
    Health(container::health::Args),
    #[cfg(feature = "redis")]
    Worker(worker::Args),
    #[cfg(feature = "redis")]
    Workers(worker_pool::Workers),
    #[cfg(feature = "redis")]
    Queues(worker_pool::Queues),
    #[cfg(feature = "redis")]
    Dlq(worker_pool::DlqArgs),
    Cluster(cluster::Args),
    Place(place::Args),
    Migrate(migrate::Args),
    Rollout(rollout::Args),
    Fleet(rollout::FleetArgs),
    Data(data::Args),
    Edge(edge::Args),
    #[cfg(feature = "sql")]
    Hub(hub::Args),
    Schedule(schedule::Args),
    #[command(alias = "alerts")]
    Alert(alert::Args),
    #[command(alias = "alarms")]
    Alarm(alarm::Args),
    Artifact(artifact::Args),
    Monitor(monitor::Args),
    Mcp(mcp::Args),
    Keys(keys::Args),
    Audit(audit::Args),
    /// Copy the data folder of a running or stopped host to a new folder
    Backup(backup::Args),
    /// Create the data folder of a host from a backup
    Restore(backup::Args),
    Upgrade(upgrade::Args),
    Validate(validate::Args),
    Eval(eval::Args),
    Test(test::Args),
    Nodes(nodes::Args),
    Schema(schema::Args),
    Graph(graph::Args),
    Convert(convert::Args),
    New(new::Args),
    History(history::Args),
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
    pub(crate) fn is_server(&self) -> bool {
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
pub(crate) fn parser() -> clap::Command {
    let root = crate::help::with_headings(Cli::command());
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

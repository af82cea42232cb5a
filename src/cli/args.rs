//! The commands and the options that all of them share.

use clap::{ArgAction, Parser, Subcommand};

use super::{
    audit, cluster, completions, convert, detect, flow, forecast, graph, keys, man, monitor, new, nodes,
    resume, run, runs, schema, serve, validate, warm,
};
#[cfg(feature = "redis")]
use super::{fleet, worker};

const EXAMPLES: &str = "\
Examples:
  kailash new demo                                  a project that runs at once
  kailash run demo/workflow.yaml --dir demo         run it
  kailash run flow.json --param read.file_path=today.csv --json
  kailash validate flow.json                        every problem, with line and hint
  kailash nodes CSVReader                           what a node type takes and gives
  kailash graph flow.json -o flow.svg               a picture of it

Exit status: 0 done, 1 the run failed or was cancelled, 2 refused before anything began.
Data goes to stdout, talk to stderr. NO_COLOR turns colours off, RUST_LOG turns logs on.";

/// Build, validate and run workflows that keep working.
#[derive(Debug, Parser)]
#[command(name = "kailash", version, about, after_help = EXAMPLES, propagate_version = true)]
#[command(arg_required_else_help = true, max_term_width = 110)]
pub(super) struct Cli {
    /// Log what is done, on stderr: -v what an operator cares about, -vv details, -vvv all that Kailash logs
    #[arg(short, long, global = true, action = ArgAction::Count)]
    pub(super) verbose: u8,
    #[command(subcommand)]
    pub(super) command: Command,
}

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    Run(run::Args),
    Resume(resume::Args),
    Runs(runs::Args),
    Flow(flow::Args),
    #[command(visible_alias = "engine")]
    Serve(serve::Args),
    #[cfg(feature = "redis")]
    Worker(worker::Args),
    #[cfg(feature = "redis")]
    Workers(fleet::Workers),
    #[cfg(feature = "redis")]
    Queues(fleet::Queues),
    #[cfg(feature = "redis")]
    Dlq(fleet::Letters),
    Cluster(cluster::Args),
    Monitor(monitor::Args),
    Keys(keys::Args),
    Audit(audit::Args),
    Validate(validate::Args),
    Nodes(nodes::Args),
    Schema(schema::Args),
    Graph(graph::Args),
    Convert(convert::Args),
    New(new::Args),
    Detect(detect::Args),
    Forecast(forecast::Args),
    WarmPolicy(warm::Args),
    Completions(completions::Args),
    Man(man::Args),
}

impl Command {
    /// Whether it serves others until it is stopped.
    pub(super) fn serves(&self) -> bool {
        match self {
            Self::Serve(_) => true,
            #[cfg(feature = "redis")]
            Self::Worker(_) => true,
            _ => false,
        }
    }
}

//! `kailash flow`: runs workflows as continuous streams.
//!
//! ```text
//! run ──> in this process, or with one process per node
//! all others ──HTTP──> a host, which keeps flows running
//! ```

mod host;
mod launch;
mod live;
mod nameless;
pub(super) mod plan;
mod record;
mod renaming;
mod replay;
mod run;
mod table;
mod watch;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;

#[cfg(feature = "redis")]
pub(crate) use self::run::state_dir_of;

/// Run workflows as continuous streams: all nodes run concurrently, and every connection is a link
#[derive(Debug, clap::Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: FlowCommand,
}

#[derive(Debug, Subcommand)]
enum FlowCommand {
    Run(run::Args),
    Deploy(host::DeployArgs),
    List(host::ListArgs),
    /// Show the state of a flow on a host, with the counts and errors of its nodes
    Status(host::TopArgs),
    /// Start a flow on a host, unless it is running
    Start(host::FlowTarget),
    /// Stop a flow on a host until it is restarted; its durable links keep their items
    Stop(host::FlowArgs),
    /// Start a flow on a host, stopping it first if it is running
    Restart(host::FlowTarget),
    /// Stop a flow on a host and delete it, including its dead letters and all items in its durable links
    #[command(alias = "rm", alias = "delete")]
    Remove(host::FlowArgs),
    Wait(host::WaitArgs),
    Logs(host::LogsArgs),
    Tap(host::tap::Args),
    Keys(host::inspection::KeysArgs),
    Reset(host::inspection::ResetArgs),
    Inject(host::inspection::InjectArgs),
    Record(record::Args),
    Replay(replay::Args),
    /// Show live statistics for the nodes of a flow on a host
    Top(host::TopArgs),
    /// Run one node of an isolated flow
    #[command(hide = true)]
    Part,
}

/// The isolation between the nodes of a flow.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum IsolationMode {
    /// One process per node
    Process,
}

/// Runs the command.
pub(crate) fn main(args: &Args, verbose: u8) -> Result<ExitCode> {
    match &args.command {
        FlowCommand::Run(args) => run::main(args, verbose),
        FlowCommand::Part => launch::run_part(),
        FlowCommand::Deploy(args) => host::deploy(args),
        FlowCommand::List(args) => host::list(args),
        FlowCommand::Stop(args) => host::stop(args),
        FlowCommand::Restart(args) => host::restart(args),
        FlowCommand::Remove(args) => host::remove(args),
        FlowCommand::Logs(args) => host::logs(args),
        FlowCommand::Tap(args) => host::tap::main(args),
        FlowCommand::Keys(args) => host::inspection::keys(args),
        FlowCommand::Reset(args) => host::inspection::reset(args),
        FlowCommand::Inject(args) => host::inspection::inject(args),
        FlowCommand::Record(args) => record::main(args),
        FlowCommand::Replay(args) => replay::main(args),
        FlowCommand::Top(args) => host::top(args, true),
        FlowCommand::Status(args) => host::top(args, false),
        FlowCommand::Start(args) => host::start(args),
        FlowCommand::Wait(args) => host::wait(args),
    }
}

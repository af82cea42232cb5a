//! The entry point: parses the arguments, runs the command and maps its result to an exit status.

use std::{ffi::OsString, path::Path, process::ExitCode};

use clap::FromArgMatches;
use kailash_core::{Registry, validate::Issue};

#[cfg(feature = "sql")]
use crate::clusters::hub;
#[cfg(feature = "redis")]
use crate::clusters::{worker, worker_pool};
use crate::{
    analysis::{detect, forecast, history, simulate_placement, simulate_warming},
    args::{Cli, Command, parser},
    clusters::{cluster, edge, migrate, place, rollout},
    documents::{convert, eval, graph, nodes, probe, resume, schema, test, validate},
    everyday::{alarm, alert, apply, flow, new, run, runs, schedule, serve, status, workflow},
    host::{artifact, audit, backup, container, data, deploy, doctor, function, keys, mcp, monitor, upgrade},
    local::{custom_tool::CustomTool, file_limit},
    shell::{completions, man},
    terminal::{
        exit::{EXIT_REFUSED, report_error},
        json_output, logs,
        refusal::Refusal,
    },
};

/// Runs the command line with the node types that `register` adds to the built-in ones.
///
/// Every command knows these types. The `[nodes]` section of a host's config applies to them too: `types` must list
/// them, if it is set. If `register` fails, the error is printed and the exit status is 2.
///
/// Call this once, from a synchronous `main`: the commands start their own async runtime. Isolated flows and
/// `cluster demo` start the program again, so `register` runs in each process and must add the same types there.
#[must_use]
pub fn main_with(register: impl FnOnce(&mut Registry) -> kailash_core::Result<()>) -> ExitCode {
    match CustomTool::install(register) {
        Ok(()) => main(),
        Err(refusal) => report_error(&refusal.into()),
    }
}

/// Where `-h` is short for `--host`, one without an address asks for help.
fn parse_arguments(mut arguments: Vec<OsString>) -> Result<Cli, clap::Error> {
    let matches = parser().try_get_matches_from(&arguments).or_else(|error| {
        if error.kind() != clap::error::ErrorKind::InvalidValue
            || arguments.pop_if(|last| last == "-h").is_none()
        {
            return Err(error);
        }
        arguments.push("--help".into());
        parser().try_get_matches_from(arguments)
    })?;
    Cli::from_arg_matches(&matches)
}

/// Runs the command named by the process arguments, with the built-in node types. [`main_with`] adds others.
#[must_use]
pub fn main() -> ExitCode {
    match container::init::supervise().or_else(upgrade::device::supervise_trial) {
        Some(supervised) => supervised.unwrap_or_else(|error| report_error(&error)),
        None => run_command(with_implied_command(std::env::args_os().collect())),
    }
}

/// Under the name of FlowMason's program, which installations provide as a link, this is `kailash edge`.
fn with_implied_command(mut arguments: Vec<OsString>) -> Vec<OsString> {
    let name = arguments.first().and_then(|program| Path::new(program).file_name());
    if name.is_some_and(|name| name == "fm-edge") {
        arguments.splice(..1, ["kailash".into(), "edge".into()]);
    }
    arguments
}

fn run_command(arguments: Vec<OsString>) -> ExitCode {
    let cli = match parse_arguments(arguments) {
        Ok(cli) => cli,
        Err(error) => return report_usage(&error),
    };
    // Servers set up their own logging, which is on by default.
    if !cli.command.is_server() {
        logs::init(cli.verbose);
    }
    file_limit::raise();

    let result = match &cli.command {
        Command::Run(args) => run::main(args),
        Command::Resume(args) => resume::main(args),
        Command::Apply(args) => apply::main(args),
        Command::Deploy(args) => deploy::main(args),
        Command::Doctor(args) => doctor::main(args),
        Command::Probe(args) => probe::main(args),
        Command::Status(args) => status::main(args),
        Command::Workflow(args) => workflow::main(args),
        Command::Alert(args) => alert::main(args),
        Command::Alarm(args) => alarm::main(args),
        Command::History(args) => history::main(args),
        Command::Runs(args) => runs::main(args),
        Command::Flow(args) => flow::main(args, cli.verbose),
        Command::Serve(args) => serve::main(args, cli.verbose),
        Command::Start(_) => {
            let program_and_options = std::env::args_os().filter(|argument| argument != "start");
            Ok(run_command(program_and_options.chain(container::start::arguments()).collect()))
        }
        Command::Health(args) => container::health::main(args),
        #[cfg(feature = "redis")]
        Command::Worker(args) => worker::main(args, cli.verbose),
        #[cfg(feature = "redis")]
        Command::Workers(args) => worker_pool::workers(args),
        #[cfg(feature = "redis")]
        Command::Queues(args) => worker_pool::queues(args),
        #[cfg(feature = "redis")]
        Command::Dlq(args) => worker_pool::dlq(args),
        Command::Cluster(args) => cluster::main(args),
        Command::Place(args) => place::main(args),
        Command::Migrate(args) => migrate::main(args),
        Command::Rollout(args) => rollout::main(args),
        Command::Fleet(args) => rollout::fleet(args),
        Command::Schedule(args) => schedule::main(args),
        Command::Artifact(args) => artifact::main(args),
        Command::Data(args) => data::main(args),
        Command::Edge(args) => edge::main(args, cli.verbose),
        #[cfg(feature = "sql")]
        Command::Hub(args) => hub::main(args),
        Command::Function(args) => function::main(args),
        Command::Monitor(args) => monitor::main(args),
        Command::Mcp(args) => mcp::main(args),
        Command::Keys(args) => keys::main(args),
        Command::Backup(args) => backup::backup(args),
        Command::Restore(args) => backup::restore(args),
        Command::Upgrade(args) => upgrade::main(args),
        Command::Audit(args) => audit::main(args),
        Command::Validate(args) => validate::main(args),
        Command::Eval(args) => eval::main(args),
        Command::Test(args) => test::main(args),
        Command::Nodes(args) => nodes::main(args),
        Command::Schema(args) => schema::main(args),
        Command::Graph(args) => graph::main(args),
        Command::Convert(args) => convert::main(args),
        Command::New(args) => new::main(args),
        Command::Detect(args) => detect::main(args),
        Command::Forecast(args) => forecast::main(args),
        Command::SimulateWarming(args) => simulate_warming::main(args),
        Command::SimulatePlacement(args) => simulate_placement::main(args),
        Command::Completions(args) => completions::main(args, parser()),
        Command::Man(args) => man::main(args, parser()),
    };
    result.unwrap_or_else(|error| report_error(&error))
}

/// Prints help and version to stdout. Reports invalid arguments as a refusal, also in JSON if `--json` was passed.
fn report_usage(error: &clap::Error) -> ExitCode {
    let printed = error.print();
    if !error.use_stderr() {
        return printed.map_or_else(|error| report_error(&error.into()), |()| ExitCode::SUCCESS);
    }
    let arguments: Vec<OsString> = std::env::args_os().collect();
    let has_argument = |name: &str| arguments.iter().any(|argument| argument == name);
    if has_argument("--json") {
        let text = error.to_string();
        let message = text.lines().next().unwrap_or_default().trim_start_matches("error: ").to_owned();
        let refusal = Refusal::from_issue(Issue::error("cli.usage", message).hint("see `kailash help`"));
        let json_printed = match (has_argument("run"), has_argument("validate")) {
            (true, _) => json_output::print_refused(&refusal),
            (_, true) => validate::print_json(&refusal, None),
            _ => Ok(()),
        };
        if let Err(error) = json_printed {
            return report_error(&error);
        }
    }
    ExitCode::from(EXIT_REFUSED)
}

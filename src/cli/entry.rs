//! The entry point: parses the arguments, runs the command and maps its result to an exit status.

use std::{
    ffi::OsString,
    io::{self, Write},
    process::ExitCode,
};

use clap::FromArgMatches;
use kailash_core::{Registry, validate::Issue};

use super::{
    args::{Cli, Command, parser},
    artifact, audit, cluster, completions, container, convert,
    custom_tool::CustomTool,
    data, detect, eval, flow, forecast, graph, json_output, keys, logs, man, migrate, monitor, new, nodes,
    place,
    refusal::Refusal,
    resume, run, runs, schedule, schema, serve, simulate_placement, simulate_warming,
    term::{TermPainter, err},
    test, validate,
};
#[cfg(feature = "redis")]
use super::{fleet, worker};

/// The exit status of a command that was refused before it started anything.
pub(super) const EXIT_REFUSED: u8 = 2;

/// Runs the command line with the node types that `register` adds to the built-in ones.
///
/// Every command knows these types. The `[nodes]` section of a host's config applies to them too: `types` must list
/// them, if it is set. If `register` fails, the error is printed and the exit status is 2.
///
/// Call this once, from a synchronous `main`: the commands start their own async runtime. Isolated flows and
/// `cluster demo` start the program again, so `register` runs in each process and must add the same types there.
///
/// ```no_run
/// #[kailash::data]
/// struct Vat {
///     net: f64,
///     rate: f64,
/// }
///
/// fn main() -> std::process::ExitCode {
///     kailash::cli::main_with(|registry| {
///         registry.function("Vat", |Vat { net, rate }: Vat| net * rate)?.pure();
///         Ok(())
///     })
/// }
/// ```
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
    match container::init::supervise().or_else(super::upgrade::device::supervise_trial) {
        Some(supervised) => supervised.unwrap_or_else(|error| report_error(&error)),
        None => run_command(std::env::args_os().collect()),
    }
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
    let result = match &cli.command {
        Command::Run(args) => run::main(args),
        Command::Resume(args) => resume::main(args),
        Command::Apply(args) => super::apply::main(args),
        Command::Deploy(args) => super::deploy::main(args),
        Command::Doctor(args) => super::doctor::main(args),
        Command::Probe(args) => super::probe::main(args),
        Command::Status(args) => super::status::main(args),
        Command::Workflow(args) => super::workflow::main(args),
        Command::Alert(args) => super::alert::main(args),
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
        Command::Workers(args) => fleet::workers(args),
        #[cfg(feature = "redis")]
        Command::Queues(args) => fleet::queues(args),
        #[cfg(feature = "redis")]
        Command::Dlq(args) => fleet::dlq(args),
        Command::Cluster(args) => cluster::main(args),
        Command::Place(args) => place::main(args),
        Command::Migrate(args) => migrate::main(args),
        Command::Rollout(args) => super::rollout::main(args),
        Command::Fleet(args) => super::rollout::fleet(args),
        Command::Schedule(args) => schedule::main(args),
        Command::Artifact(args) => artifact::main(args),
        Command::Data(args) => data::main(args),
        Command::Edge(args) => super::edge::main(args, cli.verbose),
        #[cfg(feature = "sql")]
        Command::Hub(args) => super::hub::main(args),
        Command::Function(args) => super::function::main(args),
        Command::Monitor(args) => monitor::main(args),
        Command::Mcp(args) => super::mcp::main(args),
        Command::Keys(args) => keys::main(args),
        Command::Backup(args) => super::backup::backup(args),
        Command::Restore(args) => super::backup::restore(args),
        Command::Upgrade(args) => super::upgrade::main(args),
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
        Command::Completions(args) => completions::main(args),
        Command::Man(args) => man::main(args),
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

/// Returns `code`, unless printing failed with an error other than a broken pipe.
pub(super) fn exit_with(printed: anyhow::Result<()>, code: ExitCode) -> anyhow::Result<ExitCode> {
    match printed {
        Err(error) if !is_broken_pipe(&error) => Err(error),
        _ => Ok(code),
    }
}

fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let io = error.chain().find_map(|cause| cause.downcast_ref::<io::Error>());
    io.is_some_and(|io| io.kind() == io::ErrorKind::BrokenPipe)
}

/// Reports an error and returns its exit status. A broken pipe (`kailash nodes | head -1`) counts as success.
pub(super) fn report_error(error: &anyhow::Error) -> ExitCode {
    if let Some(refusal) = error.downcast_ref::<Refusal>() {
        return match refusal.print() {
            Ok(()) => ExitCode::from(EXIT_REFUSED),
            Err(_) => ExitCode::FAILURE,
        };
    }
    if is_broken_pipe(error) {
        return ExitCode::SUCCESS;
    }
    let written = writeln!(err(), "{}: {error:#}", TermPainter::stderr().red("error"));
    // If stderr is closed too, only the exit status reports the failure.
    drop(written);
    ExitCode::FAILURE
}

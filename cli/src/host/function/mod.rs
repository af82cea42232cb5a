//! `kailash fn`: creates, builds, deploys and calls functions.

mod build;
mod code;
mod deploy;
mod manifest;
mod new;
mod remote;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use kailash_host_fleet::functions::check_name;

pub(crate) use self::deploy::read_function;

const EXAMPLES: &str = "\
Examples:
  kailash fn new convert --language rust              create a project
  kailash fn build convert                            compile it to WebAssembly
  kailash fn deploy convert                           roll it out to all hosts
  kailash fn deploy convert.py --label site=berlin --strategy canary
  kailash fn invoke convert '[25]'                    print the result

Exit status: 0 success, 1 the call failed or the rollout was taken back, 2 refused before anything started.";

/// Create, build, deploy and call functions
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, arg_required_else_help = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: FunctionCommand,
}

#[derive(Debug, Subcommand)]
enum FunctionCommand {
    New(new::Args),
    Build(build::Args),
    /// Upload a function, roll it out, and wait until its hosts serve it
    Deploy(Box<deploy::DeployFunctionArgs>),
    /// Call a function, and print its result as JSON
    Invoke(remote::InvokeArgs),
    /// List the functions with their versions, hosts and calls
    List(remote::FunctionOutputFlags),
    /// Print the latest log lines of a function, from all its hosts
    Logs {
        /// Name of the function
        #[arg(value_parser = parse_name)]
        name: String,
        #[command(flatten)]
        output: remote::FunctionOutputFlags,
    },
    /// Remove a function from all hosts
    #[command(alias = "rm", alias = "delete")]
    Remove {
        /// Name of the function
        #[arg(value_parser = parse_name)]
        name: String,
        #[command(flatten)]
        host: crate::client::remote::HostOptions,
    },
    /// Compile one module for the parent process
    #[cfg(feature = "wasm")]
    #[command(hide = true)]
    Compile,
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    match &args.command {
        FunctionCommand::New(args) => new::run(args),
        FunctionCommand::Build(args) => build::run(args),
        FunctionCommand::Deploy(args) => deploy::run(args),
        FunctionCommand::Invoke(args) => remote::invoke(args),
        FunctionCommand::List(output) => remote::list(output),
        FunctionCommand::Logs { name, output } => remote::logs(name, output),
        FunctionCommand::Remove { name, host } => remote::remove(name, host),
        #[cfg(feature = "wasm")]
        FunctionCommand::Compile => Ok(kailash_nodes::wasm::compile_for_parent()?),
    }
}

fn parse_name(name: &str) -> kailash_core::Result<String> {
    check_name(name).map(|()| name.to_owned())
}

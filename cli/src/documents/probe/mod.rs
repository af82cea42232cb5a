//! `kailash probe`: shows what a machine offers, and prints a node for it. It only reads.
//!
//! Each probe runs the node type that it prints, so a document sees what the probe has seen.

mod modbus;
mod mqtt;
mod opcua;
mod s7;
mod serial;

use std::{io::Write, process::ExitCode};

use anyhow::Result;
use clap::Subcommand;
use kailash_core::{Map, Value, WorkflowBuilder, workflow::Params};
use kailash_runtime::LocalRuntime;

use crate::{
    local::executor::block_on,
    terminal::{
        refusal::Refusal,
        term::{err, out},
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash probe modbus 10.0.0.5 --table input --start 0 --count 20
  kailash probe modbus /dev/ttyUSB0 --serial '19200 8E1' --unit 3
  kailash probe opcua 10.0.0.7 --security none
  kailash probe s7 10.0.0.8 --area DB1 --start 0 --count 32
  kailash probe serial /dev/ttyUSB0
  kailash probe mqtt mqtt://10.0.0.2 > node.yaml

The node goes to stdout, and what was found to stderr.
Exit status: 0 something was found, 1 nothing was, 2 the machine cannot be reached.";

/// Show what a machine offers, and print a node for it
#[derive(Debug, clap::Args)]
#[command(arg_required_else_help = true, after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: ProbeCommand,
}

#[derive(Debug, Subcommand)]
enum ProbeCommand {
    /// Read registers, and show each in every byte order
    Modbus(modbus::Args),
    /// List the variables of an OPC UA server, each with its value
    Opcua(opcua::Args),
    /// Read bytes of a Siemens PLC, and show them as each usual type
    S7(s7::Args),
    /// List the serial ports, or show what one receives
    Serial(serial::Args),
    /// Show the topics of a broker, each with its last message
    Mqtt(mqtt::Args),
}

/// What a probe has found.
struct Findings {
    report: Vec<String>,
    /// The lines of a node, if anything was found.
    node: Option<Vec<String>>,
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let findings = match &args.command {
        ProbeCommand::Modbus(args) => modbus::probe(args)?,
        ProbeCommand::Opcua(args) => opcua::probe(args)?,
        ProbeCommand::S7(args) => s7::probe(args)?,
        ProbeCommand::Serial(args) => serial::probe(args)?,
        ProbeCommand::Mqtt(args) => mqtt::probe(args)?,
    };
    writeln!(err(), "{}", findings.report.join("\n"))?;
    let Some(node) = findings.node else { return Ok(ExitCode::FAILURE) };
    writeln!(err())?;
    let mut out = out();
    node.iter().try_for_each(|line| writeln!(out, "  {line}"))?;
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

/// Runs one node, and returns the list at its `output`.
fn call(type_name: &str, config: Value, output: &str) -> Result<Vec<Value>> {
    let mut builder = WorkflowBuilder::new("probe");
    builder.add_node(type_name, "probe", config);

    let read = async {
        let workflow = builder.build(&kailash_nodes::catalog())?;
        let runtime = LocalRuntime::new(kailash_nodes::default_services()?);
        let (results, _) = runtime.execute_async(&workflow, Params::new()).await?;
        results.read::<Vec<Value>>(format!("probe.{output}").as_str())
    };
    Ok(block_on(read)?.map_err(Refusal::from)?)
}

/// Returns the first lines of a node for a machine, up to its `settings`.
fn node_start(type_name: &str, settings: &Map) -> Result<Vec<String>> {
    let mut node = vec!["machine:".to_owned(), format!("  type: {type_name}"), "  config:".to_owned()];
    for (name, value) in settings {
        let text = match value.as_str() {
            Some(text) => quoted(text),
            None => value.to_json()?,
        };
        node.push(format!("    {name}: {text}"));
    }
    Ok(node)
}

/// Returns `text` as a scalar of YAML. Topics come from other people, and stay text.
fn quoted(text: &str) -> String {
    serde_json::Value::from(text.replace("{{", "{{ '{{'|safe }}")).to_string()
}

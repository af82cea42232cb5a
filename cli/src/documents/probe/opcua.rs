//! `kailash probe opcua`.

use std::collections::HashSet;

use anyhow::Result;
use kailash_core::{Map, Value};

use super::{Findings, call, quoted};
use crate::terminal::term::{aligned, one_line};

const SHOWN_CHARS: usize = 40;

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Server, as HOST or opc.tcp://HOST:PORT/PATH
    address: String,
    /// Node id at which to start [default: all objects]
    #[arg(long, value_name = "NODE")]
    start: Option<String>,
    /// Most variables to show
    #[arg(long, default_value_t = 100)]
    count: usize,
    /// Protection of the messages [default: encrypt]
    #[arg(long, value_parser = ["encrypt", "sign", "none"])]
    security: Option<String>,
    /// Use the deprecated policy Basic256 if the server has no better one
    #[arg(long)]
    allow_basic256: bool,
    /// Folder with the own certificate and the trusted servers and CAs [default: certificates]
    #[arg(long, value_name = "FOLDER")]
    certificates: Option<String>,
    /// User name
    #[arg(long)]
    username: Option<String>,
    /// Reference to the password: env:NAME or file:PATH
    #[arg(long, value_name = "SECRET")]
    password: Option<String>,
}

pub(super) fn probe(args: &Args) -> Result<Findings> {
    let settings = [
        ("address", Some(&args.address)),
        ("security", args.security.as_ref()),
        ("certificates", args.certificates.as_ref()),
        ("username", args.username.as_ref()),
        ("password", args.password.as_ref()),
    ];
    let settings: Vec<_> = settings.into_iter().filter_map(|(name, text)| Some((name, text?))).collect();
    let mut config: Map =
        settings.iter().map(|(name, text)| ((*name).into(), text.as_str().into())).collect();
    config.insert("allow_basic256", args.allow_basic256);
    config.insert("start", args.start.as_deref());
    config.insert("max_variables", args.count.saturating_add(1));
    let mut variables = call("OPCUABrowse", config.into(), "variables")?;
    if variables.is_empty() {
        let report = "there is no variable; check `--start`, and the rights of the user";
        return Ok(Findings { report: vec![report.to_owned()], node: None });
    }
    let has_more = variables.len() > args.count;
    variables.truncate(args.count);

    let rows = variables.iter().map(|variable| {
        let value = variable.get("value").and_then(|value| value.to_json().ok()).unwrap_or_default();
        let access = if variable.get("writable") == Some(&Value::Bool(true)) { "write" } else { "read" };
        [text(variable, "name"), text(variable, "type"), access, &one_line(&value, SHOWN_CHARS)]
            .map(String::from)
    });
    let mut report =
        aligned(std::iter::once(["variable", "type", "access", "value"].map(String::from)).chain(rows));
    report.extend(has_more.then(|| "there are more: set `--start`, or raise `--count`".to_owned()));

    let mut node = vec!["machine:".to_owned(), "  type: OPCUARead".to_owned(), "  config:".to_owned()];
    node.extend(settings.iter().map(|(name, text)| format!("    {name}: {}", quoted(text))));
    if args.allow_basic256 {
        node.push("    allow_basic256: true".to_owned());
    }
    node.push("    variables:".to_owned());
    let mut names = HashSet::new();
    for variable in &variables {
        // A structure that the server does not describe would only give bad readings.
        let has_value = variable.get("value").is_some_and(|value| !value.is_null());
        if text(variable, "type").starts_with("Structure") && !has_value {
            continue;
        }

        let id = text(variable, "node");
        // Two namespaces may use the same name.
        let name = Some(text(variable, "name")).filter(|name| names.insert(*name)).unwrap_or(id);
        node.push(format!("      {}: {}", serde_json::Value::from(name), quoted(id)));
    }
    Ok(Findings { report, node: Some(node) })
}

fn text<'v>(variable: &'v Value, field: &str) -> &'v str {
    variable.get(field).and_then(Value::as_str).unwrap_or("-")
}

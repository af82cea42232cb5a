//! The subcommands that define and drop collections, and that move their entries between replicas.

use std::{collections::BTreeMap, io::Write, process::ExitCode};

use anyhow::Result;
use kailash_core::{Map, Value, validate::Issue, value};
use reqwest::{
    Method,
    header::{ETAG, IF_MATCH, IF_NONE_MATCH},
};
use serde::Deserialize;

use super::{
    args::DefineArgs,
    client::{DataClient, collection_path},
    status::CollectionResponse,
};
use crate::{
    client::remote::{ClientError, HostClient},
    terminal::{
        exit::exit_with,
        refusal::{Refusal, diagnostics::plural},
        term::err,
        text::escaped,
        warning::warn,
    },
};

/// How often `define` reads a definition that other clients keep changing.
const MAX_ATTEMPTS: usize = 16;

#[derive(Deserialize)]
struct DefinitionResponse {
    spec: Map,
}

/// The response to a sync, or to a request for replicas.
#[derive(Deserialize)]
struct TransferResponse {
    #[serde(alias = "peers")]
    hosts: BTreeMap<String, HostTransfer>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct HostTransfer {
    changed: usize,
    conflicts: usize,
    error: Option<TransferFailure>,
}

#[derive(Deserialize)]
struct TransferFailure {
    code: String,
    detail: String,
    hint: Option<String>,
}

pub(super) async fn define(client: &DataClient, args: &DefineArgs) -> Result<ExitCode> {
    let path = collection_path(&args.collection)?;
    let mut attempts = 1;
    let (verb, response) = loop {
        match try_define(&client.host, &path, args).await {
            Err(error) if error.issue.code == "data.precondition" && attempts < MAX_ATTEMPTS => attempts += 1,
            result => break result.map_err(Refusal::from)?,
        }
    };
    let collection: CollectionResponse = client.decode(&response)?;
    if let Some(warning) = &collection.warning {
        warn(warning)?;
    }
    client.print(&response, [escaped(&format!("{verb} {}", collection.heading()))])
}

/// Reads the definition, and writes it back changed unless another client was faster. Returns what it did.
async fn try_define(
    host: &HostClient,
    path: &str,
    args: &DefineArgs,
) -> Result<(&'static str, Value), ClientError> {
    let mut put = host.request(Method::PUT, path, "application/json")?;
    let (verb, spec) = match host.execute(host.request(Method::GET, path, "application/json")?).await {
        Ok(response) => {
            if let Some(tag) = response.headers().get(ETAG).and_then(|tag| tag.to_str().ok()) {
                // A proxy that compresses responses marks their tags as weak.
                put = put.header(IF_MATCH, tag.trim_start_matches("W/"));
            }
            ("updated", host.read_json::<DefinitionResponse>(response).await?.spec)
        }
        Err(error) if error.issue.code == "data.unknown" => {
            put = put.header(IF_NONE_MATCH, "*");
            ("created", Map::new())
        }
        Err(error) => return Err(error),
    };
    let response = host.execute(put.json(&Value::from(with_options(spec, args)))).await?;
    Ok((verb, host.read_json(response).await?))
}

/// Sets what the command names. The other settings stay, including those that this release does not know.
fn with_options(mut spec: Map, args: &DefineArgs) -> Map {
    let mut place = spec.get("place").and_then(Value::as_map).cloned().unwrap_or_default();
    for (rule, names) in [("zones", &args.zones), ("regions", &args.regions), ("hosts", &args.hosts)] {
        if !names.is_empty() {
            place.insert(rule, names.iter().map(|name| Value::from(name.as_str())).collect::<Value>());
        }
    }
    let settings = [
        ("merge", Value::from(args.merge.as_deref().or(args.function.as_ref().map(|_| "function")))),
        ("function", args.function.as_deref().into()),
        ("conflict_resolution", args.conflicts.as_deref().into()),
        ("strong", args.strong.then_some(true).into()),
        ("replication_factor", args.replicas.into()),
        ("sync_interval_ms", args.sync_interval.into()),
        ("place", place.into()),
    ];
    for (name, value) in settings.into_iter().filter(|(_, value)| !value.is_null()) {
        spec.insert(name, value);
    }
    spec
}

pub(super) async fn remove(client: &DataClient, name: &str) -> Result<ExitCode> {
    client.host.send_empty(Method::DELETE, &collection_path(name)?).await.map_err(Refusal::from)?;
    client.print(&value!({ "dropped": name }), [format!("dropped {name}")])
}

pub(super) async fn sync(client: &DataClient, collection: Option<&str>) -> Result<ExitCode> {
    let names = match collection {
        Some(name) => vec![name.to_owned()],
        // A sync would make the host a replica of the others.
        None => client.names(CollectionResponse::is_held).await?,
    };
    if names.is_empty() {
        writeln!(err(), "the host has no replica of any collection")?;
    }
    let mut responses = Vec::new();
    let mut lines = Vec::new();
    let mut is_complete = true;
    for name in &names {
        let path = format!("{}/sync", collection_path(name)?);
        let response: Value = match client.host.call(Method::POST, &path).await.map_err(Refusal::from) {
            Err(refusal) if collection.is_none() => {
                refusal.print()?;
                is_complete = false;
                continue;
            }
            response => response?,
        };
        let transfer: TransferResponse = client.decode(&response)?;
        is_complete &= transfer.report_failures(&format!("cannot sync `{name}` with"))?;
        lines.extend(sync_lines(name, &transfer));
        responses.push(value!({ "collection": (name.as_str()), "peers": (response.get("peers").cloned()) }));
    }
    exit_with(client.print(&responses, lines).map(drop), exit_code(is_complete))
}

fn sync_lines(name: &str, transfer: &TransferResponse) -> Vec<String> {
    if transfer.hosts.is_empty() {
        return vec![format!("{name}: nothing to exchange")];
    }
    let line = |(host, round): (&String, &HostTransfer)| {
        let changes = plural(round.changed, "new change");
        let conflicts = plural(round.conflicts, "conflict");
        escaped(&format!("{name}: in sync with {host} ({changes}, {conflicts})"))
    };
    transfer.successes().map(line).collect()
}

pub(super) async fn replicate(client: &DataClient, name: &str, hosts: &[String]) -> Result<ExitCode> {
    let hosts: Value = hosts.iter().map(|host| Value::from(host.as_str())).collect();
    let path = format!("{}/replicas", collection_path(name)?);
    let response = client.send(Method::POST, &path, &value!({ "hosts": hosts })).await?;
    let transfer: TransferResponse = client.decode(&response)?;
    let is_complete = transfer.report_failures(&format!("cannot replicate `{name}` to"))?;
    let lines = transfer.successes().map(|(host, _)| escaped(&format!("{host} has a replica of {name}")));
    exit_with(client.print(&response, lines).map(drop), exit_code(is_complete))
}

fn exit_code(is_complete: bool) -> ExitCode {
    if is_complete { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

impl TransferResponse {
    fn successes(&self) -> impl Iterator<Item = (&String, &HostTransfer)> {
        self.hosts.iter().filter(|(_, transfer)| transfer.error.is_none())
    }

    /// Prints the error of each host to stderr, after `action` and its id. Returns whether there was none.
    fn report_failures(&self, action: &str) -> Result<bool> {
        for (host, transfer) in &self.hosts {
            let Some(TransferFailure { code, detail, hint }) = &transfer.error else { continue };
            let issue = Issue::error(&escaped(code), format!("{action} `{host}`: {detail}"));
            Refusal::from_issue(hint.iter().fold(issue, Issue::hint)).print()?;
        }
        Ok(self.successes().count() == self.hosts.len())
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::from_value;

    use super::*;

    #[test]
    fn sync_with_an_unreachable_replica_is_incomplete() {
        let response = value!({ "peers": {
            "edge-2": { "received": 5, "changed": 3, "conflicts": 1 },
            "edge-3": { "error": { "code": "data.unreachable", "detail": "it is offline" } },
        }});
        let mut transfer: TransferResponse = from_value(&response).unwrap();
        assert_eq!(
            sync_lines("stock", &transfer),
            ["stock: in sync with edge-2 (3 new changes, 1 conflict)"]
        );
        assert!(!transfer.report_failures("cannot sync `stock` with").unwrap());
        transfer.hosts.remove("edge-3");
        assert!(transfer.report_failures("cannot sync `stock` with").unwrap());
    }
}

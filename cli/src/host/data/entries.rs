//! The subcommands that read and write entries.

use std::process::ExitCode;

use anyhow::Result;
use kailash_core::{Value, value};
use kailash_edge::sync::{Conflict, Entry};
use kailash_host_api::data::{reads::ReadEntryResponse, writes::WriteEntryResponse};
use reqwest::Method;

use super::{
    args::EntryArgs,
    client::{DataClient, entry_path},
};
use crate::terminal::{
    refusal::{Refusal, diagnostics::plural},
    text::{escaped, json_text},
    warning::warn,
};

pub(super) async fn get(client: &DataClient, entry: &EntryArgs, consistency: &str) -> Result<ExitCode> {
    let path = entry_path(entry, "entries")?;
    let query = [("consistency", consistency.to_owned())];
    let response: Value = client.host.get_json(&path, &query).await.map_err(Refusal::from)?;
    let ReadEntryResponse { entry: Entry { value, .. }, conflict, .. } = client.decode(&response)?;
    if let Some(Conflict { key, versions, .. }) = conflict {
        let hosts: Vec<&str> = versions.iter().map(|version| version.host.as_str()).collect();
        let command = client.commands.conflicts(&entry.collection);
        warn(&format!("`{key}` has conflicting versions from {}; see `{command}`", hosts.join(", ")))?;
    }
    client.print(&response, [json_text(&value)])
}

pub(super) async fn list(client: &DataClient, collection: &str, prefix: &str) -> Result<ExitCode> {
    let entries: Vec<Entry> = client.all_pages(collection, "entries", prefix).await?;
    let conflicts = entries.iter().filter(|entry| entry.has_conflict).count();
    if conflicts > 0 {
        let command = client.commands.conflicts(collection);
        warn(&format!("these entries have {}; see `{command}`", plural(conflicts, "conflict")))?;
    }
    let line = |entry: &Entry| format!("{}\t{}", escaped(&entry.key), json_text(&entry.value));
    client.print(&entries, entries.iter().map(line))
}

pub(super) async fn put(client: &DataClient, entry: &EntryArgs, value: &Value) -> Result<ExitCode> {
    let response = client.send(Method::PUT, &entry_path(entry, "entries")?, value).await?;
    print_write(client, entry, "wrote", &response)
}

/// Applies the partial change `name` with its `operand`.
pub(super) async fn change(
    client: &DataClient,
    entry: &EntryArgs,
    name: &str,
    operand: Value,
) -> Result<ExitCode> {
    let response =
        client.send(Method::PATCH, &entry_path(entry, "entries")?, &value!({ name: operand })).await?;
    print_write(client, entry, "changed", &response)
}

pub(super) async fn delete(client: &DataClient, entry: &EntryArgs) -> Result<ExitCode> {
    let path = entry_path(entry, "entries")?;
    let response = client.host.call(Method::DELETE, &path).await.map_err(Refusal::from)?;
    print_write(client, entry, "deleted", &response)
}

pub(super) async fn resolve(client: &DataClient, entry: &EntryArgs, resolution: &Value) -> Result<ExitCode> {
    let response = client.send(Method::POST, &entry_path(entry, "conflicts")?, resolution).await?;
    print_write(client, entry, "settled", &response)
}

fn print_write(client: &DataClient, entry: &EntryArgs, verb: &str, response: &Value) -> Result<ExitCode> {
    let WriteEntryResponse { version, .. } = client.decode(response)?;
    client.print(
        response,
        [format!("{verb} {} in {}: version {version}", escaped(&entry.key), entry.collection)],
    )
}

//! The commands for the entries that the hub shares with a device, and for their conflicts.

use std::{io::Write, process::ExitCode};

use anyhow::Result;
use kailash_core::{Value, value};
use kailash_edge::sync::{Conflict, Entry};
use reqwest::Method;
use serde::Serialize;

use super::{args::DeviceEntryArgs, device_path};
use crate::{
    client::remote::encode_segment,
    host::data::{client::DataClient, conflicts::conflict_lines},
    terminal::{
        refusal::Refusal,
        term::err,
        text::{escaped, json_text, parse_json},
    },
};

#[derive(Serialize)]
struct DeviceConflictsResponse {
    conflicts: Vec<Conflict>,
}

pub(super) async fn list(client: &DataClient, device: &str, prefix: &str) -> Result<ExitCode> {
    let entries: Vec<Entry> =
        client.all_pages_at(&format!("{}/entries", device_path(device)), prefix).await?;
    let lines = entries.iter().map(|entry| format!("{}\t{}", escaped(&entry.key), json_text(&entry.value)));
    client.print(&entries, lines)
}

pub(super) async fn set(client: &DataClient, entry: &DeviceEntryArgs, json: &str) -> Result<ExitCode> {
    let response = client.send(Method::PUT, &path(entry, "entries"), &parse_json(json)?).await?;
    client.print(&response, [confirmation("set", entry)])
}

pub(super) async fn unset(client: &DataClient, entry: &DeviceEntryArgs) -> Result<ExitCode> {
    client.host.send_empty(Method::DELETE, &path(entry, "entries")).await.map_err(Refusal::from)?;
    client.print(&value!({ "deleted": (entry.key.as_str()) }), [confirmation("deleted", entry)])
}

pub(super) async fn conflicts(client: &DataClient, device: &str) -> Result<ExitCode> {
    let conflicts: Vec<Conflict> =
        client.all_pages_at(&format!("{}/conflicts", device_path(device)), "").await?;
    if conflicts.is_empty() && !client.prints_json {
        writeln!(err(), "there are no conflicts")?;
    }
    let blocks: Vec<_> =
        conflicts.iter().map(|conflict| conflict_lines(device, conflict.clone(), &client.commands)).collect();
    client.print(&DeviceConflictsResponse { conflicts }, blocks.join(&String::new()))
}

pub(super) async fn resolve(client: &DataClient, entry: &DeviceEntryArgs, body: &Value) -> Result<ExitCode> {
    let response = client.send(Method::POST, &path(entry, "conflicts"), body).await?;
    client.print(&response, [confirmation("settled", entry)])
}

fn path(DeviceEntryArgs { device, key }: &DeviceEntryArgs, list: &str) -> String {
    format!("{}/{list}/{}", device_path(device), encode_segment(key))
}

fn confirmation(verb: &str, DeviceEntryArgs { device, key }: &DeviceEntryArgs) -> String {
    escaped(&format!("{verb} {key}; {device} gets it at its next sync"))
}

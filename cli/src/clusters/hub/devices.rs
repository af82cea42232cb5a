//! The commands that add, show and remove devices, and the backup.

use std::{io::Write, path::Path, process::ExitCode};

use anyhow::Result;
use kailash_core::{Text, Value, to_value, value};
use kailash_host_api::listing::Unreadable;
use kailash_host_devices::{
    hub::{
        CodeRequest, DeviceHealth, DevicePage, DeviceSummary, DeviceUpdate, EnrolmentCode, HubBackup,
        NewDevice,
    },
    uplink::{DeviceCredentials, FlowReport, SetPhase, SetReport},
};
use kailash_nodes::AtomicFile;
use reqwest::Method;

use super::{args::NewDeviceArgs, device_path, or_dash, pairs, seconds};
use crate::{
    host::data::client::DataClient,
    terminal::{
        refusal::Refusal,
        term::{aligned, err, format_bytes, one_line},
        text::escaped,
        warning::warn_of_unreadable,
    },
};

const PAGE_SIZE: usize = 1000;

/// One device's long text must not widen every row.
const MAX_CELL_WIDTH: usize = 60;

pub(super) async fn create_code(
    client: &DataClient,
    NewDeviceArgs { name, labels, location }: &NewDeviceArgs,
    valid_s: Option<u64>,
) -> Result<ExitCode> {
    let labels = labels.iter().cloned().collect();
    let mut request = CodeRequest::named(name);
    request.labels = labels;
    request.location = *location;
    request.valid_s = valid_s;
    let response = client.send(Method::POST, "devices/codes", &to_value(&request)?).await?;
    let EnrolmentCode { code, expires_at, .. } = client.decode(&response)?;
    if !client.prints_json {
        let url = client.host.url();
        let until = seconds(expires_at);
        writeln!(err(), "valid once, until {until}; on the device, run `kailash edge enrol {url} CODE`")?;
    }
    client.print(&response, [escaped(&code)])
}

pub(super) async fn add(
    client: &DataClient,
    NewDeviceArgs { name, labels, location }: &NewDeviceArgs,
    expires_in_days: Option<u32>,
    save: Option<&Path>,
) -> Result<ExitCode> {
    if let Some(file) = save.filter(|file| file.exists()) {
        writeln!(err(), "`{}` exists, so no device is added", file.display())?;
        return Ok(ExitCode::SUCCESS);
    }
    // Opened first, because the hub shows the key only once.
    let file = save.map(AtomicFile::private).transpose().map_err(Refusal::from)?;
    let labels = labels.iter().cloned().collect();
    let mut request = NewDevice::named(name);
    request.labels = labels;
    request.location = *location;
    request.expires_in_days = expires_in_days;
    let response = client.send(Method::POST, "devices", &to_value(&request)?).await?;
    let DeviceCredentials { key, .. } = client.decode(&response)?;
    if let Some(mut file) = file {
        file.write_all(key.as_bytes())?;
        file.commit()?;
        return Ok(ExitCode::SUCCESS);
    }
    if !client.prints_json {
        writeln!(err(), "save this key: it is shown only once")?;
    }
    client.print(&response, [escaped(&key)])
}

pub(super) async fn update(
    client: &DataClient,
    NewDeviceArgs { name, labels, location }: &NewDeviceArgs,
    expires_in_days: Option<u32>,
) -> Result<ExitCode> {
    let labels = (!labels.is_empty()).then(|| labels.iter().cloned().collect());
    let mut update = DeviceUpdate::default();
    update.labels = labels;
    update.location = location.map(Some);
    update.expires_in_days = expires_in_days;
    let response = client.send(Method::PATCH, &device_path(name), &to_value(&update)?).await?;
    client.print(&response, details(&client.decode(&response)?))
}

pub(super) async fn show(client: &DataClient, name: &str) -> Result<ExitCode> {
    let response = client.get(&device_path(name)).await?;
    client.print(&response, details(&client.decode(&response)?))
}

pub(super) async fn list(client: &DataClient, labels: &[(Text, Text)], only_sick: bool) -> Result<ExitCode> {
    let mut devices = Vec::new();
    let mut unreadable = Unreadable::new();
    let mut after = None::<Text>;
    let whole = loop {
        let mut query: Vec<_> =
            labels.iter().map(|(key, value)| ("label", format!("{key}={value}"))).collect();
        query.push(("limit", PAGE_SIZE.to_string()));
        if only_sick {
            query.push(("sick", "true".to_owned()));
        }
        query.extend(after.map(|name| ("after", name.to_string())));
        let mut page: DevicePage = client.host.get_json("devices", &query).await.map_err(Refusal::from)?;
        devices.append(&mut page.devices);
        unreadable.append(&mut page.unreadable);
        after = page.next.take();
        if after.is_none() {
            page.devices = devices;
            page.unreadable = unreadable;
            break page;
        }
    };
    warn_of_unreadable(&whole.unreadable)?;
    let heading = [
        "DEVICE",
        "STATUS",
        "LAST CONTACT",
        "RESULTS",
        "PENDING",
        "CONFLICTS",
        "PIPELINES",
        "LABELS",
        "RELEASE",
        "SETS",
        "HEALTH",
    ];
    let rows = whole.devices.iter().map(|device| {
        [
            device.name.to_string(),
            device.status.as_str().to_owned(),
            or_dash(device.last_contact.map(seconds)),
            device.results.to_string(),
            or_dash(device.report.as_ref().map(|report| report.pending_results)),
            device.conflicts.to_string(),
            one_line(&pairs(&device.assigned, '@'), MAX_CELL_WIDTH),
            pairs(&device.labels, '='),
            or_dash(device.report.as_ref().map(|report| &report.release)),
            pairs(&sets_of(device).map(|(name, set)| (name.clone(), set_summary(set))).collect(), '@'),
            health_summary(&device.health),
        ]
    });
    let lines = aligned([heading.map(str::to_owned)].into_iter().chain(rows));
    client.print(&whole, lines)
}

pub(super) async fn revoke(client: &DataClient, name: &str) -> Result<ExitCode> {
    let path = format!("{}/revoke", device_path(name));
    let response: Value = client.host.call(Method::POST, &path).await.map_err(Refusal::from)?;
    client.print(&response, [escaped(&format!("revoked the key of {name}"))])
}

pub(super) async fn remove(client: &DataClient, name: &str) -> Result<ExitCode> {
    client.host.send_empty(Method::DELETE, &device_path(name)).await.map_err(Refusal::from)?;
    client.print(&value!({ "removed": name }), [escaped(&format!("removed {name}"))])
}

pub(super) async fn backup(client: &DataClient) -> Result<ExitCode> {
    let response: Value = client.host.call(Method::POST, "hub/backup").await.map_err(Refusal::from)?;
    let HubBackup { path, bytes, .. } = client.decode(&response)?;
    if !client.prints_json {
        writeln!(err(), "the hub has written {} to its own disk", format_bytes(bytes as f64))?;
    }
    client.print(&response, [escaped(&path.to_string_lossy())])
}

fn sets_of(device: &DeviceSummary) -> impl Iterator<Item = (&Text, &SetReport)> {
    device.report.iter().flat_map(|report| &report.sets).flatten()
}

/// Returns the version that runs, and what has become of another one.
fn set_summary(set: &SetReport) -> String {
    let serving = set.serving.as_deref().unwrap_or("none");
    match set.phase {
        SetPhase::Running => serving.to_owned(),
        SetPhase::Failed => format!("{serving} ({} failed)", set.version),
        _ => format!("{serving} (applying {})", set.version),
    }
}

/// Returns the status with the first problem.
fn health_summary(health: &DeviceHealth) -> String {
    let status = health.status.as_str();
    let Some((first, others)) = health.problems.split_first() else { return status.to_owned() };

    let others = if others.is_empty() { String::new() } else { format!(" (and {} more)", others.len()) };
    format!("{status}: {}{others}", one_line(&first.message, 2 * MAX_CELL_WIDTH))
}

fn health_facts(health: &DeviceHealth) -> Vec<(&'static str, String)> {
    let mut facts = vec![("health", health.status.as_str().to_owned())];
    for problem in &health.problems {
        facts.push(("problem", problem.message.clone()));
    }

    let Some(reported_at) = health.reported_at else { return facts };
    let (age, label) = if health.is_current { ("", "flow") } else { (", not current", "flow then") };
    facts.push(("reported", format!("{}{age}", seconds(reported_at))));
    for FlowReport { name, status, backlog, dead_letters, failing_nodes, .. } in &health.flows {
        let mut line = format!("{name}: {status}; backlog: {backlog}, dead letters: {dead_letters}");
        for failing in failing_nodes {
            line += &format!("; `{}` failing: {}", failing.node, failing.cause);
        }
        facts.push((label, line));
    }

    if health.omitted_flows > 0 {
        facts.push(("more flows", health.omitted_flows.to_string()));
    }
    facts
}

fn details(device: &DeviceSummary) -> Vec<String> {
    let location = device.location.map(|at| format!("{},{}", at.latitude, at.longitude));
    let mut facts = vec![
        ("device", device.name.to_string()),
        ("status", device.status.as_str().to_owned()),
        ("labels", pairs(&device.labels, '=')),
        ("location", or_dash(location)),
        ("key expires", or_dash(device.expires_at.map(seconds))),
        ("last contact", or_dash(device.last_contact.map(seconds))),
        ("results", device.results.to_string()),
        ("lost records", device.lost_records.to_string()),
        ("conflicts", device.conflicts.to_string()),
        ("assigned", pairs(&device.assigned, '@')),
    ];
    if let Some(report) = &device.report {
        facts.extend([
            ("installed", pairs(&report.pipelines, '@')),
            ("pending", report.pending_results.to_string()),
            ("dropped", report.dropped_results.to_string()),
            ("dead letters", report.dead_letters.to_string()),
            ("clock offset", or_dash(device.clock_offset_ms.map(|offset| format!("{offset:+} ms")))),
            ("release", report.release.to_string()),
        ]);
    }
    facts.extend(sets_of(device).map(|(name, set)| {
        let detail = set.detail.as_ref().map(|detail| format!(": {detail}")).unwrap_or_default();
        ("set", format!("{name}@{}{detail}", set_summary(set)))
    }));
    facts.extend(health_facts(&device.health));
    aligned(facts.into_iter().map(|(name, value)| [name.to_owned(), value]))
}

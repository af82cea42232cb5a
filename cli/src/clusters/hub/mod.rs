//! `kailash hub`: enrols devices at a running hub, gives them pipelines, and reads their results.

mod args;
mod devices;
mod entries;
mod history;
mod pipelines;

use std::{collections::BTreeMap, fmt::Display, process::ExitCode, time::Duration};

use anyhow::Result;
use kailash_core::{Text, exec::Timestamp};

pub(crate) use self::args::Args;
use self::args::HubCommand;
use crate::{client::remote::encode_segment, host::data::client::DataClient, local::executor::block_on};

/// A test run, a backup and the removal of a device respond only when they have ended.
const LONG_READ_TIMEOUT: Duration = Duration::from_secs(3600);

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let host = match args.command {
        HubCommand::Test { .. } | HubCommand::Backup | HubCommand::Remove(_) => {
            args.host.client_with_read_timeout(LONG_READ_TIMEOUT)?
        }
        _ => args.host.client()?,
    };
    block_on(run(&args.command, &DataClient::for_command("hub", host, &args.host, args.json)))?
}

async fn run(command: &HubCommand, client: &DataClient) -> Result<ExitCode> {
    match command {
        HubCommand::Code { device, valid } => devices::create_code(client, device, *valid).await,
        HubCommand::Add { device, expires_in_days, save } => {
            devices::add(client, device, *expires_in_days, save.as_deref()).await
        }
        HubCommand::Devices { name: Some(name), .. } => devices::show(client, name).await,
        HubCommand::Devices { name: None, labels, sick } => devices::list(client, labels, *sick).await,
        HubCommand::Update { device, expires_in_days } => {
            devices::update(client, device, *expires_in_days).await
        }
        HubCommand::Revoke(device) => devices::revoke(client, &device.name).await,
        HubCommand::Remove(device) => devices::remove(client, &device.name).await,
        HubCommand::Backup => devices::backup(client).await,
        HubCommand::Results { device, pipeline, status, page } => {
            let filters = [("pipeline", pipeline.as_deref()), ("status", status.as_deref())];
            history::results(client, device.as_deref(), &filters, page).await
        }
        HubCommand::Events { device, kind, page } => {
            history::events(client, &device.name, kind.as_deref(), page).await
        }
        HubCommand::Push { file, name, base } => pipelines::push(client, file, name.as_deref(), *base).await,
        HubCommand::Test { pipeline, inputs, params, device } => {
            let inputs = match inputs {
                Some(json) => Some(crate::terminal::text::parse_json(json)?),
                None => Some(params.flat()?.into()).filter(|_| !params.is_empty()),
            };
            pipelines::test(client, pipeline, inputs, device.as_deref()).await
        }
        HubCommand::Publish(pipeline) => pipelines::publish(client, pipeline).await,
        HubCommand::Rollback(pipeline) => pipelines::rollback(client, &pipeline.name).await,
        HubCommand::Assign { pipeline, devices } => pipelines::assign(client, &pipeline.name, devices).await,
        HubCommand::Pipelines { name: Some(name) } => pipelines::show(client, name).await,
        HubCommand::Pipelines { name: None } => pipelines::list(client).await,
        HubCommand::RemovePipeline(pipeline) => pipelines::remove(client, &pipeline.name).await,
        HubCommand::Entries { device, prefix } => {
            entries::list(client, &device.name, prefix.as_deref().unwrap_or_default()).await
        }
        HubCommand::Set { entry, value } => entries::set(client, entry, value).await,
        HubCommand::Unset(entry) => entries::unset(client, entry).await,
        HubCommand::Conflicts(device) => entries::conflicts(client, &device.name).await,
        HubCommand::Resolve { entry, resolution, id } => {
            entries::resolve(client, entry, &resolution.body(id.as_deref())?).await
        }
    }
}

fn device_path(name: &str) -> String {
    format!("devices/{}", encode_segment(name))
}

/// Formats a time to the second.
fn seconds(time: Timestamp) -> String {
    Timestamp::from_unix_millis(time.unix_millis().div_euclid(1000) * 1000).to_string()
}

fn or_dash(value: Option<impl Display>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Formats the entries of `map` as `KEY` `separator` `VALUE`, or a dash.
fn pairs(map: &BTreeMap<Text, impl Display>, separator: char) -> String {
    let pairs: Vec<String> = map.iter().map(|(key, value)| format!("{key}{separator}{value}")).collect();
    or_dash((!pairs.is_empty()).then(|| pairs.join(",")))
}

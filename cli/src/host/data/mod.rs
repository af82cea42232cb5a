//! `kailash data`: defines, reads and writes the collections of a running host, and settles their conflicts.

pub(crate) mod args;
pub(crate) mod client;
mod collections;
pub(crate) mod conflicts;
mod entries;
mod status;

use std::process::ExitCode;

use anyhow::Result;
use kailash_core::Value;

pub(crate) use self::args::Args;
use self::{
    args::{DataCommand, ElementArgs, ValueArgs},
    client::DataClient,
};
use crate::{
    local::executor::block_on,
    terminal::text::{parse_json, parse_json_list},
};

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    block_on(run(args, &DataClient::new(&args.host, args.json)?))?
}

async fn run(args: &Args, client: &DataClient) -> Result<ExitCode> {
    match &args.command {
        DataCommand::Define(definition) => collections::define(client, definition).await,
        DataCommand::Drop { collection } => collections::remove(client, collection).await,
        DataCommand::Sync { collection } => collections::sync(client, collection.as_deref()).await,
        DataCommand::Replicate { collection, hosts } => {
            collections::replicate(client, collection, hosts).await
        }
        DataCommand::Status { collection } => status::show(client, collection.as_deref()).await,
        DataCommand::Get { entry, consistency } => entries::get(client, entry, consistency).await,
        DataCommand::List { collection, prefix } => {
            entries::list(client, collection, prefix.as_deref().unwrap_or_default()).await
        }
        DataCommand::Put(ValueArgs { entry, value }) => {
            entries::put(client, entry, &parse_json(value)?).await
        }
        DataCommand::Update(ValueArgs { entry, value }) => {
            entries::change(client, entry, "update", parse_json(value)?).await
        }
        DataCommand::Add { entry, amount } => {
            entries::change(client, entry, "add", Value::Int(*amount)).await
        }
        DataCommand::Insert(ElementArgs { entry, elements }) => {
            entries::change(client, entry, "insert", parse_json_list(elements)?).await
        }
        DataCommand::Remove(ElementArgs { entry, elements }) => {
            entries::change(client, entry, "remove", parse_json_list(elements)?).await
        }
        DataCommand::Delete(entry) => entries::delete(client, entry).await,
        DataCommand::Conflicts { collection } => conflicts::show(client, collection.as_deref()).await,
        DataCommand::Resolve { entry, resolution, id } => {
            entries::resolve(client, entry, &resolution.body(id.as_deref())?).await
        }
    }
}

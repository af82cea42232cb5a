//! `kailash dlq`: manages dead letters, the tasks during which too many workers were lost, and the failed items of flows.

use std::{
    io::{self, Write},
    process::ExitCode,
};

use anyhow::Result;
use clap::Subcommand;
use kailash_runtime::{DeadLetter, Fleet};

use super::{BrokerCommand, flow_letters::FlowOptions, print_json, print_message};
use crate::terminal::{
    refusal::Refusal,
    term::{TermPainter, sanitize, sanitize_entry},
};

const ABOUT: &str = "\
A task moves to the dead-letter queue after three workers were lost while running it. Its run is notified at
once (error `task.poison`) and fails or continues without it. `retry` executes the node again for its side
effect only; its outputs reach no run. To execute the rest of the workflow too, start a new run.

With --flow or --keep, the commands work on the items on which a node of that flow has failed, and `retry`
and `remove` also take `all` as the id.";

/// List, show, edit, retry and remove dead letters: failed items of flows, and tasks of workers
#[derive(Debug, clap::Args)]
#[command(after_help = ABOUT)]
pub(crate) struct Args {
    #[command(flatten)]
    broker: BrokerCommand,
    #[command(flatten)]
    flow: FlowOptions,
    #[command(subcommand)]
    command: DlqCommand,
}

#[derive(Debug, Subcommand)]
pub(super) enum DlqCommand {
    /// List the dead letters, oldest first
    List,
    /// Show one, with the config and inputs of its node (may contain confidential data)
    Show {
        /// Id of the dead letter
        id: String,
    },
    /// Replace the item of a dead letter of a flow
    Edit {
        /// Id of the dead letter
        id: String,
        /// The new item, as JSON
        item: String,
    },
    /// Move a dead letter back to its queue, or send it to its node again
    Retry {
        /// Id of the dead letter, or `all` for those of a flow
        id: String,
    },
    /// Delete a dead letter
    #[command(alias = "rm", alias = "delete", alias = "drop")]
    Remove {
        /// Id of the dead letter, or `all` for those of a flow
        id: String,
    },
}

/// Runs the command.
pub(crate) fn main(Args { broker, flow, command }: &Args) -> Result<ExitCode> {
    if let Some(letters) = flow.open()? {
        return letters.run(command, broker);
    }
    if let Err(error) = broker.broker.url() {
        let hint =
            "name a flow with --flow NAME, or the Redis of the workers with --redis URL or KAILASH_REDIS";
        return Err(Refusal::from(error.with_hint(hint)).into());
    }
    match command {
        DlqCommand::Edit { .. } => {
            let error =
                kailash_core::Error::invalid("dead_letter.item", "only the item of a flow can be edited");
            Err(Refusal::from(error.with_hint("name the flow with --flow NAME")).into())
        }
        DlqCommand::List => {
            broker.print_list(&broker.execute(fetch_all)?, "the dead-letter queue is empty", write_list)
        }
        DlqCommand::Show { id } => {
            let (letter, task) = broker.execute(|fleet| async move { fleet.dead_letter(id).await })?;
            let mut document = serde_json::to_value(&letter)?;
            document["task"] = serde_json::from_str(&task.to_json()?)?;
            print_json(&document)
        }
        DlqCommand::Retry { id } => {
            broker.execute(|fleet| async move { fleet.retry(id).await })?;
            print_message(&format!("{id} was requeued; its outputs reach no run"))
        }
        DlqCommand::Remove { id } => {
            broker.execute(|fleet| async move { fleet.forget(id).await })?;
            print_message(&format!("{id} was deleted"))
        }
    }
}

async fn fetch_all(fleet: Fleet) -> kailash_core::Result<Vec<DeadLetter>> {
    let mut letters: Vec<DeadLetter> = Vec::new();
    loop {
        let page = fleet.dead_letters(letters.last().map(|last| last.id.as_str())).await?;
        if page.is_empty() {
            return Ok(letters);
        }
        letters.extend(page);
    }
}

fn write_list(out: &mut dyn Write, letters: &[DeadLetter]) -> io::Result<()> {
    let paint = TermPainter::stdout();
    for DeadLetter { id, queue, run, unit, node_type, at, error, .. } in letters {
        let id = paint.bold(id);
        let unit = sanitize(unit);
        let error = sanitize_entry(error);
        if run.is_empty() {
            writeln!(out, "{id}  {at}  cannot be read\n    {error}")?;
            continue;
        }
        writeln!(out, "{id}  {at}  {queue}  run {run}  {unit} ({node_type})\n    {error}")?;
    }
    Ok(())
}

//! `kailash dlq --flow`: the dead letters of a flow, on a host, on a device of a hub, or in a local folder.

use std::{
    io::{self, Write},
    path::PathBuf,
    process::ExitCode,
};

use anyhow::Result;
use kailash_core::{Error, Text};
use kailash_host_api::flows::{FlowLetter, FlowLetterList};
use kailash_host_devices::uplink::{FlowAction, MAX_REQUEST_LETTERS};
use kailash_runtime::DeadLetters;
use reqwest::Method;
use serde_json::{Value as Json, json};

use super::{BrokerCommand, dead_letters::DlqCommand, print_json, print_message};
use crate::{
    client::{
        flows::{DeviceOptions, FlowClient},
        remote::{ClientError, DEFAULT_URL, HostClient, encode_segment},
    },
    everyday::flow::state_dir_of,
    local::executor::block_on,
    terminal::{
        refusal::Refusal,
        term::{TermPainter, sanitize, sanitize_entry},
    },
};

/// The options that select the dead letters of a flow.
#[derive(Debug, clap::Args)]
pub(super) struct FlowOptions {
    /// Work on the dead letters of this flow
    #[arg(long, global = true, value_name = "NAME")]
    flow: Option<String>,
    /// Folder of a flow of `kailash flow run` [default: `kailash-flows/NAME`]
    #[arg(long, visible_alias = "data", global = true, value_name = "FOLDER")]
    keep: Option<PathBuf>,
    /// URL of the host that runs the flow
    #[arg(long, global = true, value_name = "URL", env = "KAILASH_URL")]
    url: Option<String>,
    /// Reference to the API key: env:NAME or file:PATH
    #[arg(long, global = true, value_name = "REFERENCE")]
    key: Option<String>,
    #[command(flatten)]
    device: DeviceOptions,
}

impl FlowOptions {
    /// Returns the selected dead letters, or `None` if the options name no flow.
    pub(super) fn open(&self) -> Result<Option<FlowLetters>> {
        let mut url = self.url.as_deref();
        if self.device.device.is_some() {
            if self.flow.is_none() || self.keep.is_some() {
                let error = Error::invalid("cli.usage", "--device needs --flow NAME, and excludes --keep");
                return local(Err(error.with_hint("`kailash flow list --device NAME` shows the flows")));
            }
            url.get_or_insert(DEFAULT_URL);
        }

        let folder = match (&self.keep, &self.flow, url) {
            (Some(folder), ..) => folder.clone(),
            (None, None, _) => return Ok(None),
            (None, Some(name), None) => state_dir_of(name),
            (None, Some(name), Some(url)) => {
                let client = HostClient::new(url, self.key.as_deref()).map_err(Refusal::from)?;
                return Ok(Some(FlowLetters::Host(
                    Box::new(self.device.client(client)),
                    name.as_str().into(),
                )));
            }
        };
        if !folder.is_dir() {
            let error = Error::missing("flow.unknown", format!("there is no flow in {}", folder.display()));
            let hint = "pass --url URL for a flow on a host, or --keep FOLDER for another folder";
            return Err(Refusal::from(error.with_hint(hint)).into());
        }
        Ok(Some(FlowLetters::Folder(DeadLetters::in_folder(&folder))))
    }
}

/// The dead letters of one flow.
pub(super) enum FlowLetters {
    Folder(DeadLetters),
    /// The host or device, and the name of the flow.
    Host(Box<FlowClient>, Text),
}

impl FlowLetters {
    /// Runs `command`, and prints lists as `output` says.
    pub(super) fn run(&self, command: &DlqCommand, output: &BrokerCommand) -> Result<ExitCode> {
        block_on(async {
            match command {
                DlqCommand::List => {
                    let mut letters = self.list().await?;
                    letters.sort_by_key(|letter| letter.failed_at);
                    output.print_list(&letters, "the flow has no dead letters", write_list)
                }
                DlqCommand::Show { id } => print_json(&self.get(id).await?),
                DlqCommand::Edit { id, item } => {
                    self.edit(id, item).await?;
                    print_message(&format!("{id} was changed; `kailash dlq retry` sends it again"))
                }
                DlqCommand::Retry { id } => {
                    let count = self.change(id, LetterChange::Retry).await?;
                    print_message(&format!(
                        "dead letters sent again: {count}\na flow that is not running takes them at its next start"
                    ))
                }
                DlqCommand::Remove { id } => {
                    let count = self.change(id, LetterChange::Remove).await?;
                    print_message(&format!("dead letters deleted: {count}"))
                }
            }
        })?
    }

    async fn list(&self) -> Result<Vec<FlowLetter>> {
        let (client, flow) = match self {
            Self::Folder(letters) => {
                return Ok(local(FlowLetterList::read(letters, "", usize::MAX))?.dead_letters);
            }
            Self::Host(client, flow) => (client, flow),
        };
        let mut letters = Vec::new();
        let mut after = None;
        loop {
            let page: FlowLetterList =
                remote(client.ask(FlowAction::ListLetters { flow: flow.clone(), after }).await)?;
            letters.extend(page.dead_letters);
            let Some(next) = page.next else { return Ok(letters) };
            after = Some(next);
        }
    }

    async fn get(&self, id: &str) -> Result<Json> {
        match self {
            Self::Folder(letters) => Ok(serde_json::to_value(local(FlowLetter::read(letters, id))?)?),
            Self::Host(client, flow) => {
                remote(client.ask(FlowAction::GetLetter { flow: flow.clone(), id: id.into() }).await)
            }
        }
    }

    async fn edit(&self, id: &str, item: &str) -> Result<()> {
        let item = local(serde_json::from_str::<Json>(item).map_err(|error| {
            Error::invalid("dead_letter.item", format!("the item is not JSON: {error}"))
                .with_hint("`kailash dlq show ID` prints the current one as `item`")
        }))?;
        match self {
            Self::Folder(letters) => local(FlowLetter::edit(letters, id, item)),
            Self::Host(client, flow) => {
                if client.options.device.is_some() {
                    let error = Error::invalid("cli.usage", "a dead letter cannot be edited through a hub");
                    return local(Err(error.with_hint("retry or remove it, or edit it on the device")));
                }

                let path = format!("dead-letters/flows/{}/{}", encode_segment(flow), encode_segment(id));
                let request = remote(client.host.request(Method::PUT, &path, "application/json"))?;
                remote(client.host.execute(request.json(&json!({ "item": item }))).await).map(drop)
            }
        }
    }

    /// Changes the letter `id`, or `all`. Returns their number.
    async fn change(&self, id: &str, change: LetterChange) -> Result<usize> {
        let mut ids: Vec<Text> = vec![id.into()];
        if id == "all" {
            let mut letters = self.list().await?;
            // A damaged letter can be deleted, but not sent.
            letters.retain(|letter| letter.node.is_some() || change == LetterChange::Remove);
            ids = letters.into_iter().map(|letter| letter.id).collect();
        }

        match self {
            Self::Folder(letters) => {
                for id in &ids {
                    local(match change {
                        LetterChange::Retry => letters.resend(id),
                        LetterChange::Remove => letters.remove(id),
                    })?;
                }
            }
            Self::Host(client, flow) => {
                for ids in ids.chunks(MAX_REQUEST_LETTERS) {
                    let action = match change {
                        LetterChange::Retry => {
                            FlowAction::RetryLetters { flow: flow.clone(), ids: ids.to_vec() }
                        }
                        LetterChange::Remove => {
                            FlowAction::RemoveLetters { flow: flow.clone(), ids: ids.to_vec() }
                        }
                    };
                    remote(client.ask::<Json>(action).await)?;
                }
            }
        }
        Ok(ids.len())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum LetterChange {
    Retry,
    Remove,
}

fn local<T>(result: kailash_core::Result<T>) -> Result<T> {
    Ok(result.map_err(Refusal::from)?)
}

fn remote<T>(result: Result<T, ClientError>) -> Result<T> {
    Ok(result.map_err(Refusal::from)?)
}

fn write_list(out: &mut dyn Write, letters: &[FlowLetter]) -> io::Result<()> {
    let paint = TermPainter::stdout();
    for FlowLetter { id, node, failed_at, error, .. } in letters {
        let at = failed_at.map(|at| at.to_string()).unwrap_or_default();
        let node = sanitize(node.as_deref().unwrap_or_default());
        writeln!(out, "{}  {at}  {node}\n    {}", paint.bold(sanitize(id)), sanitize_entry(error))?;
    }
    Ok(())
}

//! `kailash dlq --flow`: the dead letters of a flow, on a host or in a local folder.

use std::{
    io::{self, Write},
    path::PathBuf,
    process::ExitCode,
};

use anyhow::Result;
use kailash_core::Error;
use kailash_host_api::flows::{FlowLetter, FlowLetterList};
use kailash_runtime::DeadLetters;
use reqwest::Method;
use serde_json::{Value as Json, json};

use super::{BrokerCommand, dead_letters::DlqCommand, print_json, print_message};
use crate::{
    client::remote::{ClientError, HostClient, encode_segment},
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
}

impl FlowOptions {
    /// Returns the selected dead letters, or `None` if the options name no flow.
    pub(super) fn open(&self) -> Result<Option<FlowLetters>> {
        let folder = match (&self.keep, &self.flow, &self.url) {
            (Some(folder), ..) => folder.clone(),
            (None, None, _) => return Ok(None),
            (None, Some(name), None) => state_dir_of(name),
            (None, Some(name), Some(url)) => {
                let client = HostClient::new(url, self.key.as_deref()).map_err(Refusal::from)?;
                let path = format!("dead-letters/flows/{}", encode_segment(name));
                return Ok(Some(FlowLetters::Host(Box::new(client), path)));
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
    /// The host, and the path of the letters there.
    Host(Box<HostClient>, String),
}

impl FlowLetters {
    /// Runs `command`, and prints lists as `output` says.
    pub(super) fn run(&self, command: &DlqCommand, output: &BrokerCommand) -> Result<ExitCode> {
        block_on(async {
            match command {
                DlqCommand::List => {
                    output.print_list(&self.list().await?, "the flow has no dead letters", write_list)
                }
                DlqCommand::Show { id } => print_json(&self.get(id).await?),
                DlqCommand::Edit { id, item } => {
                    self.edit(id, item).await?;
                    print_message(&format!("{id} was changed; `kailash dlq retry` sends it again"))
                }
                DlqCommand::Retry { id } => {
                    let count = self.change(id, DeadLetters::resend, (Method::POST, "/retry")).await?;
                    print_message(&format!(
                        "dead letters sent again: {count}\n\
                         a flow that is not running takes them at its next start; one that has ended also reads its sources again"
                    ))
                }
                DlqCommand::Remove { id } => {
                    let count = self.change(id, DeadLetters::remove, (Method::DELETE, "")).await?;
                    print_message(&format!("dead letters deleted: {count}"))
                }
            }
        })?
    }

    async fn list(&self) -> Result<Vec<FlowLetter>> {
        let (client, path) = match self {
            Self::Folder(letters) => {
                return Ok(local(FlowLetterList::read(letters, "", usize::MAX))?.dead_letters);
            }
            Self::Host(client, path) => (client, path),
        };
        let mut letters = Vec::new();
        let mut after = String::new();
        loop {
            let page: FlowLetterList = remote(client.get_json(path, &[("after", after)]).await)?;
            letters.extend(page.dead_letters);
            let Some(next) = page.next else { return Ok(letters) };
            after = next.as_str().to_owned();
        }
    }

    async fn get(&self, id: &str) -> Result<Json> {
        match self {
            Self::Folder(letters) => Ok(serde_json::to_value(local(FlowLetter::read(letters, id))?)?),
            Self::Host(client, path) => remote(client.get_json(&letter_path(path, id), &[]).await),
        }
    }

    async fn edit(&self, id: &str, item: &str) -> Result<()> {
        let item = local(serde_json::from_str::<Json>(item).map_err(|error| {
            Error::invalid("dead_letter.item", format!("the item is not JSON: {error}"))
                .with_hint("`kailash dlq show ID` prints the current one as `item`")
        }))?;
        match self {
            Self::Folder(letters) => local(FlowLetter::edit(letters, id, item)),
            Self::Host(client, path) => {
                let request =
                    remote(client.request(Method::PUT, &letter_path(path, id), "application/json"))?;
                remote(client.execute(request.json(&json!({ "item": item }))).await).map(drop)
            }
        }
    }

    /// Changes the letter `id`, or `all`, by a call or by a request. Returns their number.
    async fn change(
        &self,
        id: &str,
        call: fn(&DeadLetters, &str) -> kailash_core::Result<()>,
        (method, suffix): (Method, &str),
    ) -> Result<usize> {
        let ids: Vec<String> = if id == "all" {
            let letters = self.list().await?;
            // A damaged letter can be deleted, but not sent.
            let letters = letters.iter().filter(|letter| letter.node.is_some() || method == Method::DELETE);
            letters.map(|letter| letter.id.as_str().to_owned()).collect()
        } else {
            vec![id.to_owned()]
        };
        for id in &ids {
            match self {
                Self::Folder(letters) => local(call(letters, id))?,
                Self::Host(client, path) => {
                    remote(client.send_empty(method.clone(), &(letter_path(path, id) + suffix)).await)?;
                }
            }
        }
        Ok(ids.len())
    }
}

fn letter_path(letters: &str, id: &str) -> String {
    format!("{letters}/{}", encode_segment(id))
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

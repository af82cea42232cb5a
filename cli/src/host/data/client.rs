//! Requests to a host's `/data` routes, and the output that all subcommands share.

use std::{collections::BTreeMap, io::Write, process::ExitCode};

use anyhow::Result;
use kailash_core::{Text, Value, from_value};
use kailash_edge::{
    data::{KeyRange, check_name},
    orchestration::Failure,
};
use reqwest::Method;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    args::EntryArgs,
    status::{CollectionListResponse, CollectionResponse},
};
use crate::{
    client::remote::{ClientError, HostClient, HostOptions, encode_segment},
    local::custom_tool::CustomTool,
    terminal::{
        refusal::Refusal,
        term::out,
        text::{json_text, shell_word},
        warning::warn,
    },
};

/// A page holds up to 24 MiB of values, and their JSON can be several times as large.
const MAX_RESPONSE_BYTES: usize = 256 << 20;

/// A client of one host, with the options of the command.
pub(crate) struct DataClient {
    pub(crate) host: HostClient,
    pub(crate) prints_json: bool,
    pub(crate) commands: CommandLines,
}

/// A page of entries or conflicts.
#[derive(Deserialize)]
struct PageResponse<T> {
    #[serde(alias = "entries", alias = "conflicts")]
    items: Vec<T>,
    next: Option<String>,
    #[serde(default)]
    unreadable: BTreeMap<String, Failure>,
}

impl DataClient {
    pub(super) fn new(options: &HostOptions, prints_json: bool) -> Result<Self, Refusal> {
        Ok(Self::for_command("data", options.client()?, options, prints_json))
    }

    /// Creates the client of `kailash COMMAND`. `options` must select `host`.
    pub(crate) fn for_command(
        command: &'static str,
        host: HostClient,
        options: &HostOptions,
        prints_json: bool,
    ) -> Self {
        let program = CustomTool::installed().map_or("kailash", |tool| tool.name.as_str()).to_owned();
        let commands = CommandLines { program, command, host_options: options.arguments() };
        Self { host: host.with_response_limit(MAX_RESPONSE_BYTES), prints_json, commands }
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Value, Refusal> {
        Ok(self.host.get_json(path, &[]).await?)
    }

    pub(crate) async fn send(&self, method: Method, path: &str, body: &Value) -> Result<Value, Refusal> {
        Ok(self.host.send_json(method, path, body).await?)
    }

    /// Reads the fields that a command needs. `--json` prints the response itself, with those of later releases.
    pub(crate) fn decode<T: DeserializeOwned>(&self, response: &Value) -> Result<T, Refusal> {
        Ok(from_value(response).map_err(|error| ClientError::not_a_host(self.host.url(), error.message()))?)
    }

    /// Returns the names of the collections that the host knows and that `is_wanted` accepts.
    pub(super) async fn names(
        &self,
        is_wanted: impl Fn(&CollectionResponse) -> bool,
    ) -> Result<Vec<String>, Refusal> {
        let CollectionListResponse { collections } = self.decode(&self.get("data").await?)?;
        Ok(collections.into_iter().filter(is_wanted).map(|collection| collection.name).collect())
    }

    /// Fetches all pages of `list`, which is `entries` or `conflicts`.
    pub(super) async fn all_pages<T: DeserializeOwned>(
        &self,
        collection: &str,
        list: &str,
        prefix: &str,
    ) -> Result<Vec<T>, Refusal> {
        self.all_pages_at(&format!("{}/{list}", collection_path(collection)?), prefix).await
    }

    /// Fetches all pages of the entries or conflicts at `path`, and warns of each unreadable one.
    pub(crate) async fn all_pages_at<T: DeserializeOwned>(
        &self,
        path: &str,
        prefix: &str,
    ) -> Result<Vec<T>, Refusal> {
        let mut items = Vec::new();
        let mut next = Some(String::new());
        while let Some(after) = next {
            let query =
                [("prefix", prefix.to_owned()), ("after", after), ("limit", KeyRange::MAX_LIMIT.to_string())];
            let page: PageResponse<T> = self.host.get_json(path, &query).await?;
            items.extend(page.items);
            for (key, failure) in page.unreadable {
                // A closed stderr must not end the listing.
                drop(warn(&format!("cannot read `{key}`: {}", failure.message)));
            }
            next = page.next;
        }
        Ok(items)
    }

    /// Prints `response` if the command has `--json`, and else `lines`, which must be escaped.
    pub(crate) fn print(
        &self,
        response: &impl Serialize,
        lines: impl IntoIterator<Item = String>,
    ) -> Result<ExitCode> {
        let mut out = out();
        if self.prints_json {
            writeln!(out, "{}", json_text(response))?;
        } else {
            lines.into_iter().try_for_each(|line| writeln!(out, "{line}"))?;
        }
        out.flush()?;
        Ok(ExitCode::SUCCESS)
    }
}

pub(super) fn collection_path(name: &str) -> Result<String, Refusal> {
    check_name(name)?;
    Ok(format!("data/{name}"))
}

/// Returns the path of an entry in `list`, which is `entries` or `conflicts`.
pub(super) fn entry_path(EntryArgs { collection, key }: &EntryArgs, list: &str) -> Result<String, Refusal> {
    let collection = collection_path(collection)?;
    Ok(match key.as_str() {
        // URL parsers remove these segments, even if they are percent-encoded.
        "." | ".." => format!("{collection}/{list}/-?key={key}"),
        _ => format!("{collection}/{list}/{}", encode_segment(key)),
    })
}

/// Writes commands that a user can paste into a shell, for the host of this command.
pub(crate) struct CommandLines {
    pub(super) program: String,
    pub(super) command: &'static str,
    pub(super) host_options: Vec<String>,
}

impl CommandLines {
    pub(super) fn conflicts(&self, collection: &str) -> String {
        self.line("conflicts", &[collection], &[])
    }

    pub(super) fn resolve(&self, collection: &str, key: &Text, keep: &str, id: &str) -> String {
        self.line("resolve", &[collection, key.as_str()], &["--keep", keep, "--id", id])
    }

    fn line(&self, subcommand: &str, operands: &[&str], options: &[&str]) -> String {
        let host_options: Vec<&str> = self.host_options.iter().map(String::as_str).collect();
        let command = [self.program.as_str(), self.command, subcommand];
        let separator = ["--"];
        let words = match operands.iter().any(|operand| operand.starts_with('-')) {
            true => [&command[..], options, &host_options[..], &separator[..], operands].concat(),
            false => [&command[..], operands, options, &host_options[..]].concat(),
        };
        words.into_iter().map(shell_word).collect::<Vec<_>>().join(" ")
    }
}

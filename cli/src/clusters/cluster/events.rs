//! `kailash cluster events`: streams the events of a cluster.

use std::{io::Write, process::ExitCode};

use anyhow::Result;
use serde::Deserialize;
use serde_json::Value as Json;

use crate::{
    client::remote::{ClientError, HostClient, HostOptions, SseMessage, SseParser},
    local::executor::block_on,
    terminal::{
        exit::exit_with,
        refusal::Refusal,
        term::{TermPainter, out, sanitize},
    },
};

/// Stream cluster events: leader changes, lost peers and membership changes
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    host: HostOptions,
    /// Print one JSON event per line
    #[arg(long)]
    json: bool,
}

#[derive(Deserialize)]
struct ClusterEvent {
    at: String,
    #[serde(default)]
    data: Json,
}

/// Runs the command.
pub(super) fn main(args: &Args) -> Result<ExitCode> {
    let client = args.host.client()?;
    let paint = TermPainter::stdout();
    let result = block_on(watch(&client, |message| {
        let mut out = out();
        match args.json {
            true => writeln!(out, "{}", message.data)?,
            false => writeln!(out, "{}", format_event(message, paint))?,
        }
        out.flush()
    }))?;
    match result {
        // Writing to stdout failed, usually because the reader closed the pipe.
        Ok(write_error) => exit_with(Err(write_error.into()), ExitCode::SUCCESS),
        Err(error) => Err(Refusal::from(error).into()),
    }
}

/// Passes each event to `print` until the connection ends or `print` fails.
async fn watch(
    client: &HostClient,
    mut print: impl FnMut(&SseMessage) -> std::io::Result<()>,
) -> Result<std::io::Error, ClientError> {
    let mut events = client.stream("cluster/events", &[]).await?;
    let mut parser = SseParser::default();
    loop {
        let chunk = events
            .chunk()
            .await
            .map_err(|_| ClientError::disconnected("the connection to the host was lost"))?;
        let chunk = chunk.ok_or_else(|| ClientError::disconnected("the host closed the event stream"))?;
        let messages = parser.feed(&chunk);
        let messages =
            messages.map_err(|_| ClientError::not_a_host(client.url(), "an event exceeds the size limit"))?;
        for message in &messages {
            if let Err(error) = print(message) {
                return Ok(error);
            }
        }
    }
}

/// Formats an event as a human-readable line.
fn format_event(message: &SseMessage, paint: TermPainter) -> String {
    let Ok(ClusterEvent { at, data }) = serde_json::from_str(&message.data) else {
        return sanitize(&format!("{} {}", message.event, message.data)).into_owned();
    };
    let text = |name: &str| data[name].as_str().map(|text| sanitize(text).into_owned());
    let names = |name: &str| {
        let names = data[name].as_array().into_iter().flatten().filter_map(Json::as_str);
        sanitize(&names.collect::<Vec<_>>().join(", ")).into_owned()
    };
    let description = match message.event.as_str() {
        "leader.changed" => match text("leader") {
            Some(leader) => paint.green(format!("{leader} is the leader, term {}", data["term"])),
            None => paint.yellow("no known leader"),
        },
        "quorum.lost" => paint.red("quorum lost: writes are rejected"),
        "quorum.regained" => paint.green("quorum regained"),
        "peer.lost" => paint.yellow(format!("{} is unreachable", text("host").unwrap_or_default())),
        "peer.back" => paint.green(format!("{} is reachable again", text("host").unwrap_or_default())),
        "members.changed" => match names("learners") {
            learners if learners.is_empty() => format!("members: {}", names("voters")),
            learners => format!("members: {}; learners: {learners}", names("voters")),
        },
        "disk.full" => paint.red("the host's disk is full: waiting for free space"),
        "disk.has_room" => paint.green("the host's disk has free space again"),
        "member.stopped" => paint.red("the host stopped participating: its storage failed"),
        other => sanitize(&format!("{other} {data}")).into_owned(),
    };
    format!("{}  {description}", sanitize(&at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_formatted_as_text() {
        let render = |event: &str, data: &str| {
            let data = format!(r#"{{"at":"T","type":"{event}","data":{data}}}"#);
            format_event(&SseMessage { event: event.into(), data }, TermPainter::none())
        };
        assert_eq!(
            render("leader.changed", r#"{"term":3,"leader":"edge-1"}"#),
            "T  edge-1 is the leader, term 3"
        );
        assert_eq!(render("peer.lost", r#"{"host":"a\u001b"}"#), "T  a\\u{1b} is unreachable");
        let members = r#"{"voters":["a","b"],"learners":["c"]}"#;
        assert_eq!(render("members.changed", members), "T  members: a, b; learners: c");
        assert_eq!(render("quorum.lost", "null"), "T  quorum lost: writes are rejected");
        assert_eq!(render("something.new", "1"), "T  something.new 1");
    }
}

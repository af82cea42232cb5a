//! `kailash probe mqtt`.

use std::collections::BTreeMap;

use anyhow::Result;
use kailash_core::{Value, value};

use super::{Findings, call, quoted};
use crate::terminal::term::{aligned, one_line};

const MAX_MESSAGES: u64 = 10_000;
/// The node lists up to this many topics, and otherwise the filter.
const MAX_LISTED_TOPICS: usize = 10;
const SHOWN_CHARS: usize = 70;

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Broker, as mqtt://HOST:PORT or mqtts://HOST:PORT
    broker: String,
    /// Topic filter
    #[arg(long, default_value = "#")]
    topic: String,
    /// Time to listen
    #[arg(long, default_value_t = 3.0)]
    seconds: f64,
    /// User name
    #[arg(long)]
    username: Option<String>,
    /// Reference to the password: env:NAME or file:PATH
    #[arg(long, value_name = "SECRET")]
    password: Option<String>,
    /// PEM file with the certificate of the broker or its CA
    #[arg(long, value_name = "FILE")]
    ca_file: Option<String>,
}

pub(super) fn probe(args: &Args) -> Result<Findings> {
    let optional = [("username", &args.username), ("password", &args.password), ("ca_file", &args.ca_file)];
    let optional = optional.into_iter().filter_map(|(name, text)| Some((name, text.as_ref()?)));
    let settings: Vec<(&str, &String)> = std::iter::once(("broker", &args.broker)).chain(optional).collect();
    let config = value!({
        "topics": (args.topic.as_str()), "format": "bytes", "qos": 0, "max_messages": MAX_MESSAGES,
        "skip_invalid": true,
        "duration_s": (args.seconds), "timeout_s": (args.seconds + 10.0),
    });
    let mut config = config.into_map().unwrap_or_default();
    config.extend(settings.iter().map(|(name, text)| ((*name).into(), text.as_str().into())));
    let messages = call("MQTTSubscribe", config.into(), "messages")?;
    let mut topics: BTreeMap<&str, (usize, &[u8])> = BTreeMap::new();
    for message in &messages {
        let (count, last) =
            topics.entry(message.get("topic").and_then(Value::as_str).unwrap_or_default()).or_default();
        *count += 1;
        *last = message.get("payload").and_then(Value::as_bytes).map_or(&[], |payload| payload);
    }
    if topics.is_empty() {
        let report = format!(
            "the broker has sent no message in {} s; raise `--seconds`, or check the rights of the user",
            args.seconds
        );
        return Ok(Findings { report: vec![report], node: None });
    }
    let rows = topics.iter().map(|(topic, (count, last))| {
        let text = std::str::from_utf8(last)
            .map_or_else(|_| format!("{} bytes", last.len()), |text| one_line(text, SHOWN_CHARS));
        [(*topic).to_owned(), count.to_string(), text]
    });
    let report = aligned(std::iter::once(["topic", "messages", "last"].map(String::from)).chain(rows));
    let listed: Vec<String> = match topics.len() <= MAX_LISTED_TOPICS {
        true => topics.keys().map(|topic| quoted(topic)).collect(),
        false => vec![quoted(&args.topic)],
    };
    let mut node = vec!["messages:".to_owned(), "  type: MQTTSubscribe".to_owned(), "  config:".to_owned()];
    node.extend(settings.iter().map(|(name, text)| format!("    {name}: {}", quoted(text))));
    node.extend([format!("    topics: [{}]", listed.join(", ")), "    format: auto".to_owned()]);
    Ok(Findings { report, node: Some(node) })
}

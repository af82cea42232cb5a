//! `kailash data status`: the replicas of collections, and how far behind they are.

use std::{collections::BTreeMap, io::Write, process::ExitCode};

use anyhow::Result;
use kailash_core::{Map, Value};
use kailash_edge::sync::ReplicaSize;
use serde::Deserialize;

use super::client::{CommandLines, DataClient, collection_path};
use crate::terminal::{
    refusal::diagnostics::plural,
    term::{aligned, err, format_bytes},
    text::{escaped, json_text},
};

#[derive(Deserialize)]
pub(super) struct CollectionListResponse {
    pub(super) collections: Vec<CollectionResponse>,
}

#[derive(Deserialize)]
pub(super) struct CollectionResponse {
    pub(super) name: String,
    spec: SpecResponse,
    home: String,
    replicas: Vec<String>,
    leaving: Vec<String>,
    size: Option<ReplicaSize>,
    peers: BTreeMap<String, PeerResponse>,
    problem: Option<String>,
    pub(super) warning: Option<String>,
}

/// Types and strategies stay text, because a later release may add one.
#[derive(Deserialize)]
struct SpecResponse {
    merge: String,
    conflict_resolution: String,
    strong: bool,
    replication_factor: usize,
    place: Map,
}

#[derive(Deserialize)]
struct PeerResponse {
    pending: Option<usize>,
    staleness_ms: Option<u64>,
    clock_offset_ms: Option<i64>,
    error: Option<String>,
}

pub(super) async fn show(client: &DataClient, collection: Option<&str>) -> Result<ExitCode> {
    let response = client.get(&collection.map_or_else(|| Ok("data".to_owned()), collection_path)?).await?;
    let collections: Vec<CollectionResponse> = match collection {
        Some(_) => vec![client.decode(&response)?],
        None => client.decode::<CollectionListResponse>(&response)?.collections,
    };
    if collections.is_empty() && !client.prints_json {
        writeln!(err(), "the host knows no collection: create one with `kailash data define NAME`")?;
    }
    let blocks: Vec<_> = collections.iter().map(|collection| collection.lines(&client.commands)).collect();
    client.print(&response, blocks.join(&String::new()))
}

impl CollectionResponse {
    /// Returns whether the host has a replica, usable or not.
    pub(super) fn is_held(&self) -> bool {
        self.size.is_some() || self.problem.is_some()
    }

    /// Describes the definition in one line.
    pub(super) fn heading(&self) -> String {
        let SpecResponse { merge, conflict_resolution, strong, replication_factor, place } = &self.spec;
        let mut facts = match *strong {
            true => vec![format!("strong {merge}")],
            false => {
                let wanted = format!("{} wanted", plural(*replication_factor, "replica"));
                vec![merge.clone(), conflict_resolution.clone(), wanted]
            }
        };
        facts.extend(place.iter().map(|(rule, value)| format!("{rule} {}", rule_text(value))));
        format!("{}: {}", self.name, facts.join(", "))
    }

    fn lines(&self, commands: &CommandLines) -> Vec<String> {
        let mut facts = Vec::new();
        if self.spec.strong {
            facts.push(("replicas", "every member of the cluster".to_owned()));
        } else {
            facts.push(("replicas", self.replica_list()));
            let size = |ReplicaSize { keys, bytes, .. }| {
                format!(
                    "{}, {} (with deleted entries until they are collected)",
                    plural(keys, "key"),
                    format_bytes(bytes as f64)
                )
            };
            facts.push(("this host", self.size.map_or_else(|| "no usable replica".to_owned(), size)));
        }
        facts.extend(self.size.map(|size| match size.conflicts {
            0 => ("conflicts", "none".to_owned()),
            count => ("conflicts", format!("{count}; see `{}`", commands.conflicts(&self.name))),
        }));
        facts.extend(self.problem.clone().map(|problem| ("problem", problem)));
        facts.extend(self.warning.clone().map(|warning| ("warning", warning)));
        let facts = aligned(facts.into_iter().map(|(name, text)| [name.to_owned(), text]));
        let details = facts.into_iter().chain(self.peer_table()).map(|line| format!("  {line}"));
        [escaped(&self.heading())].into_iter().chain(details).collect()
    }

    fn replica_list(&self) -> String {
        let staying = self.replicas.iter().map(|host| match *host == self.home {
            true => format!("{host} (home)"),
            false => host.clone(),
        });
        let all: Vec<_> =
            staying.chain(self.leaving.iter().map(|host| format!("{host} (leaving)"))).collect();
        if all.is_empty() { "none yet".to_owned() } else { all.join(", ") }
    }

    fn peer_table(&self) -> Vec<String> {
        if self.peers.is_empty() {
            return Vec::new();
        }
        let known = |text: Option<String>| text.unwrap_or_else(|| "unknown".to_owned());
        let offset = |ms: i64| format!("{}{}", if ms < 0 { '-' } else { '+' }, duration(ms.unsigned_abs()));
        let row = |(host, peer): (&String, &PeerResponse)| {
            [
                host.clone(),
                known(peer.pending.map(|pending| pending.to_string())),
                known(peer.staleness_ms.map(duration)),
                known(peer.clock_offset_ms.map(offset)),
                peer.error.clone().unwrap_or_default(),
            ]
        };
        let header = ["peer", "pending", "staleness", "clock offset", "error"].map(str::to_owned);
        aligned([header].into_iter().chain(self.peers.iter().map(row)))
    }
}

fn rule_text(value: &Value) -> String {
    match value {
        Value::Str(name) => name.to_string(),
        Value::List(names) => names.iter().map(rule_text).collect::<Vec<_>>().join(" "),
        other => json_text(other),
    }
}

fn duration(millis: u64) -> String {
    let units = [("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1000)];
    match units.into_iter().find(|(_, length)| millis >= *length) {
        Some((unit, length)) => format!("{:.1} {unit}", millis as f64 / length as f64),
        None => format!("{millis} ms"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn status_shows_the_lag_and_the_error_of_each_peer() {
        let collection: CollectionResponse = serde_json::from_value(json!({
            "name": "products", "home": "shop", "replicas": ["depot", "shop", "van"], "leaving": ["old"],
            "spec": {
                "merge": "map", "conflict_resolution": "latest_wins", "strong": false, "replication_factor": 3,
                "place": { "zones": ["gdpr", "pci"] },
            },
            "size": { "keys": 12, "conflicts": 2, "bytes": 3400 }, "problem": null,
            "peers": {
                "depot": { "pending": 0, "staleness_ms": 40, "clock_offset_ms": -2 },
                "old": {},
                "van": { "pending": 7, "staleness_ms": 150_000, "clock_offset_ms": 7_200_000, "error": "no\nroute\u{1b}" },
            },
        }))
        .unwrap();
        let commands =
            CommandLines { program: "kailash".to_owned(), command: "data", host_options: Vec::new() };
        let expected = [
            "products: map, latest_wins, 3 replicas wanted, zones gdpr pci",
            "  replicas   depot, shop (home), van, old (leaving)",
            "  this host  12 keys, 3.4 kB (with deleted entries until they are collected)",
            "  conflicts  2; see `kailash data conflicts products`",
            "  peer   pending  staleness  clock offset  error",
            "  depot  0        40 ms      -2 ms",
            "  old    unknown  unknown    unknown",
            "  van    7        2.5 min    +2.0 h        no route\\u{1b}",
        ];
        assert_eq!(collection.lines(&commands), expected);
    }
}

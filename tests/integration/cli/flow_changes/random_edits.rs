//! Seeded random edits of a flow under load and kills, against a model of what each sink must receive.
//!
//! ```text
//! read ──> filters ──> count ──> filters ──> log
//!   └──> side writers    └──> side writers
//! ```
//! `count` numbers the items of each key, so `log` shows any item that was lost, repeated or overtaken, and any lost state.
//! `KAILASH_SEED` and `KAILASH_SEEDS` select other and more histories.

use std::{collections::BTreeMap, ops::Range, process::Stdio, time::Duration};

use kailash_test_support::{process::ChildProcess, wait::Wait};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Value, json};

use super::send;
use crate::cli::support::Folder;

const KEYS: u64 = 7;
const ROUNDS: usize = 12;

/// One version of the flow.
#[derive(Clone, Debug)]
struct Version {
    /// The ids of `count`, the present one first.
    count_ids: [&'static str; 2],
    replicas: u32,
    filters_before: Vec<String>,
    filters_after: Vec<String>,
    /// The side writers by their ids, with whether they follow `count` instead of `read`.
    side_writers: BTreeMap<String, bool>,
    capacity: u32,
}

impl Version {
    fn first() -> Self {
        Self {
            count_ids: ["count", "tally"],
            replicas: 1,
            filters_before: Vec::new(),
            filters_after: Vec::new(),
            side_writers: BTreeMap::new(),
            capacity: 100,
        }
    }

    /// Makes one edit. A node that it adds gets `new_id`.
    fn edit(&mut self, rng: &mut StdRng, new_id: String) {
        let filters = if rng.random() { &mut self.filters_before } else { &mut self.filters_after };
        match rng.random_range(0..7) {
            0 => filters.insert(rng.random_range(0..=filters.len()), new_id),
            1 if !filters.is_empty() => drop(filters.remove(rng.random_range(0..filters.len()))),
            2 => drop(self.side_writers.insert(new_id, rng.random())),
            3 => drop(self.side_writers.pop_first()),
            4 => self.count_ids.reverse(),
            5 => self.replicas = rng.random_range(1..=3),
            _ => self.capacity = rng.random_range(10..1000),
        }
    }

    fn document(&self) -> String {
        let [count, former_id] = self.count_ids;
        let mut nodes =
            json!({"read": {"type": "JSONLinesReader", "config": {"file_path": "in.jsonl", "follow": true}}});

        let from = add_filters(&mut nodes, "read", &self.filters_before);
        nodes[count] = json!({
            "type": "State", "from": from, "stream": {"qos": "durable", "capacity": self.capacity},
            "config": {"key": "key", "initial": 0, "update": "state + 1"},
            "flow": {"former_id": former_id, "replicas": self.replicas, "partition_by": "key"},
        });
        nodes["log"] = writer("log", add_filters(&mut nodes, count, &self.filters_after));
        for (id, follows_count) in &self.side_writers {
            nodes[id] = writer(id, if *follows_count { count } else { "read" });
        }
        json!({"format": "2.0", "name": "edited", "nodes": nodes}).to_string()
    }
}

/// Adds a chain of filters that pass every item, and returns its end.
fn add_filters<'a>(nodes: &mut Value, mut from: &'a str, ids: &'a [String]) -> &'a str {
    for id in ids {
        nodes[id] = json!({"type": "Filter", "from": from, "config": {"condition": "n >= 0"}});
        from = id;
    }
    from
}

fn writer(id: &str, from: &str) -> Value {
    json!({"type": "JSONLinesLog", "from": from, "config": {"folder": id}})
}

/// A flow with the items that it has been sent.
struct History {
    folder: Folder,
    version: Version,
    sent: u64,
    /// The side writers of all versions.
    side_writers: Vec<String>,
}

impl History {
    fn send(&mut self, count: u64) -> Range<u64> {
        let numbers = self.sent..self.sent + count;
        send(&self.folder, numbers.clone().map(|n| json!({"n": n, "key": n % KEYS})));
        self.sent = numbers.end;
        numbers
    }

    fn start(&self) -> ChildProcess {
        self.folder.write("flow.json", self.version.document());
        ChildProcess::start(self.folder.command(&["flow", "run", "flow.json"]).stdout(Stdio::null()))
    }

    fn numbers_of(&self, writer: &str) -> Vec<u64> {
        self.folder.logged(writer).iter().map(|item| item["n"].as_u64().unwrap()).collect()
    }

    /// Waits until every writer of the running version has `numbers`.
    fn wait_for(&self, flow: &ChildProcess, numbers: &Range<u64>) {
        for writer in self.version.side_writers.keys().map(String::as_str).chain(["log"]) {
            let has_all = || {
                let received = self.numbers_of(writer);
                numbers.clone().all(|n| received.contains(&n)).then_some(())
            };
            Wait::new(&format!("`{writer}` of {:?} has {numbers:?}", self.version))
                .logs(|| flow.log())
                .blocking(has_all);
        }
    }

    /// Runs the version until it has delivered new items, and kills it in the middle of a burst.
    fn run_and_kill_under_load(&mut self) {
        let numbers = self.send(KEYS);
        let flow = self.start();
        self.wait_for(&flow, &numbers);

        let burst = self.send(300);
        let has_begun = || (self.numbers_of("log").len() as u64 > burst.start).then_some(());
        Wait::new("the burst has begun to arrive").every_ms(1).logs(|| flow.log()).blocking(has_begun);
    }

    fn check_log(&self) {
        let mut logged = self.folder.logged("log");
        logged.sort_by_key(|item| item["n"].as_u64());

        let numbered: Vec<_> = logged.iter().map(|item| json!([item["n"], item["state"]])).collect();
        let expected: Vec<_> = (0..self.sent).map(|n| json!([n, n / KEYS + 1])).collect();
        let difference = numbered.iter().zip(&expected).find(|(actual, expected)| actual != expected);
        assert_eq!(difference, None);
        assert_eq!(numbered.len(), expected.len());
    }

    /// A side writer has existed for some time, in which it must have received each item of a key once.
    fn check_side_writer(&self, writer: &str) {
        let mut numbers = self.numbers_of(writer);
        numbers.sort_by_key(|n| (n % KEYS, *n));

        let is_gap = |pair: &&[u64]| pair[0] % KEYS == pair[1] % KEYS && pair[1] != pair[0] + KEYS;
        assert_eq!(numbers.windows(2).find(is_gap), None, "{writer}");
    }
}

fn run_history(seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut history =
        History { folder: Folder::new(), version: Version::first(), sent: 0, side_writers: Vec::new() };
    history.run_and_kill_under_load();

    for round in 0..ROUNDS {
        for edit in 0..rng.random_range(1..4) {
            history.version.edit(&mut rng, format!("added_{round}_{edit}"));
        }
        history.side_writers.extend(history.version.side_writers.keys().cloned());

        if rng.random() {
            history.run_and_kill_under_load();
        } else {
            history.send(20);
            let _flow = history.start();
            #[expect(
                clippy::disallowed_methods,
                reason = "it only chooses the moment of the kill within the change"
            )]
            std::thread::sleep(Duration::from_millis(rng.random_range(20..250)));
        }
    }

    history.send(KEYS);
    let flow = history.start();
    let has_all = || (history.numbers_of("log").len() as u64 >= history.sent).then_some(());
    Wait::new("the log has all items").logs(|| flow.log()).blocking(has_all);

    // A side writer may still be replacing the lines after its last checkpoint.
    drop(flow);
    history.check_log();
    for writer in &history.side_writers {
        history.check_side_writer(writer);
    }
}

#[test]
fn no_item_or_state_is_lost_or_repeated() {
    let number = |name: &str, default: u64| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = number("KAILASH_SEED", 1);

    for seed in first..first + number("KAILASH_SEEDS", 2) {
        println!("seed {seed}");
        run_history(seed);
    }
}

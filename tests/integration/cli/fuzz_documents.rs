//! Seeded random documents, run by the binary with limits on memory and CPU time.
//!
//! `KAILASH_FUZZ_SEED` is the first seed and `KAILASH_FUZZ_CASES` the number of documents. They use only node types that
//! compute, so a damaged one cannot reach files or the network.

use std::process::Stdio;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Map, Value, json};

use crate::cli::support::Folder;

const SOURCES: [&str; 5] =
    ["range(300)", "['word ' * 999] * 40", "[{'k': 1, 'v': 'x' * 99}] * 200", "[range(50)] * 50", "[1]"];
const STEPS: [&str; 9] = [
    "[item, item]",
    "[item] * 99",
    "[item]",
    "[{'k': 1, 'v': item}] * 9",
    "[item ~ item]",
    "[item|string] * 3",
    "[item|tojson]",
    "item * 9",
    "item",
];
/// Fragments that `damage` inserts into the text of a document.
const PIECES: [&str; 12] =
    ["[", "{", "\"", "9", "-", "1e999", "null", "&a ", "*a", "\\u0000", "{\"a\":", ": "];

/// A node, the inputs to connect and its output.
type Node = (Value, &'static [&'static str], &'static str);

fn pick<T: Copy>(rng: &mut StdRng, items: &[T]) -> T {
    items[rng.random_range(0..items.len())]
}

fn node(rng: &mut StdRng, levels: u32) -> Node {
    let step = pick(rng, &STEPS);
    let count = pick(rng, &[1, 2, 99, 1_000_000]);
    let typed = |kind: &str, config: Value| json!({"type": kind, "config": config});
    match rng.random_range(0..if levels == 0 { 8 } else { 10 }) {
        0..=2 => (typed("Expression", json!({"expression": step})), &["item"], "result"),
        3 => (typed("Map", json!({"expression": step})), &["data"], "mapped_data"),
        4 => (typed("Window", json!({"size": count, "step": 1})), &["data"], "windows"),
        5 => {
            let config = json!({"merge_type": pick(rng, &["concat", "zip"])});
            (typed("Merge", config), &["data1", "data2", "data3"], "merged_data")
        }
        6 => (typed("Join", json!({"on": "k", "max_rows": 1_u64 << 40})), &["left", "right"], "joined_data"),
        7 => (typed("Template", json!({"template": "{{ item }}{{ item }}"})), &["item"], "text"),
        _ => {
            let (workflow, output) = document(rng, levels - 1, "[item, item]");
            let config =
                json!({"item": "n0.item", "output": output, "max_concurrency": count, "workflow": workflow});
            (typed("ForEach", config), &["items"], "results")
        }
    }
}

/// A document that starts with the expression `source`, and its last output.
fn document(rng: &mut StdRng, levels: u32, source: &str) -> (Value, String) {
    let mut nodes = Map::new();
    nodes.insert("n0".to_owned(), json!({"type": "Expression", "config": {"expression": source}}));
    let mut connections = Vec::new();
    let mut last = "n0.result".to_owned();
    for index in 1..rng.random_range(2..4 + 3 * levels) {
        let (node, inputs, output) = node(rng, levels);
        let id = format!("n{index}");
        let previous = last;
        last = format!("{id}.{output}");
        connections
            .extend(inputs.iter().map(|input| json!({"from": previous, "to": format!("{id}.{input}")})));
        if output != "text" && rng.random_ratio(1, 5) {
            let to = format!("{id}.{}", inputs[0]);
            connections.push(json!({"from": last, "to": to, "cycle": {"max_iterations": 200}}));
        }
        nodes.insert(id, node);
    }
    (json!({"format": "1.0", "nodes": nodes, "connections": connections}), last)
}

fn damage(rng: &mut StdRng, text: &mut String) {
    let start = rng.random_range(0..text.len());
    let end = (start + rng.random_range(0..12_usize)).min(text.len());
    let piece = if rng.random() { pick(rng, &PIECES) } else { &text[start..end] };
    let repeated = piece.repeat(pick(rng, &[0, 1, 2, 200, 50_000]));
    text.replace_range(start..end, &repeated);
}

fn env_number(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

#[test]
fn random_documents_end_within_limits() {
    let first = env_number("KAILASH_FUZZ_SEED", 1);
    let cases = env_number("KAILASH_FUZZ_CASES", 24);
    // Counts by exit code: completed, failed, rejected.
    let mut outcomes = [0_u64; 3];
    for seed in first..first + cases {
        let mut rng = StdRng::seed_from_u64(seed);
        let source = pick(&mut rng, &SOURCES);
        let original = document(&mut rng, 2, source).0.to_string();
        let mut text = original.clone();
        let name = pick(&mut rng, &["w.json", "w.yaml"]);
        if rng.random_ratio(1, 3) {
            damage(&mut rng, &mut text);
        }
        let folder = Folder::with(name, &text);
        let arguments = ["run", name, "--json", "--max-value-bytes", "2097152", "--timeout", "5"];
        let output = folder.limited(2048, &arguments).stdout(Stdio::null()).output().unwrap();
        let err = String::from_utf8_lossy(&output.stderr);
        let counter = output.status.code().and_then(|code| outcomes.get_mut(usize::try_from(code).ok()?));
        match counter {
            Some(count) if !err.contains("panicked") => *count += 1,
            _ => panic!("seed {seed}: {}: {err}\nbefore any damage: {original}", output.status),
        }
    }
    println!("{cases} documents: {outcomes:?} completed, failed, rejected");
    assert!(cases < 20 || !outcomes.contains(&0), "the documents do not cover every outcome: {outcomes:?}");
}

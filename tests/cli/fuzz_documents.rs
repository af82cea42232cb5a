//! Seeded random documents, run by the binary with limits on memory and CPU time.
//!
//! `KAILASH_FUZZ_SEED` is the first seed and `KAILASH_FUZZ_CASES` the number of documents. They use only node types that
//! compute, so a damaged one cannot reach files or the network.

use std::process::Stdio;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Map, Value, json};

use crate::support::Folder;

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
/// What damage inserts into the text of a document.
const PIECES: [&str; 12] =
    ["[", "{", "\"", "9", "-", "1e999", "null", "&a ", "*a", "\\u0000", "{\"a\":", ": "];

/// A node, the inputs to connect and its output.
type Node = (Value, &'static [&'static str], &'static str);

fn pick<T: Copy>(dice: &mut StdRng, items: &[T]) -> T {
    items[dice.random_range(0..items.len())]
}

fn node(dice: &mut StdRng, levels: u32) -> Node {
    let (step, count) = (pick(dice, &STEPS), pick(dice, &[1, 2, 99, 1_000_000]));
    let of = |kind: &str, config: Value| json!({"type": kind, "config": config});
    match dice.random_range(0..if levels == 0 { 8 } else { 10 }) {
        0..=2 => (of("Expression", json!({"expression": step})), &["item"], "result"),
        3 => (of("Map", json!({"expression": step})), &["data"], "mapped_data"),
        4 => (of("Window", json!({"size": count, "step": 1})), &["data"], "windows"),
        5 => {
            let config = json!({"merge_type": pick(dice, &["concat", "zip"])});
            (of("Merge", config), &["data1", "data2", "data3"], "merged_data")
        }
        6 => (of("Join", json!({"on": "k", "max_rows": 1_u64 << 40})), &["left", "right"], "joined_data"),
        7 => (of("Template", json!({"template": "{{ item }}{{ item }}"})), &["item"], "text"),
        _ => {
            let (workflow, output) = document(dice, levels - 1, "[item, item]");
            let config =
                json!({"item": "n0.item", "output": output, "max_concurrency": count, "workflow": workflow});
            (of("ForEach", config), &["items"], "results")
        }
    }
}

/// A document that starts with the expression `source`, and its last output.
fn document(dice: &mut StdRng, levels: u32, source: &str) -> (Value, String) {
    let mut nodes = Map::new();
    nodes.insert("n0".to_owned(), json!({"type": "Expression", "config": {"expression": source}}));
    let (mut connections, mut last) = (Vec::new(), "n0.result".to_owned());
    for at in 1..dice.random_range(2..4 + 3 * levels) {
        let (node, inputs, output) = node(dice, levels);
        let (id, before) = (format!("n{at}"), last);
        last = format!("{id}.{output}");
        connections.extend(inputs.iter().map(|input| json!({"from": before, "to": format!("{id}.{input}")})));
        if output != "text" && dice.random_ratio(1, 5) {
            let to = format!("{id}.{}", inputs[0]);
            connections.push(json!({"from": last, "to": to, "cycle": {"max_iterations": 200}}));
        }
        nodes.insert(id, node);
    }
    (json!({"format": "1.0", "nodes": nodes, "connections": connections}), last)
}

fn damage(dice: &mut StdRng, text: &mut String) {
    let start = dice.random_range(0..text.len());
    let end = (start + dice.random_range(0..12_usize)).min(text.len());
    let piece = if dice.random() { pick(dice, &PIECES) } else { &text[start..end] };
    let repeated = piece.repeat(pick(dice, &[0, 1, 2, 200, 50_000]));
    text.replace_range(start..end, &repeated);
}

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

#[test]
fn random_documents_end_within_limits() {
    let (first, cases) = (number("KAILASH_FUZZ_SEED", 1), number("KAILASH_FUZZ_CASES", 24));
    // Completed, failed, refused.
    let mut ends = [0_u64; 3];
    for seed in first..first + cases {
        let mut dice = StdRng::seed_from_u64(seed);
        let source = pick(&mut dice, &SOURCES);
        let whole = document(&mut dice, 2, source).0.to_string();
        let (mut text, name) = (whole.clone(), pick(&mut dice, &["w.json", "w.yaml"]));
        if dice.random_ratio(1, 3) {
            damage(&mut dice, &mut text);
        }
        let folder = Folder::with(name, &text);
        let arguments = ["run", name, "--json", "--max-value-bytes", "2097152", "--timeout", "5"];
        let output = folder.limited(2048, &arguments).stdout(Stdio::null()).output().unwrap();
        let err = String::from_utf8_lossy(&output.stderr);
        let end = output.status.code().and_then(|code| ends.get_mut(usize::try_from(code).ok()?));
        match end {
            Some(count) if !err.contains("panicked") => *count += 1,
            _ => panic!("seed {seed}: {}: {err}\nbefore any damage: {whole}", output.status),
        }
    }
    println!("{cases} documents: {ends:?} completed, failed, refused");
    assert!(cases < 20 || !ends.contains(&0), "the documents test too little: {ends:?}");
}

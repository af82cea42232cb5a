//! Mutations of bytes and of JSON values.

use rand::{RngExt, rngs::StdRng};
use serde_json::{Value as Json, json};

/// Texts at the edges of what parsers of numbers, paths and names accept.
const TEXTS: [&str; 20] = [
    "",
    "0",
    "-1",
    "1e308",
    "NaN",
    "4294967296",
    "9223372036854775807",
    "-9223372036854775808",
    "18446744073709551615",
    "340282366920938463463374607431768211456",
    "true",
    "..",
    "%2e%2e%2f",
    "%00",
    "%ff%fe",
    "%",
    "a.b.c",
    "state/x",
    "é\u{202e}😀",
    "{{",
];

/// Pieces of the syntax of HTTP, JSON and YAML.
const TOKENS: [&[u8]; 22] = [
    b"\r\n",
    b"\n",
    b"\r\n\r\n",
    b"\0",
    b"\xff\xfe",
    b"\t",
    b" ",
    b": ",
    b";",
    b"?",
    b"\"",
    b"\\ud800",
    b"[",
    b"{",
    b"- ",
    b"&a ",
    b"*a",
    b"<<: *a\n",
    b"!!binary ",
    b"\n---\n",
    b"1e999",
    b"ffffffffffffffff",
];

pub(super) fn pick<T: Clone>(rng: &mut StdRng, choices: &[T]) -> T {
    choices[rng.random_range(0..choices.len())].clone()
}

pub(super) fn odd_text(rng: &mut StdRng) -> String {
    if rng.random_ratio(1, 10) {
        pick(rng, &["a", "é"]).repeat(pick(rng, &[129, 513, 20_000]))
    } else {
        pick(rng, &TEXTS).to_owned()
    }
}

pub(super) fn odd_number(rng: &mut StdRng) -> Json {
    let numbers = json!([0, -1, 0.5, 1e-300, 1e11, 1e18, 1e308, u32::MAX, i64::MAX, i64::MIN, u64::MAX]);
    pick(rng, numbers.as_array().unwrap())
}

fn odd_value(rng: &mut StdRng) -> Json {
    match rng.random_range(0..6) {
        0 => odd_number(rng),
        1 => odd_text(rng).into(),
        2 => (0..pick(rng, &[100, 124, 126, 130])).fold(Json::Null, |inner, _| json!([inner])),
        3 => json!({"$array": {"dtype": "f32", "shape": [odd_number(rng), odd_number(rng)], "data": ""}}),
        4 => json!({"$bytes": odd_text(rng)}),
        _ => pick(rng, &[json!(null), json!(true), json!([]), json!({}), json!("\0\r\n"), json!([[], {}])]),
    }
}

/// Replaces, removes or repeats one part of a value.
pub(super) fn value(rng: &mut StdRng, part: &mut Json) {
    let descend = rng.random_ratio(9, 10);
    match part {
        Json::Object(fields) if descend && !fields.is_empty() => {
            let key = fields.keys().nth(rng.random_range(0..fields.len())).unwrap().clone();
            if rng.random_ratio(9, 10) {
                value(rng, &mut fields[&key]);
            } else if let Some(removed) = fields.remove(&key).filter(|_| rng.random()) {
                fields.insert(odd_text(rng), removed);
            }
        }
        Json::Array(items) if descend && !items.is_empty() => {
            let index = rng.random_range(0..items.len());
            if rng.random_ratio(9, 10) {
                value(rng, &mut items[index]);
            } else {
                items.push(items[index].clone());
            }
        }
        Json::Number(_) if descend => *part = odd_number(rng),
        Json::String(_) if rng.random() => *part = odd_text(rng).into(),
        _ => *part = odd_value(rng),
    }
}

/// Mutates the bytes at one position.
pub(super) fn bytes(rng: &mut StdRng, bytes: &mut Vec<u8>) {
    let start = rng.random_range(0..=bytes.len());
    let end = (start + rng.random_range(1..8)).min(bytes.len());
    match rng.random_range(0..8) {
        0 => bytes.truncate(start),
        1 => drop(bytes.drain(start..end)),
        2 => bytes[start..end].fill(rng.random()),
        3 => drop(bytes.splice(start..start, pick(rng, &TOKENS).repeat(pick(rng, &[200, 20_000])))),
        4 => drop(bytes.splice(start..end, odd_text(rng).into_bytes())),
        _ => drop(bytes.splice(start..start, pick(rng, &TOKENS).to_vec())),
    }
}

//! Differential test of the columnar and the per-item path, on seeded random tables and pipelines.
//!
//! Both paths must produce the same results, files, errors and warnings. With streams, an `Expression` after the reader
//! turns columns into items. Without streams, the rows of a small file are plain values, and a long blank line makes
//! the same file large enough for columns.

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};

use crate::cli::support::Folder;

/// The cells of each column: the usual ones, and those that only some tables have.
const COLUMNS: [(&str, &[&str], &[&str]); 6] = [
    ("id", &["1", "2", "3", "-4", "0", "9007199254740993"], &["", "007", "n/a", " 5"]),
    (
        "city",
        &["Wien", "Zürich", "\"Graz, AT\"", "a name that is not stored inline"],
        &["", "\"a\"\"b\"", "\"x\ny\"", "=1"],
    ),
    ("price", &["1", "1.0", "2.50", "-0.125", "19.99", "12.345"], &["", "1e3", "0.1234567890123456789", "x"]),
    ("qty", &["1", "2", "10", "25"], &["0", ""]),
    ("paid", &["true", "false"], &["", "TRUE"]),
    ("day", &["2026-03-02", "2025-12-31"], &["", "soon"]),
];
const FIELDS: [&str; 10] = ["id", "city", "price", "qty", "paid", "day", "price", "qty", "new", "prise"];
const CONDITIONS: [&str; 9] = [
    "price > 2 and qty <= 10",
    "city in ['Wien', 'Zürich'] or not paid",
    "item.id != 1 and 'a' not in city",
    "price * qty >= 20",
    "1 < qty < 20 and day >= '2026-01-01'",
    "price is not none and id % 2 == 1",
    "city|lower is startingwith('w')",
    "paid == true",
    "prise > 1",
];
const EXPRESSIONS: [&str; 8] = [
    "price * qty",
    "price / qty if qty else none",
    "price|float + qty|int",
    "city ~ '!'",
    "[id, qty]",
    "{'city': city, 'qty': item.qty, 'price': price, 'id': id, 'new': price * 2}",
    "{'city': city|upper, 'qty': qty, 'price': price}",
    "{'qty': qty}",
];

struct CaseGenerator(StdRng);

impl CaseGenerator {
    fn pick<T: Clone>(&mut self, options: &[T]) -> T {
        options.choose(&mut self.0).unwrap().clone()
    }

    fn one_in(&mut self, n: u32) -> bool {
        self.0.random_ratio(1, n)
    }

    /// The rows of a table, without its header.
    fn rows(&mut self) -> String {
        let has_edge_cases = COLUMNS.map(|_| self.one_in(4));
        let has_short_rows = self.one_in(8);
        let mut text = String::new();
        for _ in 0..self.0.random_range(20..150) {
            let width = if has_short_rows && self.one_in(20) { 4 } else { COLUMNS.len() };
            let cells = COLUMNS.iter().zip(has_edge_cases).take(width).map(
                |((_, usual, edge_cases), has_edge_cases)| {
                    let cells = if has_edge_cases && self.one_in(5) { edge_cases } else { usual };
                    self.pick(cells)
                },
            );
            text += &(cells.collect::<Vec<_>>().join(",") + "\n");
        }
        text
    }

    fn reader(&mut self) -> Value {
        let types = self.pick(&[json!({}), json!({}), json!({}), json!({"day": "time", "price": "number"})]);
        json!({"type": "CSVReader", "config": {"file_path": "in.csv", "delimiter": ",", "skip_lines": 0,
            "infer_types": self.one_in(2), "types": types, "plain": self.one_in(8)}})
    }

    /// A node between reader and writer, and its output.
    fn step(&mut self) -> (Value, &'static str) {
        let field = self.pick(&FIELDS);
        let (kind, config) = match self.0.random_range(0..5) {
            0 | 1 => {
                let (operator, value) = self.pick(&[
                    (">", json!(1.5)),
                    ("<=", json!("2")),
                    ("!=", json!(1)),
                    ("==", json!("Wien")),
                    ("not_in", json!([2, "Wien"])),
                    ("contains", json!("1")),
                    ("starts_with", json!(1)),
                    ("not_null", json!(null)),
                ]);
                let compare = self.pick(&["number", "number", "text"]);
                ("Filter", json!({"field": field, "operator": operator, "value": value, "compare": compare}))
            }
            2 => ("Filter", json!({"condition": self.pick(&CONDITIONS)})),
            3 => {
                let operation = self.pick(&["upper", "multiply", "add", "string"]);
                let target = self.pick(&[None, Some("new")]);
                ("Map", json!({"field": field, "new_field": target, "operation": operation, "value": 2}))
            }
            _ => {
                let expression = self.pick(&EXPRESSIONS);
                let target = (!expression.starts_with('{')).then(|| self.pick(&["new", "price"]));
                ("Map", json!({"expression": expression, "new_field": target}))
            }
        };
        (json!({"type": kind, "config": config}), if kind == "Map" { "mapped_data" } else { "filtered_data" })
    }

    fn aggregate(&mut self) -> Value {
        let mut keys: Vec<&str> = (0..self.0.random_range(0..3)).map(|_| self.pick(&FIELDS)).collect();
        keys.dedup();
        let numeric =
            json!({"op": self.pick(&["sum", "mean", "std"]), "field": self.pick(&["id", "price", "qty"])});
        let any =
            json!({"op": self.pick(&["count", "min", "max", "first", "last"]), "field": self.pick(&FIELDS)});
        json!({"type": "Aggregate", "config": {"group_by": keys, "max_groups": self.pick(&[5, 99, 99, 99, 99, 99]),
            "metrics": {"n": {"op": "count"}, "numeric": numeric, "any": any}}})
    }

    fn writer(&mut self) -> Value {
        json!({"type": "CSVWriter", "config": {"file_path": "out.csv", "delimiter": self.pick(&[",", ";"]),
            "decimal_comma": self.one_in(3), "for_spreadsheets": self.one_in(3)}})
    }
}

/// A reader, steps with their outputs, and a last node.
struct Pipeline(Value, Vec<(Value, &'static str)>, Value);

/// Runs the pipeline. Returns its errors if it fails, otherwise its results, its warnings and the file that it wrote.
fn outcome(pipeline: &Pipeline, rows: &str, is_stream: bool, as_columns: bool) -> Value {
    let Pipeline(reader, steps, last) = pipeline;
    let mut nodes = json!({"read": reader});
    let mut connections = Vec::new();
    let mut from = "read.data".to_owned();
    let mut add = |id: &str, node: &Value, input: &str, output: &str| {
        nodes[id] = node.clone();
        connections.push(json!({"from": from, "to": format!("{id}.{input}"), "stream": is_stream}));
        from = format!("{id}.{output}");
    };
    if is_stream && !as_columns {
        add("items", &json!({"type": "Expression", "config": {"expression": "row"}}), "row", "result");
    }
    for (index, (step, output)) in steps.iter().enumerate() {
        add(&format!("step{index}"), step, "data", output);
    }
    add("last", last, "data", "");
    let document = json!({"format": "1.0", "name": "w", "nodes": nodes, "connections": connections});
    let folder = Folder::with("w.json", document.to_string());
    let blank = " ".repeat(if as_columns && !is_stream { 1_100_000 } else { 0 });
    folder.write("in.csv", format!("{}\n{blank}\n{rows}", COLUMNS.map(|(name, ..)| name).join(",")));
    let output = folder.kailash(&["run", "w.json", "--json"]);
    let mut response = output.json();
    assert_ne!(response["status"], "refused", "{document}: {response}");
    if output.code != 0 {
        return json!({"errors": response["errors"].to_string().replace(folder.path("").to_str().unwrap(), "")});
    }
    response["results"].as_object_mut().unwrap().remove("items");
    let warnings = response["warnings"].as_array().into_iter().flatten();
    let warnings: Vec<_> = warnings.filter(|warning| warning["code"] == "data.field").collect();
    let file = std::fs::read_to_string(folder.path("out.csv")).ok();
    json!({"results": response["results"], "warnings": warnings, "file": file})
}

/// Returns the position in its pipeline of the node that failed. The reader is 0.
fn failed_position(outcome: &Value) -> Option<usize> {
    let errors: Value = serde_json::from_str(outcome.get("errors")?.as_str()?).unwrap();
    ["read", "step0", "step1", "last"].iter().position(|node| errors[0]["node"] == *node)
}

/// Returns the outcome of both paths, which must be the same.
fn common_outcome(mut pipeline: Pipeline, rows: &str, is_stream: bool, seed: u64) -> Value {
    let [columns, items] = [true, false].map(|as_columns| outcome(&pipeline, rows, is_stream, as_columns));
    // The nodes of a stream run side by side, so either of two faults may end the run. Alone, the upstream one must.
    if is_stream
        && let Some(first) = failed_position(&columns)
        && let Some(second) = failed_position(&items)
        && first != second
    {
        pipeline.1.truncate(first.min(second));
        pipeline.2 = json!({"type": "Aggregate", "config": {"metrics": {"n": {"op": "count"}}}});
        let upstream = common_outcome(pipeline, rows, is_stream, seed);
        assert!(failed_position(&upstream).is_some(), "seed {seed}: {columns} and {items}");
        return upstream;
    }
    assert_eq!(columns, items, "seed {seed}");
    columns
}

/// Compares both paths for `count` seeds. `KAILASH_SEEDS` overrides the count.
fn compare(count: u64, is_stream: bool) -> Vec<Value> {
    let count = std::env::var("KAILASH_SEEDS").map_or(count, |count| count.parse().unwrap());
    let case = |seed| {
        let mut random = CaseGenerator(StdRng::seed_from_u64(seed));
        let steps = (0..random.0.random_range(0..3)).map(|_| random.step()).collect();
        let last = if random.one_in(2) { random.aggregate() } else { random.writer() };
        let pipeline = Pipeline(random.reader(), steps, last);
        let rows = random.rows();
        common_outcome(pipeline, &rows, is_stream, seed)
    };
    let outcomes: Vec<Value> = (0..count).map(case).collect();
    let failed = outcomes.iter().filter(|outcome| outcome.get("errors").is_some()).count();
    assert!(failed > 0 && failed * 4 < outcomes.len() * 3, "{failed} of {count} runs failed");
    outcomes
}

#[test]
fn streams_of_columns_and_of_items_are_equivalent() {
    let outcomes = compare(60, true);
    assert!(outcomes.iter().any(|outcome| outcome["warnings"].get(0).is_some()), "no run had a warning");
}

#[test]
fn lists_of_shared_and_of_plain_rows_are_equivalent() {
    compare(30, false);
}

#[test]
fn an_error_in_a_later_batch_names_its_item() {
    let rows = "1,Wien,2.50,1,true,2026-03-02\n".repeat(12_000)
        + "1,Wien,x,1,true,2026-03-02\n"
        + &"1,Wien,2,1\n".repeat(9);
    let reader =
        json!({"type": "CSVReader", "config": {"file_path": "in.csv", "delimiter": ",", "skip_lines": 0}});
    for last in [
        json!({"type": "Filter", "config": {"condition": "price * 2 > 9"}}),
        json!({"type": "Map", "config": {"field": "price", "operation": "add", "value": 1}}),
        json!({"type": "Aggregate", "config": {"metrics": {"sum": {"op": "sum", "field": "price"}}}}),
    ] {
        let pipeline = Pipeline(reader.clone(), Vec::new(), last);
        for is_stream in [true, false] {
            let errors = outcome(&pipeline, &rows, is_stream, true)["errors"].to_string();
            assert!(errors.contains("item 12000") && errors.contains("`x`"), "{errors}");
        }
    }
}

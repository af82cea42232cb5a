//! Goes over the table of values in `guides/python.md`, in each form of Python.

/// `tests/slow tools` installs the environment.
mod needs_science {
    use std::{env, fs, path::Path};

    use serde_json::{Value, json};

    use crate::cli::support::Folder;

    const IMPORTS: &str = "
from collections import namedtuple
from dataclasses import make_dataclass
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import Path
from uuid import UUID
from zoneinfo import ZoneInfo
import numpy as np
import pandas as pd
";
    const FUNCTIONS: &str = "
def evaluate(item):
    return {**item, 'value': eval(item['code'])}
def compare(item):
    return {'code': item['code'], 'value': repr(item['value']) == repr(eval(item['code']))}
";
    const FLOW: &str = r#"
format: "2.0"
links: reliable
nodes:
  rows: { type: JSONLinesReader, config: { file_path: rows.jsonl } }
  node: { type: Python, from: rows, config: { path: node.py, entry: evaluate, memory_mb: 2000 } }
  next: { type: Python, from: node, config: { path: node.py, entry: compare, memory_mb: 2000 } }
  inline: { type: PythonCode, from: { row: rows }, config: { code: CODE, timeout: 120 } }
  of_node: { type: JSONLinesLog, from: node, config: { folder: node, arrays_as_lists: true } }
  of_next: { type: JSONLinesLog, from: next, config: { folder: next } }
  of_inline: { type: JSONLinesLog, from: inline, config: { folder: inline, arrays_as_lists: true } }
"#;

    /// Returns the cells of each row of the table, without their quotes.
    fn table() -> Vec<Vec<String>> {
        let guide = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/guides/python.md")).unwrap();
        let rows = guide.lines().skip_while(|line| !line.starts_with("| the code returns")).skip(2);
        let cells =
            |row: &str| row.split('|').skip(1).map(|cell| cell.trim().trim_matches('`').to_owned()).collect();
        rows.take_while(|row| !row.is_empty()).map(cells).collect()
    }

    /// Returns the value that a cell shows, or `None` for an error.
    fn shown(cell: &str) -> Option<Value> {
        if cell == "an error" { None } else { Some(serde_json::from_str(cell).unwrap()) }
    }

    #[test]
    fn each_value_leaves_python_as_the_guide_says() {
        let table = table();
        assert!(table.len() > 30);
        let inline = format!("{IMPORTS}result = {{**row, 'value': eval(row['code'])}}");
        let folder = Folder::with("flow.yaml", FLOW.replace("CODE", &json!(inline).to_string()));
        folder.write("node.py", format!("{IMPORTS}{FUNCTIONS}"));
        let lines: Vec<String> = table.iter().map(|row| json!({"code": row[0]}).to_string() + "\n").collect();
        folder.write("rows.jsonl", lines.concat());

        let science =
            Path::new(env!("CARGO_BIN_EXE_kailash")).ancestors().nth(2).unwrap().join("science/bin");
        let path = format!("{}:{}", science.display(), env::var("PATH").unwrap());
        let output = folder.command(&["flow", "run", "flow.yaml"]).env("PATH", path).output().unwrap();
        assert!(output.status.success(), "{output:?}");

        for row in &table {
            let code = &row[0];
            let value_in = |log: &str| {
                folder
                    .logged(log)
                    .into_iter()
                    .find(|item| item["code"] == *code)
                    .map(|item| item["value"].clone())
            };
            let of_inline = if row[3].is_empty() { &row[1] } else { &row[3] };

            assert_eq!(value_in("node"), shown(&row[1]), "{code} from a `Python` node");
            assert_eq!(value_in("inline"), shown(of_inline), "{code} from `PythonCode`");
            if row[2] == "the same" {
                assert_eq!(value_in("next"), Some(json!(true)), "{code} at the next node");
            }
        }
    }
}

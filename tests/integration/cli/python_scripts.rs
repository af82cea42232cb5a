//! Code in a node behaves as under `python main.py`, or the difference is reported.

use std::{fs, path::Path};

use kailash_test_support::wait::block_until;
use serde_json::json;

use super::python_nodes::{NUMBERS, chain, entry, failures, run, start};
use crate::cli::support::Folder;

/// Returns a document with one `PythonCode` node.
fn inline(code: &str) -> Folder {
    let nodes = json!({"code": {"type": "PythonCode", "config": {"code": code}}});
    Folder::with("run.json", json!({"format": "1.0", "nodes": nodes}).to_string())
}

/// Returns a flow with the code at `path`, which has `imports` and lies beside a `statistics.py`.
fn beside_statistics(imports: &str, path: &str) -> Folder {
    let folder = chain("", &[json!({"path": path})]);
    fs::create_dir(folder.path("code")).unwrap();
    folder.write("code/main.py", format!("{imports}\n{NUMBERS}"));
    folder.write("code/statistics.py", "import statistics\nMEAN = statistics.mean([1, 3])\n");
    folder
}

#[test]
fn neighbour_in_the_folder_wins_over_the_library() {
    for imports in [
        "from statistics import MEAN\nassert MEAN == 2",
        "import statistics\nassert statistics.MEAN == 2",
        "from .statistics import MEAN\nassert MEAN == 2",
    ] {
        let output = run(&beside_statistics(imports, "code"));
        assert_eq!(output.code, 0, "{imports}: {output:?}");
    }
}

#[test]
fn hidden_neighbour_of_a_single_file_is_reported() {
    let output = run(&beside_statistics("import statistics", "code/main.py"));
    assert!(output.err.contains("`statistics.py`"), "{output:?}");
}

#[test]
fn pickle_of_a_script_finds_its_class_in_the_node() {
    // The harness has a class of this name, too.
    let code = r#"
import pickle
class Sink:
    factor = 21
MODEL = pickle.loads(b"c__main__\nSink\n)R.")
def score():
    yield MODEL.factor
    pickle.loads(b"c__main__\nOther\n)R.")
"#;
    let folder = chain(code, &[entry("score")]);
    let _flow = start(&folder, &[]);
    // The two logs are written by different nodes, in any order.
    block_until("the first pickle has loaded", || !folder.logged("out").is_empty());
    block_until("the second pickle has failed", || !folder.logged("errors").is_empty());

    assert_eq!(folder.logged("out")[0], 21);
    let error = folder.logged("errors")[0].to_string();
    assert!(error.contains("Other"), "{error}");
}

#[test]
fn time_zone_reaches_each_form_of_code() {
    let program =
        json!({"command": ["sh", "-c", r#"while read -r line; do echo "{\"items\": [\"$TZ\"]}"; done"#]});
    let folder = chain("import time\ndef zone():\n    yield time.strftime('%z')\n", &[json!({}), program]);
    folder.write("run.json", inline("import time; result = time.strftime('%z')").read("run.json"));

    for (document, name, expected) in [
        ("flow.json", "n0.items.0", "+0900\n"),
        ("flow.json", "n1.items.0", "JST-9\n"),
        ("run.json", "code.result", "+0900\n"),
    ] {
        let output =
            folder.command(&["run", document, "--output", name]).env("TZ", "JST-9").output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{output:?}");
    }
}

#[test]
fn refused_temporary_file_names_the_sandbox() {
    let code = "import tempfile\ndef spool(n):\n    tempfile.TemporaryFile()\n";
    let folder =
        chain(&format!("{NUMBERS}{code}"), &[json!({"entry": "numbers", "count": 1}), entry("spool")]);
    run(&folder);
    assert_eq!(failures(&folder), json!([[0, "python.denied"]]));

    let output = inline("import tempfile; tempfile.mkdtemp()").kailash(&["run", "run.json"]);
    assert!(output.err.contains("the sandbox allows no temporary file"), "{output:?}");
}

#[test]
fn print_of_code_in_a_document_is_shown() {
    let output = inline("print('rows:', 6 * 7); result = 1").kailash(&["run", "run.json"]);
    assert!(output.err.contains("rows: 42"), "{output:?}");
}

#[test]
fn generator_that_would_not_resume_exactly_is_reported() {
    for (body, is_reported) in [
        ("self.n += 1; yield self.n", false),
        ("yield self.n", false),
        ("yield self.n; self.n += 1", true),
        ("self.n += 1; yield from 'ab'", true),
    ] {
        let code = format!(
            "class Rows:\n def __init__(self): self.n = 0\n def loop(self):\n  for _ in range(3): {body}\n"
        );
        let output = run(&chain(&code, &[json!({})]));
        assert_eq!(output.err.contains("before its `yield`"), is_reported, "{body}: {output:?}");
    }
}

#[test]
fn value_from_teardown_is_reported() {
    let code = "class Hold:\n def loop(self, n): ...\n def teardown(self): return 1\n";
    let output = run(&chain(&format!("{NUMBERS}{code}"), &[entry("numbers"), entry("Hold")]));
    assert!(output.err.contains("`emit_rest()`"), "{output:?}");
}

#[test]
fn program_and_its_children_end_with_a_killed_host() {
    let script = r#"trap '' TERM; read -r line; sleep 600 & echo "{\"items\": [$$, $!]}"; wait"#;
    let folder = chain("", &[json!({"command": ["sh", "-c", script]})]);
    let flow = start(&folder, &[]);
    block_until("the program has named its processes", || folder.logged("out").len() == 2);
    // A process that has ended has no arguments, even before it is reaped.
    let runs = |id: &serde_json::Value| {
        fs::read(Path::new("/proc").join(id.to_string()).join("cmdline")).is_ok_and(|line| !line.is_empty())
    };
    assert!(runs(&folder.logged("out")[0]));

    drop(flow);
    block_until("they have ended", || !folder.logged("out").iter().any(runs));
}

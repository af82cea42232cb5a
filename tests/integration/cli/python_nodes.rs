//! `Python` and `Program` nodes in flows of the command line.

use std::{fs::File, process::Stdio};

use kailash_test_support::{
    process::{KillOnDrop, signal},
    wait::block_until,
};
use serde_json::{Value, json};

use crate::cli::{
    site,
    support::{CommandOutput, Folder},
};

/// Returns a folder with `node.py`, and a flow through a node for each of `configs`. The first is the source. A node
/// with a `command` is a `Program`. Failed items are logged in `errors`.
pub(super) fn chain(code: &str, configs: &[Value]) -> Folder {
    let mut nodes = serde_json::Map::new();
    let mut previous = Value::Null;
    let mut errors = Vec::new();
    for (index, config) in configs.iter().enumerate() {
        let mut node = json!({"type": "Program", "config": config, "flow": {"on_error": "output"}});
        if config.get("command").is_none() {
            node["type"] = json!("Python");
            node["config"]["path"] = config.get("path").cloned().unwrap_or(json!("node.py"));
        }
        if !previous.is_null() {
            node["from"] = previous;
        }
        nodes.insert(format!("n{index}"), node);
        previous = json!(format!("n{index}"));
        errors.push(format!("n{index}.error"));
    }
    for (name, from) in [("out", previous), ("errors", json!(errors))] {
        nodes.insert(name.into(), json!({"type": "JSONLinesLog", "from": from, "config": {"folder": name}}));
    }
    let folder =
        Folder::with("flow.json", json!({"format": "2.0", "name": "chain", "nodes": nodes}).to_string());
    folder.write("node.py", code);
    folder
}

pub(super) fn entry(name: &str) -> Value {
    json!({"entry": name})
}

pub(super) fn run(folder: &Folder) -> CommandOutput {
    folder.kailash(&["flow", "run", "flow.json", "--quiet"])
}

/// Runs the flow to its end, and returns what has left it.
pub(super) fn items(folder: &Folder) -> Value {
    let output = run(folder);
    assert_eq!(output.code, 0, "{output:?} {:?}", folder.logged("errors"));
    json!(folder.logged("out"))
}

/// Returns the item and the code of each failure.
pub(super) fn failures(folder: &Folder) -> Value {
    folder.logged("errors").iter().map(|error| json!([error["item"], error["code"]])).collect()
}

/// Starts the flow, with its stderr in `stderr`.
pub(super) fn start(folder: &Folder, options: &[&str]) -> KillOnDrop {
    let mut command = folder.command(&[&["flow", "run", "flow.json"], options].concat());
    command.stdout(Stdio::null()).stderr(File::create(folder.path("stderr")).unwrap());
    KillOnDrop(command.spawn().unwrap())
}

pub(super) const NUMBERS: &str = "def numbers(count=5):\n    yield from range(count)\n";

#[test]
fn functions_generators_and_async_code_emit_no_item_or_many_with_metadata() {
    let code = r#"
import asyncio
async def source(meta):
    for n in range(4):
        meta["seq"] = n
        yield n
def odd(n, meta, factor):
    meta["seen"] = True
    return [n * factor] if n % 2 else None
async def twice(item, meta):
    await asyncio.sleep(0)
    for copy in "ab":
        meta["copy"] = copy
        yield item
def show(item, meta):
    return {"item": item, **meta}
"#;
    let folder =
        chain(code, &[entry("source"), json!({"entry": "odd", "factor": 10}), entry("twice"), entry("show")]);
    let shown = |n: i32, copy: &str| json!({"item": [n * 10], "seq": n, "seen": true, "copy": copy});
    assert_eq!(items(&folder), json!([shown(1, "a"), shown(1, "b"), shown(3, "a"), shown(3, "b")]));
}

#[test]
fn own_types_pass_between_python_nodes_and_are_plain_values_for_others() {
    let code = r#"
import dataclasses, datetime, enum, math
class Band(enum.Enum):
    HOT = "hot"
@dataclasses.dataclass(frozen=True)
class Reading:
    at: datetime.date
    place: tuple
ITEM = (Reading(datetime.date(2026, 3, 2), (1, 2)), [Band.HOT], {"$bytes": 1}, b"\x00" * 5000, math.inf)
def source():
    yield ITEM
def check(item):
    assert item == ITEM, item
    return item[:2]
"#;
    let folder = chain(code, &[entry("source"), entry("check"), json!({"path": "other.py"})]);
    folder.write("other.py", "def only(item):\n    return item[0].place, item\n");
    assert_eq!(items(&folder), json!([[[1, 2], [{"at": "2026-03-02", "place": [1, 2]}, ["hot"]]]]));
}

#[test]
fn exception_crash_hang_and_exhausted_memory_each_fail_one_item_and_keep_the_state() {
    let code = r#"
import os, time
class Count:
    def __init__(self):
        self.count = 0
    def loop(self, n):
        if n == 1: 1 / 0
        if n == 3: os._exit(7)
        if n == 5: bytearray(300 << 20)
        if n == 7: return object()
        if n == 9: time.sleep(600)
        self.count += 1
        return [n, self.count]
"#;
    let stage = json!({"entry": "Count", "timeout": 2, "memory_mb": 200});
    let folder = chain(&format!("{code}{NUMBERS}"), &[json!({"entry": "numbers", "count": 11}), stage]);
    assert_eq!(items(&folder), json!([[0, 1], [2, 2], [4, 3], [6, 4], [8, 5], [10, 6]]));
    let codes = ["python.raised", "process.died", "python.memory", "python.raised", "process.timeout"];
    assert_eq!(failures(&folder), json!((1..).step_by(2).zip(codes).collect::<Vec<_>>()));
    let message = folder.logged("errors")[0]["message"].as_str().unwrap().to_owned();
    assert!(
        message.starts_with("ZeroDivisionError") && message.contains("\"node.py\", line 7, in loop"),
        "{message}"
    );
}

const RUNNING_SUM: &str = r#"
import collections, threading
class Numbers:
    def __init__(self, count):
        self.count = count
        self.next = 0
    def loop(self):
        while self.next < self.count:
            self.next += 1
            yield {"n": self.next, "key": self.next % 3}
class Sum:
    def __init__(self, label):
        self.label = label
        self.seen = collections.Counter()
        self.lock = None
    def setup(self):
        self.lock = threading.Lock()
    def loop(self, item):
        with self.lock:
            self.seen["sum"] += item["n"]
        return [item["n"], self.seen["sum"], self.label]
"#;

#[test]
fn state_by_key_survives_kills_exactly_once_and_takes_new_arguments() {
    let flow = |count: u64, label: &str| {
        let source = json!({"entry": "Numbers", "count": count, "fps": 2000});
        chain(RUNNING_SUM, &[source, json!({"entry": "Sum", "key": "key", "label": label})])
    };
    let folder = flow(1_000_000, "old");
    for lines in [1, 100, 200] {
        let _flow = start(&folder, &[]);
        block_until("more items are summed", || folder.logged_count("out") >= lines);
    }
    let count = folder.logged_count("out") as u64 + 1000;
    folder.write("flow.json", flow(count, "new").read("flow.json"));
    let items = items(&folder);
    let items = items.as_array().unwrap();
    assert!(items.len() as u64 >= count);
    for (n, item) in (1_u64..).zip(items) {
        assert_eq!([&item[0], &item[1]], [n, (1..=n).rev().step_by(3).sum()]);
    }
    assert_eq!([&items[0][2], &items[items.len() - 1][2]], ["old", "new"]);
}

#[test]
fn new_arguments_replace_a_set_that_no_item_has_changed() {
    let code = r#"
class Guard:
    def __init__(self, allowed):
        self.allowed = set(allowed)
        self.seen = {"first", "second"}
    def loop(self, n):
        self.seen.add(n)
        return [len(self.allowed), len(self.seen)]
def once(n):
    import time
    yield n
    time.sleep(600)
"#;
    let flow = |n: usize, allowed: &str| {
        let guard = json!({"entry": "Guard", "allowed": allowed});
        chain(code, &[json!({"entry": "once", "n": n}), guard])
    };
    let folder = flow(0, "");
    for (n, allowed) in [(1, "abcdefghijklmnop"), (2, "a")] {
        folder.write("flow.json", flow(n, allowed).read("flow.json"));
        let mut running = start(&folder, &[]);
        block_until("the item has passed", || folder.logged("out").len() == n);
        signal(&running.0, "-TERM");
        running.0.wait().unwrap();
    }
    assert_eq!(json!(folder.logged("out")), json!([[16, 3], [1, 4]]));
}

#[test]
fn state_that_refers_to_the_node_is_refused() {
    let code = "class Count:\n    def __init__(self):\n        self.steps = [self.loop]\n    def loop(self, n): ...\n";
    let output = run(&chain(&format!("{code}{NUMBERS}"), &[entry("numbers"), entry("Count")]));
    assert!(output.code != 0 && output.err.contains("`self.steps` is state"), "{output:?}");
}

#[test]
fn setup_that_fails_once_after_a_crash_repeats_no_item_and_keeps_the_state() {
    let code = r#"
import os
class Count:
    def __init__(self):
        self.count = 0
    def setup(self):
        if os.path.exists("busy"):
            os.rename("busy", "free")
            raise OSError("the device is busy")
    def loop(self, n):
        if n == 3 and not os.path.exists("free"):
            open("busy", "w")
            os._exit(1)
        self.count += 1
        return self.count
"#;
    let count = json!({"entry": "Count", "sandbox_mode": "trusted"});
    let folder = chain(&format!("{code}{NUMBERS}"), &[entry("numbers"), count]);
    folder.write("flow.json", folder.read("flow.json").replacen('{', r#"{"links": "reliable","#, 1));
    assert_eq!(items(&folder), json!([1, 2, 3, 4, 5]));
}

#[test]
fn value_that_cannot_leave_a_generator_fails_alone() {
    let code = "def values():\n    yield from [{1: 'a', '1': 'b'}, {'id': 2**64}, 'x' * (65 << 20), {1: 2**64 - 1}]\n";
    let folder = chain(code, &[json!({"memory_mb": 1000})]);
    assert_eq!(items(&folder), json!([{"1": u64::MAX}]));
    assert_eq!(folder.logged("errors").len(), 3);
}

#[test]
fn sink_takes_parts_of_batches_from_several_inputs_and_replicas_have_their_own_process() {
    let code = r#"
import os
def pid(n):
    return os.getpid()
class Sink:
    def setup(self):
        self.calls = 0
        self.taken = {"left": [], "right": []}
    def loop(self, batch, input):
        self.calls += 1
        count = min(self.calls % 3, len(batch))
        self.taken[input] += batch[:count]
        return count
    def teardown(self):
        print(self.taken["left"] == list(range(20)), len(self.taken["right"]), len(set(self.taken["right"])))
"#;
    let folder = Folder::with("node.py", format!("{code}{NUMBERS}"));
    let flow = r#"
format: "2.0"
nodes:
  numbers: { type: Python, config: { path: node.py, entry: numbers, count: 20 } }
  pid: { type: Python, from: numbers, config: { path: node.py, entry: pid }, flow: { replicas: 2 } }
  sink: { type: Python, from: { left: numbers, right: pid }, config: { path: node.py, inputs: [left, right] } }
"#;
    folder.write("flow.yaml", flow);
    let output = folder.kailash(&["flow", "run", "flow.yaml"]);
    assert!(output.code == 0 && output.err.contains("sink: True 20 2\n"), "{output:?}");
}

#[test]
fn sigterm_tears_down_a_stage_and_a_source_that_waits() {
    let code = r#"
import time
class Camera:
    def loop(self):
        yield 1
        time.sleep(600)
    def teardown(self):
        print("closed")
class Stage(Camera):
    def loop(self, item):
        return item
"#;
    let folder = chain(code, &[entry("Camera"), entry("Stage")]);
    let mut flow = start(&folder, &[]);
    block_until("the item has passed", || folder.logged("out").len() == 1);
    signal(&flow.0, "-TERM");
    let status = flow.0.wait().unwrap();
    let stderr = folder.read("stderr");
    assert!(status.success() && stderr.contains("n0: closed") && stderr.contains("n1: closed"), "{stderr}");
}

#[test]
fn source_goes_on_after_an_exception_and_after_a_crash() {
    let code = r#"
import os
class Sensor:
    def __init__(self):
        self.n = 0
    def setup(self):
        self.is_first_process = True
    def loop(self):
        self.n += 1
        if self.n == 2: raise OSError("no answer")
        if self.n == 3: self.is_first_process = False
        if self.n == 4 and not self.is_first_process: os._exit(1)
        return self.n if self.n < 6 else None
"#;
    let folder = chain(code, &[json!({})]);
    assert_eq!(items(&folder), json!([1, 3, 4, 5]));
    assert_eq!(failures(&folder), json!([[null, "python.raised"], [null, "process.died"]]));
}

#[test]
fn watch_reloads_changed_code_keeps_the_state_and_survives_a_typo() {
    let code = |label: &str| {
        let class = "class Count:\n def __init__(self): self.n = 0\n def loop(self, item):\n  self.n += 1\n";
        format!("{class}  return [self.n, {label}]\n")
    };
    let source = json!({"path": "clock.py", "fps": 100});
    let folder = chain(&code("'first'"), &[source, json!({})]);
    folder.write("clock.py", "def tick():\n    return 1\n");
    let _flow = start(&folder, &["--watch"]);
    block_until("the first code runs", || !folder.logged("out").is_empty());
    folder.write("node.py", code("'typo"));
    block_until("the typo is reported", || folder.read("stderr").contains("SyntaxError"));
    folder.write("node.py", code("'second'"));
    block_until("the second code runs", || {
        folder.logged("out").last().is_some_and(|item| item[1] == "second")
    });
    assert!((1..).zip(folder.logged("out")).all(|(n, item)| item[0] == n));
    assert_eq!(failures(&folder), json!([]));
}

#[test]
fn mistakes_in_the_code_fail_the_flow_at_its_start_with_the_way_out() {
    for (code, config, expected) in [
        ("def f(item:\n", json!({}), "SyntaxError"),
        ("import helpers\n", json!({}), "name its folder in `path`"),
        ("def f(item): pass\ndef g(item): pass\n", json!({}), "set `entry` to one of: f, g"),
        ("def f(item, limit): pass\n", json!({"limt": 1}), "cannot call `f(item, limit)`"),
        ("def f(item, key='a'): pass\n", json!({}), "`key` has the name of a setting"),
        ("def f(): yield 1\n", json!({}), "remove `from`"),
        (
            "class C:\n def __init__(self): self.f = lambda: 0\n def loop(self, item): pass\n",
            json!({}),
            "`self.f`",
        ),
        ("", json!({"path": "missing.py"}), "missing.py"),
    ] {
        let folder = chain(code, &[json!({"command": ["sleep", "0"]}), config]);
        let output = run(&folder);
        assert!(output.code == 1 && output.err.contains(expected), "{code}: {output:?}");
    }
}

#[test]
fn sandbox_reads_the_folder_and_the_models_and_nothing_else() {
    let code = r#"
import os, pathlib, socket
from .names import MODEL
def probe():
    yield (pathlib.Path(__file__).parent / "labels.txt").read_text() + open(MODEL).read() + os.environ["SITE"]
    for attempt in [lambda: open("flow.json"), lambda: open(MODEL, "w"), socket.socket]:
        try: attempt()
        except PermissionError: yield "denied"
"#;
    let folder =
        chain("", &[json!({"path": "probe", "models": ["model.bin"], "environment": {"SITE": "c"}})]);
    std::fs::create_dir(folder.path("probe")).unwrap();
    folder.write("probe/main.py", format!("\u{feff}{}", code.replace('\n', "\r\n")));
    folder.write("probe/names.py", "MODEL = 'model.bin'\n");
    folder.write("probe/labels.txt", "a");
    folder.write("model.bin", "b");
    assert_eq!(items(&folder), json!(["abc", "denied", "denied", "denied"]));
}

#[test]
fn folder_reaches_a_host_without_its_hidden_files_and_runs_under_a_policy() {
    let author = chain("", &[json!({"path": "probe"})]);
    std::fs::create_dir(author.path("probe")).unwrap();
    author.write("probe/__init__.py", "import os\ndef files():\n    yield sorted(os.listdir(__path__[0]))\n");
    author.write("probe/.env", "TOKEN=hunter2");
    author.write("probe/labels.txt", "");
    let folder = Folder::new();
    std::fs::create_dir(folder.path("nodes")).unwrap();
    let site = site::start(&folder, &["--set", "nodes.write=[\"nodes\"]", "--set", "host.folder=nodes"]);
    site.ok(&format!("flow deploy {}", author.path("flow.json").display()));
    site.ok("flow wait chain --timeout 1m");
    assert_eq!(site.folder.logged("nodes/out"), [json!(["__init__.py", "labels.txt"])]);
}

#[test]
fn test_of_a_flow_runs_a_real_source_and_a_real_stage() {
    let code = format!("{NUMBERS}def double(n):\n    return 2 * n\n");
    let folder = chain(&code, &[json!({"entry": "numbers", "count": 3}), entry("double")]);
    let cases = "cases: [{ name: doubles, until: 1s, expect: { items: { n1.items: [0, 2, 4] } } }]";
    folder.write("flow.test.yaml", cases);
    let output = folder.kailash(&["test", "flow.json"]);
    assert!(output.code == 0 && output.out.contains("1 passed"), "{output:?}");
}

#[test]
fn program_keeps_state_by_key_and_a_bad_answer_fails_only_its_item() {
    let script = r#"
while read -r line; do
  case $line in
    *'"item":2,'*) echo '{"error": "too hot"}' ;;
    *'"item":3,'*) echo '{"item": 3}' ;;
    *'"item":4,'*) echo 'the sensor is gone' >&2; exit 3 ;;
    *'"item":5,'*) printf '{}\n{}\n' ;;
    *'"state":null'*) echo '{"items": ["new"], "state": 1}' ;;
    *) echo '{"items": ["known", "twice"]}' ;;
  esac
done
"#;
    let program = json!({"command": ["sh", "-c", script], "key": "item % 2"});
    let folder = chain(NUMBERS, &[json!({"count": 7}), program]);
    assert_eq!(items(&folder), json!(["new", "new", "known", "twice"]));
    let codes = ["program.failed", "program.answer", "process.died", "program.answer"];
    assert_eq!(failures(&folder), json!((2..).zip(codes).collect::<Vec<_>>()));
    assert!(folder.logged("errors")[2]["message"].as_str().unwrap().ends_with("3: the sensor is gone"));
}

#[test]
fn policy_must_list_the_variables_of_a_program() {
    let folder = chain("", &[json!({"command": ["true"], "environment": {"BASH_ENV": "out/own.sh"}})]);
    let policy =
        "nodes={ types = ['Program', 'JSONLinesLog'], programs = ['true'], write = ['out', 'errors'] }";
    ["out", "errors"].iter().for_each(|name| std::fs::create_dir(folder.path(name)).unwrap());
    let refused = site::start(&folder, &["--set", policy]).kailash("flow deploy flow.json");
    assert!(refused.code != 0 && refused.err.contains("`BASH_ENV` is not listed"), "{refused:?}");
}

#[test]
fn line_that_a_program_adds_to_its_answers_fails_the_flow() {
    let program = json!({"command": ["sh", "-c", "while read -r line; do echo {}; done; echo {}"]});
    let output = run(&chain(NUMBERS, &[entry("numbers"), program]));
    assert!(output.code == 1 && output.err.contains("program.answer"), "{output:?}");
}

/// `tests/slow tools` installs the environment.
pub(super) mod needs_numpy {
    use super::*;

    pub(in crate::cli) fn with_numpy(mut config: Value) -> Value {
        let program = std::path::Path::new(env!("CARGO_BIN_EXE_kailash"));
        config["venv"] = json!(program.ancestors().nth(2).unwrap().join("numpy"));
        config
    }

    #[test]
    fn arrays_keep_type_and_content_also_while_the_code_holds_more_than_the_shared_memory() {
        let code = r#"
import numpy as np
def make(n):
    return {"frame": np.full((1000, 1500, 3), n, np.uint8), "mask": np.eye(50, dtype=bool)[::-1], "small": np.float32([n])}
def source():
    yield from map(make, range(20))
class Hold:
    def setup(self):
        self.held = []
    def loop(self, item):
        self.held.append({**item, "frame": item["frame"][::2]})
        for n, held in enumerate(self.held):
            assert (held["frame"][::50] == n).all() and held["small"].tolist() == [n]
        assert item["mask"].dtype == bool and (item["mask"] == make(0)["mask"]).all()
        return len(self.held)
"#;
        let folder = chain(code, &[with_numpy(entry("source")), with_numpy(entry("Hold"))]);
        folder.write("flow.json", folder.read("flow.json").replacen('{', r#"{"links": "reliable","#, 1));
        assert_eq!(items(&folder), json!((1..=20).collect::<Vec<_>>()));
    }

    #[test]
    fn frame_that_the_code_returns_and_changes_later_leaves_as_it_was() {
        let code = r#"
import numpy as np
def source():
    yield from (np.zeros((600, 1000), np.uint8) for _ in range(6))
class Draw:
    def setup(self):
        self.last = np.zeros(1)
        self.count = 0
    def loop(self, frame):
        self.last[:] = 255
        self.count += 1
        frame[:] = self.count
        self.last = frame
        return frame
def extremes(frame):
    return [frame.min(), frame.max()]
"#;
        let folder = chain(code, &["source", "Draw", "extremes"].map(|name| with_numpy(entry(name))));
        folder.write("flow.json", folder.read("flow.json").replacen('{', r#"{"links": "reliable","#, 1));
        assert_eq!(items(&folder), json!((1..=6).map(|n| [n, n]).collect::<Vec<_>>()));
    }

    #[cfg(feature = "vision")]
    #[test]
    fn image_files_arrive_as_pixels_unless_the_node_wants_bytes() {
        let code = r#"
def source():
    yield {"frame": open("astronaut.png", "rb").read()}
def pixels(item):
    return [item["frame"].shape[2], item["frame"].dtype.name]
def same(item):
    assert item["frame"].startswith(b"\x89PNG")
    return item
"#;
        let source = json!({"entry": "source", "models": ["astronaut.png"]});
        let folder =
            chain(code, &[source, json!({"entry": "same", "images": "bytes"}), with_numpy(entry("pixels"))]);
        let picture = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/data/vision/astronaut.png");
        std::fs::copy(picture, folder.path("astronaut.png")).unwrap();
        assert_eq!(items(&folder), json!([[3, "uint8"]]));
    }
}

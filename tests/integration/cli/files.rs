//! Difficult files: rotated, half-written, left behind by killed writers, or with names that are not UTF-8.

use std::{ffi::OsStr, fs, io::Write, os::unix::ffi::OsStrExt, path::Path, process::Stdio};

use kailash_test_support::{process::KillOnDrop, wait::block_until};
use serde_json::json;

use crate::cli::support::{CommandOutput, Folder};

const COPY: &str = r#"
format: "1.0"
name: copy
nodes:
  read: { type: JSONLinesReader }
  write: { type: JSONLinesWriter, config: { file_path: out/copy.jsonl } }
connections: [{ from: read.data, to: write.data, stream: true }]
"#;

const FOLLOW: &str = r#"
format: "1.0"
name: follow
nodes:
  read: { type: JSONLinesReader, config: { file_path: app.log }, flow: { on_error: stop } }
  log: { type: JSONLinesLog, config: { folder: out } }
connections: [{ from: read.data, to: log.data, stream: durable }]
"#;

fn os_name(bytes: &[u8]) -> &OsStr {
    OsStr::from_bytes(bytes)
}

fn entries(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name());
    let mut names: Vec<String> = entries.map(|name| name.to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

#[test]
fn a_flow_that_failed_at_a_half_written_line_resumes_after_the_rotation() {
    let lines = |numbers: std::ops::Range<u32>| numbers.map(|n| format!("[{n}]\n")).collect::<String>();
    let folder = Folder::with("flow.yaml", FOLLOW);
    let run = || folder.kailash(&["flow", "run", "flow.yaml", "--keep", "kept", "--quiet"]);
    folder.write("app.log", lines(0..3000) + "[30");
    let output = run();
    assert!(output.code == 1 && output.err.contains("app.log line 3001"), "{output:?}");
    fs::rename(folder.path("app.log"), folder.path("app.log.1")).unwrap();
    folder.write("app.log", lines(3000..3010));
    let output = run();
    assert_eq!(output.code, 0, "{output:?}");
    let written: String =
        entries(&folder.path("out")).iter().map(|file| folder.read(&format!("out/{file}"))).collect();
    assert!(written == lines(0..3010), "{} lines", written.lines().count());
}

#[test]
fn temporary_file_of_a_killed_writer_is_removed() {
    let folder = Folder::with("copy.yaml", COPY);
    fs::create_dir(folder.path("out")).unwrap();
    folder.write("in.jsonl", "1\n");
    let copy =
        || assert_eq!(folder.kailash(&["run", "copy.yaml", "--param", "read.file_path=in.jsonl"]).code, 0);
    let mut slow = folder.command(&["run", "copy.yaml", "--param", "read.file_path=/dev/stdin"]);
    let mut slow =
        KillOnDrop(slow.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    slow.0.stdin.as_mut().unwrap().write_all("[1234567890]\n".repeat(20_000).as_bytes()).unwrap();
    let has_content =
        |file: &String| fs::metadata(folder.path("out").join(file)).is_ok_and(|file| file.len() > 0);
    block_until("the writer has written", || entries(&folder.path("out")).iter().any(has_content));
    copy();
    assert_eq!(entries(&folder.path("out")).len(), 2, "the writer is alive");
    drop(slow);
    copy();
    assert_eq!(entries(&folder.path("out")), ["copy.jsonl"]);
}

#[test]
fn listed_paths_that_are_not_utf_8_can_be_read_and_written() {
    for (node, config, list, key) in [
        ("DirectoryReader", json!({"directory_path": "in"}), "discovered_files", "file_path"),
        ("FileDiscovery", json!({"directory_path": "in"}), "files", "path"),
        ("FileSearch", json!({"search_paths": ["in"]}), "discovered_files", "path"),
    ] {
        let path = format!("list.{list}.0.{key}");
        let document = json!({"format": "1.0", "name": "names", "nodes": {
            "list": {"type": node, "config": config},
            "read": {"type": "TextReader"},
            "target": {"type": "Template", "config": {"template": "{{ path }}.copy"}},
            "write": {"type": "TextWriter"},
        }, "connections": [
            {"from": path, "to": "read.file_path"}, {"from": path, "to": "target.path"},
            {"from": "target.text", "to": "write.file_path"}, {"from": "read.text", "to": "write.text"},
        ]});
        let folder = Folder::with("names.json", document.to_string());
        fs::create_dir(folder.path("in")).unwrap();
        fs::write(folder.path("in").join(os_name(b"M\xe4rz.txt")), "content").unwrap();
        let output = folder.kailash(&["run", "names.json"]);
        assert_eq!(output.code, 0, "{output:?}");
        assert_eq!(fs::read(folder.path("in").join(os_name(b"M\xe4rz.txt.copy"))).unwrap(), b"content");
    }
}

#[test]
fn paths_on_the_command_line_need_not_be_utf_8() {
    let folder = Folder::with("copy.yaml", COPY);
    let dir = folder.path("").join(os_name(b"Ger\xe4t"));
    fs::create_dir_all(dir.join("out")).unwrap();
    fs::write(dir.join(os_name(b"M\xe4rz.jsonl")), "1\n").unwrap();
    let succeeds = |arguments: &[u8]| {
        let arguments = arguments.split(|byte| *byte == b' ').map(os_name);
        let output = CommandOutput::from_output(folder.command(&[]).args(arguments).output().unwrap());
        assert_eq!(output.code, 0, "{output:?}");
        output.out
    };
    succeeds(b"run copy.yaml --dir Ger\xe4t --param read.file_path=M\xe4rz.jsonl");
    assert_eq!(fs::read(dir.join("out/copy.jsonl")).unwrap(), b"1\n");

    folder.write("flow.yaml", FOLLOW);
    fs::write(dir.join("app.log"), "2\n").unwrap();
    succeeds(b"flow run flow.yaml --dir Ger\xe4t --keep Ger\xe4t/kept --isolate process");
    assert_eq!(fs::read(dir.join("out/00000001.jsonl")).unwrap(), b"2\n");

    let config = succeeds(b"serve --check --data 2026 --dir Ger\xe4t --set nodes.read=['Ger\xe4t']");
    assert!(config.contains("data = \"2026\"") && config.contains("folder = \"Ger\u{10fee4}t\""), "{config}");
}

#[test]
fn data_folder_of_a_newer_format_is_rejected_unchanged() {
    let folder = Folder::new();
    fs::create_dir(folder.path("data")).unwrap();
    folder.write("data/formats.json", r#"{"keys": "2.0"}"#);
    for arguments in [&["serve", "--listen", "127.0.0.1:0"][..], &["keys", "add", "ci"], &["audit"]] {
        let arguments = [&arguments[..1], &["--data", "data"], &arguments[1..]].concat();
        let output = folder.kailash(&arguments);
        assert!(output.code == 2 && output.err.contains("format.newer"), "{output:?}");
    }
    assert_eq!(entries(&folder.path("data")), ["formats.json"]);
}

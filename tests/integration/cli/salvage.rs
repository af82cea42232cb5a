//! `kailash runs salvage`: recovery of journals that a disk fault or a manual edit has damaged.

use std::{
    collections::BTreeMap,
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::TcpListener,
    path::{Path, PathBuf},
    process::Stdio,
    sync::mpsc::{Receiver, channel},
    time::Duration,
};

use serde_json::{Value, json};

use crate::cli::support::{ADD, Folder};

/// Every file of a folder, with its bytes.
fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(self::files(&path));
        } else {
            files.insert(path.clone(), fs::read(&path).unwrap());
        }
    }
    files
}

fn segment(folder: &Folder) -> PathBuf {
    let log = files(&folder.path("j/log"));
    log.into_keys().find(|path| path.extension().is_some_and(|extension| extension == "log")).unwrap()
}

/// Returns the start and end offsets of each record in the only segment.
fn records(bytes: &[u8]) -> Vec<(usize, usize)> {
    let mut records = Vec::new();
    let mut offset = 32;
    while offset < bytes.len() {
        let length = u32::from_le_bytes(bytes[offset + 4..offset + 8].try_into().unwrap()) as usize;
        records.push((offset, offset + 24 + length));
        offset += 24 + length;
    }
    records
}

/// Flips a bit in the body of record `n`.
fn corrupt_record(folder: &Folder, n: usize) {
    let path = segment(folder);
    let mut bytes = fs::read(&path).unwrap();
    let (_, end) = records(&bytes)[n];
    bytes[end - 1] ^= 1;
    fs::write(path, bytes).unwrap();
}

/// Creates a folder whose journal `j` has `runs` completed runs of one node.
fn folder_with_runs(runs: usize) -> Folder {
    let folder = Folder::with("add.json", ADD);
    for _ in 0..runs {
        assert_eq!(folder.kailash(&["run", "add.json", "--journal", "j"]).code, 0);
    }
    folder
}

fn salvage(folder: &Folder) -> (i32, Value) {
    let before = files(&folder.path("j"));
    let output = folder.kailash(&["runs", "salvage", "--journal", "j", "--to", "new", "--json"]);
    assert_eq!(files(&folder.path("j")), before, "the damaged journal is not changed");
    (output.code, output.json())
}

fn list_runs(folder: &Folder, journal: &str) -> Vec<Value> {
    folder.kailash(&["runs", "--journal", journal, "--json"]).json().as_array().unwrap().clone()
}

#[test]
fn damaged_journal_suggests_salvage_which_recovers_all_other_runs() {
    let folder = folder_with_runs(3);
    let runs = list_runs(&folder, "j");
    let bytes = fs::read(segment(&folder)).unwrap();
    let second = records(&bytes).len() / 3;
    corrupt_record(&folder, second);
    let refused = folder.kailash(&["runs", "--journal", "j"]);
    assert_eq!(refused.code, 2);
    assert!(
        refused.err.contains("help: ") && refused.err.contains("kailash runs salvage"),
        "{}",
        refused.err
    );
    let (code, report) = salvage(&folder);
    assert_eq!(code, 1);
    assert_eq!(report["fates"], json!({"whole": 2, "cut": 0, "lost": 1}), "{report:#}");
    assert_eq!(report["damages"][0]["byte"], records(&bytes)[second].0);
    assert_eq!(report["damages"][0]["lost"], 1);
    assert_eq!(report["runs"][1]["fate"], "lost");
    assert_eq!(report["runs"][1]["run_id"], runs[1]["run_id"]);
    assert_eq!(list_runs(&folder, "new"), [runs[0].clone(), runs[2].clone()]);
    assert_eq!(
        folder.kailash(&["run", "add.json", "--journal", "new"]).code,
        0,
        "the salvaged journal accepts new runs"
    );
}

#[test]
fn intact_journal_is_copied_without_loss() {
    let folder = folder_with_runs(2);
    let (code, report) = salvage(&folder);
    assert_eq!((code, &report["damages"]), (0, &json!([])), "{report:#}");
    assert_eq!(list_runs(&folder, "new"), list_runs(&folder, "j"));
}

#[test]
fn human_output_shows_the_location_of_each_damage() {
    let folder = folder_with_runs(3);
    corrupt_record(&folder, 1);
    let output = folder.kailash(&["runs", "salvage", "--journal", "j", "--to", "new"]);
    assert_eq!(output.code, 1);
    for part in
        ["segments  1 read", "1 lost", "runs      2 whole, 1 cut, 0 lost", "byte ", "record 1", "checksum"]
    {
        assert!(output.out.contains(part), "{part}: {}", output.out);
    }
    assert!(
        output.err.contains("kailash runs --journal new") && !output.out.contains("saved to"),
        "{output:?}"
    );
    let shown = folder.kailash(&["runs", "--journal", "new"]).out;
    assert_eq!(shown.lines().filter(|line| line.contains("failed")).count(), 1, "{shown}");
}

#[test]
fn invalid_source_or_target_is_rejected_before_anything_is_created() {
    let folder = folder_with_runs(1);
    let refused = |arguments: &[&str], code: &str| {
        let output = folder.kailash(&[&["runs", "salvage"], arguments].concat());
        assert!(output.code == 2 && output.err.contains(code), "{arguments:?}: {output:?}");
    };
    refused(&["--journal", "nowhere", "--to", "new"], "journal.missing");
    refused(&["--journal", "j/blobs", "--to", "new"], "journal.missing");
    refused(&["--journal", "j", "--to", "j"], "journal.to");
    refused(&["--journal", "j", "--to", "j/new/er"], "journal.to");
    refused(&["--journal", "j", "--to", "add.json"], "journal.to");
    assert!(!folder.path("new").exists() && !folder.path("j/new").exists());
    let path = segment(&folder);
    let mut newer = fs::read(&path).unwrap();
    newer[4] = 9;
    let salt = crc32(&newer[..24]);
    newer[24..28].copy_from_slice(&salt.to_le_bytes());
    fs::write(path, newer).unwrap();
    refused(&["--journal", "j", "--to", "new"], "format.newer");
    assert!(!folder.path("new").exists());
}

/// CRC-32 (ISO-HDLC), bit by bit.
fn crc32(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(u32::MAX, |crc, byte| {
        (0..8).fold(crc ^ u32::from(*byte), |crc, _| (crc >> 1) ^ (0xEDB8_8320 & (crc & 1).wrapping_neg()))
    })
}

#[test]
fn a_journal_in_use_is_not_read() {
    let (address, arrived) = sink();
    let folder = Folder::with("send.json", send_workflow(&address));
    let mut child = folder.command(&["run", "send.json", "--journal", "j"]);
    let mut child = child.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    arrived.recv_timeout(Duration::from_secs(20)).unwrap();
    let output = folder.kailash(&["runs", "salvage", "--journal", "j", "--to", "new"]);
    assert!(output.code == 2 && output.err.contains("log.locked"), "{output:?}");
    child.kill().unwrap();
    child.wait().unwrap();
}

/// Starts a server that reports each request and withholds the response until the client disconnects.
fn sink() -> (String, Receiver<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let (sender, arrived) = channel();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let sender = sender.clone();
            std::thread::spawn(move || {
                let mut reader = BufReader::new(stream.try_clone().unwrap());
                let mut line = String::new();
                while reader.read_line(&mut line).is_ok_and(|length| length > 2) {
                    line.clear();
                }
                // The receiver is dropped when the test ends.
                if sender.send(()).is_ok() {
                    reader.read_to_end(&mut Vec::new()).ok();
                }
                stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}").ok();
            });
        }
    });
    (address, arrived)
}

/// Returns a workflow that sends a request to the sink after its first node.
fn send_workflow(sink: &str) -> String {
    let config = json!({"url": sink, "method": "POST"});
    json!({
        "format": "1.0", "name": "send",
        "nodes": {
            "sum": {"type": "Expression", "config": {"expression": "1 + 1"}},
            "send": {"type": "HTTPRequest", "config": config},
        },
        "connections": [{"from": "sum.result", "to": "send.json_data"}],
    })
    .to_string()
}

/// Kills a run during its request to the sink. Returns the folder and the receiver of the sink's requests.
fn killed_run() -> (Folder, Receiver<()>) {
    let (address, arrived) = sink();
    let folder = Folder::with("send.json", send_workflow(&address));
    let mut child = folder.command(&["run", "send.json", "--journal", "j"]);
    let mut child = child.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    arrived.recv_timeout(Duration::from_secs(20)).unwrap();
    child.kill().unwrap();
    child.wait().unwrap();
    folder.write("add.json", ADD);
    assert_eq!(folder.kailash(&["run", "add.json", "--journal", "j"]).code, 0);
    (folder, arrived)
}

fn resume(folder: &Folder, run: &Value) -> (i32, Vec<String>) {
    let run = run["run_id"].as_str().unwrap();
    let output = folder.kailash(&["resume", run, "--journal", "new", "--json"]);
    (output.code, output.codes())
}

#[test]
fn run_that_lost_the_record_of_an_effect_is_not_resumed() {
    // The records are Begun, Done of `sum`, Started of `send`, then the other run. No lost record causes a second
    // request.
    for lost in 0..3 {
        let (folder, arrived) = killed_run();
        let open = list_runs(&folder, "j").remove(0);
        assert_eq!(open["status"], "open");
        corrupt_record(&folder, lost);
        let (code, report) = salvage(&folder);
        assert_eq!((code, &report["damages"][0]["record"]), (1, &json!(lost)), "{report:#}");
        assert_eq!(report["runs"][1]["fate"], "whole", "{report:#}");
        if lost == 0 {
            assert_eq!(report["runs"][0]["fate"], "lost");
            assert_eq!(list_runs(&folder, "new").len(), 1);
            continue;
        }
        assert_eq!((&report["runs"][0]["fate"], &report["runs"][0]["kept"]), (&json!("cut"), &json!(lost)));
        let salvaged_run = list_runs(&folder, "new").remove(0);
        assert_eq!(
            (&salvaged_run["status"], &salvaged_run["error"]["code"]),
            (&json!("failed"), &json!("journal.salvaged"))
        );
        assert_eq!(resume(&folder, &salvaged_run), (2, vec!["run.ended".to_owned()]));
        assert!(arrived.try_recv().is_err(), "nothing was sent again");
    }
}

#[test]
fn open_run_that_lost_no_record_can_be_resumed() {
    let (folder, _arrived) = killed_run();
    assert_eq!(folder.kailash(&["run", "add.json", "--journal", "j"]).code, 0);
    // A record from the middle of the second run, so the loss can be attributed to that run.
    corrupt_record(&folder, 4);
    let (code, report) = salvage(&folder);
    assert_eq!(code, 1);
    assert_eq!(report["fates"], json!({"whole": 2, "cut": 1, "lost": 0}), "{report:#}");
    let open = list_runs(&folder, "new").remove(0);
    assert_eq!(open["status"], "open");
    assert_eq!(
        resume(&folder, &open),
        (1, vec!["node.in_doubt".to_owned()]),
        "the journal records that the node started"
    );
}

#[test]
fn blobs_are_copied_and_a_damaged_blob_fails_its_run() {
    let folder = Folder::with("add.json", ADD);
    let large = ADD
        .replace("a + b", "text")
        .replace(r#"{"a": 1, "b": 2}"#, &json!({"text": "x".repeat(400_000)}).to_string());
    folder.write("large.json", large);
    for name in ["large.json", "add.json"] {
        let output = folder.kailash(&["run", name, "--journal", "j"]);
        assert_eq!(output.code, 0, "{output:?}");
    }
    let (code, _) = salvage(&folder);
    assert_eq!(code, 0);
    let blobs = |journal: &str| -> Vec<_> {
        files(&folder.path(&format!("{journal}/blobs/content"))).into_values().collect()
    };
    assert!(!blobs("j").is_empty());
    assert_eq!(blobs("new"), blobs("j"));
    for missing in [false, true] {
        fs::remove_dir_all(folder.path("new")).unwrap();
        for path in files(&folder.path("j/blobs")).into_keys() {
            if missing {
                fs::remove_file(path).unwrap();
            } else {
                fs::write(path, "no longer what it was").unwrap();
            }
        }
        let (code, report) = salvage(&folder);
        assert_eq!((code, &report["runs"][0]["fate"]), (1, &json!("cut")), "{report:#}");
        assert!(report["runs"][0]["problems"][0].as_str().unwrap().contains("blob"), "{report:#}");
        assert_eq!(list_runs(&folder, "new")[0]["error"]["code"], "journal.salvaged");
        assert_eq!(list_runs(&folder, "new")[1]["status"], "completed");
    }
}

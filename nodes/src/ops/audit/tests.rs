//! Tests of the audit log on disk: appending, repair, deduplication and verification.

use std::{fs, io::Write, path::Path, sync::Arc};

use kailash_core::{
    ErrorKind, Map, Result, Services, Text, Value,
    node::{BuildContext, Effect, NodeType, Outcome, Whole},
    testing::NodeTest,
    value,
};
use kailash_nodes_kit::{files::WorkDir, testing};

use super::{AuditLog, AuditLogs, service::MAX_OPEN_LOGS};

/// Runs the node in the run `number`, so that each number is a separate unit.
async fn run(dir: &Path, logs: &AuditLogs, number: u128, config: Value, inputs: Value) -> Result<Map> {
    let services = Services::builder().with(WorkDir(dir.into())).unwrap().with(logs.clone()).unwrap().build();
    let node: AuditLog = kailash_core::from_value(&config).unwrap();
    let names: Vec<Text> = AuditLog::spec().ports.inputs.iter().map(|input| input.name.clone()).collect();
    let body =
        node.build(&BuildContext { services: &services, node: &"node".into(), inputs: &names }).unwrap();
    let inputs = AuditLog::spec()
        .ports
        .inputs
        .iter()
        .map(|input| inputs.get(&input.name).cloned().or(input.default.clone()))
        .collect();
    let Some(Whole::Future(body)) = body.whole else { panic!("expected an async body") };
    let Outcome::Done(outputs) = body.run(inputs, testing::context(number)).await? else {
        panic!("the node must not suspend")
    };
    let names = AuditLog::spec().ports.outputs.iter().map(|output| output.name.clone()).collect::<Vec<_>>();
    Ok(names.into_iter().zip(outputs).filter_map(|(name, value)| Some((name, value?))).collect())
}

async fn append(dir: &Path, logs: &AuditLogs, number: u128) -> Result<Map> {
    run(dir, logs, number, value!({}), value!({"action": (format!("act {number}")), "actor": "me"})).await
}

async fn verify(dir: &Path, logs: &AuditLogs, inputs: Value) -> Map {
    let mut inputs = inputs.into_map().unwrap();
    inputs.insert("operation", "verify");
    run(dir, logs, 0, value!({}), inputs.into()).await.unwrap()
}

fn log(dir: &Path) -> Vec<Value> {
    let text = fs::read_to_string(dir.join("audit.jsonl")).unwrap();
    text.lines().map(|line| Value::from_json(line).unwrap()).collect()
}

#[tokio::test]
async fn record_has_its_fields_and_redacts_secrets() {
    let dir = tempfile::tempdir().unwrap();
    let logs = AuditLogs::default();
    let inputs = value!({
        "action": "login", "actor": "ann", "resource": "door", "outcome": "denied",
        "details": {"password": "hunter2", "from": "here"},
    });
    let outputs = run(dir.path(), &logs, 7, value!({"redact": ["Password"]}), inputs).await.unwrap();
    assert_eq!((outputs.get("seq"), outputs.get("repeated")), (Some(&value!(1)), Some(&value!(false))));
    let record = &log(dir.path())[0];
    for (name, expected) in
        [("action", "login"), ("actor", "ann"), ("resource", "door"), ("outcome", "denied"), ("unit", "node")]
    {
        assert_eq!(record.get(name), Some(&value!(expected)), "{name}");
    }
    assert_eq!(record.get("details"), Some(&value!({"password": "[redacted]", "from": "here"})));
    assert!(record.get("at").and_then(Value::as_str).unwrap().ends_with('Z'));
    assert_eq!(record.get("key").and_then(Value::as_str).map(str::len), Some(32));
    let verified = verify(dir.path(), &logs, value!({"expected_hash": (outputs.get("hash").cloned())})).await;
    assert_eq!((verified.get("valid"), verified.get("seq")), (Some(&value!(true)), Some(&value!(1))));
}

#[tokio::test]
async fn repeated_unit_is_deduplicated_across_processes() {
    let dir = tempfile::tempdir().unwrap();
    let first = append(dir.path(), &AuditLogs::default(), 1).await.unwrap();
    let logs = AuditLogs::default();
    let second = append(dir.path(), &logs, 1).await.unwrap();
    assert_eq!(second.get("repeated"), Some(&value!(true)));
    assert_eq!((second.get("seq"), second.get("hash")), (first.get("seq"), first.get("hash")));
    append(dir.path(), &logs, 2).await.unwrap();
    assert_eq!(append(dir.path(), &logs, 1).await.unwrap().get("repeated"), Some(&value!(true)));
    assert_eq!(log(dir.path()).len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_appends_form_one_chain() {
    let dir = Arc::new(tempfile::tempdir().unwrap());
    let logs = AuditLogs::default();
    let writers = (0..40).map(|number| {
        let dir = Arc::clone(&dir);
        let logs = logs.clone();
        tokio::spawn(async move { append(dir.path(), &logs, number).await.unwrap() })
    });
    for writer in writers.collect::<Vec<_>>() {
        writer.await.unwrap();
    }
    let verified = verify(dir.path(), &logs, value!({})).await;
    assert_eq!((verified.get("valid"), verified.get("seq")), (Some(&value!(true)), Some(&value!(40))));
}

#[tokio::test]
async fn incomplete_last_line_is_truncated() {
    let dir = tempfile::tempdir().unwrap();
    append(dir.path(), &AuditLogs::default(), 1).await.unwrap();
    let path = dir.path().join("audit.jsonl");
    fs::OpenOptions::new().append(true).open(&path).unwrap().write_all(b"{\"seq\":2,\"prev").unwrap();
    let logs = AuditLogs::default();
    let torn = verify(dir.path(), &logs, value!({})).await;
    assert_eq!(torn.get("valid"), Some(&value!(false)));
    assert_eq!(append(dir.path(), &logs, 2).await.unwrap().get("seq"), Some(&value!(2)));
    assert_eq!(verify(dir.path(), &logs, value!({})).await.get("valid"), Some(&value!(true)));
    assert_eq!(log(dir.path()).len(), 2);
}

#[tokio::test]
async fn changed_line_is_detected_and_blocks_appends() {
    let dir = tempfile::tempdir().unwrap();
    let logs = AuditLogs::default();
    for number in 1..=3 {
        append(dir.path(), &logs, number).await.unwrap();
    }
    let path = dir.path().join("audit.jsonl");
    let text = fs::read_to_string(&path).unwrap();
    fs::write(&path, text.replace("act 2", "act X")).unwrap();
    let result = verify(dir.path(), &logs, value!({})).await;
    assert_eq!(result.get("valid"), Some(&value!(false)));
    assert!(result.get("problem").and_then(Value::as_str).unwrap().contains("line 2"), "{result:?}");
    drop(logs);
    let error = append(dir.path(), &AuditLogs::default(), 4).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, "audit.broken"));
    assert_eq!(fs::read_to_string(&path).unwrap().lines().count(), 3);
}

#[tokio::test]
async fn change_of_the_only_record_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    let logs = AuditLogs::default();
    append(dir.path(), &logs, 1).await.unwrap();
    let path = dir.path().join("audit.jsonl");
    let text = fs::read_to_string(&path).unwrap();
    fs::write(&path, text.replace("act 1", "act X")).unwrap();
    let result = verify(dir.path(), &AuditLogs::default(), value!({})).await;
    assert_eq!(result.get("valid"), Some(&value!(false)), "{result:?}");
}

#[tokio::test]
async fn truncation_is_detected_with_the_expected_hash() {
    let dir = tempfile::tempdir().unwrap();
    let logs = AuditLogs::default();
    append(dir.path(), &logs, 1).await.unwrap();
    let last = append(dir.path(), &logs, 2).await.unwrap().get("hash").cloned();
    let path = dir.path().join("audit.jsonl");
    let text = fs::read_to_string(&path).unwrap();
    fs::write(&path, format!("{}\n", text.lines().next().unwrap())).unwrap();
    let result = verify(dir.path(), &logs, value!({})).await;
    assert_eq!(result.get("valid"), Some(&value!(false)), "the open writer detects the truncation");
    let other = AuditLogs::default();
    assert_eq!(verify(dir.path(), &other, value!({})).await.get("valid"), Some(&value!(true)));
    let result = verify(dir.path(), &other, value!({"expected_hash": last})).await;
    assert_eq!(result.get("valid"), Some(&value!(false)));
}

#[tokio::test]
async fn lines_after_the_expected_hash_are_valid() {
    let dir = tempfile::tempdir().unwrap();
    let logs = AuditLogs::default();
    let first = append(dir.path(), &logs, 1).await.unwrap().get("hash").cloned();
    for number in 2..=3 {
        append(dir.path(), &logs, number).await.unwrap();
    }
    let result = verify(dir.path(), &logs, value!({"expected_hash": (first.clone())})).await;
    assert_eq!((result.get("valid"), result.get("seq")), (Some(&value!(true)), Some(&value!(3))));
    drop(logs);
    let other = AuditLogs::default();
    let result = verify(dir.path(), &other, value!({"expected_hash": first})).await;
    assert_eq!(result.get("valid"), Some(&value!(true)));
    let result = verify(dir.path(), &other, value!({"expected_hash": "ab"})).await;
    assert_eq!(result.get("valid"), Some(&value!(false)));
    assert_eq!(result.get("problem"), Some(&value!("none of 3 lines has the expected hash")));
}

#[tokio::test]
async fn least_recently_used_file_is_closed() {
    let dir = tempfile::tempdir().unwrap();
    let logs = AuditLogs::default();
    let write = async |logs: &AuditLogs, file: usize, number: u128| {
        let inputs = value!({"action": "a", "file_path": (format!("{file}.jsonl"))});
        run(dir.path(), logs, number, value!({}), inputs).await
    };
    for file in 0..MAX_OPEN_LOGS + 1 {
        write(&logs, file, 1).await.unwrap();
    }
    let other = AuditLogs::default();
    assert_eq!(write(&other, 1, 2).await.unwrap_err().code(), "audit.locked");
    assert_eq!(write(&other, 0, 2).await.unwrap().get("seq"), Some(&value!(2)));
    drop(other);
    assert_eq!(write(&logs, 0, 3).await.unwrap().get("seq"), Some(&value!(3)), "it is opened again");
}

#[tokio::test]
async fn invalid_requests_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let logs = AuditLogs::default();
    for (inputs, code) in [
        (value!({}), "audit.action"),
        (value!({"operation": "forget", "action": "a"}), "audit.operation"),
        (value!({"action": "a", "file_path": "no/such/folder/a"}), "io.not_found"),
        (value!({"action": "a", "file_path": ""}), "file.path"),
        (value!({"action": "a", "details": ("x".repeat(2 << 20))}), "audit.too_large"),
        (value!({"operation": "verify", "file_path": "none"}), "io.not_found"),
    ] {
        assert_eq!(run(dir.path(), &logs, 1, value!({}), inputs).await.unwrap_err().code(), code);
    }
    append(dir.path(), &logs, 1).await.unwrap();
    let error = append(dir.path(), &AuditLogs::default(), 2).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Conflict, "audit.locked"));
    let error =
        NodeTest::new::<AuditLog>(value!({"operation": "forget"}), &Services::default()).err().unwrap();
    assert!(error.message().contains("[audit.operation]"));
    assert_eq!((AuditLog::spec().effect, AuditLog::spec().honours_key), (Effect::Effectful, true));
}

#[tokio::test]
async fn moved_log_is_recreated() {
    let dir = tempfile::tempdir().unwrap();
    let logs = AuditLogs::default();
    append(dir.path(), &logs, 1).await.unwrap();
    fs::rename(dir.path().join("audit.jsonl"), dir.path().join("old.jsonl")).unwrap();
    assert_eq!(append(dir.path(), &logs, 2).await.unwrap().get("seq"), Some(&value!(1)));
    assert_eq!(log(dir.path()).len(), 1);
    let old = verify(dir.path(), &logs, value!({"file_path": "old.jsonl"})).await;
    assert_eq!((old.get("valid"), old.get("seq")), (Some(&value!(true)), Some(&value!(1))));
}

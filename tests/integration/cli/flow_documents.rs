//! Documents with flow options in `kailash run` and `kailash validate`.

use serde_json::json;

use crate::cli::support::Folder;

const OPTIONS: &str = r#"
format: "1.0"
nodes:
  read: { type: JSONLinesReader, config: { file_path: in.jsonl } }
  large:
    type: Filter
    config: { field: n, operator: ">", value: 1 }
    flow: { replicas: 2, distinct: n, on_error: output }
  log: { type: JSONLinesLog, config: { folder: out } }
  errors: { type: JSONLinesLog, config: { folder: errors } }
connections:
  - { from: read.data, to: large.data, stream: true }
  - { from: large.filtered_data, to: log.data, stream: true }
  - { from: large.error, to: errors.data, stream: true }
"#;

#[test]
fn a_run_ignores_flow_options_on_nodes_with_streams() {
    let folder = Folder::with("f.yaml", OPTIONS);
    folder.write("in.jsonl", "{\"n\": 1}\n{\"n\": 2}\n{\"n\": 2}\n");
    let output = folder.kailash(&["run", "f.yaml"]);
    assert_eq!(output.code, 0, "{output:?}");
    assert_eq!(folder.logged("out"), [json!({"n": 2}), json!({"n": 2})]);
}

#[test]
fn validate_accepts_what_only_a_flow_can_run() {
    let durable = OPTIONS.replace("stream: true", "stream: durable");
    let retried = OPTIONS.replace("    flow:", "    retry: { max_attempts: 2 }\n    flow:");
    for document in [durable, retried] {
        let folder = Folder::with("f.yaml", document);
        assert_eq!(folder.kailash(&["run", "f.yaml"]).code, 2);
        let output = folder.kailash(&["validate", "f.yaml"]);
        assert!(output.code == 0 && output.out.contains("for `kailash flow run`"), "{output:?}");
        assert!(!folder.path("kailash-flows").exists());
    }
}

#[test]
fn replicas_of_a_node_with_a_key_need_a_partition() {
    for node in ["Changes, config: { key: tick }", "Python, config: { key: tick, path: count.py }"] {
        for (partition, codes) in [("", &["flow.replicas"][..]), (", partition_by: tick", &[])] {
            let clock = "clock: { type: Timer, config: { every: 1 } }";
            let keyed = format!("keyed: {{ type: {node}, from: clock, flow: {{ replicas: 2{partition} }} }}");
            let folder = Folder::with("flow.yaml", format!("format: '2.0'\nnodes: {{ {clock}, {keyed} }}"));
            assert_eq!(
                folder.kailash(&["validate", "--json", "--flow", "flow.yaml"]).codes(),
                codes,
                "{keyed}"
            );
        }
    }
}

#[test]
fn validate_reports_what_flow_run_rejects() {
    let invalid = OPTIONS.replace("in.jsonl } }", "in.jsonl }, flow: { replicas: 2 } }");
    let folder = Folder::with("reliable.yaml", &invalid);
    folder.write("durable.yaml", invalid.replace("stream: true", "stream: durable"));
    assert_eq!(folder.kailash(&["validate", "reliable.yaml"]).code, 0, "a run accepts it");
    for arguments in [&["reliable.yaml", "--flow"][..], &["durable.yaml"]] {
        let output = folder.kailash(&[&["validate", "--json"], arguments].concat());
        assert_eq!((output.code, output.codes()), (2, vec!["flow.replicas".to_owned()]));
    }
}

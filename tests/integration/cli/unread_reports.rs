//! A failure or a truncation that a node reports in an output fails a run, unless the workflow reads that output.

use serde_json::{Value, json};

use super::{
    flow_failures::{failing_server, server_that_answers},
    support::{CommandOutput, Folder},
};

/// Runs a document with the one node `n`. It declares an output for `read`, if that is given.
fn run(node: &Value, read: Option<&str>) -> CommandOutput {
    let mut document = json!({"format": "2.0", "nodes": {"n": node}});
    if let Some(output) = read {
        document["outputs"] = json!({"report": format!("n.{output}")});
    }

    let folder = Folder::with("run.json", document.to_string());
    folder.write("audit.jsonl", "this is no record\n");
    folder.kailash(&["run", "run.json", "--json"])
}

#[test]
fn report_fails_the_run_unless_the_workflow_reads_it() {
    let url = failing_server();
    let lookup = json!({"data": [{"id": 1}, {"id": 2}], "table": [{"id": 1}], "key": "id"});
    for (type_name, config, code, report, other) in [
        ("HTTPRequest", json!({"url": url}), "http.status", "status_code", "response.content"),
        ("RateLimitedAPI", json!({"url": url}), "http.status", "response", "response.content"),
        ("RESTClient", json!({"base_url": url, "resource": "r"}), "http.status", "success", "data"),
        ("Lookup", lookup, "table.key", "missing", "found"),
        ("AuditLog", json!({"operation": "verify"}), "audit.broken", "valid", "success"),
    ] {
        let node = json!({"type": type_name, "config": config});

        assert_eq!(run(&node, None).codes(), [code], "{type_name}");
        assert_eq!(run(&node, Some(other)).codes(), [code], "{type_name}");
        assert_eq!(run(&node, Some(report)).code, 0, "{type_name}");
    }
}

#[test]
fn only_a_limit_that_the_user_wrote_or_whose_report_is_read_cuts_off_items() {
    let items = vec![0; 100_001];
    let page = json!({"data": {"all": {"nodes": items, "pageInfo": {"hasNextPage": false}}}});
    let url = server_that_answers("200 OK", &page.to_string());
    let rest = json!({"base_url": url, "resource": "r", "pagination": {"type": "link", "items_path": "data.all.nodes"}});
    let query = "query($first: Int, $after: String) { all(first: $first, after: $after) { nodes } }";
    let graphql = json!({"endpoint": url, "query": query, "pagination": {"connection_path": "all"}});

    for (type_name, config, report) in
        [("RESTClient", rest, "metadata.truncated"), ("GraphQL", graphql, "page_info.truncated")]
    {
        let mut node = json!({"type": type_name, "config": config});
        assert_eq!(run(&node, None).codes(), ["http.truncated"], "{type_name}");
        assert_eq!(run(&node, Some(report)).json()["outputs"]["report"], true, "{type_name}");

        node["config"]["pagination"]["max_pages"] = json!(1);
        assert_eq!(run(&node, None).codes(), ["http.truncated"], "{type_name}");

        node["config"]["pagination"]["max_items"] = json!(2);
        assert_eq!(run(&node, None).json()["results"]["n"]["data"], json!([0, 0]), "{type_name}");
    }
}

#[test]
fn every_type_with_an_output_for_failures_declares_it_or_fails_by_itself() {
    // `raise_for_errors` is on by default.
    let fails_by_default = ["GraphQL"];
    for registered in kailash::catalog().types() {
        let spec = registered.spec();
        // The types for documents of the Python SDK keep its results.
        if spec.name.starts_with("SDK") || fails_by_default.contains(&spec.name) {
            continue;
        }

        for output in spec.ports.outputs.iter() {
            let is_report = ["success", "status_code", "valid"].contains(&output.name.as_str());
            if is_report && !output.doc.starts_with("Always true") {
                assert!(spec.reports.contains(&output.name.as_str()), "{}.{}", spec.name, output.name);
            }
        }
    }
}

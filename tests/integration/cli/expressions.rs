//! Unknown names in expressions. The guide's commands test `kailash eval`.

use serde_json::json;

use crate::cli::support::Folder;

#[test]
fn unknown_name_fails_validation_but_only_warns_in_a_run() {
    let source = "1|uper if false else 0";
    let template = format!("{{{{ {source} }}}}");
    for (node_type, key, config) in [
        ("Expression", "expression", json!({"expression": source})),
        ("Template", "template", json!({"template": template})),
        ("Map", "expression", json!({"data": [1], "expression": source})),
        ("Filter", "condition", json!({"data": [1], "condition": source})),
        ("Switch", "expression", json!({"input_data": 1, "expression": source})),
        ("Reject", "message", json!({"when": "false", "message": template})),
    ] {
        let document = json!({"format": "1.0", "nodes": {"n": {"type": node_type, "config": config}}});
        let folder = Folder::with("w.json", document.to_string());
        let validated = folder.kailash(&["validate", "w.json", "--json"]);
        assert_eq!(validated.code, 2, "{node_type}");
        let issue = &validated.json()["issues"][0];
        assert_eq!(issue["place"], format!("nodes.n.config.{key}"));
        assert_eq!(issue["hint"], "did you mean `upper`?");
        let run = folder.kailash(&["run", "w.json"]);
        assert!(run.code == 0 && run.err.contains("warning[expression.unknown]"), "{node_type}: {}", run.err);
    }
}

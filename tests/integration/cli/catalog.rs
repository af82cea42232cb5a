//! `kailash nodes` and `kailash schema`.

use serde_json::{Value, json};

use crate::cli::support::Folder;

#[test]
fn table_lists_every_type_under_its_category() {
    let folder = Folder::new();
    let output = folder.kailash(&["nodes"]);
    assert_eq!(output.code, 0);
    let all = folder.kailash(&["nodes", "--json"]).json();
    for node in all.as_array().unwrap() {
        assert!(output.out.contains(node["name"].as_str().unwrap()), "{node}");
    }
    let logic = folder.kailash(&["nodes", "--category", "logic"]).out;
    assert!(logic.contains("Switch") && !logic.contains("CSVReader"), "{logic}");
    assert_eq!(folder.kailash(&["nodes", "--category", "lgoic"]).code, 2);
}

#[test]
fn json_describes_each_type_completely() {
    let all = Folder::new().kailash(&["nodes", "--json"]).json();
    let keys = [
        "name",
        "category",
        "summary",
        "effect",
        "aliases",
        "version",
        "requires",
        "inputs",
        "outputs",
        "open_inputs",
        "schema",
    ];
    for node in all.as_array().unwrap() {
        for key in keys {
            assert!(node.get(key).is_some(), "{key} of {}", node["name"]);
        }
        assert_eq!(node["schema"]["title"], node["name"]);
    }
    let reader = all.as_array().unwrap().iter().find(|node| node["name"] == "CSVReader").unwrap();
    assert_eq!((&reader["category"], &reader["inputs"][0]["name"]), (&json!("data"), &json!("file_path")));
}

#[test]
fn single_type_is_shown_with_its_parameters_and_outputs() {
    let folder = Folder::new();
    let output = folder.kailash(&["nodes", "CSVReaderNode"]);
    assert_eq!(output.code, 0);
    for part in [
        "CSVReader",
        "(data)",
        "file_path  text, input, required",
        "delimiter  text, input, optional",
        "infer_types  bool, static, default false",
        "data  list, streams",
        "effect",
    ] {
        assert!(output.out.contains(part), "{part}: {}", output.out);
    }
    assert_eq!(folder.kailash(&["nodes", "CSVReader", "--json"]).json()["name"], "CSVReader");
}

#[test]
fn unknown_type_suggests_the_closest_name() {
    let output = Folder::new().kailash(&["nodes", "CSVRaeder"]);
    assert_eq!((output.code, output.out.as_str()), (2, ""));
    assert!(output.err.contains("did you mean `CSVReader`?"), "{}", output.err);
}

#[test]
fn catalog_renders_as_markdown() {
    let output = Folder::new().kailash(&["nodes", "--markdown"]);
    assert_eq!(output.code, 0);
    assert!(output.out.starts_with("# Node types\n") && output.out.contains("### CSVReader\n"));
    assert!(output.out.contains("| `file_path` | text | input; required |"), "{}", output.out);
}

#[test]
fn schemas_are_json_schemas() {
    let folder = Folder::new();
    let schema = |arguments: &[&str]| -> Value { folder.kailash(arguments).json() };
    assert!(schema(&["schema"])["properties"]["nodes"].is_object());
    assert!(schema(&["schema", "--node", "Filter"])["properties"]["operator"].is_object());
    assert_eq!(folder.kailash(&["schema", "--node", "Fitler"]).code, 2);
}

#[test]
fn help_has_examples_and_version_is_printed() {
    let folder = Folder::new();
    for command in ["run", "validate", "nodes", "schema", "graph", "convert", "new", "completions"] {
        let output = folder.kailash(&[command, "--help"]);
        assert_eq!(output.code, 0);
        assert!(output.out.contains("Examples:"), "{command}");
    }
    let version = folder.kailash(&["--version"]);
    assert_eq!(version.out, format!("kailash {}\n", env!("CARGO_PKG_VERSION")));
}

#[test]
fn completions_exist_for_each_shell() {
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let output = Folder::new().kailash(&["completions", shell]);
        assert_eq!(output.code, 0);
        assert!(output.out.contains("kailash") && output.out.contains("max-concurrency"), "{shell}");
    }
    assert_eq!(Folder::new().kailash(&["completions", "cmd"]).code, 2);
}

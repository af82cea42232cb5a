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
    assert!(output.out.contains("| `file_path` | text | input; required (file) |"), "{}", output.out);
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

/// Collects the path and the schema of each key in `schema`, at any depth.
fn collect_keys<'s>(path: &str, schema: &'s Value, keys: &mut Vec<(String, &'s Value)>) {
    for (name, property) in schema["properties"].as_object().into_iter().flatten() {
        let nested = format!("{path}.{name}");
        collect_keys(&nested, property, keys);
        keys.push((nested, property));
    }

    let forms = ["anyOf", "oneOf"].iter().filter_map(|key| schema[key].as_array()).flatten();
    for inner in forms.chain(schema.get("items")).chain(schema.get("additionalProperties")) {
        collect_keys(path, inner, keys);
    }
}

#[test]
fn every_duration_takes_text() {
    const NAMES: [&str; 12] = [
        "_s", "_ms", "_seconds", "_minutes", "_hours", "_days", "timeout", "interval", "delay", "ttl",
        "every", "_time",
    ];
    const PHRASES: [&str; 4] = ["in seconds", "in milliseconds", "seconds between", "how long"];
    let all = Folder::new().kailash(&["nodes", "--json"]).json();
    let mut keys = Vec::new();
    for node in all.as_array().unwrap() {
        collect_keys(node["name"].as_str().unwrap(), &node["schema"], &mut keys);
    }

    keys.retain(|(path, schema)| {
        let description = schema["description"].as_str().unwrap_or_default().to_lowercase();
        NAMES.iter().any(|name| path.ends_with(name))
            || PHRASES.iter().any(|phrase| description.contains(phrase))
    });
    assert!(keys.len() > 100, "only {} durations were found", keys.len());

    let is_only_numeric =
        |types: String| (types.contains("number") || types.contains("integer")) && !types.contains("string");
    keys.retain(|(_, schema)| is_only_numeric(schema["type"].to_string()));
    assert_eq!(keys.iter().map(|(path, _)| path.as_str()).collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn duration_as_text_counts_as_its_number() {
    let timer = "{format: '2.0', nodes: {clock: {type: Timer, config: {every: 1ms, count: 3}},
        log: {type: JSONLinesLog, from: clock, config: {folder: ticks}}}}";
    let folder = Folder::with("timer.yaml", timer);

    let output = folder.kailash(&["flow", "run", "timer.yaml"]);

    assert_eq!(folder.logged("ticks").len(), 3, "{output:?}");
}

//! `kailash schema` for editors, and the examples of the node types.

mod clients;
mod examples;
mod servers;
mod validation;

use serde_json::json;

use crate::{cli::support::Folder, repository};

/// The names of the node types of this build.
fn type_names() -> Vec<String> {
    let types = Folder::new().kailash(&["nodes", "--json"]).json();
    types.as_array().unwrap().iter().map(|node| node["name"].as_str().unwrap().to_owned()).collect()
}

/// The rows of a table with tab-separated columns, without its header.
fn rows(table: &str) -> impl Iterator<Item = Vec<&str>> {
    table.lines().skip(1).map(|line| line.split('\t').collect())
}

#[test]
fn example_appears_in_every_description_of_its_type() {
    let folder = Folder::new();
    let example = folder.kailash(&["nodes", "SortNode", "--example"]).out;
    assert_eq!(example, repository::read("nodes/src/examples/Sort.yaml"));
    let indented: String = example.lines().map(|line| format!("  {line}\n")).collect();
    assert!(folder.kailash(&["nodes", "Sort"]).out.ends_with(&format!("\nexample\n{indented}")));
    assert_eq!(folder.kailash(&["nodes", "Sort", "--json"]).json()["example"], example);
    assert!(folder.kailash(&["nodes", "--markdown"]).out.contains(&format!("\n```yaml\n{example}```\n")));
}

#[test]
fn example_option_needs_one_known_type() {
    for arguments in [&["--example"][..], &["Srot", "--example"], &["Sort", "--example", "--json"]] {
        let output = Folder::new().kailash(&[&["nodes"], arguments].concat());
        assert_eq!(output.code, 2, "{output:?}");
    }
}

#[test]
fn schema_suggests_each_type_once_with_a_summary_and_an_example() {
    let schema = Folder::new().kailash(&["schema"]).json();
    let names = type_names();
    let suggested = &schema["$defs"]["NodeType"]["anyOf"][0];
    assert_eq!(suggested["enum"], json!(names));
    for (index, name) in names.iter().enumerate() {
        let config = &schema["$defs"][format!("config.{name}")];
        assert_eq!(suggested["enumDescriptions"][index], config["description"]);
        assert!(
            config["examples"][0].is_object() && config["defaultSnippets"][0]["body"].is_object(),
            "{name}"
        );
    }
    assert_eq!(schema["$defs"]["config.Sort"]["examples"][0]["field"], "price");
}

#[test]
fn snippet_escapes_what_an_editor_would_expand() {
    let config = &Folder::new().kailash(&["schema"]).json()["$defs"]["config.GraphQL"];
    assert!(config["examples"][0]["query"].as_str().unwrap().starts_with("query ($id"));
    assert!(config["defaultSnippets"][0]["body"]["query"].as_str().unwrap().starts_with(r#"^"query (\$id"#));
}

#[test]
fn outputs_option_prints_the_output_schema_of_a_workflow() {
    let folder = Folder::with(
        "sort.yaml",
        format!("{}outputs:\n  orders: sort.sorted_data\n", repository::read("nodes/src/examples/Sort.yaml"))
            .replace("\"1.0\"", "\"1.1\""),
    );
    let schema = folder.kailash(&["schema", "--outputs", "sort.yaml"]).json();
    assert_eq!(schema["properties"].as_object().unwrap().keys().collect::<Vec<_>>(), ["orders"]);
    assert_eq!(folder.kailash(&["schema", "--outputs", "absent.yaml"]).code, 2);
    assert_eq!(folder.kailash(&["schema", "--outputs", "sort.yaml", "--inputs", "sort.yaml"]).code, 2);
}

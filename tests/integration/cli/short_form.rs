//! Documents of format 2.0 on the command line: vars, paths and `kailash convert --to short`.

use crate::cli::support::Folder;

const LIMIT: &str = r#"
format: "2.0"
vars: { limit: 80, site: north }
nodes:
  say: { type: Expression, config: { expression: "[vars.site, vars.limit]" } }
"#;

const COUNT: &str = r#"
format: "1.0"
nodes:
  read: { type: CSVReader, config: { file_path: rows.csv } }
  count: { type: Expression, config: { expression: "rows | length" } }
connections:
  - { from: read.data, to: count.rows }
"#;

/// A folder with one row in `rows.csv`, and two rows in `demo/rows.csv` beside `demo/count.yaml`.
fn folder_with_demo(document: &str) -> Folder {
    let folder = Folder::with("rows.csv", "n\n1\n");
    std::fs::create_dir(folder.path("demo")).unwrap();
    folder.write("demo/rows.csv", "n\n1\n2\n");
    folder.write("demo/count.yaml", document);
    folder
}

fn count(folder: &Folder, arguments: &[&str]) -> serde_json::Value {
    let output = folder.kailash(&[&["run", "--json"], arguments].concat());
    assert_eq!(output.code, 0, "{output:?}");
    output.json()["results"]["count"]["result"].clone()
}

#[test]
fn var_overrides_the_file_and_text_stays_text() {
    let folder = Folder::with("limit.yaml", LIMIT);
    folder.write("site.yaml", "site: south\nlimit: 90\n");
    let output = folder.kailash(&["run", "limit.yaml", "--json", "--vars", "site.yaml", "--var", "site=7"]);
    assert_eq!(output.json()["results"]["say"]["result"], serde_json::json!(["7", 90]), "{output:?}");
}

#[test]
fn errors_about_vars_show_no_value() {
    let folder = Folder::with("limit.yaml", LIMIT);
    folder.write("broken.yaml", "site: [hunter2\n");
    for (option, value, code) in [
        ("--var", "hunter2", "var.form"),
        ("--var", "sight=hunter2", "var.unknown"),
        ("--vars", "broken.yaml", "var.form"),
    ] {
        let output = folder.kailash(&["validate", "limit.yaml", option, value]);
        assert_eq!(output.code, 2, "{output:?}");
        assert!(output.err.contains(code) && !output.err.contains("hunter2"), "{output:?}");
    }
}

#[test]
fn host_takes_vars_from_its_config_and_masks_secrets() {
    let folder = folder_with_demo(&LIMIT.replace("80", "{ type: number }"));
    let check = ["serve", "--check", "--set", "workflows.folder=demo"];
    assert_eq!(folder.kailash(&check).code, 2);
    let output =
        folder.kailash(&[&check[..], &["--set", "vars.limit=5", "--set", "vars.password=hunter2"]].concat());
    assert!(output.out.contains("limit = 5") && !output.out.contains("hunter2"), "{output:?}");
}

#[test]
fn paths_start_at_the_document_unless_dir_is_given() {
    let folder = folder_with_demo(&COUNT.replace("1.0", "2.0"));
    assert_eq!(count(&folder, &["demo/count.yaml"]), 2);
    assert_eq!(count(&folder, &["demo/count.yaml", "--dir", "."]), 1);
}

#[test]
fn trusted_python_works_in_the_folder_of_the_document() {
    let code = "result = len(open('rows.csv').readlines())";
    let node = format!("{{ type: PythonCode, config: {{ sandbox_mode: trusted, code: \"{code}\" }} }}");
    let folder = folder_with_demo(&format!("format: \"2.0\"\nnodes:\n  count: {node}\n"));
    assert_eq!(count(&folder, &["demo/count.yaml"]), 3);
}

#[test]
fn converted_document_reads_the_same_file() {
    let folder = folder_with_demo(COUNT);
    assert_eq!(count(&folder, &["demo/count.yaml"]), 1);
    for (name, has_folder) in [("short.yaml", false), ("demo/short.yaml", true)] {
        let output = folder.kailash(&["convert", "demo/count.yaml", "--to", "short", "-o", name]);
        assert_eq!(output.err.contains("folder: .."), has_folder, "{output:?}");
        assert!(!folder.read(name).contains("connections"));
        assert_eq!(count(&folder, &[name]), 1);
    }
}

#[test]
fn failed_run_of_format_1_points_to_the_file_beside_the_document() {
    let folder = folder_with_demo(COUNT);
    std::fs::remove_file(folder.path("rows.csv")).unwrap();
    let output = folder.kailash(&["run", "demo/count.yaml"]);
    assert!(output.code == 1 && output.err.contains("--dir demo"), "{output:?}");
}

//! The recipes are short, valid, and the same in the manual. Those that need no server run.

use std::{fs, path::Path, process::Command};

use super::examples;

fn kailash(arguments: &[&str], document: &Path) {
    let output = Command::new(env!("CARGO_BIN_EXE_kailash"))
        .args(arguments)
        .arg(document)
        .output()
        .expect("it starts");
    assert!(output.status.success(), "{}: {}", document.display(), String::from_utf8_lossy(&output.stderr));
}

#[test]
fn each_recipe_is_short_and_valid_and_has_its_page() {
    for entry in fs::read_dir(examples().join("recipes")).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        let is_short = text.lines().count() <= 30 && text.lines().all(|line| line.len() <= 120);
        let nodes = text
            .split_once("\nnodes:")
            .unwrap()
            .1
            .split("\n  ")
            .filter(|line| line.starts_with(char::is_alphabetic));
        assert!(is_short && nodes.count() <= 5, "{}", path.display());
        if text.contains("SignalWait") {
            kailash(&["validate"], &path);
        } else if cfg!(feature = "opcua") || !text.contains("OPCUA") {
            kailash(&["validate", "--flow"], &path);
        }
        let page = examples().join("../guides/recipes").join(path.with_extension("md").file_name().unwrap());
        assert!(
            fs::read_to_string(&page).unwrap().contains(&text),
            "{} shows another document",
            page.display()
        );
    }
}

#[test]
fn the_invoice_is_the_same_from_a_run_and_from_a_flow() {
    let setup = r#"{"format": "2.0", "nodes": {"create": {"type": "SQLDatabase", "config": {"connection_string": "sqlite:articles.db",
        "query": "create table articles as select '007' as number, 'O''Ring 3\"' as name, 410 as price"}}}}"#;
    let items = "{\"order\": 1, \"article\": \"007\", \"quantity\": 3}\n{\"order\": 2, \"article\": \"7\", \"quantity\": 1}\n";
    for command in [&["run"][..], &["flow", "run"]] {
        let folder = tempfile::tempdir().unwrap();
        let file = |name: &str| folder.path().join(name);
        fs::write(file("setup.json"), setup).unwrap();
        fs::write(file("items.jsonl"), items).unwrap();
        fs::copy(examples().join("recipes/invoice.yaml"), file("invoice.yaml")).unwrap();
        kailash(&["run"], &file("setup.json"));
        kailash(command, &file("invoice.yaml"));
        let invoice = "order,article,name,quantity,total\n1,007,\"O'Ring 3\"\"\",3,12.30\n";
        assert_eq!(fs::read_to_string(file("invoice.csv")).unwrap(), invoice, "{command:?}");
        assert_eq!(fs::read_to_string(file("unknown.csv")).unwrap(), "order,article\n2,7\n", "{command:?}");
    }
}

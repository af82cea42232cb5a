//! Checks which optional parts `.ci/parts` chooses for a change.

use std::{path::Path, process::Command};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const ALL: &str = "embeddings kafka mcp opcua otlp vision wasm deploy benches";
const CATALOG: &str = "guides/node-catalog.md";
const RESULTS: &str = "tests/integration/cli/editor_schema/results.tsv";

fn parts(arguments: &[&str], base: &str) -> String {
    parts_in(Path::new(ROOT), arguments, base)
}

fn parts_in(root: &Path, arguments: &[&str], base: &str) -> String {
    let mut script = Command::new("bash");
    script.arg(".ci/parts").args(arguments).current_dir(root).env("KAILASH_CI_BASE", base);
    let output = script.output().expect("the script runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

fn parts_for(file: &str) -> String {
    parts(&["--files", file], "")
}

#[test]
fn change_of_a_flow_node_needs_no_part() {
    assert_eq!(parts_for("nodes/data/src/stream/lines_log.rs"), "");
}

#[test]
fn change_in_the_folder_of_a_part_needs_that_part() {
    assert_eq!(parts_for("nodes/opcua/src/session.rs"), "opcua");
    assert_eq!(parts_for("deploy/Containerfile"), "deploy");
    assert_eq!(parts_for("nodes/data/benches/tables.rs"), "benches");
}

#[test]
fn change_of_a_file_that_names_a_feature_needs_that_feature() {
    assert_eq!(parts_for("host/base/src/config/functions.rs"), "wasm");
}

#[test]
fn change_of_a_manifest_needs_the_features_that_it_defines() {
    assert_eq!(parts_for("nodes/net/Cargo.toml"), "kafka");
}

#[test]
fn change_of_an_example_needs_the_part_that_runs_it() {
    assert_eq!(parts_for("examples/compose/compose.yaml"), "deploy");
    assert_eq!(parts_for("examples/recipes/oven.yaml"), "opcua");
}

#[test]
fn list_of_node_types_without_a_base_needs_each_part_that_has_types() {
    assert_eq!(parts_for(CATALOG), "kafka opcua vision wasm");
}

#[test]
fn file_may_be_named_by_any_path() {
    assert_eq!(parts_for("./nodes/opcua/src/session.rs"), "opcua");
    assert_eq!(parts_for(&format!("{ROOT}/nodes/opcua/src/session.rs")), "opcua");
}

#[test]
fn change_of_the_lock_file_needs_all_parts() {
    assert_eq!(parts_for("Cargo.lock"), ALL);
}

#[test]
fn unknown_base_needs_all_parts() {
    assert_eq!(parts(&[], "no-such-commit"), ALL);
}

/// After a move, a part would silently stop being tested.
#[test]
fn each_listed_path_exists() {
    for path in parts(&["--paths"], "").split_whitespace() {
        assert!(Path::new(ROOT).join(path).exists(), "`.ci/parts` lists {path}");
    }
}

#[cfg(test)]
mod needs_git {
    use std::fs;

    use tempfile::TempDir;

    use super::*;

    fn write(root: &Path, file: &str, text: &str) {
        let path = root.join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// Adds a word to the first line of `file` that starts with `start`.
    fn edit_line(root: &Path, file: &str, start: &str) {
        let text = fs::read_to_string(root.join(file)).unwrap();
        let line_start = text.find(&format!("\n{start}")).unwrap() + 1;
        let line_end = line_start + text[line_start..].find('\n').unwrap();

        write(root, file, &format!("{} edited{}", &text[..line_end], &text[line_end..]));
    }

    /// Adds the script, the lists of node types, and a file with a condition on `kafka`.
    fn add_files(root: &Path) {
        for file in [".ci/parts", "tests/tools/install.sh", CATALOG, RESULTS] {
            write(root, file, &fs::read_to_string(Path::new(ROOT).join(file)).unwrap());
        }
        write(root, "src/lib.rs", &format!("#[cfg(feature = {:?})]\nmod broker;\n", "kafka"));
    }

    /// Makes `root` a repository with one commit.
    fn commit(root: &Path) {
        let commit =
            "-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -m first";
        for command in ["init", "add .", commit] {
            let output = Command::new("git").args(command.split(' ')).current_dir(root).output().unwrap();
            assert!(output.status.success(), "{output:?}");
        }
    }

    fn repository() -> TempDir {
        let root = tempfile::tempdir().unwrap();
        add_files(root.path());
        commit(root.path());
        root
    }

    #[test]
    fn unchanged_repository_needs_no_part() {
        assert_eq!(parts_in(repository().path(), &[], "HEAD"), "");
    }

    #[test]
    fn new_file_with_an_umlaut_needs_its_part() {
        let root = repository();
        write(root.path(), "nodes/opcua/größe.rs", "");
        assert_eq!(parts_in(root.path(), &[], "HEAD"), "opcua");
    }

    #[test]
    fn removed_condition_needs_its_feature() {
        let root = repository();
        write(root.path(), "src/lib.rs", "mod broker;\n");
        assert_eq!(parts_in(root.path(), &[], "HEAD"), "kafka");
    }

    #[test]
    fn changed_section_of_an_optional_node_type_needs_its_feature() {
        let root = repository();
        edit_line(root.path(), CATALOG, "# Calls a module that returns its input.");
        assert_eq!(parts_in(root.path(), &[], "HEAD"), "wasm");
    }

    #[test]
    fn changed_result_of_an_optional_node_type_needs_its_feature() {
        let root = repository();
        edit_line(root.path(), RESULTS, "OPCUARead\t");
        assert_eq!(parts_in(root.path(), &[], "HEAD"), "opcua");
    }

    #[test]
    fn changed_entries_of_default_node_types_need_no_part() {
        let root = repository();
        // This section follows the one of `WebAssembly`.
        edit_line(root.path(), CATALOG, "### Aggregate");
        edit_line(root.path(), RESULTS, "ModbusRead\t");
        assert_eq!(parts_in(root.path(), &[], "HEAD"), "");
    }

    #[test]
    fn checkout_may_be_a_folder_of_another_repository() {
        let outer = tempfile::tempdir().unwrap();
        let root = outer.path().join("kailash");
        add_files(&root);
        commit(outer.path());

        write(&root, "src/lib.rs", "mod broker;\n");
        assert_eq!(parts_in(&root, &[], "HEAD"), "kafka");
    }

    #[test]
    fn failure_of_git_needs_all_parts() {
        let root = repository();
        write(root.path(), ".git/index", "damaged");
        assert_eq!(parts_in(root.path(), &[], "HEAD"), ALL);
    }
}

//! `kailash new`: generated projects run without changes.

use crate::cli::support::Folder;

#[test]
fn every_template_validates_runs_and_prints_its_run_command() {
    for (template, output_file) in
        [("pipeline", Some("warm.json")), ("branch", Some("report.txt")), ("cycle", None)]
    {
        let folder = Folder::new();
        let output = folder.kailash(&["new", "demo", "--template", template]);
        assert_eq!((output.code, output.err.as_str()), (0, ""), "{template}");
        assert!(output.out.contains("kailash run demo/workflow.yaml --dir demo"), "{}", output.out);
        let output = folder.kailash(&["run", "demo/workflow.yaml", "--dir", "demo", "--json"]);
        assert_eq!((output.code, output.err.as_str()), (0, ""), "{template}: {output:?}");
        if let Some(output_file) = output_file {
            assert!(folder.path("demo").join(output_file).exists(), "{template}");
        }
        assert_eq!(folder.kailash(&["validate", "demo/workflow.yaml"]).code, 0, "{template}");
        assert!(folder.read("demo/README.md").starts_with("# demo\n"));
    }
}

#[test]
fn test_cases_of_the_pipeline_pass_without_writing_files() {
    let folder = Folder::new();
    assert_eq!(folder.kailash(&["new", "demo"]).code, 0);
    let output = folder.kailash(&["test", "demo/workflow.yaml"]);
    assert_eq!(output.code, 0, "{output:?}");
    assert!(!folder.path("warm.json").exists() && !folder.path("demo/warm.json").exists());
}

#[test]
fn nothing_is_overwritten() {
    let folder = Folder::new();
    assert_eq!(folder.kailash(&["new", "demo"]).code, 0);
    folder.write("demo/workflow.yaml", "mine");
    let output = folder.kailash(&["new", "demo"]);
    assert_eq!((output.code, folder.read("demo/workflow.yaml").as_str()), (2, "mine"));
    folder.write("file", "x");
    assert_eq!(folder.kailash(&["new", "file"]).code, 2);
    std::fs::create_dir(folder.path("empty")).unwrap();
    assert_eq!(folder.kailash(&["new", "empty"]).code, 0);
}

#[test]
fn name_with_special_characters_yields_a_runnable_workflow() {
    let folder = Folder::new();
    assert_eq!(folder.kailash(&["new", "it's: {odd}"]).code, 0);
    let output = folder.kailash(&["run", "it's: {odd}/workflow.yaml", "--dir", "it's: {odd}", "--json"]);
    assert_eq!(output.code, 0, "{output:?}");
}

#[test]
fn every_template_has_a_config_in_which_failed_runs_answer_500() {
    for template in ["pipeline", "branch", "cycle", "node"] {
        let folder = Folder::new();
        assert_eq!(folder.kailash(&["new", ".", "--template", template]).code, 0);
        let output = folder.kailash(&["serve", "--check", "--config", "kailash.toml"]);
        assert_eq!(output.code, 0, "{template}: {output:?}");
        let status = output.out.lines().find(|line| line.starts_with("failed_run_status"));
        assert!(status.is_some_and(|line| line.contains("500")), "{template}: {}", output.out);
    }
}

/// Creates a project of the template `node`, and returns its manifest.
fn manifest(name: &str, options: &[&str]) -> toml::Table {
    let folder = Folder::new();
    let output = folder.kailash(&[&["new", name, "--template", "node"], options].concat());
    assert_eq!((output.code, output.err.as_str()), (0, ""));
    assert!(output.out.contains("&& cargo run -- run workflow.yaml"), "{}", output.out);
    assert!(folder.read(&format!("{name}/src/main.rs")).contains("kailash::cli::main_with"));
    assert!(folder.read(&format!("{name}/.gitignore")).contains("/target"));
    folder.read(&format!("{name}/Cargo.toml")).parse().unwrap()
}

#[test]
fn cargo_project_depends_on_a_folder_by_its_absolute_path() {
    let sources = std::fs::canonicalize(env!("CARGO_MANIFEST_DIR")).unwrap();
    let indirect = format!("{}/src/..", sources.display());
    for options in [&[][..], &["--kailash", &indirect]] {
        let manifest = manifest("7 \"odd\" names", options);
        assert_eq!(manifest["package"]["name"].as_str(), Some("tool-7-odd-names"));
        assert_eq!(manifest["dependencies"]["kailash"]["path"].as_str(), sources.to_str());
        assert!(manifest.contains_key("workspace"));
    }
}

#[test]
fn cargo_project_takes_kailash_from_the_given_revision() {
    let manifest = manifest("demo", &["--kailash", "file:///srv/kailash", "--rev", "v\"1"]);
    let dependency = &manifest["dependencies"]["kailash"];
    assert_eq!(dependency["git"].as_str(), Some("file:///srv/kailash"));
    assert_eq!(dependency["rev"].as_str(), Some("v\"1"));
}

#[test]
fn unusable_source_is_refused_before_anything_is_written() {
    let folder = Folder::with("kailash.tar.gz", "x");
    for (options, expected) in [
        (&["--template", "node", "--kailash", "missing"][..], "new.source"),
        (&["--template", "node", "--kailash", "."], "it has no crate in"),
        (&["--template", "node", "--kailash", "kailash.tar.gz"], "it is not a folder"),
        (&["--template", "node", "--kailash", "git@host:kailash.git"], "ssh://git@HOST/PATH"),
        (&["--template", "node", "--rev", "main"], "needs a git URL"),
        (&["--kailash", "file:///srv/kailash"], "--template node"),
    ] {
        let output = folder.kailash(&[&["new", "demo"], options].concat());
        assert_eq!(output.code, 2, "{options:?}: {output:?}");
        assert!(output.err.contains(expected), "{options:?}: {}", output.err);
        assert!(!folder.path("demo").exists(), "{options:?}");
    }
}

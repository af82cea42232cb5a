//! `kailash new`: generated projects run without changes.

use crate::support::Folder;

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

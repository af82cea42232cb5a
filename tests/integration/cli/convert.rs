//! `kailash convert`: conversion between document formats.

use serde_json::Value;

use crate::cli::support::{ADD, Folder};

#[test]
fn document_round_trips_through_every_format() {
    let folder = Folder::with("add.json", ADD);
    let original: Value = serde_json::from_str(ADD).unwrap();
    for form in ["export", "builder"] {
        for name in ["x.json", "x.yaml"] {
            assert_eq!(folder.kailash(&["convert", "add.json", "--to", form, "-o", name]).code, 0);
            let output = folder.kailash(&["run", name, "--json"]);
            assert_eq!(output.json()["results"]["sum"]["result"], 3, "{form} {name}: {output:?}");
            let back = folder.kailash(&["convert", name, "--to", "own"]).json();
            assert_eq!(back["parameters"], original["parameters"], "{form} {name}");
        }
    }
}

#[test]
fn yaml_flag_writes_yaml() {
    let folder = Folder::with("add.json", ADD);
    let output = folder.kailash(&["convert", "add.json", "--to", "own", "--yaml"]);
    assert!(output.out.starts_with("format: "), "{}", output.out);
    let output = folder.kailash_with_stdin(&["run", "-", "--json"], output.out.as_bytes());
    assert_eq!(output.code, 0, "{output:?}");
}

#[test]
fn output_file_may_be_a_fifo_or_symlink_and_retains_its_permissions() {
    use std::os::unix::fs::{FileTypeExt, PermissionsExt, symlink};
    let folder = Folder::with("add.json", ADD);
    let status = std::process::Command::new("mkfifo").arg(folder.path("pipe")).status().unwrap();
    assert!(status.success());
    let reader = std::thread::spawn({
        let path = folder.path("pipe");
        move || std::fs::read_to_string(path).unwrap()
    });
    let output = folder.kailash(&["convert", "add.json", "--to", "own", "-o", "pipe"]);
    assert_eq!(output.code, 0, "{output:?}");
    assert!(reader.join().unwrap().contains("Expression"));
    assert!(std::fs::symlink_metadata(folder.path("pipe")).unwrap().file_type().is_fifo());
    folder.write("target.json", "old");
    std::fs::set_permissions(folder.path("target.json"), PermissionsExt::from_mode(0o600)).unwrap();
    symlink(folder.path("target.json"), folder.path("link.json")).unwrap();
    assert_eq!(folder.kailash(&["convert", "add.json", "--to", "own", "-o", "link.json"]).code, 0);
    assert!(std::fs::symlink_metadata(folder.path("link.json")).unwrap().is_symlink());
    assert!(folder.read("target.json").contains("Expression"));
    assert_eq!(std::fs::metadata(folder.path("target.json")).unwrap().permissions().mode() & 0o777, 0o600);
    let output = folder.kailash(&["convert", "add.json", "--to", "own", "-o", "missing/x.json"]);
    assert!(output.code != 0 && !output.err.contains(".tmp"), "{output:?}");
}

const LIMIT: &str = "format: '1.0'\nnodes:\n  limit: {type: Expression, config: {expression: \"' # 80'\"}}\n";

#[test]
fn document_with_comments_is_kept_when_its_conversion_replaces_it() {
    let first = format!("# From the data sheet.\n{LIMIT}");
    let second = LIMIT.replace("nodes:", "nodes: # Only one.");
    let folder = Folder::with("plant.yaml", &first);

    let output = folder.kailash(&["convert", "plant.yaml", "--to", "short", "-o", "./plant.yaml"]);
    folder.write("plant.yaml", &second);
    folder.kailash_with_stdin(&["convert", "-", "--to", "short", "-o", "plant.yaml"], second.as_bytes());

    assert!(output.err.contains("`./plant.yaml.bak` has the original"), "{output:?}");
    assert!(folder.read("plant.yaml").contains("2.0"));
    assert_eq!(folder.read("plant.yaml.bak"), first);
    assert_eq!(folder.read("plant.yaml.2.bak"), second);
}

#[test]
fn no_copy_is_made_if_no_comment_is_lost() {
    let folder = Folder::with("plain.yaml", LIMIT);
    folder.write("plant.yaml", format!("{LIMIT}# The end.\n"));

    let in_place = folder.kailash(&["convert", "plain.yaml", "--to", "short", "-o", "plain.yaml"]);
    let elsewhere = folder.kailash(&["convert", "plant.yaml", "--to", "short", "-o", "plain.yaml"]);

    assert_eq!(in_place.err, "");
    assert_eq!(elsewhere.err, "note: the comments are not converted\n");
    assert!(!folder.path("plain.yaml.bak").exists());
}

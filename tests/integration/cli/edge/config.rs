//! `kailash edge config`, and the order in which settings override each other.

use std::os::unix::fs::PermissionsExt;

use serde_json::json;

use super::{EdgeFolder, assert_fails, output_of};

#[test]
fn flags_override_variables_which_override_the_file_which_overrides_the_defaults() {
    let site = EdgeFolder::new();
    let shown = |variables: &[(&str, &str)], flags: &[&str]| {
        let mut command = site.command(&[&["config", "--json"], flags].concat());
        output_of(command.envs(variables.iter().copied())).json()["max_concurrent"].clone()
    };
    assert_eq!(shown(&[], &[]), 2);
    assert!(!site.folder.path("data").exists());
    site.json(&["config", "set", "max_concurrent", "3"]);
    assert_eq!(shown(&[], &[]), 3);
    let variable = [("FLOWMASON_MAX_CONCURRENT", "4")];
    assert_eq!(shown(&variable, &[]), 4);
    assert_eq!(shown(&variable, &["--set", "max_concurrent=5"]), 5);
    assert_eq!(shown(&variable, &["--set", "runs.max_running=6"]), 6);
    assert_eq!(site.json(&["config", "unset", "runs.max_running"])["was_set"], true);
    assert_eq!(shown(&[], &[]), 2);

    let mut by_variable = site.folder.command(&["edge", "config", "--json"]);
    assert_eq!(output_of(by_variable.env("FLOWMASON_EDGE_DATA_DIR", "other")).json()["data_dir"], "other");
}

#[test]
fn key_is_stored_for_the_owner_alone_and_never_shown() {
    let site = EdgeFolder::new();
    let set = site.edge(&["config", "set", "api_key", "20261226"]);
    site.json(&["config", "set", "http.rate_per_s", "50"]);
    assert!(site.folder.read("data/config.toml").contains("api_key = \"20261226\""));
    assert_eq!(site.folder.path("data/config.toml").metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let shown = site.json(&["config", "show"]);
    assert_eq!((&shown["api_key"], &shown["http.rate_per_s"]), (&json!("***"), &json!(50)));
    let text = site.edge(&["config"]);
    let misspelt = site.edge(&["config", "set", "apikey=20261226", ""]);
    site.folder.write("data/config.toml", "[edge]\napi_key = \"20261226");
    for output in [set, text, misspelt, site.edge(&["config"]), site.edge(&["config", "unset", "api_key"])] {
        assert!(!format!("{output:?}").contains("20261226"), "{output:?}");
    }
}

#[test]
fn setting_that_would_keep_the_device_from_starting_is_not_stored() {
    let site = EdgeFolder::new();
    for (key, value, reason) in [
        ("sync_intervall", "5", "did you mean `sync_interval`?"),
        ("sync_interval", "soon", "sync_interval"),
        ("max_concurrent", "0", "config.zero"),
        ("cloud_url", "ftp://hub.example", "http:// or https://"),
        ("llm_backend", "abacus", "abacus"),
        ("http.port", "80", "port"),
        ("data_dir", "elsewhere", "--data-dir"),
    ] {
        assert_fails(&site.edge(&["config", "set", key, value]), 2, reason);
    }
    assert!(!site.folder.path("data/config.toml").exists());
}

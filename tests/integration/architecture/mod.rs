//! Enforces the allowed crate dependencies, as cargo reports them, and the conventions for source files.

#![expect(clippy::expect_used, reason = "a test panics if its setup fails")]

mod ci_parts;
mod imports;
mod ports;
mod statements;
mod tiers;

use std::{
    collections::{BTreeMap, BTreeSet},
    process::Command,
};

use proc_macro2::TokenTree;
use serde_json::Value;

use crate::repository;

/// For each crate of the workspace, the crates of the workspace that it may depend on. A layer also stands for the
/// crates in its own row.
const ALLOWED_DEPENDENCIES: &[(&str, &[&str])] = &[
    ("first-run", &["kailash"]),
    ("kailash-benches", &["kailash", "kailash-core", "kailash-functions", "kailash-sync"]),
    ("guide-blocks", &["kailash"]),
    ("kailash-core", &[]),
    ("kailash-allocator", &[]),
    ("kailash-derive", &[]),
    ("kailash-test-support", &["kailash-core"]),
    ("kailash-runtime", &["kailash-core"]),
    ("kailash-functions", &["kailash-core"]),
    ("kailash-sync", &["kailash-core"]),
    ("kailash-cluster", &["kailash-core", "kailash-sync"]),
    ("kailash-insights", &["kailash-core"]),
    ("kailash-plant", &["kailash-core", "kailash-insights"]),
    ("kailash-edge", &["kailash-cluster", "kailash-functions", "kailash-insights", "kailash-plant"]),
    ("kailash-nodes-kit", &["kailash-core"]),
    ("kailash-nodes-data", &["kailash-insights", "kailash-nodes-kit"]),
    ("kailash-nodes-net", &["kailash-nodes-kit"]),
    ("kailash-nodes-python", &["kailash-nodes-kit"]),
    ("kailash-nodes-sql", &["kailash-nodes-kit"]),
    ("kailash-nodes-site", &["kailash-nodes-data", "kailash-nodes-net"]),
    ("kailash-nodes-opcua", &["kailash-nodes-site"]),
    ("kailash-nodes-ai", &["kailash-nodes-net"]),
    ("kailash-nodes-pipeline", &["kailash-nodes-ai"]),
    ("kailash-nodes-edge", &["kailash-edge", "kailash-nodes-python", "kailash-nodes-sql"]),
    ("kailash-nodes-wasm", &["kailash-functions", "kailash-nodes-net"]),
    (
        "kailash-nodes",
        &["kailash-nodes-edge", "kailash-nodes-opcua", "kailash-nodes-pipeline", "kailash-nodes-wasm"],
    ),
    ("kailash-graph", &["kailash-core"]),
    // Without the catalog and `kailash-nodes-data`, a change of those does not rebuild the lower crates of the host.
    (
        "kailash-host-base",
        &["kailash-nodes-edge", "kailash-nodes-pipeline", "kailash-nodes-wasm", "kailash-runtime"],
    ),
    ("kailash-host-runs", &["kailash-host-base"]),
    ("kailash-host-fleet", &["kailash-host-runs"]),
    ("kailash-host-devices", &["kailash-host-runs"]),
    ("kailash-host", &["kailash-host-devices", "kailash-host-fleet", "kailash-nodes"]),
    ("kailash-host-api", &["kailash-graph", "kailash-host", "kailash-test-support"]),
    ("kailash-testing", &["kailash-host-api"]),
    ("kailash-cli", &["kailash-allocator", "kailash-host-api", "kailash-testing"]),
    ("kailash", &["kailash-cli", "kailash-derive", "kailash-host-api", "kailash-testing"]),
];

/// The folders whose crates are layers.
const LAYERED_TREES: [&str; 2] = ["host", "nodes"];

/// Crates that the core must never depend on: it has no executor and no network access.
const FORBIDDEN_IN_CORE: [&str; 8] =
    ["tokio", "reqwest", "hyper", "axum", "rayon", "socket2", "mio", "async-std"];

const EDGE_SOURCES: [&str; 4] = [
    "kailash-edge/cluster/src",
    "kailash-edge/insights/src",
    "kailash-edge/plant/src",
    "kailash-edge/sync/src",
];

/// Returns the path and text of each Rust file below `tree`.
fn sources(tree: &str) -> Vec<(String, String)> {
    walkdir::WalkDir::new(format!("{}/{tree}", env!("CARGO_MANIFEST_DIR")))
        .into_iter()
        .filter_entry(|entry| entry.file_name() != "target")
        .map(|entry| entry.expect("the source tree can be walked").into_path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "rs"))
        .map(|path| (path.display().to_string(), std::fs::read_to_string(&path).expect("a source file")))
        .collect()
}

/// Returns the folder of each member of the workspace.
fn members() -> Vec<String> {
    let manifest: toml::Table = repository::read("Cargo.toml").parse().expect("valid TOML");
    let members = manifest["workspace"]["members"].as_array().expect("members");
    members.iter().filter_map(toml::Value::as_str).map(str::to_owned).collect()
}

/// Returns the folder of each crate that is a layer.
fn layered_crates() -> Vec<String> {
    let is_layer = |folder: &String| LAYERED_TREES.iter().any(|tree| folder.starts_with(tree));
    members().into_iter().filter(is_layer).collect()
}

fn may_depend_on(name: &str, dependency: &str) -> bool {
    let is_layer = |name: &str| LAYERED_TREES.iter().any(|tree| name.starts_with(&format!("kailash-{tree}")));
    let row = ALLOWED_DEPENDENCIES.iter().filter(|(row, _)| *row == name);
    row.flat_map(|(_, allowed)| *allowed)
        .any(|allowed| *allowed == dependency || (is_layer(allowed) && may_depend_on(allowed, dependency)))
}

fn is_word(token: &TokenTree, word: &str) -> bool {
    matches!(token, TokenTree::Ident(ident) if ident == word)
}

fn is_punct(token: &TokenTree, mark: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == mark)
}

/// Returns the versions of each crate that `package` links with only `features`, itself included.
fn crates_of(package: &str, features: &str) -> BTreeMap<String, BTreeSet<String>> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--package", package, "--no-default-features", "--features", features])
        .args(["--edges", "normal", "--prefix", "none", "--locked"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo tree runs");
    let tree = String::from_utf8_lossy(&output.stdout);
    let mut crates: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for line in tree.lines() {
        let mut words = line.split(' ').map(str::to_owned);
        if let Some(name) = words.next() {
            crates.entry(name).or_default().extend(words.next());
        }
    }
    assert!(crates.contains_key(package), "cargo tree failed: {}", String::from_utf8_lossy(&output.stderr));
    crates
}

/// Returns what cargo knows of each crate of the workspace.
fn packages() -> Vec<Value> {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let output = Command::new(cargo)
        .args(["metadata", "--format-version", "1", "--no-deps", "--offline"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo metadata runs");
    let metadata: Value = serde_json::from_slice(&output.stdout).expect("cargo metadata is JSON");
    metadata["packages"].as_array().expect("packages").clone()
}

/// Returns the dependencies of each crate of the workspace. The `kind` of normal ones is `None`.
fn dependencies(kind: Option<&str>) -> BTreeMap<String, Vec<String>> {
    let name = |value: &Value| value["name"].as_str().unwrap_or_default().to_owned();
    let of_kind = |package: &Value| {
        let listed = package["dependencies"].as_array().cloned().unwrap_or_default();
        listed.iter().filter(|dependency| dependency["kind"].as_str() == kind).map(name).collect()
    };
    packages().iter().map(|package| (name(package), of_kind(package))).collect()
}

#[test]
fn crates_have_only_allowed_workspace_dependencies() {
    let dependencies = dependencies(None);
    assert_eq!(
        dependencies.len(),
        ALLOWED_DEPENDENCIES.len(),
        "a new crate needs a row in the table of allowed dependencies: {dependencies:?}"
    );
    for (name, _) in ALLOWED_DEPENDENCIES {
        for used in dependencies[*name].iter().filter(|used| dependencies.contains_key(*used)) {
            assert!(may_depend_on(name, used), "{name} must not depend on {used}");
        }
    }
}

/// A project has one version of a crate within each major, so a narrower requirement keeps its user from later ones.
#[test]
fn no_dependency_of_the_product_has_an_exact_or_narrowed_version() {
    let mut narrowed = Vec::new();
    for package in packages() {
        for dependency in package["dependencies"].as_array().expect("dependencies") {
            let requirement = dependency["req"].as_str().expect("a requirement");
            let is_ordinary =
                requirement == "*" || (requirement.starts_with('^') && !requirement.contains(','));
            if !is_ordinary && dependency["kind"] != "dev" {
                narrowed.push(format!("{}: {} {requirement}", package["name"], dependency["name"]));
            }
        }
    }

    assert!(narrowed.is_empty(), "use ordinary requirements: {narrowed:#?}");
}

#[test]
fn a_member_of_a_cluster_links_nothing_of_the_http_api_or_of_devices() {
    let crates = crates_of("kailash", "cluster");

    assert!(crates.contains_key("openraft"));
    for name in ["kailash-host-api", "kailash-host-devices", "axum", "reqwest", "sqlx", "mdns-sd"] {
        assert!(!crates.contains_key(name), "the feature `cluster` links {name}");
    }
}

#[test]
fn architecture_page_names_every_crate() {
    let page = repository::read("guides/architecture.md");
    for folder in members() {
        assert!(page.contains(&format!("`{folder}`")), "guides/architecture.md lacks {folder}");
    }
}

#[test]
fn tests_of_a_layer_build_nothing_above_it() {
    let dependencies = dependencies(Some("dev"));
    for folder in layered_crates() {
        let name = format!("kailash-{}", folder.replace('/', "-"));
        for used in dependencies[&name].iter().filter(|used| dependencies.contains_key(*used)) {
            // A host's tests run workflows, for which the catalog has the node types.
            let is_catalog_for_host = used == "kailash-nodes" && folder.starts_with("host");
            let is_allowed =
                used == "kailash-test-support" || is_catalog_for_host || may_depend_on(&name, used);
            assert!(is_allowed, "the tests of {name} must not depend on {used}");
        }
    }
}

#[test]
fn core_depends_on_no_executor_or_network_crate() {
    let crates = crates_of("kailash-core", "default");
    for forbidden in FORBIDDEN_IN_CORE {
        assert!(!crates.contains_key(forbidden), "kailash-core pulls in {forbidden}");
    }
}

#[test]
fn source_files_have_a_module_doc_and_at_most_600_lines() {
    let mut long = Vec::new();
    let trees = [
        "src",
        "cli",
        "testing",
        "kailash-core/src",
        "kailash-runtime/src",
        "kailash-runtime/functions/src",
        "kailash-edge/src",
        "kailash-core/graph/src",
        "nodes",
        "host",
    ];
    for (path, text) in trees.into_iter().chain(EDGE_SOURCES).flat_map(sources) {
        assert!(text.starts_with("//!"), "{path} does not start with a module doc");
        if text.lines().count() > 600 {
            long.push(path);
        }
    }
    assert!(long.is_empty(), "split these files of more than 600 lines: {long:?}");
}

/// Log filters such as `kailash_edge=debug` match by target, which would otherwise start with the name of the subcrate.
fn assert_log_targets(files: impl Iterator<Item = (String, String)>, prefixes: &[&str]) {
    let mut calls = 0;
    for (path, text) in files {
        assert!(!text.contains("use tracing::"), "{path}: call the macros by their full path");
        for call in text.split("tracing::").skip(1).filter(|path| !path.starts_with("field::")) {
            let arguments = call.split_once('(').map_or("", |(_, arguments)| arguments.trim_start());
            let target = arguments.strip_prefix("target: \"").unwrap_or_default();
            assert!(
                prefixes.iter().any(|prefix| target.starts_with(prefix)),
                "{path}: a log call needs a target in {prefixes:?}"
            );
            calls += 1;
        }
    }
    assert!(calls > 0);
}

#[test]
fn edge_subcrates_log_under_the_kailash_edge_target() {
    assert_log_targets(EDGE_SOURCES.into_iter().flat_map(sources), &["kailash_edge::"]);
}

#[test]
fn node_families_log_under_the_target_of_the_catalog() {
    let families = layered_crates().into_iter().filter(|folder| folder.starts_with("nodes/"));
    assert_log_targets(families.flat_map(|folder| sources(&folder)), &["kailash_nodes::", "kailash::"]);
}

#[test]
fn host_crates_log_under_the_target_of_the_facade() {
    // `trace` names its targets by constants, which its own tests check.
    let is_checked = |path: &str| !path.contains("src/trace/") && !path.contains("/tests");
    assert_log_targets(sources("host").into_iter().filter(|(path, _)| is_checked(path)), &["kailash::"]);
}

#[test]
fn command_line_logs_under_the_target_of_the_facade() {
    // The layers in `logs` name the types of `tracing`, and `flow watch` asks whether another crate's target is enabled.
    let is_checked = |path: &str| !path.contains("terminal/logs/") && !path.ends_with("flow/watch.rs");
    assert_log_targets(sources("cli").into_iter().filter(|(path, _)| is_checked(path)), &["kailash::cli::"]);
}

#[test]
fn raft_builds_without_linfa_and_statistics_without_raft() {
    let cluster = crates_of("kailash-cluster", "");
    let insights = crates_of("kailash-insights", "");
    assert!(cluster.contains_key("openraft") && !cluster.contains_key("linfa"), "{cluster:?}");
    assert!(insights.contains_key("linfa") && !insights.contains_key("openraft"), "{insights:?}");
    assert!(!insights.contains_key("linfa-logistic"));
}

/// Small devices use the sync engine alone.
#[test]
fn sync_engine_builds_without_raft_and_without_a_network_stack() {
    let crates = crates_of("kailash-sync", "");
    for forbidden in ["openraft", "hyper", "mio", "socket2"] {
        assert!(!crates.contains_key(forbidden), "kailash-sync pulls in {forbidden}");
    }
}

/// A library user of core and the local runtime compiles few crates.
#[test]
fn core_and_local_runtime_depend_on_at_most_66_crates() {
    let crates = crates_of("kailash-runtime", "");
    let count: usize = crates.values().map(BTreeSet::len).sum();
    assert!(crates.contains_key("kailash-core") && count <= 66, "{count} crates: {crates:?}");
}

#[test]
fn each_test_belongs_to_exactly_one_tier() {
    let config: toml::Table = repository::read(".config/nextest.toml").parse().expect("valid TOML");
    let filter = |tier: &str| config["profile"][tier]["default-filter"].as_str().expect("a filter");
    assert_eq!(filter("quick"), format!("not (\n{})", filter("slow")));
}

#[test]
fn first_command_compiles_no_host_or_protocol() {
    let crates = crates_of("first-run", "");
    for forbidden in [
        "aws-lc-sys",
        "clap",
        "hyper",
        "kailash-edge",
        "kailash-nodes-net",
        "redis",
        "rustls",
        "sqlx",
        "wasmtime",
    ] {
        assert!(!crates.contains_key(forbidden), "first-run pulls in {forbidden}");
    }
}

#[test]
fn tests_of_the_sdk_compile_no_host_or_protocol() {
    let script = Command::new("tests/run").arg("--packages").current_dir(env!("CARGO_MANIFEST_DIR")).output();
    let options = String::from_utf8(script.expect("the script runs").stdout).expect("text");
    let tree = Command::new(env!("CARGO"))
        .args(["tree", "--prefix", "none", "--format", "{p}"])
        .args(options.split_whitespace())
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo tree runs");

    let tree = String::from_utf8_lossy(&tree.stdout);
    let crates: BTreeSet<&str> = tree.lines().filter_map(|line| line.split(' ').next()).collect();
    assert!(crates.contains("kailash-cluster"), "{options}");
    for forbidden in ["async-opcua-client", "aws-lc-sys", "clap", "kailash-host-base", "sqlx", "wasmtime"] {
        assert!(!crates.contains(forbidden), "tests/run compiles {forbidden}");
    }
}

#[test]
fn host_starts_its_tasks_behind_erased_types() {
    for (path, text) in ["cli", "host", "src", "testing"]
        .into_iter()
        .flat_map(sources)
        .filter(|(path, _)| !path.contains("/tests"))
    {
        let code = text.split("\nmod tests {").next().unwrap_or_default();
        for call in ["tokio::spawn(", "tokio::task::spawn_blocking("] {
            assert!(!code.contains(call), "{path}: use `kailash_runtime::task` in place of `{call}..)`");
        }
    }
}

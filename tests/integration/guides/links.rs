//! Links between pages, and source files that the pages for contributors and the crates name, exist.

use std::{
    fs,
    path::{Path, PathBuf},
};

use crate::repository;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

fn pages() -> Vec<PathBuf> {
    let guides = fs::read_dir(Path::new(ROOT).join("guides")).expect("the folder of guides");
    let others = ["README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md", "examples/README.md"];
    guides
        .map(|entry| entry.expect("a directory entry").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "md"))
        .chain(others.map(|name| Path::new(ROOT).join(name)))
        .collect()
}

/// The text of a page, or the `//!` text of a Rust file, outside its code blocks.
fn prose(page: &Path) -> String {
    let mut text = fs::read_to_string(page).expect("a readable page");
    if page.extension().is_some_and(|extension| extension == "rs") {
        text = text.lines().filter_map(|line| line.strip_prefix("//! ")).collect::<Vec<_>>().join("\n");
    }
    text.split("\n```").step_by(2).collect::<Vec<_>>().join("\n")
}

/// The anchor that GitHub gives a heading.
fn anchor(heading: &str) -> String {
    let title = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    title.chars().filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_')).collect()
}

#[test]
fn links_point_to_existing_files_and_headings() {
    let mut broken = Vec::new();
    for page in pages() {
        let outside_code: String = prose(&page).split('`').step_by(2).collect();
        for rest in outside_code.split("](").skip(1) {
            let link = rest.split([')', ' ']).next().unwrap_or_default();
            if link.contains("://") {
                continue;
            }
            let (file, fragment) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            let has_heading =
                || prose(&target).lines().any(|line| line.starts_with('#') && anchor(line) == fragment);
            if !(target.exists() && (fragment.is_empty() || has_heading())) {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "broken links: {broken:#?}");
}

/// The `lib.rs` files of the workspace.
fn crate_roots() -> Vec<PathBuf> {
    let manifest: toml::Table = repository::read("Cargo.toml").parse().expect("a valid manifest");
    let members = manifest["workspace"]["members"].as_array().expect("a list of members");
    let folders = members.iter().filter_map(toml::Value::as_str).chain([""]);
    folders
        .map(|folder| Path::new(ROOT).join(folder).join("src/lib.rs"))
        .filter(|path| path.exists())
        .collect()
}

#[test]
fn contributor_pages_name_existing_source_files() {
    let bases = ["", "kailash-runtime/src", "kailash-edge", "kailash-edge/cluster/src/coordination"];
    let guides =
        ["architecture.md", "design-decisions.md"].map(|name| Path::new(ROOT).join("guides").join(name));
    for page in guides.into_iter().chain(crate_roots()) {
        let text = prose(&page);
        for path in
            text.split('`').skip(1).step_by(2).filter(|code| code.contains('/') || code.ends_with(".rs"))
        {
            let exists = page.with_file_name(path).exists()
                || bases.iter().any(|base| Path::new(ROOT).join(base).join(path).exists());
            assert!(exists, "{} names {path}, which does not exist", page.display());
        }
    }
}

/// The pages run side by side, and one would wait for the host of another.
#[test]
fn no_two_pages_share_a_port() {
    let mut owners = std::collections::BTreeMap::new();
    for page in pages() {
        let text = fs::read_to_string(&page).expect("a readable page");
        for port in text.split("127.0.0.1:").filter_map(|rest| rest.get(..5)?.parse::<u16>().ok()) {
            let is_of_a_test = (18_000..20_000).contains(&port);
            assert!(
                !is_of_a_test || *owners.entry(port).or_insert(page.clone()) == page,
                "{port} in {page:?}"
            );
        }
    }
}

//! The language rules of CONTRIBUTING.md that a program can check: type names, and phrases in comments, messages and
//! pages.

#![expect(clippy::expect_used, reason = "a test stops if it cannot read the source")]

mod names;
mod phrases;

/// Build output, third-party code and data, and the frozen record of earlier releases.
const SKIPPED: [&str; 6] = [
    "target",
    "tests/data",
    "tests/checks/released",
    "tests/integration/language",
    "fuzz/corpus",
    "host/api/src/page/vendor",
];

/// Returns the path from the repository's root and the text of each file with one of `extensions`.
fn files(extensions: &[&str]) -> Vec<(String, String)> {
    let root = env!("CARGO_MANIFEST_DIR");
    let relative = |entry: &walkdir::DirEntry| {
        entry.path().strip_prefix(root).expect("a path below the root").display().to_string()
    };
    let is_skipped =
        |path: &str| path.starts_with('.') || path.ends_with("/target") || SKIPPED.contains(&path);
    let files: Vec<_> = walkdir::WalkDir::new(root)
        .into_iter()
        .filter_entry(|entry| !is_skipped(&relative(entry)))
        .map(|entry| entry.expect("a directory entry"))
        .filter(|entry| {
            entry.path().extension().is_some_and(|actual| extensions.iter().any(|e| actual == *e))
        })
        .map(|entry| (relative(&entry), std::fs::read_to_string(entry.path()).expect("a text file")))
        .collect();
    assert!(!files.is_empty(), "no file has one of the extensions {extensions:?}");
    files
}

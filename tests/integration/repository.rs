//! Reads the files of the repository while a test runs.
//!
//! With `include_str!`, each change of such a file would compile all integration tests again.

/// Returns the text of the file at `path`, which starts at the root of the repository.
pub(crate) fn read(path: &str) -> String {
    let file = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    std::fs::read_to_string(file).unwrap_or_else(|error| panic!("cannot read {path}: {error}"))
}

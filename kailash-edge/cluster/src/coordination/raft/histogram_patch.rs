//! Warns about a program that lacks the replacement of `base2histogram` (see `kailash-edge/histogram`).
//!
//! Cargo reads `[patch]` only from the root manifest, so a library cannot apply the replacement for its users.

use std::{path::Path, sync::Once};

/// Only the published histogram owns heap memory. Creating one to find out would build its tables.
const IS_MISSING: bool = std::mem::needs_drop::<base2histogram::Histogram>();

/// Logs the lines that the program's manifest lacks, once per process.
pub(in crate::coordination) fn warn_if_missing() {
    static WARNING: Once = Once::new();
    if IS_MISSING {
        WARNING.call_once(|| {
            tracing::warn!(
                target: "kailash_edge::coordinate::raft",
                section = %"[patch.crates-io]",
                line = %patch_line(Path::new(env!("CARGO_MANIFEST_DIR"))),
                "this member uses 26 MB more than it needs: add this section and line to the program's root Cargo.toml"
            );
        });
    }
}

/// Returns the patch for a build of this crate from `crate_folder`.
fn patch_line(crate_folder: &Path) -> String {
    // Cargo's copy of a git dependency is temporary, and its path does not contain the URL.
    if crate_folder.ancestors().any(|folder| folder.ends_with("git/checkouts")) {
        return r#"base2histogram = { git = "THE URL OF THE DEPENDENCY kailash" }"#.to_owned();
    }
    format!("base2histogram = {{ path = {:?} }}", crate_folder.with_file_name("histogram"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replacement_is_recognised() {
        const { assert!(!IS_MISSING) };
    }

    #[test]
    fn patch_has_the_source_of_this_crate() {
        assert_eq!(
            patch_line(Path::new("/opt/my kailash/kailash-edge/cluster")),
            r#"base2histogram = { path = "/opt/my kailash/kailash-edge/histogram" }"#
        );
        let checkout = Path::new("/home/ada/.cargo/git/checkouts/kailash-1f/3fa5e69/kailash-edge/cluster");
        assert!(patch_line(checkout).starts_with("base2histogram = { git = "));
    }
}

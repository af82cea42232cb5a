//! A reader can paste each Rust block of the manual into `main.rs` as it stands.

use std::{fs, path::Path};

use super::parse_blocks;
use crate::repository;

#[test]
fn every_rust_block_is_a_whole_program_that_is_compiled() {
    let compiled = repository::read("tests/checks/guide_blocks/lib.rs");
    let mut pages = vec!["README.md".to_owned()];
    for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("guides")).expect("the guides") {
        pages.push(format!("guides/{}", entry.expect("an entry").file_name().display()));
    }

    for page in pages.iter().filter(|page| page.ends_with(".md")) {
        for block in
            parse_blocks(&repository::read(page)).iter().filter(|block| block.info.starts_with("rust"))
        {
            let place = format!("{page}:{}", block.line);
            let is_hidden = |line: &str| line.trim_start().starts_with("# ") || line.trim() == "#";
            assert!(!block.body.lines().any(is_hidden), "{place} hides a line");
            assert!(block.body.contains("fn main()"), "{place} has no `main`");
            assert!(compiled.contains(&format!("../{page}\"")), "tests/checks/guide_blocks lacks {page}");
        }
    }
}

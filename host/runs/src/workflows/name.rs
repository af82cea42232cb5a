//! Validates workflow names. They appear in file paths and URLs, so only a few characters are allowed.

use kailash_core::{Error, Result};

const MAX_LEN: usize = 100;

/// Rejects an invalid name.
///
/// # Errors
/// Kind `Invalid`, code `workflow.name`.
pub fn check(name: &str) -> Result<()> {
    let character =
        |character: char| character.is_ascii_alphanumeric() || matches!(character, '-' | '_' | '.');
    let has_valid_start = name.starts_with(|character: char| character.is_ascii_alphanumeric());
    if has_valid_start && name.len() <= MAX_LEN && name.chars().all(character) {
        return Ok(());
    }
    let message = format!(
        "`{}` cannot be the name of a registered workflow",
        name.chars().take(MAX_LEN).collect::<String>().escape_debug()
    );
    Err(Error::invalid("workflow.name", message)
        .at("name")
        .with_hint("use at most 100 letters, digits, `-`, `_` and `.`, starting with a letter or digit"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_safe_names_are_accepted() {
        for valid in ["a", "report-2", "Daily_report.v1", &"x".repeat(100)] {
            check(valid).unwrap();
        }
        for invalid in
            ["", ".", "..", "../etc/passwd", "a/b", "a\\b", "a b", "ä", "-x", ".x", "a\0", &"x".repeat(101)]
        {
            assert_eq!(check(invalid).unwrap_err().code(), "workflow.name", "{invalid:?}");
        }
    }
}

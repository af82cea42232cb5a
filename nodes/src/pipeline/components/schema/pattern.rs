//! The regular expressions of schemas, which match in linear time.

use kailash_core::Result;
use regex::{Regex, RegexBuilder};

use super::malformed;

/// The maximum size of one compiled expression.
const MAX_COMPILED_BYTES: usize = 4 << 20;

/// The maximum number of lookaheads in one pattern.
const MAX_LOOKAHEADS: usize = 16;

/// Expressions, each with whether it must match. Lookaheads directly after `^`, as rules for passwords have them,
/// become expressions of their own; other lookarounds and backreferences are rejected.
pub(super) struct SchemaPattern(Vec<(Regex, bool)>);

impl SchemaPattern {
    pub(super) fn compile(pattern: &str) -> Result<Self> {
        let compile = |source: &str| {
            RegexBuilder::new(&source.replace("\\Z", "\\z")).size_limit(MAX_COMPILED_BYTES).build().map_err(
                |error| {
                    let error = error.to_string();
                    malformed(&format!(
                        "the pattern `{pattern}` is not supported: {}",
                        error.lines().last().unwrap_or("")
                    ))
                },
            )
        };
        let (mut parts, mut rest) = (Vec::new(), pattern.strip_prefix('^').unwrap_or(""));
        while parts.len() < MAX_LOOKAHEADS
            && (rest.starts_with("(?=") || rest.starts_with("(?!"))
            && let Some(end) = group_end(rest)
        {
            parts.push((compile(&format!("^(?:{})", &rest[3..end]))?, rest.starts_with("(?=")));
            rest = &rest[end + 1..];
        }
        let last = if parts.is_empty() { compile(pattern)? } else { compile(&format!("^(?:{rest})"))? };
        parts.push((last, true));
        Ok(Self(parts))
    }

    pub(super) fn is_match(&self, text: &str) -> bool {
        self.0.iter().all(|(regex, must_match)| regex.is_match(text) == *must_match)
    }
}

/// Returns the offset of the parenthesis that closes the group at the start of `pattern`.
fn group_end(pattern: &str) -> Option<usize> {
    let (mut depth, mut is_in_class, mut is_escaped) = (0_usize, false, false);
    pattern.bytes().position(|byte| {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'[' | b']' => is_in_class = byte == b'[',
            b'(' if !is_in_class => depth += 1,
            b')' if !is_in_class => depth -= 1,
            _ => {}
        }
        depth == 0
    })
}

//! The regular expressions of schemas, which match in linear time.

use kailash_core::Result;
use regex::{Regex, RegexBuilder};

use super::malformed;
use crate::pipeline::condition::exceeded;

/// The size limits under which an expression is compiled, in turn. `regex` does not report the size of an expression,
/// so it counts as the first limit that it fits.
pub(super) const SIZE_LIMITS: [usize; 4] = [32 << 10, 256 << 10, 1 << 20, 4 << 20];

/// The maximum size of all expressions of one schema.
pub(super) const MAX_TOTAL_BYTES: usize = 128 << 20;

/// The maximum number of lookaheads in one pattern.
const MAX_LOOKAHEADS: usize = 16;

/// Expressions, each with whether it must match. Lookaheads directly after `^`, as rules for passwords have them,
/// become expressions of their own; other lookarounds and backreferences are rejected.
pub(super) struct SchemaPattern {
    parts: Vec<(Regex, bool)>,
    /// An upper estimate of the size of the expressions.
    pub(super) bytes: usize,
}

impl SchemaPattern {
    /// Compiles `pattern` for a schema whose other patterns take `used` bytes.
    pub(super) fn compile(pattern: &str, used: usize) -> Result<Self> {
        let mut bytes = 0;
        let mut compile = |source: &str| -> Result<Regex> {
            let (regex, size) = build(&source.replace("\\Z", "\\z")).map_err(|error| {
                let error = error.to_string();
                malformed(&format!(
                    "the pattern `{pattern}` is not supported: {}",
                    error.lines().last().unwrap_or("")
                ))
            })?;
            bytes += size;
            if used + bytes > MAX_TOTAL_BYTES {
                return Err(exceeded(format!("needs more than {} MiB for patterns", MAX_TOTAL_BYTES >> 20)));
            }
            Ok(regex)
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
        Ok(Self { parts, bytes })
    }

    pub(super) fn is_match(&self, text: &str) -> bool {
        self.parts.iter().all(|(regex, must_match)| regex.is_match(text) == *must_match)
    }
}

/// Compiles `source`, and returns it with the first of the [`SIZE_LIMITS`] that it fits.
fn build(source: &str) -> std::result::Result<(Regex, usize), regex::Error> {
    let attempt =
        |limit: usize| RegexBuilder::new(source).size_limit(limit).build().map(|regex| (regex, limit));
    let [smaller @ .., largest] = SIZE_LIMITS;
    smaller.into_iter().find_map(|limit| attempt(limit).ok()).map_or_else(|| attempt(largest), Ok)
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

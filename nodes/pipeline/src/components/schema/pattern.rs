//! The regular expressions of schemas, and the work that a match takes.

use std::error::Error as StdError;

use kailash_core::Result;
use regex_automata::{
    Input,
    hybrid::dfa::{Cache, DFA},
    nfa::thompson::{NFA, WhichCaptures, pikevm::PikeVM},
};

use super::malformed;
use crate::condition::{WorkBudget, exceeded};

/// The maximum size of one compiled expression.
const MAX_EXPRESSION_BYTES: usize = 4 << 20;

/// The size of the states that a lazy DFA may build before it gives up. Building them takes time in proportion.
const DFA_CACHE_BYTES: usize = 2 << 20;

/// The maximum size of all expressions of one schema.
pub(super) const MAX_TOTAL_BYTES: usize = 128 << 20;

/// The maximum number of lookaheads in one pattern.
const MAX_LOOKAHEADS: usize = 16;

/// Expressions, each with whether it must match. Lookaheads directly after `^`, as rules for passwords have them,
/// become expressions of their own; other lookarounds and backreferences are rejected.
pub(super) struct SchemaPattern {
    parts: Vec<(PatternMatcher, bool)>,
    /// The size of the expressions.
    pub(super) bytes: usize,
}

impl SchemaPattern {
    /// Compiles `pattern` for a schema whose other patterns take `used` bytes.
    pub(super) fn compile(pattern: &str, used: usize) -> Result<Self> {
        let mut bytes = 0;
        let mut compile = |source: &str| -> Result<PatternMatcher> {
            let matcher = PatternMatcher::new(&source.replace("\\Z", "\\z")).map_err(|error| {
                let error = error.source().unwrap_or(&*error).to_string();
                malformed(&format!(
                    "the pattern `{pattern}` is not supported: {}",
                    error.lines().last().unwrap_or("")
                ))
            })?;
            bytes += matcher.dfa.get_nfa().memory_usage();
            if used + bytes > MAX_TOTAL_BYTES {
                return Err(exceeded(format!("needs more than {} MiB for patterns", MAX_TOTAL_BYTES >> 20)));
            }
            Ok(matcher)
        };
        let mut parts = Vec::new();
        let mut rest = pattern.strip_prefix('^').unwrap_or("");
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

    pub(super) fn is_match(&mut self, text: &str) -> Result<bool> {
        for (matcher, must_match) in &mut self.parts {
            if matcher.is_match(text)? != *must_match {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// One expression. The crate `regex` combines the same two engines, but does not tell when it takes the slow one.
struct PatternMatcher {
    dfa: DFA,
    cache: Cache,
    fallback: PikeVM,
}

impl PatternMatcher {
    fn new(source: &str) -> Result<Self, Box<dyn StdError>> {
        let config =
            NFA::config().nfa_size_limit(Some(MAX_EXPRESSION_BYTES)).which_captures(WhichCaptures::Implicit);
        let nfa = NFA::compiler().configure(config).build(source)?;
        let config = DFA::config().unicode_word_boundary(true).minimum_cache_clear_count(Some(0));
        let capacity = config.get_minimum_cache_capacity(&nfa)? + DFA_CACHE_BYTES;
        let dfa = DFA::builder().configure(config.cache_capacity(capacity)).build_from_nfa(nfa.clone())?;
        Ok(Self { cache: dfa.create_cache(), dfa, fallback: PikeVM::new_from_nfa(nfa)? })
    }

    fn is_match(&mut self, text: &str) -> Result<bool> {
        let was_used = self.cache.search_total_len() > 0;
        if let Ok(found) = self.dfa.try_search_fwd(&mut self.cache, &Input::new(text).earliest(true)) {
            return Ok(found.is_some());
        }
        self.cache = self.dfa.create_cache();
        // The states of earlier texts must not decide the result.
        if was_used {
            return self.is_match(text);
        }
        // The fallback cannot be interrupted, and may visit every state for each byte.
        WorkBudget::default().spend(text.len().saturating_mul(self.dfa.get_nfa().states().len()))?;
        Ok(self.fallback.is_match(&mut self.fallback.create_cache(), text))
    }
}

/// Returns the offset of the parenthesis that closes the group at the start of `pattern`.
fn group_end(pattern: &str) -> Option<usize> {
    let mut depth = 0_usize;
    let mut is_in_class = false;
    let mut is_escaped = false;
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

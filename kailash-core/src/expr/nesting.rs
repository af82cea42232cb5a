//! Rejects a source that would nest too deeply, before it is parsed.
//!
//! The parsers bound brackets and blocks, but not chains such as `a[0][0][0]`, `- - - a` or `elif`. Each link is one more
//! level of recursion when a tree is built, compiled and dropped, here or in the engine.

use super::syntax::{Lexer, SourceKind, Token};
use crate::{Error, ErrorKind, Result, Retry};

/// The maximum combined depth of operators, brackets and `elif` branches.
const MAX_LEVELS: usize = 600;
/// The maximum number of brackets that are open at once.
const MAX_BRACKETS: usize = 100;
/// The maximum number of `{% .. %}` tags. The rewriter copies the assigned names at each block.
const MAX_BLOCK_TAGS: usize = 3000;
/// The maximum length of a name. A name is hashed on every use.
pub(super) const MAX_NAME_BYTES: usize = 256;

/// The nesting depth within one pair of brackets.
#[derive(Default)]
struct BracketDepth {
    /// The operators of the current item, and the levels of the deepest bracket in it.
    operators: usize,
    inner: usize,
    /// The levels of the deepest item before it.
    deepest: usize,
}

impl BracketDepth {
    fn levels(&self) -> usize {
        self.deepest.max(self.operators + self.inner)
    }
}

/// Checks an expression or a template. Syntax errors are left to the parser, which stops at the same point as the
/// lexer.
///
/// # Errors
/// Kind `Limit`, code `expression.nesting`.
pub(super) fn check(source: &str, kind: SourceKind) -> Result<()> {
    let mut open = Vec::new();
    let mut current = BracketDepth::default();
    // The `elif` branches of each open `if`.
    let mut branches = Vec::<usize>::new();
    let mut tags = 0;
    let mut starts_tag = false;
    let mut lexer = Lexer::new(source, kind);
    while let Ok(token) = lexer.next_token() {
        let is_keyword = std::mem::replace(&mut starts_tag, matches!(token, Token::BlockStart));
        match token {
            Token::End => break,
            Token::BlockStart | Token::OutputStart => {
                tags += usize::from(starts_tag);
                open.clear();
                current = BracketDepth::default();
            }
            Token::Name(name) if name.len() > MAX_NAME_BYTES => {
                return nesting_error("bytes in a name", MAX_NAME_BYTES);
            }
            Token::Name("if") if is_keyword => branches.push(0),
            Token::Name("elif") if is_keyword => {
                branches.last_mut().into_iter().for_each(|count| *count += 1);
            }
            Token::Name("endif") if is_keyword => branches.truncate(branches.len().saturating_sub(1)),
            Token::Symbol("[" | "(" | "{") => {
                current.operators += 1;
                open.push(std::mem::take(&mut current));
            }
            Token::Symbol("]" | ")" | "}") => {
                let levels = current.levels();
                current = open.pop().unwrap_or_default();
                current.inner = current.inner.max(levels);
            }
            Token::Symbol(",") => {
                current = BracketDepth { deepest: current.levels(), ..BracketDepth::default() }
            }
            Token::Name("not" | "and" | "or" | "in" | "is" | "if")
            | Token::Symbol("+" | "-" | "*" | "/" | "//" | "**" | "%" | "." | "~" | "|") => {
                current.operators += 1;
            }
            // The rewriter turns a chain of comparisons into a chain of `and`.
            Token::Symbol("==" | "!=" | "<" | "<=" | ">" | ">=") => current.operators += 1,
            _ => continue,
        }
        if open.len() > MAX_BRACKETS || branches.len() > MAX_LEVELS {
            return nesting_error("nested brackets or blocks", MAX_BRACKETS);
        }
        if tags > MAX_BLOCK_TAGS {
            return nesting_error("`{% %}` tags", MAX_BLOCK_TAGS);
        }
        let enclosing: usize = open.iter().map(|bracket: &BracketDepth| bracket.operators).sum();
        if enclosing + current.levels() + branches.iter().sum::<usize>() > MAX_LEVELS {
            return nesting_error("operators, brackets and `elif` branches in one chain", MAX_LEVELS);
        }
    }
    Ok(())
}

fn nesting_error(subject: &str, max: usize) -> Result<()> {
    let message = format!("there are more than {max} {subject}");
    Err(Error::new(ErrorKind::Limit, "expression.nesting", message)
        .with_retry(Retry::Never)
        .with_fixed_limit(super::SPLIT_REMEDY))
}

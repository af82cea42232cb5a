//! Refuses a source that would nest too deep, before it is parsed.
//!
//! The engine's parser bounds brackets and blocks, but not chains such as `a[0][0][0]`, `- - - a` or `elif`. Each link is
//! one more level of recursion when the tree is built, compiled and dropped.

use minijinja::{
    machinery::{Token, tokenize},
    syntax::SyntaxConfig,
};

use crate::{Error, ErrorKind, Result, Retry};

/// The most levels that operators, brackets and `elif` branches may add up to.
const MAX_LEVELS: usize = 600;
/// The most brackets that may be open at a time.
const MAX_BRACKETS: usize = 100;
/// The most `{% .. %}` tags. The rewriter copies the known names at each block.
const MAX_BLOCK_TAGS: usize = 3000;
/// The longest name, in bytes. A name is hashed whenever it is used.
pub(super) const MAX_NAME: usize = 256;

/// What stands in one pair of brackets.
#[derive(Default)]
struct Bracket {
    /// The operators of the current item, and the levels of the deepest bracket in it.
    operators: usize,
    inner: usize,
    /// The levels of the deepest item before it.
    deepest: usize,
}

impl Bracket {
    fn levels(&self) -> usize {
        self.deepest.max(self.operators + self.inner)
    }
}

/// Checks an expression or a template. Syntax errors are left to the parser, which stops where the tokens do.
///
/// # Errors
/// Kind `Limit`, code `expression.nesting`.
pub(super) fn check(source: &str, is_expression: bool) -> Result<()> {
    let (mut open, mut current) = (Vec::new(), Bracket::default());
    // The `elif` branches of each open `if`.
    let (mut branches, mut tags, mut starts_tag) = (Vec::<usize>::new(), 0, false);
    for (token, _) in tokenize(source, is_expression, SyntaxConfig::default()).map_while(Result::ok) {
        let is_keyword = std::mem::replace(&mut starts_tag, matches!(token, Token::BlockStart));
        match token {
            Token::BlockStart | Token::VariableStart => {
                tags += usize::from(starts_tag);
                open.clear();
                current = Bracket::default();
            }
            Token::Ident(name) if name.len() > MAX_NAME => return refuse("bytes in a name", MAX_NAME),
            Token::Ident("if") if is_keyword => branches.push(0),
            Token::Ident("elif") if is_keyword => {
                branches.last_mut().into_iter().for_each(|count| *count += 1);
            }
            Token::Ident("endif") if is_keyword => branches.truncate(branches.len().saturating_sub(1)),
            Token::BracketOpen | Token::ParenOpen | Token::BraceOpen => {
                current.operators += 1;
                open.push(std::mem::take(&mut current));
            }
            Token::BracketClose | Token::ParenClose | Token::BraceClose => {
                let levels = current.levels();
                current = open.pop().unwrap_or_default();
                current.inner = current.inner.max(levels);
            }
            Token::Comma => current = Bracket { deepest: current.levels(), ..Bracket::default() },
            Token::Ident("not" | "and" | "or" | "in" | "is" | "if")
            | Token::Plus
            | Token::Minus
            | Token::Mul
            | Token::Div
            | Token::FloorDiv
            | Token::Pow
            | Token::Mod
            | Token::Dot
            | Token::Tilde
            | Token::Pipe => current.operators += 1,
            // The rewriter turns a chain of comparisons into one of `and`.
            Token::Eq | Token::Ne | Token::Lt | Token::Lte | Token::Gt | Token::Gte => current.operators += 1,
            _ => continue,
        }
        if open.len() > MAX_BRACKETS || branches.len() > MAX_LEVELS {
            return refuse("nested brackets or blocks", MAX_BRACKETS);
        }
        if tags > MAX_BLOCK_TAGS {
            return refuse("`{% %}` tags", MAX_BLOCK_TAGS);
        }
        let around: usize = open.iter().map(|bracket: &Bracket| bracket.operators).sum();
        if around + current.levels() + branches.iter().sum::<usize>() > MAX_LEVELS {
            return refuse("operators, brackets and `elif` branches in one chain", MAX_LEVELS);
        }
    }
    Ok(())
}

fn refuse(what: &str, most: usize) -> Result<()> {
    let message = format!("there are more than {most} {what}");
    Err(Error::new(ErrorKind::Limit, "expression.nesting", message).with_retry(Retry::Never))
}

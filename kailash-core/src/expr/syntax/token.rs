//! The tokens of expressions and templates.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::expr) enum Token<'s> {
    /// Text between tags.
    Text(&'s str),
    /// `{{`
    OutputStart,
    /// `}}`
    OutputEnd,
    /// `{%`
    BlockStart,
    /// `%}`
    BlockEnd,
    /// A name or a keyword.
    Name(&'s str),
    /// What stands between the quotes of a string, with its escapes.
    Quoted(&'s str),
    Integer(u128),
    Float(f64),
    /// An operator, a bracket or a separator.
    Symbol(&'static str),
    End,
}

impl fmt::Display for Token<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Text(_) => "template-data",
            Self::OutputStart => "start of variable block",
            Self::OutputEnd => "end of variable block",
            Self::BlockStart => "start of block",
            Self::BlockEnd => "end of block",
            Self::Name(_) => "identifier",
            Self::Quoted(_) => "string",
            Self::Integer(_) => "integer",
            Self::Float(_) => "float",
            Self::Symbol(symbol) => return write!(f, "`{symbol}`"),
            Self::End => "end of input",
        })
    }
}

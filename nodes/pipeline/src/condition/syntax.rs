//! The syntax tree of a condition.

use kailash_core::{Text, Value};

/// An expression. A tuple is a list.
#[derive(Debug)]
pub(super) enum Term {
    Literal(Value),
    Name(Text),
    Display(CollectionKind, Vec<Term>),
    Comprehension(CollectionKind, Box<Term>, Vec<ForClause>),
    Unary(&'static str, Box<Term>),
    /// An arithmetic, bitwise or logical operator.
    Binary(&'static str, Box<[Term; 2]>),
    /// A chain such as `a < b <= c`.
    Compare(Box<Term>, Vec<(&'static str, Term)>),
    /// The test and its two results.
    Conditional(Box<[Term; 3]>),
    Index(Box<[Term; 2]>),
    /// The sequence, the start, the stop and the step.
    Slice(Box<[Term; 4]>),
    Attribute(Box<Term>, Text),
    Call(Text, ArgumentTerms),
    Method(Box<Term>, Text, ArgumentTerms),
    /// The parts of an f-string, each with its format specification.
    Format(Vec<(Term, String)>),
}

/// What a pair of brackets builds. The items of a `Dict` are pairs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CollectionKind {
    List,
    Generator,
    Set,
    Dict,
}

/// `for names in source if test`.
#[derive(Debug)]
pub(super) struct ForClause {
    pub(super) names: Vec<Text>,
    pub(super) source: Term,
    pub(super) tests: Vec<Term>,
}

/// The arguments of a call.
#[derive(Debug, Default)]
pub(super) struct ArgumentTerms {
    pub(super) positional: Vec<Term>,
    pub(super) named: Vec<(Text, Term)>,
}

impl Term {
    /// Creates a list, which is a literal if all of its items are.
    pub(super) fn list(items: Vec<Self>) -> Self {
        let literal = |item: &Self| if let Self::Literal(value) = item { Some(value.clone()) } else { None };
        match items.iter().map(literal).collect::<Option<Value>>() {
            Some(list) => Self::Literal(list),
            None => Self::Display(CollectionKind::List, items),
        }
    }
}

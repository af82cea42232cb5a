//! Evaluates common expressions directly, without the engine: for one item, or over the columns of a batch.
//!
//! ```text
//! {'id': id, 'total': price * count}  ──translate──>  Record[id: Field, total: Multiply(Field, Field)]
//! ```
//! Only a subset of the language is translated, and a value is computed here only if the engine is certain to return the
//! same. Everything else falls back to the engine, so that is the only source of errors.

mod columns;
mod eval;
mod item;
#[cfg(test)]
mod tests;
mod translate;

pub use self::columns::ColumnExpr;
use self::eval::ExprNode;
pub(super) use self::translate::leading_equality;
use crate::Text;

/// A translated expression.
#[derive(Debug)]
pub(super) struct DirectExpr {
    /// The values that it reads.
    fields: Vec<Lookup>,
    result: Shape,
}

/// A variable, and the steps that lead from it to a value.
#[derive(Debug, PartialEq)]
struct Lookup {
    variable: Text,
    steps: Vec<Step>,
}

#[derive(Debug, PartialEq)]
enum Step {
    Key(Text),
    Index(usize),
}

/// How a result is put together. Unlike an operand, it may be a new text, list or map.
#[derive(Debug)]
enum Shape {
    Scalar(ExprNode),
    /// `a ~ b ~ c`.
    Joined(Vec<ExprNode>),
    List(Vec<Self>),
    /// A map with constant keys.
    Record(Vec<(Text, Self)>),
}

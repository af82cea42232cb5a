//! Evaluates common expressions directly over columns, without the engine.
//!
//! Only a subset of the language is translated. A row is evaluated here only if the engine is guaranteed to return the
//! same value. All other rows, including all that fail, fall back to the engine.

mod eval;
#[cfg(test)]
mod tests;
mod translate;

use std::sync::Arc;

use self::eval::ExprNode;
use super::Expr;
use crate::{
    Text,
    columns::{Cell, Column, Columns},
};

/// An expression over the columns of a batch.
#[derive(Debug)]
pub struct ColumnExpr {
    /// The names of the columns that it reads.
    fields: Vec<Text>,
    root: ExprRoot,
}

#[derive(Debug)]
enum ExprRoot {
    Scalar(ExprNode),
    /// A map with constant keys, such as `{'id': id, 'total': price * qty}`.
    Record(Vec<(Text, ExprNode)>),
}

impl ColumnExpr {
    /// Translates `expr` into the counterpart of [`Expr::eval_item`], with `item` as the name of the row. Returns
    /// `None` if `expr` is outside the subset.
    #[must_use]
    pub fn new(expr: &Expr, item: &str) -> Option<Self> {
        translate::expression(expr.source(), item)
    }

    /// Returns the value for each of `rows`, or `None` for a row that must fall back to the engine.
    ///
    /// # Panics
    /// If the batch lacks one of the rows.
    #[must_use]
    pub fn cells<'a>(&'a self, columns: &'a Columns, rows: &[u32]) -> Vec<Option<Cell<'a>>> {
        match (&self.root, self.bind(columns)) {
            (ExprRoot::Scalar(node), Some(fields)) => {
                rows.iter().map(|row| node.eval(&fields, *row)).collect()
            }
            _ => vec![None; rows.len()],
        }
    }

    /// Evaluates a map expression for all rows, and returns the maps as a batch. Returns `None` if the expression is
    /// not a map, or if any row must fall back to the engine.
    #[must_use]
    pub fn records(&self, columns: &Columns) -> Option<Columns> {
        let ExprRoot::Record(entries) = &self.root else { return None };
        let fields = self.bind(columns)?;
        let rows = columns.all_rows();
        let column = |node: &ExprNode| match node {
            ExprNode::Field(field) if fields[*field].is_flat() => {
                columns.column(&self.fields[*field]).cloned()
            }
            _ => {
                let cells: Option<Vec<Cell<'_>>> = rows.iter().map(|row| node.eval(&fields, *row)).collect();
                Some(Arc::new(Column::new(&cells?)))
            }
        };
        let named = entries.iter().map(|(name, node)| Some((name.clone(), column(node)?)));
        Columns::new(named.collect::<Option<_>>()?).ok()
    }

    fn bind<'a>(&self, columns: &'a Columns) -> Option<Vec<&'a Column>> {
        self.fields.iter().map(|name| columns.column(name).map(|column| &**column)).collect()
    }
}

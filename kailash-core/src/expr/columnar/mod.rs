//! Common expressions, evaluated over columns without the engine.
//!
//! Only a subset of the language is translated, and a row is only answered where the engine is known to give the same
//! value. All other rows, which include all that fail, are left to the engine.

mod eval;
#[cfg(test)]
mod tests;
mod translate;

use std::sync::Arc;

use self::eval::Node;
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
    root: Root,
}

#[derive(Debug)]
enum Root {
    Scalar(Node),
    /// A map with constant keys, such as `{'id': id, 'total': price * qty}`.
    Record(Vec<(Text, Node)>),
}

impl ColumnExpr {
    /// The counterpart of [`Expr::eval_item`] with `item` as the name of the row; `None` if `expr` is outside the subset.
    #[must_use]
    pub fn new(expr: &Expr, item: &str) -> Option<Self> {
        translate::expression(expr.source(), item)
    }

    /// The value for each of `rows`, or `None` for a row that is left to the engine.
    ///
    /// # Panics
    /// If the batch lacks one of the rows.
    #[must_use]
    pub fn cells<'a>(&'a self, columns: &'a Columns, rows: &[u32]) -> Vec<Option<Cell<'a>>> {
        match (&self.root, self.bind(columns)) {
            (Root::Scalar(node), Some(fields)) => rows.iter().map(|row| node.eval(&fields, *row)).collect(),
            _ => vec![None; rows.len()],
        }
    }

    /// The maps that the expression makes of all rows, as a batch. `None` if it makes no maps, or if any row is left to the
    /// engine.
    #[must_use]
    pub fn records(&self, columns: &Columns) -> Option<Columns> {
        let Root::Record(entries) = &self.root else { return None };
        let (fields, rows) = (self.bind(columns)?, columns.all_rows());
        let column = |node: &Node| match node {
            Node::Field(field) if fields[*field].is_flat() => columns.column(&self.fields[*field]).cloned(),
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

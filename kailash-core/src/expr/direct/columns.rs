//! Evaluates a translated expression over the columns of a batch.

use std::sync::Arc;

use super::{
    DirectExpr, Shape, Step,
    eval::{ExprNode, FieldValue, Fields},
};
use crate::{
    Text,
    columns::{Cell, Column, Columns},
    expr::Expr,
};

/// An expression over the columns of a batch.
#[derive(Debug)]
pub struct ColumnExpr {
    direct: Arc<DirectExpr>,
    /// The name of the column for each of its fields.
    fields: Vec<Text>,
}

/// One row of the columns that an expression reads.
#[derive(Clone, Copy)]
struct Row<'c, 'a>(&'c [&'a Column], u32);

impl<'a> Fields<'a> for Row<'_, 'a> {
    #[inline]
    fn find(self, field: usize) -> FieldValue<'a> {
        FieldValue::Value(self.0[field].cell(self.1))
    }
}

impl ColumnExpr {
    /// Translates `expr` into the counterpart of [`Expr::eval_item`], with `item` as the name of the row. Returns
    /// `None` if `expr` is outside the subset.
    #[must_use]
    pub fn new(expr: &Expr, item: &str) -> Option<Self> {
        let direct = Arc::clone(expr.direct.as_ref()?);
        let is_scalar = |shape: &Shape| matches!(shape, Shape::Scalar(_));
        let has_columns = match &direct.result {
            Shape::Record(entries) => entries.iter().all(|(_, shape)| is_scalar(shape)),
            other => is_scalar(other),
        };
        if !has_columns {
            return None;
        }

        let mut fields = Vec::new();
        for lookup in &direct.fields {
            fields.push(match (lookup.variable == item, &lookup.steps[..]) {
                (false, []) => lookup.variable.clone(),
                (true, [Step::Key(key)]) => key.clone(),
                _ => return None,
            });
        }
        Some(Self { direct, fields })
    }

    /// Returns the value for each of `rows`, or `None` for a row that must fall back to the engine.
    ///
    /// # Panics
    /// If the batch lacks one of the rows.
    #[must_use]
    pub fn cells<'a>(&'a self, columns: &'a Columns, rows: &[u32]) -> Vec<Option<Cell<'a>>> {
        match (&self.direct.result, self.bind(columns)) {
            (Shape::Scalar(node), Some(fields)) => {
                rows.iter().map(|row| node.eval(Row(&fields, *row))).collect()
            }
            _ => vec![None; rows.len()],
        }
    }

    /// Evaluates a map expression for all rows, and returns the maps as a batch. Returns `None` if the expression is
    /// not a map, or if any row must fall back to the engine.
    #[must_use]
    pub fn records(&self, columns: &Columns) -> Option<Columns> {
        let Shape::Record(entries) = &self.direct.result else { return None };
        let fields = self.bind(columns)?;
        let rows = columns.all_rows();
        let column = |shape: &Shape| match shape {
            Shape::Scalar(ExprNode::Field(field)) if fields[*field].is_flat() => {
                columns.column(&self.fields[*field]).cloned()
            }
            Shape::Scalar(node) => {
                let cells: Option<Vec<Cell<'_>>> =
                    rows.iter().map(|row| node.eval(Row(&fields, *row))).collect();
                Some(Arc::new(Column::new(&cells?)))
            }
            _ => None,
        };
        let named = entries.iter().map(|(name, shape)| Some((name.clone(), column(shape)?)));
        Columns::new(named.collect::<Option<_>>()?).ok()
    }

    fn bind<'a>(&self, columns: &'a Columns) -> Option<Vec<&'a Column>> {
        self.fields.iter().map(|name| columns.column(name).map(|column| &**column)).collect()
    }
}

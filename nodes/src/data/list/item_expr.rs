//! The expression of a node over its items, for single items and for columns.

use std::sync::OnceLock;

use kailash_core::{
    Result, Value,
    columns::{Cell, Columns},
    expr::{ColumnExpr, Expr},
    node::Context,
};

use crate::data::field::{CHECK_EVERY, ITEM, eval};

/// An expression over the keys of an item, and `item`.
pub(super) struct ItemExpr {
    expr: Expr,
    /// Translated at the first batch of columns, which most nodes never get.
    columnar: OnceLock<Option<Box<ColumnExpr>>>,
}

impl ItemExpr {
    pub(super) fn compile(source: &str) -> Result<Self> {
        Ok(Self { expr: Expr::compile(source)?, columnar: OnceLock::new() })
    }

    /// The value for the item at position `index`.
    pub(super) fn eval(&self, item: &Value, index: usize) -> Result<Value> {
        eval(&self.expr, item, index)
    }

    /// Calls `each` with every one of `rows` and its value. `None` if a row fails, `each` gives up, or the run stops.
    pub(super) fn eval_rows(
        &self,
        columns: &Columns,
        rows: &[u32],
        cx: &Context,
        mut each: impl FnMut(u32, Cell<'_>) -> Option<()>,
    ) -> Option<()> {
        let cells = self.columnar().map_or_else(|| vec![None; rows.len()], |expr| expr.cells(columns, rows));
        let mut evaluated = 0_usize;
        for (&row, cell) in rows.iter().zip(cells) {
            if let Some(cell) = cell {
                each(row, cell)?;
                continue;
            }
            if evaluated.is_multiple_of(CHECK_EVERY) {
                cx.check().ok()?;
            }
            evaluated += 1;
            each(row, Cell::from(&self.expr.eval_item(ITEM, &columns.row(row).into()).ok()?))?;
        }
        Some(())
    }

    /// See [`ColumnExpr::records`].
    pub(super) fn records(&self, columns: &Columns) -> Option<Columns> {
        self.columnar()?.records(columns)
    }

    fn columnar(&self) -> Option<&ColumnExpr> {
        self.columnar.get_or_init(|| ColumnExpr::new(&self.expr, ITEM).map(Box::new)).as_deref()
    }
}

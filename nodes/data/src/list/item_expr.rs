//! Evaluation of a node's expression on single items and on column batches.

use std::sync::OnceLock;

use kailash_core::{
    Result, Value,
    columns::{Cell, Columns},
    expr::{ColumnExpr, Expr, Selector},
    node::Context,
};
use kailash_nodes_kit::field::{CANCEL_CHECK_ITEMS, ITEM, eval};

/// An expression over the keys of an item and over `item`.
pub(super) struct ItemExpr {
    expr: Expr,
    /// Compiled lazily for the first column batch, which most nodes never receive.
    columnar: OnceLock<Option<Box<ColumnExpr>>>,
}

impl ItemExpr {
    pub(super) fn compile(source: &str) -> Result<Self> {
        Ok(Self { expr: Expr::compile(source)?, columnar: OnceLock::new() })
    }

    /// Evaluates the expression for the item at position `index`.
    pub(super) fn eval(&self, item: &Value, index: usize) -> Result<Value> {
        eval(&self.expr, item, index)
    }

    /// See [`Expr::selector`].
    pub(super) fn selector(&self) -> Option<Selector> {
        self.expr.selector(ITEM)
    }

    /// Calls `on_row` with each of `rows` and its value. Returns `None` if a row fails, `on_row` returns `None`, or the
    /// run is cancelled.
    pub(super) fn eval_rows(
        &self,
        columns: &Columns,
        rows: &[u32],
        cx: &Context,
        mut on_row: impl FnMut(u32, Cell<'_>) -> Option<()>,
    ) -> Option<()> {
        let cells = self.columnar().map_or_else(|| vec![None; rows.len()], |expr| expr.cells(columns, rows));
        let mut evaluated = 0_usize;
        for (&row, cell) in rows.iter().zip(cells) {
            if let Some(cell) = cell {
                on_row(row, cell)?;
                continue;
            }
            if evaluated.is_multiple_of(CANCEL_CHECK_ITEMS) {
                cx.check().ok()?;
            }
            evaluated += 1;
            on_row(row, Cell::from(&self.expr.eval_item(ITEM, &columns.row(row).into()).ok()?))?;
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

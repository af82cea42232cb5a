//! Rewrites conditions and tests of equality, whose results depend on what a text stands for.
//!
//! ```text
//! released and ordered != delivered     ->     released|_truth() and ordered is _ne_fields(delivered)
//! state or 'unknown'                    ->     state or "unknown"
//! ```

use super::{SourcePrinter, origin::OperandOrigin, precedence};
use crate::expr::{
    TextRules,
    syntax::tree::{BinOp, BinOpKind, CallArg, CompareOpKind, Expr, Filter, Test},
};

impl SourcePrinter {
    /// Writes `expr` in a place where the engine takes it as true or false.
    pub(super) fn condition(&mut self, expr: &Expr<'_>, min_precedence: u8) {
        match expr {
            _ if self.rules == TextRules::Python => self.expr(expr, min_precedence),
            // Parentheses around each link of a long chain would exceed the nesting that the engine allows.
            Expr::BinOp(op) if matches!(op.op, BinOpKind::And | BinOpKind::Or) && !op.is_default() => {
                let needs_parens = precedence::of(expr, &mut self.origins) < min_precedence;
                self.push(if needs_parens { "(" } else { "" });
                self.fuel.count_instruction();
                self.junction(op, Self::condition, Self::condition);
                self.push(if needs_parens { ")" } else { "" });
            }
            _ if self.origins.of(expr) == OperandOrigin::NonText => self.expr(expr, min_precedence),
            _ => self.filter_call("", expr, "_truth()"),
        }
    }

    /// Writes `and` or `or` as a value.
    pub(super) fn logic(&mut self, op: &BinOp<'_>) {
        let write_left = if op.is_default() { Self::alternatives } else { Self::condition };
        self.junction(op, write_left, Self::expr);
    }

    /// Writes the `a or b` of `a or b or 'unknown'`, in which a text such as `off` is a value to keep.
    fn alternatives(&mut self, expr: &Expr<'_>, min_precedence: u8) {
        match expr {
            Expr::BinOp(op) if matches!(op.op, BinOpKind::Or) => {
                self.fuel.count_instruction();
                self.junction(op, Self::alternatives, Self::expr);
            }
            _ => self.expr(expr, min_precedence),
        }
    }

    fn junction(&mut self, op: &BinOp<'_>, write_left: WriteExpr, write_right: WriteExpr) {
        let (symbol, precedence) = match op.op {
            BinOpKind::And => (" and ", precedence::AND),
            _ => (" or ", precedence::OR),
        };
        write_left(self, &op.left, precedence);
        self.push(symbol);
        self.skippable(|printer| write_right(printer, &op.right, precedence + 1));
    }

    /// Returns the name of the test that replaces the operator of `left op right`.
    pub(super) fn test_name(&mut self, left: &Expr<'_>, op: CompareOpKind, right: &Expr<'_>) -> &'static str {
        let is_python = self.rules == TextRules::Python;
        let has_fields = self.is_field(left) && self.has_fields(right);
        match op {
            CompareOpKind::Eq if is_python => "_eq_python",
            CompareOpKind::Eq if has_fields => "_eq_fields",
            CompareOpKind::Eq => "_eq",
            CompareOpKind::Ne if is_python => "_ne_python",
            CompareOpKind::Ne if has_fields => "_ne_fields",
            CompareOpKind::Ne => "_ne",
            CompareOpKind::In if has_fields => "_in_fields",
            CompareOpKind::In => "_in",
            CompareOpKind::NotIn if has_fields => "_not_in_fields",
            CompareOpKind::NotIn => "_not_in",
            CompareOpKind::Lt => "_lt",
            CompareOpKind::Lte => "_le",
            CompareOpKind::Gt => "_gt",
            CompareOpKind::Gte => "_ge",
        }
    }

    /// Writes `a is name(..)`.
    pub(super) fn named_test(&mut self, test: &Test<'_>) {
        let replacement = match &test.args[..] {
            [CallArg::Pos(other)] if self.is_field(&test.expr) && self.has_fields(other) => {
                test_of_fields(test.name)
            }
            _ => None,
        };
        self.expr(&test.expr, precedence::FILTERED);
        self.push(" is ");
        self.push(replacement.unwrap_or(test.name));
        self.arguments(&test.args);
    }

    /// Writes the arguments of a filter, which may name a test, as in `rows|selectattr('ordered', 'eq', delivered)`.
    pub(super) fn filter_arguments(&mut self, filter: &Filter<'_>) {
        if matches!(filter.name, "select" | "reject" | "selectattr" | "rejectattr")
            && let [field @ .., CallArg::Pos(Expr::Const(test)), CallArg::Pos(other)] = &filter.args[..]
            && let [] | [CallArg::Pos(_)] = field
            && field.len() == usize::from(filter.name.ends_with("attr"))
            && let Some(test) = test.as_str().and_then(test_of_fields)
            && filter.expr.as_ref().is_some_and(|list| self.has_fields(list))
            && self.has_fields(other)
        {
            self.push("(");
            if let [CallArg::Pos(field)] = field {
                self.expr(field, precedence::IF);
                self.push(", ");
            }
            self.constant(&test.into());
            self.push(", ");
            self.expr(other, precedence::IF);
            return self.push(")");
        }
        self.arguments(&filter.args);
    }

    fn is_field(&mut self, expr: &Expr<'_>) -> bool {
        self.rules == TextRules::Own && self.origins.of(expr) == OperandOrigin::Data
    }

    /// Whether `expr` is a field, or a list in which all text comes from fields.
    fn has_fields(&mut self, expr: &Expr<'_>) -> bool {
        let (Expr::List(items) | Expr::Tuple(items)) = expr else { return self.is_field(expr) };
        items.iter().any(|item| self.is_field(item))
            && items
                .iter()
                .all(|item| matches!(self.origins.of(item), OperandOrigin::Data | OperandOrigin::NonText))
    }
}

/// Writes an expression, in parentheses if its precedence is lower than the given one.
type WriteExpr = fn(&mut SourcePrinter, &Expr<'_>, u8);

/// Returns the test that replaces the test `name` between two fields.
fn test_of_fields(name: &str) -> Option<&'static str> {
    match name {
        "eq" | "equalto" | "==" => Some("_is_eq_fields"),
        "ne" | "!=" => Some("_is_ne_fields"),
        "in" => Some("_is_in_fields"),
        _ => None,
    }
}

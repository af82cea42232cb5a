//! Operator precedence in the engine's grammar, from lowest to highest.

use minijinja::value::ValueKind;

use super::{
    bounded,
    origin::{OperandOrigin, OriginCache},
};
use crate::expr::syntax::tree::{BinOpKind, Compare, Expr, UnaryOpKind};

pub(super) const IF: u8 = 0;
pub(super) const OR: u8 = 1;
pub(super) const AND: u8 = 2;
pub(super) const NOT: u8 = 3;
pub(super) const SUM: u8 = 4;
pub(super) const PRODUCT: u8 = 6;
pub(super) const POWER: u8 = 7;
/// A filter, a test or a sign.
pub(super) const FILTERED: u8 = 8;
/// An expression that an attribute, an index or a call may follow.
pub(super) const PRIMARY: u8 = 9;

/// Returns the precedence of `expr` after rewriting.
pub(super) fn of(expr: &Expr<'_>, origins: &mut OriginCache) -> u8 {
    match expr {
        Expr::Choice(_) => IF,
        Expr::UnaryOp(op) => match op.op {
            UnaryOpKind::Not => NOT,
            UnaryOpKind::Neg => FILTERED,
        },
        Expr::Compare(compare) => {
            if is_joined(compare) {
                AND
            } else {
                FILTERED
            }
        }
        Expr::BinOp(op) => match op.op {
            BinOpKind::Or => OR,
            BinOpKind::And => AND,
            BinOpKind::Sub if origins.is_number(expr) => SUM,
            BinOpKind::Div | BinOpKind::FloorDiv => PRODUCT,
            BinOpKind::Rem if origins.is_number(expr) => PRODUCT,
            BinOpKind::Pow => POWER,
            // The operator becomes a filter call for text, and where its meaning depends on the values.
            BinOpKind::Add if origins.of(expr) == OperandOrigin::NonText && origins.is_number(expr) => SUM,
            BinOpKind::Mul if origins.of(expr) == OperandOrigin::NonText && origins.is_number(expr) => {
                PRODUCT
            }
            _ => FILTERED,
        },
        Expr::Filter(_) | Expr::Test(_) | Expr::Slice(_) => FILTERED,
        Expr::GetItem(item) if !bounded::is_cheap_key(&item.subscript_expr) => FILTERED,
        Expr::List(_) | Expr::Tuple(_) | Expr::Map(_)
            if origins.is_template() && !bounded::is_constant(expr) =>
        {
            FILTERED
        }
        Expr::Const(constant) if constant.kind() != ValueKind::String => FILTERED,
        _ => PRIMARY,
    }
}

/// Whether a chain is written as comparisons joined by `and`, which requires its middle operands to be plain lookups.
pub(super) fn is_joined(compare: &Compare<'_>) -> bool {
    let middle = compare.ops.len().saturating_sub(1);
    compare.ops.iter().take(middle).all(|op| is_lookup(&op.expr))
}

fn is_lookup(expr: &Expr<'_>) -> bool {
    match expr {
        Expr::Var(_) | Expr::Const(_) => true,
        Expr::GetAttr(attribute) => is_lookup(&attribute.expr),
        _ => false,
    }
}

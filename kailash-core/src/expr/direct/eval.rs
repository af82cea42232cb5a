//! Evaluates a translated expression for one item or row. `None` always means that it falls back to the engine.

use std::cmp::Ordering;

use crate::{
    Value,
    columns::{Cell, Decimal},
    expr::budget::LARGE_TEXT_BYTES,
    reading::{Number, is_respelled, parse_boolean, text_equal},
    value::{
        comparison::text_order,
        order_check::{number_to_match, record_unordered},
    },
};

/// Integers up to this value are exact as doubles. The engine's operators differ in how they treat larger ones.
const MAX_EXACT_INT: u64 = 1 << 53;

/// The values that an expression reads, by their position among its fields.
pub(super) trait Fields<'a>: Copy {
    fn find(self, field: usize) -> FieldValue<'a>;
}

/// What the lookup of a field finds.
pub(super) enum FieldValue<'a> {
    Value(Cell<'a>),
    /// The last step of the lookup finds nothing.
    Absent,
    /// An earlier step finds nothing, or no map or list.
    Unknown,
}

#[derive(Debug)]
pub(super) enum ExprNode {
    Constant(Value),
    Field(usize),
    /// `field is defined`.
    IsPresent(usize),
    /// `field|default(other)`.
    OrDefault(usize, Box<ExprNode>),
    Unary(UnaryOperator, Box<ExprNode>),
    Binary(BinaryOperator, Box<[ExprNode; 2]>),
    And(Box<[ExprNode; 2]>),
    Or(Box<[ExprNode; 2]>),
    /// An `or` that supplies a default, and keeps every text that is not empty.
    OrElse(Box<[ExprNode; 2]>),
    /// All comparisons of a chain such as `a < b < c`.
    All(Vec<ExprNode>),
    /// Whether the value equals an item of the list.
    In(Box<ExprNode>, Vec<ExprNode>),
    /// The condition and both branches.
    If(Box<[ExprNode; 3]>),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum UnaryOperator {
    Not,
    Negate,
    Float,
    Int,
    Length,
    Abs,
    /// To this many decimal places.
    Round(usize),
    IsNone,
    IsDefined,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum BinaryOperator {
    Equal,
    NotEqual,
    Ordered(fn(Ordering) -> bool),
    InText,
    StartsWith,
    EndsWith,
    Arithmetic(ArithmeticOperator),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ArithmeticOperator {
    Add,
    Subtract,
    Multiply,
    Divide,
    FloorDivide,
    Remainder,
}

impl<'a> FieldValue<'a> {
    #[inline]
    fn operand(self) -> Option<Cell<'a>> {
        match self {
            // These count against the budget of an evaluation.
            Self::Value(Cell::Text(text)) if text.len() >= LARGE_TEXT_BYTES => None,
            Self::Value(Cell::Other(_)) | Self::Absent | Self::Unknown => None,
            Self::Value(cell) => Some(cell),
        }
    }
}

impl ExprNode {
    #[inline]
    pub(super) fn eval<'a>(&'a self, fields: impl Fields<'a>) -> Option<Cell<'a>> {
        match self {
            Self::Constant(value) => Some(Cell::from(value)),
            Self::Field(field) => fields.find(*field).operand(),
            _ => self.eval_operator(fields),
        }
    }

    fn eval_operator<'a>(&'a self, fields: impl Fields<'a>) -> Option<Cell<'a>> {
        let eval = |node: &'a Self| node.eval(fields);
        match self {
            Self::Constant(_) | Self::Field(_) => None,
            Self::IsPresent(field) => match fields.find(*field) {
                FieldValue::Value(_) => Some(Cell::Bool(true)),
                FieldValue::Absent => Some(Cell::Bool(false)),
                FieldValue::Unknown => None,
            },
            Self::OrDefault(field, default) => {
                // The engine evaluates the default even if it is not needed, and may fail there.
                let default = eval(default)?;
                match fields.find(*field) {
                    FieldValue::Absent => Some(default),
                    found => found.operand(),
                }
            }
            Self::Unary(op, operand) => op.apply(eval(operand)?),
            Self::Binary(op, operands) => op.apply(eval(&operands[0])?, eval(&operands[1])?),
            Self::And(operands) => match eval(&operands[0])? {
                left if left.is_truthy() => eval(&operands[1]),
                Cell::Text(text) if !text.is_empty() => Some(Cell::Bool(false)),
                left => Some(left),
            },
            Self::OrElse(operands) => match eval(&operands[0])? {
                Cell::Text(text) if !text.is_empty() => Some(Cell::Text(text)),
                left if left.is_truthy() => Some(left),
                _ => eval(&operands[1]),
            },
            Self::Or(operands) => {
                let left = eval(&operands[0])?;
                if left.is_truthy() { Some(left) } else { eval(&operands[1]) }
            }
            // No short circuit: the engine may evaluate every operand of a chain, and fail on a later one.
            Self::All(parts) => {
                parts.iter().try_fold(true, |all, part| Some(eval(part)?.is_truthy() && all)).map(Cell::Bool)
            }
            Self::In(part, list) => {
                let part = eval(part)?;
                list.iter()
                    .try_fold(false, |any, item| Some(equal(part, eval(item)?)? || any))
                    .map(Cell::Bool)
            }
            Self::If(parts) => eval(&parts[if eval(&parts[0])?.is_truthy() { 1 } else { 2 }]),
        }
    }
}

impl UnaryOperator {
    fn apply(self, cell: Cell<'_>) -> Option<Cell<'static>> {
        Some(match (self, cell) {
            (Self::Not, _) => Cell::Bool(!cell.is_truthy()),
            (Self::IsNone, _) => Cell::Bool(matches!(cell, Cell::Null)),
            (Self::IsDefined, _) => Cell::Bool(true),
            (Self::Negate, _) => match number(cell)? {
                Number::Int(n) => Cell::Int(i64::try_from(n).ok()?.checked_neg()?),
                Number::Float(x) => Cell::Float(-x),
            },
            (Self::Abs, _) => match number(cell)? {
                Number::Int(n) => Cell::Int(i64::try_from(n).ok()?.checked_abs()?),
                Number::Float(x) => Cell::Float(x.abs()),
            },
            (Self::Round(places), _) => match number(cell)? {
                Number::Int(n) => Cell::Int(i64::try_from(n).ok()?),
                // Scaling by a power of ten would round some halves the other way than the engine does.
                Number::Float(x) => Cell::Float(format!("{x:.places$}").parse().ok()?),
            },
            (Self::Float, Cell::Text(text)) => Cell::Float(text.parse().ok()?),
            (Self::Float, _) => Cell::Float(exact_f64(number(cell)?)?),
            (Self::Int, Cell::Int(n)) => Cell::Int(n),
            (Self::Int, Cell::Float(x)) if x.abs() < MAX_EXACT_INT as f64 => Cell::Int(x as i64),
            (Self::Int, Cell::Text(text)) => Decimal::parse(text).filter(|n| n.point.is_none())?.number,
            (Self::Length, Cell::Text(text)) => Cell::Int(i64::try_from(text.chars().count()).ok()?),
            (Self::Int | Self::Length, _) => return None,
        })
    }
}

impl BinaryOperator {
    #[inline]
    fn apply(self, a: Cell<'_>, b: Cell<'_>) -> Option<Cell<'static>> {
        Some(Cell::Bool(match (self, a, b) {
            (Self::Arithmetic(op), ..) => return op.apply(a, b),
            (Self::Equal, ..) => equal(a, b)?,
            (Self::NotEqual, ..) => !equal(a, b)?,
            (Self::Ordered(_), Cell::Bool(_), _) | (Self::Ordered(_), _, Cell::Bool(_)) => return None,
            (Self::Ordered(predicate), Cell::Text(a), Cell::Text(b)) => predicate(text_order(a, b)),
            (Self::Ordered(predicate), ..) => match numeric_order(a, b) {
                Some(order) => predicate(order),
                None => {
                    record_unordered(&a.to_value(), &b.to_value());
                    false
                }
            },
            (Self::InText, Cell::Text(part), Cell::Text(text)) => text.contains(part),
            (Self::StartsWith, Cell::Text(text), Cell::Text(part)) => text.starts_with(part),
            (Self::EndsWith, Cell::Text(text), Cell::Text(part)) => text.ends_with(part),
            (Self::InText | Self::StartsWith | Self::EndsWith, ..) => return None,
        }))
    }
}

impl ArithmeticOperator {
    fn apply(self, a: Cell<'_>, b: Cell<'_>) -> Option<Cell<'static>> {
        // The engine concatenates or rejects two strings.
        if let (Self::Add, Cell::Text(_), Cell::Text(_)) = (self, a, b) {
            return None;
        }
        match (number(a)?, number(b)?) {
            (Number::Int(a), Number::Int(b)) if self != Self::Divide => {
                let a = i64::try_from(a).ok()?;
                let b = i64::try_from(b).ok()?;
                Some(Cell::Int(match self {
                    Self::Add => a.checked_add(b)?,
                    Self::Subtract => a.checked_sub(b)?,
                    Self::Multiply => a.checked_mul(b)?,
                    Self::FloorDivide if b > 0 => a.div_euclid(b),
                    Self::Remainder if b > 0 => a.rem_euclid(b),
                    _ => return None,
                }))
            }
            (a, b) => {
                let a = exact_f64(a)?;
                let b = exact_f64(b)?;
                Some(Cell::Float(match self {
                    Self::Add => a + b,
                    Self::Subtract => a - b,
                    Self::Multiply => a * b,
                    Self::Divide if b != 0.0 => a / b,
                    _ => return None,
                }))
            }
        }
    }
}

#[inline]
fn equal(a: Cell<'_>, b: Cell<'_>) -> Option<bool> {
    Some(match (a, b) {
        // The engine refuses these between two fields.
        (Cell::Text(a), Cell::Text(b)) if is_respelled(a, b) => return None,
        (Cell::Text(a), Cell::Text(b)) => text_equal(a, b),
        (Cell::Text(text), Cell::Bool(truth)) | (Cell::Bool(truth), Cell::Text(text)) => {
            parse_boolean(text) == Some(truth)
        }
        (Cell::Int(a), Cell::Int(b)) => a == b,
        (Cell::Bool(a), Cell::Bool(b)) => a == b,
        (Cell::Null, Cell::Null) => true,
        (Cell::Null, _) | (_, Cell::Null) => false,
        (Cell::Text(text), other) | (other, Cell::Text(text)) => {
            number(other).and_then(|other| number_to_match(text)?.order(other)) == Some(Ordering::Equal)
        }
        _ => exact_f64(number(a)?)? == exact_f64(number(b)?)?,
    })
}

/// Returns the order of two cells if both are numbers or numeric text.
#[inline]
fn numeric_order(a: Cell<'_>, b: Cell<'_>) -> Option<Ordering> {
    number(a)?.order(number(b)?)
}

#[inline]
fn number(cell: Cell<'_>) -> Option<Number> {
    match cell {
        Cell::Int(n) => Some(Number::Int(n.into())),
        Cell::Float(x) => Some(Number::Float(x)),
        Cell::Text(text) => Number::parse(text),
        _ => None,
    }
}

#[inline]
fn exact_f64(number: Number) -> Option<f64> {
    match number {
        Number::Int(n) => (n.unsigned_abs() <= MAX_EXACT_INT.into()).then_some(n as i64 as f64),
        Number::Float(x) => Some(x),
    }
}

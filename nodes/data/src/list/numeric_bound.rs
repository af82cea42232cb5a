//! The fast path of a filter such as `price > 100` on a column: doubles, without a value for each cell.

use kailash_core::{
    Value,
    columns::{Cell, Decimal},
    comparison::Comparison,
};
use kailash_nodes_kit::compare::Operator;

/// The numbers from `min` to `max`.
#[derive(Clone, Copy)]
pub(super) struct NumericBound {
    min: f64,
    max: f64,
}

impl NumericBound {
    /// Returns `None` for any other kind of comparison.
    pub(super) fn new(comparison: Comparison, operator: Operator, value: &Value) -> Option<Self> {
        let limit = exact_double(value.into()).filter(|_| comparison == Comparison::Number)?;
        let all = Self { min: f64::NEG_INFINITY, max: f64::INFINITY };
        match operator {
            Operator::Gt => Some(Self { min: limit.next_up(), ..all }),
            Operator::Ge => Some(Self { min: limit, ..all }),
            Operator::Lt => Some(Self { max: limit.next_down(), ..all }),
            Operator::Le => Some(Self { max: limit, ..all }),
            _ => None,
        }
    }

    /// Returns `None` for a cell that needs the general comparison.
    #[inline(always)]
    pub(super) fn admits(self, cell: Cell<'_>) -> Option<bool> {
        let number = exact_double(match cell {
            // `1.250` may deserve a warning.
            Cell::Text(text) if matches!(text.as_bytes(), [.., b'.', _, _, _]) => return None,
            Cell::Text(text) => Decimal::parse(text).filter(|decimal| decimal.point != Some(b','))?.number,
            other => other,
        })?;
        Some((number >= self.min) & (number <= self.max))
    }
}

#[inline(always)]
fn exact_double(cell: Cell<'_>) -> Option<f64> {
    match cell {
        Cell::Int(number) if number.unsigned_abs() <= 1 << f64::MANTISSA_DIGITS => Some(number as f64),
        Cell::Float(number) if number.is_finite() => Some(number),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;
    use kailash_nodes_kit::compare::matches_by;

    use super::*;

    #[test]
    fn bound_agrees_with_the_general_comparison() {
        let values =
            value!([0, (-0.0), 7, 7.5, (1_i64 << 53), (1 + (1_i64 << 53)), "007", "-7.50", "7,5", "x", null]);
        let values = values.as_list().unwrap();
        let mut compared = 0;
        for operator in [Operator::Gt, Operator::Ge, Operator::Lt, Operator::Le, Operator::Eq] {
            for (cell, limit) in values.iter().flat_map(|cell| values.iter().map(move |limit| (cell, limit)))
            {
                let bound = NumericBound::new(Comparison::Number, operator, limit);
                let Some(admits) = bound.and_then(|bound| bound.admits(cell.into())) else { continue };
                assert_eq!(
                    admits,
                    matches_by(Comparison::Number, operator, cell, limit).unwrap(),
                    "{cell:?}, {limit:?}"
                );
                compared += 1;
            }
        }
        assert_eq!(compared, 4 * 5 * 7);
    }
}

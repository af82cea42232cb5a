//! Nodes that learn a time series for each key: `Detect` and `Forecast`.

mod detect;
mod forecast;
mod logged_model;
#[cfg(test)]
mod tests;

use kailash_core::{
    Registry, Result,
    comparison::not_a_number,
    expr::PartialExpr,
    reading::{as_number, is_gap},
};

use crate::keyed::{Event, KeyedSettings, TimeBase, eval_unless_gap};

pub(crate) fn register(registry: &mut Registry) -> Result<()> {
    registry.register_replaceable::<detect::Detect>()?;
    registry.register_replaceable::<forecast::Forecast>()
}

/// A model takes a thousand times the memory of other states.
fn default_max_keys() -> usize {
    10_000
}

/// Daily patterns follow the wall clock, also after it was set.
fn on_wall_clock(mut settings: KeyedSettings) -> KeyedSettings {
    if matches!(settings.time, TimeBase::Steady) {
        settings.time = TimeBase::Wall;
    }
    settings
}

/// Returns the number that `expression` reads from an item, or NaN for a gap.
fn read_number(expression: &PartialExpr, event: Event<'_>) -> Result<f64> {
    let Some(value) = eval_unless_gap(expression, &event.item.value)?.filter(|value| !is_gap(value)) else {
        return Ok(f64::NAN);
    };
    as_number(&value).and_then(|number| number.as_f64()).ok_or_else(|| not_a_number("state.value", &value))
}

//! Checks a press against the control that the document declares.

use std::cmp::Ordering;

use kailash_core::{
    Error, Result, Text, Value,
    comparison::{Comparison, display_value},
    exec::Timestamp,
    reading::typed_number,
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::widget::{Widget, WidgetKind};

/// The maximum length of the id of a press.
const MAX_ID_BYTES: usize = 64;

/// A request to press a control.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PressRequest {
    /// A random text of up to 64 bytes. Requests with the same id count once.
    pub id: Text,
    /// The name of the control.
    pub name: Text,
    /// The position of its widget, if several have that name.
    #[serde(default)]
    pub widget: Option<usize>,
    /// The value of a switch or a number field. The latter also takes a number as a person has typed it, such as `21,5`.
    #[serde(default)]
    pub value: Value,
    /// Whether the person has confirmed the press.
    #[serde(default)]
    pub confirmed: bool,
    /// The time of the host that the sender has last seen. A request that was held up since then is refused.
    #[serde(default)]
    pub seen: Option<Timestamp>,
}

/// A press that its control allows.
#[derive(Clone, Debug, PartialEq)]
pub struct Press {
    /// The id of the request.
    pub id: Text,
    /// The name of the control.
    pub name: Text,
    /// What the `*` of that name stands for.
    pub key: Option<Text>,
    /// The value to send.
    pub value: Value,
    /// Who has pressed.
    pub by: Text,
}

impl Press {
    /// Returns what a repetition must have in common with the press.
    #[must_use]
    pub fn content(&self) -> Text {
        format!("{} = {}", self.name, self.value).into()
    }
}

impl PressRequest {
    /// Returns the press, and the series in which the machine reports the state of its control.
    pub(super) fn check(&self, widgets: &[Widget], by: Text) -> Result<(Press, Text)> {
        if self.id.is_empty() || self.id.len() > MAX_ID_BYTES {
            return Err(Error::invalid("press.id", format!("`id` must have 1 to {MAX_ID_BYTES} bytes")));
        }

        let (widget, key) = find_control(widgets, &self.name, self.widget)?;
        let value = check_value(widget, &self.name, &self.value)?;
        if widget.confirm && !self.confirmed {
            let message = format!("a press of `{}` must be confirmed", self.name);
            return Err(Error::invalid("press.unconfirmed", message).with_hint("send `confirmed: true`"));
        }

        let pattern = &widget.names[0];
        let series = widget.reports.as_ref().unwrap_or(pattern).with_key(key);
        let key = pattern.has_wildcard().then(|| key.into());
        Ok((Press { id: self.id.clone(), name: self.name.clone(), key, value, by }, series))
    }
}

/// Returns the control `name`, and what its `*` stands for. `position` chooses among several with that name.
pub(super) fn find_control<'a>(
    widgets: &'a [Widget],
    name: &'a str,
    position: Option<usize>,
) -> Result<(&'a Widget, &'a str)> {
    for (index, widget) in widgets.iter().enumerate() {
        let is_control = matches!(widget.kind, WidgetKind::Button | WidgetKind::Switch | WidgetKind::Number);
        if is_control
            && position.is_none_or(|wanted| wanted == index)
            && let Some(key) = widget.names[0].key_of(name)
        {
            return Ok((widget, key));
        }
    }
    Err(unknown_control(name))
}

/// Returns what the control `name` sends for the `value` of a request.
pub(super) fn check_value(widget: &Widget, name: &str, value: &Value) -> Result<Value> {
    let refused = |expected: &str| {
        let message = format!("`{name}` takes {expected}, not {}", display_value(value));
        Err(Error::invalid("press.range", message))
    };

    let number = match (widget.kind, value) {
        (WidgetKind::Button, Value::Null) => return Ok(widget.sends.clone()),
        (WidgetKind::Button, _) => return refused("no value"),
        (WidgetKind::Switch, Value::Bool(_)) => return Ok(value.clone()),
        (WidgetKind::Switch, _) => return refused("true or false"),
        (_, Value::Str(text)) => typed_number(text)?,
        (_, Value::Int(_) | Value::UInt(_) | Value::Float(_)) => Some(value.clone()),
        _ => None,
    };

    let min = widget.min.clone().unwrap_or(Value::Float(f64::MIN));
    let max = widget.max.clone().unwrap_or(Value::Float(f64::MAX));
    let Some(number) = number.as_ref().filter(|number| is_at_most(&min, number) && is_at_most(number, &max))
    else {
        return refused(&format!("a number from {min} to {max}"));
    };

    if let Some(step) = widget.step
        && !is_on_step(number, &min, step)
    {
        return refused(&format!("steps of {step} from {min}"));
    }
    Ok(number.clone())
}

fn is_at_most(low: &Value, high: &Value) -> bool {
    Comparison::Number.order(low, high).is_some_and(Ordering::is_le)
}

fn is_on_step(number: &Value, min: &Value, step: f64) -> bool {
    // Whole numbers are divided exactly, because floats do not tell large ones apart.
    let whole = |number: &Value| number.as_i64().map(i128::from).or(number.as_u64().map(i128::from));
    if let [Some(number), Some(min), Some(step)] = [number, min, &Value::Float(step)].map(whole) {
        return (number - min).checked_rem(step) == Some(0);
    }

    // Steps such as 0.1 have no exact float.
    let [Some(number), Some(min)] = [number, min].map(Value::as_f64) else { return false };
    let steps = (number - min) / step;
    (steps - steps.round()).abs() <= 1e-6
}

pub(super) fn unknown_control(name: &str) -> Error {
    Error::invalid("press.control", format!("the panel has no control `{name}`"))
}

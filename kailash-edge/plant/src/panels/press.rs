//! Checks a press against the control that the document declares.

use kailash_core::{Error, Result, Text, Value, comparison::display_value, exec::Timestamp};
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
    /// The value of a switch or a number field.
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

        let (widget, key) = self.find_control(widgets)?;
        let value = self.check_value(widget)?;
        if widget.confirm && !self.confirmed {
            let message = format!("a press of `{}` must be confirmed", self.name);
            return Err(Error::invalid("press.unconfirmed", message).with_hint("send `confirmed: true`"));
        }

        let pattern = &widget.names[0];
        let series = widget.reports.as_ref().unwrap_or(pattern).with_key(key);
        let key = pattern.has_wildcard().then(|| key.into());
        Ok((Press { id: self.id.clone(), name: self.name.clone(), key, value, by }, series))
    }

    fn find_control<'w>(&self, widgets: &'w [Widget]) -> Result<(&'w Widget, &str)> {
        for (position, widget) in widgets.iter().enumerate() {
            let is_control =
                matches!(widget.kind, WidgetKind::Button | WidgetKind::Switch | WidgetKind::Number);
            if is_control
                && self.widget.is_none_or(|wanted| wanted == position)
                && let Some(key) = widget.names[0].key_of(&self.name)
            {
                return Ok((widget, key));
            }
        }
        Err(unknown_control(&self.name))
    }

    fn check_value(&self, widget: &Widget) -> Result<Value> {
        let refused = |expected: String| {
            let message = format!("`{}` takes {expected}, not {}", self.name, display_value(&self.value));
            Err(Error::invalid("press.range", message))
        };

        match (widget.kind, &self.value) {
            (WidgetKind::Button, Value::Null) => return Ok(widget.sends.clone()),
            (WidgetKind::Button, _) => return refused("no value".to_owned()),
            (WidgetKind::Switch, Value::Bool(_)) => return Ok(self.value.clone()),
            (WidgetKind::Switch, _) => return refused("true or false".to_owned()),
            _ => {}
        }

        let min = widget.min.unwrap_or(f64::MIN);
        let max = widget.max.unwrap_or(f64::MAX);
        let Some(number) = self.value.as_f64().filter(|number| (min..=max).contains(number)) else {
            return refused(format!("a number from {min} to {max}"));
        };
        if let Some(step) = widget.step {
            // Steps such as 0.1 have no exact float.
            let steps = (number - min) / step;
            if (steps - steps.round()).abs() > 1e-6 {
                return refused(format!("steps of {step} from {min}"));
            }
        }
        Ok(self.value.clone())
    }
}

pub(super) fn unknown_control(name: &str) -> Error {
    Error::invalid("press.control", format!("the panel has no control `{name}`"))
}

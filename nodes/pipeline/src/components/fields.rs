//! Reads the settings of a Studio stage with FlowMason's coercions.
//!
//! A text becomes a number, a boolean, a list or a map where one is expected. Nothing becomes a text, and texts are
//! trimmed. Null is accepted only by optional settings.

use std::{fmt::Display, ops::RangeInclusive};

use kailash_core::{Error, Map, Result, Text, Value};

use crate::template::python;

/// The resolved settings of one stage. Every error has the code `pipeline.setting`.
#[derive(Clone, Copy)]
pub(crate) struct Fields<'a>(&'a Map);

/// A type that a setting can have.
pub(crate) trait FieldType: Sized {
    /// Describes the accepted values.
    fn expected() -> String;

    /// Converts `value`, or returns `None`.
    fn coerce(value: &Value) -> Option<Self>;
}

impl<'a> Fields<'a> {
    pub(crate) fn new(settings: &'a Map) -> Self {
        Self(settings)
    }

    /// Returns a setting that must be present.
    pub(crate) fn required<T: FieldType>(self, name: &str) -> Result<T> {
        let value = self.0.get(name).ok_or_else(|| {
            invalid_setting(name, "is missing").with_hint(format!("set it to {}", T::expected()))
        })?;
        T::coerce(value).ok_or_else(|| {
            let found = match value {
                Value::Null => "null".to_owned(),
                other => format!("this {}", other.kind()),
            };
            let error = invalid_setting(name, &format!("must be {}, not {found}", T::expected()));
            error.with_hint("a template without other text keeps the type of its value")
        })
    }

    /// Returns a setting that may be absent or null.
    pub(crate) fn optional<T: FieldType>(self, name: &str) -> Result<Option<T>> {
        self.0.get(name).filter(|value| !value.is_null()).map(|_| self.required(name)).transpose()
    }

    /// Returns a setting, or `default` if it is absent.
    pub(crate) fn or<T: FieldType>(self, name: &str, default: T) -> Result<T> {
        if self.0.contains_key(name) { self.required(name) } else { Ok(default) }
    }

    /// Returns a number in `range`, or `default` if the setting is absent.
    pub(crate) fn within<T>(self, name: &str, default: T, range: RangeInclusive<T>) -> Result<T>
    where
        T: FieldType + PartialOrd + Display,
    {
        let number = self.or(name, default)?;
        if range.contains(&number) {
            return Ok(number);
        }
        Err(invalid_setting(
            name,
            &format!("must be from {} to {}, not {number}", range.start(), range.end()),
        ))
    }

    /// Returns a number in `range`, or `None` if the setting is absent or null.
    pub(crate) fn optional_within(self, name: &str, range: RangeInclusive<i64>) -> Result<Option<i64>> {
        self.optional(name)?.map(|number| self.within(name, number, range)).transpose()
    }

    /// Returns the one of `choices` that the setting names in any case, or the first if the setting is absent.
    pub(crate) fn choice(self, name: &str, choices: &[&'static str]) -> Result<&'static str> {
        let text: Text = self.or(name, choices.first().copied().unwrap_or_default().into())?;
        choices.iter().copied().find(|choice| choice.eq_ignore_ascii_case(&text)).ok_or_else(|| {
            invalid_setting(name, &format!("must be one of {}, not `{text}`", choices.join(", ")))
        })
    }

    /// Returns an optional map. FlowMason rejects a null directly inside it, as it does for a whole setting.
    pub(crate) fn dict(self, name: &str) -> Result<Option<Map>> {
        let map: Option<Map> = self.optional(name)?;
        if let Some((key, _)) = map.iter().flatten().find(|(_, value)| value.is_null()) {
            return Err(invalid_setting(name, &format!("has null for `{key}`"))
                .with_hint("leave the field out, or give it a default in a `json_transform` stage"));
        }
        Ok(map)
    }

    /// Returns an optional text, unless it is empty.
    pub(crate) fn filled(self, name: &str) -> Result<Option<Text>> {
        Ok(self.optional::<Text>(name)?.filter(|text| !text.is_empty()))
    }
}

/// Creates the error for the setting `name`. `reason` continues the sentence.
pub(crate) fn invalid_setting(name: &str, reason: &str) -> Error {
    Error::invalid("pipeline.setting", format!("the setting `{name}` {reason}"))
}

impl FieldType for Value {
    fn expected() -> String {
        "a value".to_owned()
    }

    fn coerce(value: &Value) -> Option<Self> {
        (!value.is_null()).then(|| value.clone())
    }
}

impl FieldType for Text {
    fn expected() -> String {
        "a text".to_owned()
    }

    fn coerce(value: &Value) -> Option<Self> {
        match value {
            Value::Str(text) if text.trim().len() == text.len() => Some(text.clone()),
            _ => value.as_str().map(|text| text.trim().into()),
        }
    }
}

impl FieldType for bool {
    fn expected() -> String {
        "true or false".to_owned()
    }

    fn coerce(value: &Value) -> Option<Self> {
        let Value::Str(text) = value else { return value.as_bool() };
        match text.trim().to_ascii_lowercase().as_str() {
            "true" | "yes" | "1" | "on" | "enabled" => Some(true),
            "false" | "no" | "0" | "off" | "disabled" => Some(false),
            _ => None,
        }
    }
}

impl FieldType for f64 {
    fn expected() -> String {
        "a number".to_owned()
    }

    fn coerce(value: &Value) -> Option<Self> {
        match value {
            Value::Bool(flag) => Some(f64::from(*flag)),
            Value::Str(text) => python::parse_float(text).filter(|number| number.is_finite()),
            _ => value.as_f64(),
        }
    }
}

impl FieldType for i64 {
    fn expected() -> String {
        "a whole number".to_owned()
    }

    fn coerce(value: &Value) -> Option<Self> {
        match value {
            Value::Int(number) => Some(*number),
            _ => f64::coerce(value).filter(|number| number.fract() == 0.0).map(|number| number as i64),
        }
    }
}

/// Returns `value`, or the JSON in it if it is a text.
fn decoded(value: &Value) -> Option<Value> {
    value.as_str().map_or_else(|| Some(value.clone()), python::parse_json)
}

/// The type of the items of a list or map. Unlike a whole setting, an item of any type may be null.
pub(crate) trait ItemType: FieldType {
    /// Converts one item.
    fn coerce_item(value: &Value) -> Option<Self> {
        Self::coerce(value)
    }
}

impl ItemType for Value {
    fn coerce_item(value: &Value) -> Option<Self> {
        Some(value.clone())
    }
}

impl ItemType for Text {}
impl ItemType for f64 {}
impl ItemType for Map {}
impl<T: ItemType> ItemType for Vec<T> {}
impl<T: ItemType> ItemType for Vec<(Text, T)> {}

impl<T: ItemType> FieldType for Vec<T> {
    fn expected() -> String {
        format!("a list in which each item is {}", T::expected())
    }

    fn coerce(value: &Value) -> Option<Self> {
        decoded(value)?.as_list()?.iter().map(T::coerce_item).collect()
    }
}

impl<T: ItemType> FieldType for Vec<(Text, T)> {
    fn expected() -> String {
        format!("a map in which each value is {}", T::expected())
    }

    fn coerce(value: &Value) -> Option<Self> {
        let map = decoded(value)?;
        map.as_map()?.iter().map(|(key, item)| Some((key.trim().into(), T::coerce_item(item)?))).collect()
    }
}

impl FieldType for Map {
    fn expected() -> String {
        "a map".to_owned()
    }

    fn coerce(value: &Value) -> Option<Self> {
        decoded(value)?.into_map().ok()
    }
}

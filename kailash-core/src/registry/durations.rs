//! Lets a config give every numeric duration as text, such as `90s`. The node type still receives a number.

use std::{borrow::Cow, time::Duration};

use serde_json::{Value as Json, json};

use super::RegisteredType;
use crate::{Map, Value, duration, node::Spec, validate::Issue};

/// The key that marks such a parameter in the schema of its type. Its value is the unit of a number.
pub(super) const UNIT_KEY: &str = "x-unit";

/// Lets an editor mark text that cannot be a duration, because it has neither a digit nor a tag.
const TEXT_PATTERN: &str = r"[0-9]|\{\{";

/// The unit in which a parameter is counted.
#[derive(Clone, Copy)]
struct TimeUnit {
    name: &'static str,
    length: Duration,
}

const SECONDS: TimeUnit = TimeUnit { name: "seconds", length: Duration::from_secs(1) };

/// The units that the end of a name states.
const UNITS_BY_SUFFIX: [(&str, TimeUnit); 6] = [
    ("_ms", TimeUnit { name: "milliseconds", length: Duration::from_millis(1) }),
    ("_s", SECONDS),
    ("_seconds", SECONDS),
    ("_minutes", TimeUnit { name: "minutes", length: Duration::from_secs(60) }),
    ("_hours", TimeUnit { name: "hours", length: Duration::from_secs(3600) }),
    ("_days", TimeUnit { name: "days", length: Duration::from_secs(86_400) }),
];

/// The keys under which a schema lists the forms that its value may take.
pub(super) const FORM_KEYS: [&str; 2] = ["anyOf", "oneOf"];

/// Returns the unit that the name of `parameter` states, or seconds if it is among `seconds`.
fn unit_of(seconds: &[&str], parameter: &str) -> Option<TimeUnit> {
    if seconds.contains(&parameter) {
        return Some(SECONDS);
    }
    let (_, unit) = UNITS_BY_SUFFIX.iter().find(|(suffix, _)| parameter.ends_with(suffix))?;
    Some(*unit)
}

/// Marks each numeric duration in the `schema` of a type, at any depth, and allows text for it.
pub(super) fn allow_text(spec: &Spec, schema: &mut Json) {
    mark_durations(spec.seconds, schema);
}

fn mark_durations(seconds: &[&str], schema: &mut Json) {
    for (name, property) in schema.get_mut("properties").and_then(Json::as_object_mut).into_iter().flatten() {
        match unit_of(seconds, name) {
            Some(unit) => mark_if_numeric(property, unit),
            None => mark_durations(&[], property),
        }
    }

    if let Some(items) = schema.get_mut("items") {
        mark_durations(&[], items);
    }
    for key in FORM_KEYS {
        for form in schema.get_mut(key).and_then(Json::as_array_mut).into_iter().flatten() {
            mark_durations(&[], form);
        }
    }
}

fn mark_if_numeric(property: &mut Json, unit: TimeUnit) {
    let mut types = match property.get("type") {
        Some(Json::Array(types)) => types.clone(),
        Some(only) => vec![only.clone()],
        None => return,
    };

    let is_numeric = types.iter().any(|name| name == "number" || name == "integer");
    if is_numeric && !types.contains(&json!("string")) {
        types.insert(1, json!("string"));
        property["type"] = Json::Array(types);
        property["pattern"] = json!(TEXT_PATTERN);
        property[UNIT_KEY] = json!(unit.name);
    }
}

/// Returns `config` with a number in place of each duration that is text.
///
/// # Errors
/// Code `config.seconds` for each such text that states no duration.
pub(super) fn as_numbers<'c>(
    registered: &RegisteredType,
    config: &'c Map,
) -> Result<Cow<'c, Map>, Vec<Issue>> {
    let mut issues = Vec::new();
    let schema = registered.schema();
    let mut converted = convert_map(schema, config, "config", &mut issues);

    // An alias such as `timeout` leaves out the unit of its parameter. With open inputs, that name may be the user's own.
    let may_be_alias =
        |name: &str| !registered.spec().ports.open_inputs && schema["properties"].get(name).is_none();
    for (name, value) in config.iter().filter(|(name, _)| may_be_alias(name)) {
        let property = &schema["properties"][format!("{name}_s")];
        if let Some(number) = convert(property, value, ("config", name), &mut issues) {
            converted.to_mut().insert(name.clone(), number);
        }
    }

    if issues.is_empty() { Ok(converted) } else { Err(issues) }
}

fn convert_map<'m>(schema: &Json, map: &'m Map, place: &str, issues: &mut Vec<Issue>) -> Cow<'m, Map> {
    let mut converted = Cow::Borrowed(map);
    for (name, value) in map {
        let Some(property) = find_in_forms(schema, &|form| form.get("properties")?.get(name.as_str())) else {
            continue;
        };
        if let Some(replacement) = convert(property, value, (place, name), issues) {
            converted.to_mut().insert(name.clone(), replacement);
        }
    }
    converted
}

/// Returns the replacement for the `value` at `name` within `parent`, unless it has no duration as text.
fn convert(
    schema: &Json,
    value: &Value,
    (parent, name): (&str, &str),
    issues: &mut Vec<Issue>,
) -> Option<Value> {
    let place = || format!("{parent}.{name}");
    if let Some(map) = value.as_map() {
        let Cow::Owned(converted) = convert_map(schema, map, &place(), issues) else { return None };
        return Some(converted.into());
    }

    if let Some(list) = value.as_list() {
        let items = find_in_forms(schema, &|form| form.get("items").filter(|items| items.is_object()))?;
        let mut converted = Cow::Borrowed(list);
        for (index, item) in list.iter().enumerate().filter(|(_, item)| item.as_map().is_some()) {
            if let Some(replacement) = convert(items, item, (parent, &format!("{name}[{index}]")), issues) {
                converted.to_mut()[index] = replacement;
            }
        }
        let Cow::Owned(converted) = converted else { return None };
        return Some(converted.into());
    }

    let text = value.as_str()?;
    let unit_name = schema.get(UNIT_KEY)?;
    let (_, unit) = UNITS_BY_SUFFIX.iter().find(|(_, unit)| unit_name == unit.name)?;
    let number = in_unit(text, *unit);
    if number.is_none() {
        let message = format!("`{name}` expects a number of {}, or a duration such as `90s`", unit.name);
        issues.push(Issue::error("config.seconds", message).at(place()));
    }
    number
}

/// Returns what `look` finds in `schema`, or else in the first of its forms that has it.
fn find_in_forms<'s>(schema: &'s Json, look: &dyn Fn(&'s Json) -> Option<&'s Json>) -> Option<&'s Json> {
    let mut forms = FORM_KEYS.iter().filter_map(|key| schema.get(key)?.as_array()).flatten();
    look(schema).or_else(|| forms.find_map(|form| find_in_forms(form, look)))
}

/// Returns how many of `unit` the `text` states. A whole number stays whole, because some parameters need that.
fn in_unit(text: &str, unit: TimeUnit) -> Option<Value> {
    let value = Value::from(text);
    // A bare number is already counted in the unit of its parameter.
    if let Some(number) = crate::reading::as_number(&value) {
        return Some(number);
    }

    let length = duration::parse(&value)?;
    if length.as_nanos() % unit.length.as_nanos() == 0 {
        return i64::try_from(length.as_nanos() / unit.length.as_nanos()).ok().map(Value::from);
    }
    Some(length.div_duration_f64(unit.length).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn converted(parameter: &str, text: &str) -> Option<Value> {
        in_unit(text, unit_of(&["every"], parameter)?)
    }

    #[test]
    fn text_is_counted_in_the_unit_of_its_parameter() {
        assert_eq!(converted("timeout_ms", "2s"), Some(Value::Int(2000)));
        assert_eq!(converted("timeout_s", "2d"), Some(Value::Int(172_800)));
        assert_eq!(converted("every", "250ms"), Some(Value::Float(0.25)));
        assert_eq!(converted("older_than_days", "12h"), Some(Value::Float(0.5)));
    }

    #[test]
    fn number_in_text_keeps_the_unit_of_its_parameter() {
        assert_eq!(converted("timeout_ms", "500"), Some(Value::Int(500)));
    }

    #[test]
    fn duration_within_a_list_of_optional_maps_is_converted() {
        let step = json!({"anyOf": [{"properties": {"delay_ms": {"type": "integer"}}}, {"type": "null"}]});
        let mut schema = json!({"properties": {"steps": {"items": step}}});
        mark_durations(&[], &mut schema);
        let config = crate::value!({"steps": [{"delay_ms": "2s"}, {"delay_ms": "soon"}]});
        let mut issues = Vec::new();

        let converted = convert_map(&schema, config.as_map().unwrap(), "config", &mut issues).into_owned();

        assert_eq!(
            Value::from(converted),
            crate::value!({"steps": [{"delay_ms": 2000}, {"delay_ms": "soon"}]})
        );
        assert_eq!(issues[0].place.as_deref(), Some("config.steps[1].delay_ms"));
    }

    #[test]
    fn other_parameters_and_other_text_are_left_alone() {
        assert_eq!(converted("retries", "2s"), None);
        assert_eq!(converted("every", "soon"), None);
    }
}

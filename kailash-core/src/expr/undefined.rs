//! Explains a failure by the variable or field that is undefined, and lists those that exist.

use std::{collections::HashSet, sync::Arc};

use minijinja::ErrorKind;

use super::{
    convert::Bindings,
    misses::{self, FailedLookup},
    variables::GLOBALS,
};
use crate::{Text, Value, nearest};

/// The maximum number of names in a hint.
const MAX_LISTED_NAMES: usize = 20;
/// The maximum length of a name in a hint.
const MAX_NAME_CHARS: usize = 64;
/// The maximum number of names that are compared for a suggestion.
const MAX_COMPARED_NAMES: usize = 1000;

/// A failure that an undefined value may have caused.
pub(super) enum Symptom {
    /// The engine reported an undefined value.
    Undefined,
    /// An operation rejected an operand, with this message. Many do not mention that it was undefined.
    Rejected(String),
}

impl Symptom {
    pub(super) fn of(error: &minijinja::Error) -> Option<Self> {
        match (error.kind(), error.detail()) {
            (ErrorKind::UndefinedError, _) => Some(Self::Undefined),
            (_, Some(detail)) if detail.contains("undefined") => Some(Self::Undefined),
            (kind @ (ErrorKind::InvalidOperation | ErrorKind::MissingArgument), detail) => {
                Some(Self::Rejected(detail.map_or_else(|| kind.to_string(), str::to_owned)))
            }
            _ => None,
        }
    }
}

/// What is undefined, and what exists instead.
pub(super) struct Diagnosis {
    pub(super) message: String,
    pub(super) hint: String,
}

/// A failed evaluation of `source`.
pub(super) struct FailedEvaluation<'e> {
    pub(super) source: &'e str,
    pub(super) bindings: Bindings<'e>,
    pub(super) symptom: Symptom,
}

impl FailedEvaluation<'_> {
    /// Finds the undefined value. `repeat` evaluates again, and `paths` returns the dot paths in the source.
    pub(super) fn diagnose(
        &self,
        repeat: impl FnOnce(),
        paths: impl FnOnce() -> HashSet<String>,
    ) -> Option<Diagnosis> {
        let misses = misses::trace(repeat);
        let latest = |in_filter: bool| {
            let miss = misses.iter().rfind(|miss| miss.in_filter == in_filter && self.may_be_cause(miss))?;
            Some((miss, self.describe(miss)))
        };
        match &self.symptom {
            Symptom::Undefined => (latest(false).map(|(_, diagnosis)| diagnosis))
                .or_else(|| self.field_of_scalar(paths()))
                .or_else(|| latest(true).map(|(_, diagnosis)| diagnosis)),
            // The lookup may be unrelated, so the engine's message stays.
            Symptom::Rejected(detail) => {
                let (miss, Diagnosis { message, hint }) = latest(true).or_else(|| latest(false))?;
                let message = if miss.in_filter { detail.clone() } else { format!("{message} ({detail})") };
                Some(Diagnosis { message, hint })
            }
        }
    }

    fn may_be_cause(&self, miss: &FailedLookup) -> bool {
        match &self.symptom {
            // The engine looks for its own functions among the variables first.
            _ if self.is_variable(miss) && GLOBALS.contains(&miss.key.as_str()) => false,
            Symptom::Undefined => true,
            Symptom::Rejected(detail) if miss.in_filter => detail.contains(&format!("field `{}`", miss.key)),
            Symptom::Rejected(_) => self.source.contains(&miss.key),
        }
    }

    fn is_variable(&self, miss: &FailedLookup) -> bool {
        match (&miss.container, self.bindings) {
            (Some(Value::Map(map)), Bindings::Variables(variables)) => Arc::ptr_eq(map, variables),
            (container, _) => container.is_none(),
        }
    }

    fn describe(&self, miss: &FailedLookup) -> Diagnosis {
        let key = miss.key.as_str();
        // A key that was computed is data, which may be secret.
        let no_field = || match self.source.contains(key) {
            true => format!("there is no field `{key}`"),
            false => "there is no field with the computed name".to_owned(),
        };
        match &miss.container {
            // The keys of a lookup table are data too.
            Some(Value::Map(map)) if !self.is_variable(miss) && !self.source.contains(key) => Diagnosis {
                message: no_field(),
                hint: format!(
                    "the map has {} entries; test with `in` for a key that may be absent",
                    map.len()
                ),
            },
            Some(Value::Map(map)) if !self.is_variable(miss) => {
                let fields: Vec<&str> = map.keys().map(Text::as_str).collect();
                Diagnosis { message: no_field(), hint: available_names("fields", key, &fields) }
            }
            Some(Value::List(items)) if key.parse::<i64>().is_ok() => Diagnosis {
                message: format!("the index is outside a list of length {}", items.len()),
                hint: "the first item has the index 0; use `|default(0)` for one that may be absent"
                    .to_owned(),
            },
            Some(Value::List(_)) => Diagnosis {
                message: no_field(),
                hint: "the value is a list: select an item with `[0]`, or use `|map(attribute=..)`"
                    .to_owned(),
            },
            _ if matches!(key, "now" | "utcnow") => Diagnosis {
                message: format!("there is no `{key}`"),
                hint: format!("did you mean `{key}()`?"),
            },
            _ => {
                let names = available_names("variables", key, &self.bindings.names());
                let hint = format!("{names}; use `{key}|default(0)` for a value that may be absent");
                Diagnosis { message: format!("there is no `{key}`"), hint }
            }
        }
    }

    /// Finds a path that reads a field of null, a number or text. Such values have no view that reports the lookup.
    fn field_of_scalar(&self, paths: HashSet<String>) -> Option<Diagnosis> {
        let mut paths: Vec<String> = paths.into_iter().collect();
        paths.sort_unstable();
        paths.iter().find_map(|path| {
            let mut segments = path.split('.');
            let mut owner = segments.next()?.to_owned();
            let mut value = self.bindings.get(&owner)?;
            for field in segments {
                let Some(map) = value.as_map() else {
                    let hint =
                        format!("the kind of `{owner}` is {}, and only a map has fields", value.kind());
                    return Some(Diagnosis { message: format!("there is no field `{field}`"), hint });
                };
                value = map.get_cloned(field)?;
                owner = format!("{owner}.{field}");
            }
            None
        })
    }
}

/// Returns a hint with the name in `names` that is most similar to `wanted`, and a bounded list of them all. `plural`
/// is their kind, such as `fields`.
pub(crate) fn available_names(plural: &str, wanted: &str, names: &[&str]) -> String {
    if names.is_empty() {
        return format!("there are no {plural}");
    }
    let clip = |name: &&str| match name.char_indices().nth(MAX_NAME_CHARS) {
        Some((end, _)) => format!("{}...", &name[..end]),
        None => (*name).to_owned(),
    };
    let listed: Vec<String> = names.iter().take(MAX_LISTED_NAMES).map(clip).collect();
    let more = match names.len() - listed.len() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let available = format!("available {plural}: {}{more}", listed.join(", "));
    let candidates = names.iter().copied().take(MAX_COMPARED_NAMES);
    match nearest(wanted, candidates.filter(|name| name.chars().nth(MAX_NAME_CHARS).is_none())) {
        Some(suggestion) => format!("did you mean `{suggestion}`? {available}"),
        None => available,
    }
}

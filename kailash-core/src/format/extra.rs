//! Preserves unknown and non-canonical fields in the `extra` map of a document level (the top level, a node or a
//! connection).
//!
//! ```text
//! read    a field in canonical form                     -> typed field
//!         non-canonical (null, an explicit default)     -> typed field, and extra[field] verbatim
//!         omitted where the writer would emit it        -> extra["$form"] has "-field"
//! write   extra[field] if it is still equivalent to the typed value, else the typed value
//! ```

use super::{
    dialects::DialectSpec,
    issue_collector::{DocumentLocation, IssueCollector},
    raw::FieldName,
};
use crate::{
    ARRAY_TAG, BYTES_TAG, Error, Map, Result, Text, Value,
    import::{SDK_RECORD, is_record},
    validate::Issue,
};

/// The entry of `extra` that lists the marks, which record how the level was written.
const FORM_MARKS: &str = "$form";
/// The entry of a node's `extra` that holds the config entries that are not for its type.
pub(super) const HIDDEN_CONFIG: &str = "$config";
/// The mark for an `extra` that is present but empty.
const EMPTY_EXTRA: &str = "+extra";

/// The data of a level that its typed fields do not capture.
#[derive(Debug, Default)]
pub(super) struct PreservedFields {
    pub(super) extra: Map,
    marks: Vec<Value>,
}

impl PreservedFields {
    /// Records the original form of `field`.
    pub(super) fn record(&mut self, field: impl Into<Text>, value: Value) {
        self.extra.insert(field, value);
    }

    /// Records a mark, such as `-config` for an omitted field.
    pub(super) fn mark(&mut self, mark: &str) {
        self.marks.push(mark.into());
    }

    /// Preserves an unknown field, or reports it if the dialect does not allow it.
    pub(super) fn add_unknown(
        &mut self,
        (field, value): (FieldName, Value),
        at: DocumentLocation<'_>,
        spec: &DialectSpec,
        valid_fields: &[&str],
        issues: &mut IssueCollector,
    ) {
        if spec.strict {
            issues.unknown_field(at, &field, valid_fields);
        } else if field.starts_with('$') {
            let message = format!("`{}`: names that start with `$` are reserved", &*field);
            issues.add(at, &field, "document.field.reserved", message);
        } else {
            self.extra.insert(field, value);
        }
    }

    /// Merges the `extra` field of the native dialect. Returns those of its keys that are also field names.
    pub(super) fn add_extra(
        &mut self,
        entries: Option<Value>,
        at: DocumentLocation<'_>,
        id: Option<&Text>,
        valid_fields: &[&str],
        issues: &mut IssueCollector,
    ) -> Vec<Text> {
        let entries = match entries.map(Value::into_map) {
            None => return Vec::new(),
            Some(Ok(entries)) => entries,
            Some(Err(other)) => {
                issues.wrong_shape(at, "extra", "a map", &other);
                return Vec::new();
            }
        };
        if entries.is_empty() {
            self.mark(EMPTY_EXTRA);
        }
        let mut ambiguous = Vec::new();
        for (field, value) in entries {
            let problem = if !is_allowed(&field, &value, id) {
                ("document.field.reserved", format!("`{field}`: names that start with `$` are reserved"))
            } else if self.extra.contains_key(&field) {
                ("document.field.twice", format!("`{field}` is set both inside and outside `extra`"))
            } else {
                if valid_fields.contains(&field.as_str()) {
                    ambiguous.push(field.clone());
                }
                self.extra.insert(field, value);
                continue;
            };
            issues.push(at, "extra", Issue::error(problem.0, problem.1).at(&*field));
        }
        ambiguous
    }

    /// Returns the `extra` map of the draft.
    pub(super) fn into_extra(mut self) -> Map {
        if !self.marks.is_empty() {
            self.extra.insert(FORM_MARKS, self.marks);
        }
        self.extra
    }
}

/// Whether `field` of an `extra` is unreserved, or is a reserved entry in the form that the writer produces.
fn is_allowed(field: &str, value: &Value, id: Option<&Text>) -> bool {
    match (field, value, id) {
        (FORM_MARKS, Value::List(marks), _) => {
            marks.iter().all(|mark| mark.as_str().is_some_and(|mark| mark != EMPTY_EXTRA))
        }
        (HIDDEN_CONFIG, Value::Map(hidden), Some(id)) => {
            hidden.iter().all(|(name, value)| is_hidden(name, value, id))
        }
        (SDK_RECORD, record, id) => is_record(record, id.is_some()),
        _ => !field.starts_with('$'),
    }
}

/// Whether an entry of an exported config is not meant for the node's type.
pub(super) fn is_hidden(name: &str, value: &Value, id: &str) -> bool {
    name.starts_with('_') || (name == "name" && value.as_str() == Some(id))
}

/// Reports the entries of `extra` that belong outside it. `written` is the level as the writer would emit it.
pub(super) fn check_misplaced(
    names: &[Text],
    written: Result<Value>,
    at: DocumentLocation<'_>,
    issues: &mut IssueCollector,
) -> Result<()> {
    let written = written?;
    let written_extra = written.get("extra");
    for name in names.iter().filter(|name| written_extra.and_then(|extra| extra.get(name)).is_none()) {
        let message = format!("`{name}` belongs next to `extra`, not in it");
        issues.push(at, "extra", Issue::error("document.field.misplaced", message).at(&**name));
    }
    Ok(())
}

/// Builds the value of one level.
#[derive(Debug)]
pub(super) struct LevelWriter<'e> {
    pub(super) map: Map,
    extra: &'e Map,
    used: Vec<&'static str>,
}

impl<'e> LevelWriter<'e> {
    /// Creates an empty level for a draft with this `extra`.
    pub(super) fn new(extra: &'e Map) -> Self {
        Self { map: Map::with_capacity(8), extra, used: Vec::new() }
    }

    /// Writes a field that has only one form.
    pub(super) fn insert(&mut self, field: &'static str, value: impl Into<Value>) {
        self.map.insert(field, value);
    }

    /// Writes a field in its original form if that still satisfies `is_equivalent`, otherwise as `canonical`.
    pub(super) fn field(
        &mut self,
        field: &'static str,
        canonical: Option<Value>,
        is_default: bool,
        is_equivalent: impl FnOnce(&Value) -> bool,
    ) {
        let original = self
            .extra
            .get(field)
            .filter(|original| canonical.as_ref() != Some(*original) && is_equivalent(original));
        if let Some(original) = original {
            self.map.insert(field, original.clone());
            self.used.push(field);
        } else if let Some(canonical) = canonical
            && !(is_default && self.has_mark(|mark| mark.strip_prefix('-') == Some(field)))
        {
            self.map.insert(field, canonical);
        }
    }

    /// Writes a field that is stored only in `extra`, if it is present and satisfies `is_valid`.
    pub(super) fn preserved_field(&mut self, field: &'static str, is_valid: impl FnOnce(&Value) -> bool) {
        self.field(field, None, true, |value| value.is_null() || is_valid(value));
    }

    /// Whether `extra` has a mark that satisfies `predicate`.
    pub(super) fn has_mark(&self, predicate: impl Fn(&str) -> bool) -> bool {
        let marks = self.extra.get(FORM_MARKS).and_then(Value::as_list).unwrap_or_default();
        marks.iter().filter_map(Value::as_str).any(predicate)
    }

    /// Adds the remaining entries of `extra` and returns the level. They go under `extra` in the native dialect,
    /// otherwise next to the fields.
    pub(super) fn finish(mut self, spec: &DialectSpec, valid_fields: &[&str]) -> Result<Value> {
        let remaining = self.extra.iter().filter(|(field, _)| !self.used.contains(&field.as_str()));
        if spec.strict {
            let empty = [Value::from(EMPTY_EXTRA)];
            let keep = |(field, value): &(&Text, &Value)| {
                field.as_str() != FORM_MARKS || value.as_list() != Some(&empty)
            };
            let remaining: Map =
                remaining.filter(keep).map(|(field, value)| (field.clone(), value.clone())).collect();
            if !remaining.is_empty() || self.has_mark(|mark| mark == EMPTY_EXTRA) {
                self.map.insert("extra", untagged_map(remaining)?);
            }
        } else {
            let is_custom = |field: &Text| !field.starts_with('$') && !valid_fields.contains(&field.as_str());
            for (field, value) in remaining.filter(|(field, _)| is_custom(field)) {
                self.map.insert(field.clone(), value.clone());
            }
        }
        untagged_map(self.map)
    }
}

/// Converts `map` to a value, and fails if a reader would mistake it for tagged bytes or an array.
pub(super) fn untagged_map(map: Map) -> Result<Value> {
    match map.entry_at(0) {
        Some((name, _)) if map.len() == 1 && [BYTES_TAG, ARRAY_TAG].contains(&name.as_str()) => {
            let message = format!("a map whose only key is `{name}` cannot be written to a document");
            Err(Error::invalid("document.tag", message))
        }
        _ => Ok(map.into()),
    }
}

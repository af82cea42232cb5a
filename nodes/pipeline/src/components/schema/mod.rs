//! JSON Schema validation with the messages of Python's `jsonschema`, in its order.
//!
//! `boon` checks a schema against its metaschema. Data is checked here: `boon` reports other errors, stops at a wrong
//! type, and has no bound on the work that references can multiply.

mod assertions;
mod pattern;
mod report;
#[cfg(test)]
mod tests;
mod walk;

use std::{collections::HashMap, sync::Mutex};

use kailash_core::{Error, ErrorKind, Result, Text, Value, locks::MutexExt};

pub(super) use self::report::{SchemaViolation, best_match};
use self::{pattern::SchemaPattern, walk::SchemaWalk};

/// The maximum number of different patterns in one schema.
const MAX_PATTERNS: usize = 256;

/// The two families of drafts whose keywords differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SchemaDraft {
    /// Draft 7 and earlier, in which `$ref` hides the keywords beside it.
    Seven,
    /// 2019-09 and 2020-12.
    Current,
}

impl SchemaDraft {
    /// Returns the draft that the `$schema` of `root` names, or 2020-12, and its metaschema.
    pub(super) fn of(root: &Value) -> (Self, &'static str) {
        let named = root.get("$schema").and_then(Value::as_str).and_then(boon::Draft::from_url);
        match named {
            Some(boon::Draft::V4) => (Self::Seven, "http://json-schema.org/draft-04/schema"),
            Some(boon::Draft::V6 | boon::Draft::V7) => {
                (Self::Seven, "http://json-schema.org/draft-07/schema")
            }
            Some(boon::Draft::V2019_09) => (Self::Current, "https://json-schema.org/draft/2019-09/schema"),
            _ => (Self::Current, "https://json-schema.org/draft/2020-12/schema"),
        }
    }
}

/// A schema that refers to nothing outside itself.
pub(super) struct DataSchema {
    root: Value,
    draft: SchemaDraft,
    /// The patterns that validations have compiled so far.
    patterns: Mutex<HashMap<Text, SchemaPattern>>,
}

impl DataSchema {
    /// Accepts `root` without checking it, so a malformed keyword fails only when it applies.
    ///
    /// # Errors
    /// Kind `Denied`, code `pipeline.schema.reference`.
    pub(super) fn new(root: Value, draft: SchemaDraft) -> Result<Self> {
        check_references(&root)?;
        Ok(Self { root, draft, patterns: Mutex::default() })
    }

    /// Checks `root` against the metaschema that its `$schema` names, or that of 2020-12.
    ///
    /// # Errors
    /// As [`DataSchema::new`]; kind `Invalid`, code `pipeline.schema`.
    pub(super) fn checked(root: Value) -> Result<Self> {
        let (draft, metaschema) = SchemaDraft::of(&root);
        let schema = Self::new(root, draft)?;
        // The metaschemas are built into `boon`, so nothing is loaded.
        let mut compiled = boon::Schemas::new();
        let index = boon::Compiler::new()
            .compile(metaschema, &mut compiled)
            .map_err(|error| Error::internal(format!("cannot compile a metaschema: {error}")))?;
        let json = serde_json::to_value(&schema.root).map_err(|error| malformed(&error.to_string()))?;
        if let Err(error) = compiled.validate(&json, index) {
            let mut cause = &error;
            while let Some(inner) = cause.causes.first() {
                cause = inner;
            }
            return Err(malformed(&format!("at `{}`: {}", cause.instance_location, cause.kind)));
        }
        Ok(schema)
    }

    pub(super) fn root(&self) -> &Value {
        &self.root
    }

    /// Returns how `data` violates the schema, in the order of the schema's keywords.
    ///
    /// # Errors
    /// Kind `Invalid`, code `pipeline.schema`; kind `Limit`, code `pipeline.work`; the error of `check_cancelled`.
    pub(super) fn violations(
        &self,
        data: &Value,
        check_cancelled: &dyn Fn() -> Result<()>,
    ) -> Result<Vec<SchemaViolation>> {
        SchemaWalk::new(self, check_cancelled).check(&self.root, data)
    }

    /// Returns whether `pattern` matches anywhere in `text`.
    fn matches(&self, pattern: &str, text: &str) -> Result<bool> {
        let mut patterns = self.patterns.locked();
        if let Some(compiled) = patterns.get_mut(pattern) {
            return compiled.is_match(text);
        }
        if patterns.len() >= MAX_PATTERNS {
            return Err(malformed(&format!("it has more than {MAX_PATTERNS} patterns (a fixed limit)")));
        }
        let used: usize = patterns.values().map(|compiled| compiled.bytes).sum();
        let compiled = SchemaPattern::compile(pattern, used)?;
        patterns.entry(pattern.into()).or_insert(compiled).is_match(text)
    }

    /// Returns the part of the schema that a JSON pointer such as `#/$defs/a` names.
    fn resolve(&self, reference: &str) -> Result<&Value> {
        let decoded = percent_encoding::percent_decode_str(reference).decode_utf8_lossy();
        let pointer =
            decoded.strip_prefix('#').filter(|pointer| pointer.is_empty() || pointer.starts_with('/'));
        let found = pointer.and_then(|pointer| {
            pointer.split('/').skip(1).try_fold(&self.root, |value, part| match value {
                Value::List(items) => items.get(part.parse::<usize>().ok()?),
                _ => value.get(&part.replace("~1", "/").replace("~0", "~")),
            })
        });
        found.ok_or_else(|| malformed(&format!("the reference `{reference}` is no pointer to a part of it")))
    }
}

/// Refuses references to files and URLs.
fn check_references(schema: &Value) -> Result<()> {
    if let Some(target) = schema.get("$ref").and_then(Value::as_str).filter(|target| !target.starts_with('#'))
    {
        let message = format!("the schema refers to `{target}`, which is outside it");
        return Err(Error::new(ErrorKind::Denied, "pipeline.schema.reference", message)
            .with_hint("copy that schema into `$defs`, and refer to it as `#/$defs/NAME`"));
    }
    match schema {
        Value::List(items) => items.iter().try_for_each(check_references),
        Value::Map(map) => map
            .iter()
            .filter(|(keyword, _)| !matches!(keyword.as_str(), "const" | "enum" | "default" | "examples"))
            .try_for_each(|(_, value)| check_references(value)),
        _ => Ok(()),
    }
}

fn malformed(reason: &str) -> Error {
    Error::invalid("pipeline.schema", format!("cannot apply the schema: {reason}"))
        .with_hint("correct the schema of the stage")
}

fn malformed_keyword(keyword: &str) -> Error {
    malformed(&format!("the value of `{keyword}` has the wrong form"))
}

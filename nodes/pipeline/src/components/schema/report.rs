//! The violations of a schema: as records for the Studio dialect, and as one text for the edge dialect.

use std::{cmp::Ordering, collections::VecDeque};

use kailash_core::{Result, Text, Value, value};

use super::assertions::has_type;
use crate::template::python::{quote, repr};

/// The width at which Python's report breaks its values into lines.
const WIDTH: usize = 72;

/// A keyword that a value does not satisfy.
pub(crate) struct SchemaViolation {
    pub(super) message: String,
    /// `None` for the schema `false`.
    pub(super) keyword: Option<Text>,
    /// The keys and indexes that lead to the value.
    pub(super) path: VecDeque<Value>,
    /// The keys and indexes that lead to the keyword.
    pub(super) schema_path: VecDeque<Value>,
    pub(super) schema: Value,
    pub(super) data: Value,
    /// The violations of the alternatives of `anyOf` or `oneOf`, with paths that start here.
    pub(super) causes: Vec<Self>,
}

impl SchemaViolation {
    pub(super) fn new(message: String, schema: &Value, data: &Value) -> Self {
        Self {
            message,
            keyword: None,
            path: VecDeque::new(),
            schema_path: VecDeque::new(),
            schema: schema.clone(),
            data: data.clone(),
            causes: Vec::new(),
        }
    }

    /// Returns an item of `errors`.
    pub(crate) fn record(&self) -> Value {
        value!({
            "path": (self.path.iter().cloned().collect::<Value>()),
            "message": (self.message.as_str()),
            "validator": (self.keyword.clone()),
            "validator_value": (self.keyword.as_ref().and_then(|keyword| self.schema.get(keyword)).cloned()),
        })
    }

    /// Returns the message, the schema and the value, laid out as Python prints the error.
    pub(crate) fn report(&self) -> Result<String> {
        let indexes = |path: &VecDeque<Value>, count: usize| {
            path.iter().take(count).map(|step| Ok(format!("[{}]", repr(step)?))).collect::<Result<String>>()
        };
        let block = |value: &Value| pretty(value, 0, 0, true).map(|text| text.replace('\n', "\n    "));
        Ok(format!(
            "{}\n\nFailed validating {} in schema{}:\n    {}\n\nOn instance{}:\n    {}",
            self.message,
            repr(&self.keyword.clone().into())?,
            indexes(&self.schema_path, self.schema_path.len().saturating_sub(1))?,
            block(&self.schema)?,
            indexes(&self.path, usize::MAX)?,
            block(&self.data)?,
        ))
    }

    /// Ranks a violation higher if it is less deep, comes later, is specific, or concerns a value of a wrong type.
    fn relevance(&self, other: &Self) -> Ordering {
        let traits = |violation: &Self| {
            let is_specific = !matches!(violation.keyword.as_deref(), Some("anyOf" | "oneOf"));
            (
                is_specific,
                violation.schema.get("type").and_then(|rule| has_type(&violation.data, rule)) != Some(true),
            )
        };
        let by_path = self.path.partial_cmp(&other.path).unwrap_or(Ordering::Equal);
        other.path.len().cmp(&self.path.len()).then(by_path).then(traits(self).cmp(&traits(other)))
    }
}

/// Returns the violation that Python's `jsonschema.validate` raises.
pub(crate) fn best_match(violations: &[SchemaViolation]) -> Option<&SchemaViolation> {
    let mut best = violations.iter().min_by(|a, b| b.relevance(a))?;
    // Among alternatives, the deepest violation is the most telling, unless there is a tie.
    while let Some(deepest) = best.causes.iter().min_by(|a, b| a.relevance(b))
        && best.causes.iter().filter(|cause| cause.relevance(deepest).is_eq()).count() == 1
    {
        best = deepest;
    }
    Some(best)
}

/// Lays `value` out as Python's `pprint` does. It starts at the column `indent`, and `after` characters follow it.
fn pretty(value: &Value, indent: usize, after: usize, is_root: bool) -> Result<String> {
    let line = repr(value)?;
    if indent + line.chars().count() + after <= WIDTH {
        return Ok(line);
    }
    let (brackets, entries): (_, Vec<_>) = match value {
        Value::List(items) => (['[', ']'], items.iter().map(|item| (String::new(), item)).collect()),
        Value::Map(map) => {
            (['{', '}'], map.iter().map(|(key, item)| (format!("{}: ", quote(key)), item)).collect())
        }
        Value::Str(text) => return Ok(pretty_text(text, indent, after, is_root).unwrap_or(line)),
        _ => return Ok(line),
    };
    // Keys can push the column far beyond the width, where more indentation would only multiply the size.
    if indent > 4 * WIDTH {
        return Ok(line);
    }
    let mut lines = Vec::with_capacity(entries.len());
    for (index, (label, item)) in entries.iter().enumerate() {
        let after = if index + 1 == entries.len() { after + 1 } else { 1 };
        lines.push(format!("{label}{}", pretty(item, indent + 1 + label.chars().count(), after, false)?));
    }
    Ok(format!("{}{}{}", brackets[0], lines.join(&format!(",\n{}", " ".repeat(indent + 1))), brackets[1]))
}

/// Breaks a text into literals after its line ends and spaces. Returns `None` if it stays in one piece.
fn pretty_text(text: &str, indent: usize, after: usize, is_root: bool) -> Option<String> {
    let indent = indent + usize::from(is_root);
    let after = after + usize::from(is_root);
    if indent > 4 * WIDTH {
        return None;
    }
    let mut chunks = Vec::new();
    let mut start = 0;
    let mut end = 0;
    let mut chars = text.char_indices().peekable();
    while let Some((offset, c)) = chars.next() {
        let next = chars.peek().map(|(_, next)| *next);
        if c != '\n' && next.is_some_and(|next| !c.is_whitespace() || next.is_whitespace()) {
            continue;
        }
        let word_end = offset + c.len_utf8();
        let reserved = indent + if next.is_none() { after } else { 0 };
        if end > start && reserved + quote(&text[start..word_end]).chars().count() > WIDTH {
            chunks.push(quote(&text[start..end]));
            start = end;
        }
        end = word_end;
        if c == '\n' || next.is_none() {
            chunks.push(quote(&text[start..end]));
            start = end;
        }
    }
    let joined = (chunks.len() > 1).then(|| chunks.join(&format!("\n{}", " ".repeat(indent))))?;
    Some(if is_root { format!("({joined})") } else { joined })
}

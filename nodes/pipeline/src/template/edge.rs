//! The templates and paths of the edge dialect, which leave what they cannot resolve as it is.

use kailash_core::{Result, Text, Value};

use super::{check_placeholders, python};

/// A text with placeholders such as `{{room.sensors.0}}`. The result is always a text.
#[derive(Clone, Debug)]
pub(crate) struct EdgeTemplate {
    /// Each path, with the text before it.
    placeholders: Vec<(Text, Text)>,
    end: Text,
}

impl EdgeTemplate {
    /// Parses `text`. A placeholder holds words that are joined by dots, without spaces.
    ///
    /// # Errors
    /// Kind `Limit`, code `pipeline.template.limit`.
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let mut placeholders = Vec::new();
        let mut start = 0;
        let mut from = 0;
        while let Some(offset) = text[from..].find("{{") {
            let open = from + offset;
            let rest = &text[open + 2..];
            let length =
                rest.find(|c: char| !c.is_alphanumeric() && c != '_' && c != '.').unwrap_or(rest.len());
            let (path, after) = rest.split_at(length);
            if after.starts_with("}}") && !path.split('.').any(str::is_empty) {
                placeholders.push((text[start..open].into(), path.into()));
                start = open + length + 4;
                from = start;
            } else {
                from = open + 1;
            }
        }
        check_placeholders(placeholders.len())?;
        Ok(Self { placeholders, end: text[start..].into() })
    }

    /// Inserts the values from `inputs`. A placeholder whose value is missing or null stays in the text.
    ///
    /// # Errors
    /// Kind `Limit`, code `pipeline.template.limit`.
    pub(crate) fn render(&self, inputs: &Value) -> Result<String> {
        let mut text = String::new();
        for (before, path) in &self.placeholders {
            text.push_str(before);
            match find_dotted(inputs, path) {
                Value::Null => text.extend(["{{", path.as_str(), "}}"]),
                value => python::write_text(&mut text, &value)?,
            }
        }
        text.push_str(&self.end);
        Ok(text)
    }
}

/// Returns the value at `path`, or null. Digits index a list, and the empty path is `root` itself.
pub(crate) fn find_dotted(root: &Value, path: &str) -> Value {
    if path.is_empty() {
        return root.clone();
    }
    let found = path.split('.').try_fold(root, |value, part| match value {
        Value::List(items) if part.bytes().all(|byte| byte.is_ascii_digit()) => {
            items.get(part.parse::<usize>().ok()?)
        }
        _ => value.get(part),
    });
    found.cloned().unwrap_or_default()
}

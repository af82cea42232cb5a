//! Inserts values into texts that are parsed afterwards, so that no value changes their structure.

use kailash_core::{Result, Value};

use super::{python, unsafe_value, url_part::UrlPart};

/// The language of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Grammar {
    Plain,
    Url,
    Condition,
    JmesPath,
    Json,
}

impl Grammar {
    /// Returns the grammar of the setting `name` of a component with the settings `known`.
    pub(crate) fn of(name: &str, known: &[&str]) -> Self {
        match name {
            "url" => Self::Url,
            "jmespath_expression" => Self::JmesPath,
            // It is the value that the expression tests.
            "condition" if known.contains(&"condition_expression") => Self::Plain,
            "condition" | "condition_expression" | "filter_expression" | "value_expression" => {
                Self::Condition
            }
            "body" | "headers" | "params" | "field_conditions" | "input_data" => Self::Json,
            _ => Self::Plain,
        }
    }

    /// Returns the opening and closing marks of quoted texts and comments, the longest first.
    fn quotes(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Condition => &[("'''", "'''"), ("\"\"\"", "\"\"\""), ("'", "'"), ("\"", "\""), ("#", "\n")],
            Self::JmesPath => &[("'", "'"), ("\"", "\""), ("`", "`")],
            Self::Json => &[("\"", "\"")],
            Self::Plain | Self::Url => &[],
        }
    }
}

/// A text under construction, with the state that its parser has at the end.
pub(super) struct SourceWriter {
    pub(super) text: String,
    grammar: Grammar,
    url_part: UrlPart,
    /// The mark that closes the open quote, or the empty text.
    quote: &'static str,
    /// The offset of the open quote.
    quote_start: usize,
    /// Whether a JSON string is open inside backticks.
    is_in_json_string: bool,
    follows_backslash: bool,
}

impl SourceWriter {
    pub(super) fn new(grammar: Grammar) -> Self {
        Self {
            text: String::new(),
            grammar,
            url_part: UrlPart::Start,
            quote: "",
            quote_start: 0,
            is_in_json_string: false,
            follows_backslash: false,
        }
    }

    /// Appends `source` as it is.
    pub(super) fn push_source(&mut self, source: &str) -> Result<()> {
        python::check_length(self.text.len() + source.len())?;
        match self.grammar {
            Grammar::Plain => {}
            Grammar::Url => self.url_part = self.url_part.after(source),
            Grammar::Condition | Grammar::JmesPath | Grammar::Json => self.follow_quotes(source),
        }
        self.text.push_str(source);
        Ok(())
    }

    fn follow_quotes(&mut self, source: &str) {
        let mut rest = source;
        while let Some(c) = rest.chars().next() {
            let mut length = c.len_utf8();
            if self.follows_backslash {
                self.follows_backslash = false;
            } else if self.quote.is_empty() {
                if let Some(&(open, close)) =
                    self.grammar.quotes().iter().find(|(open, _)| rest.starts_with(open))
                {
                    length = open.len();
                    self.quote = close;
                    self.quote_start = self.text.len() + source.len() - rest.len();
                    self.is_in_json_string = false;
                }
            } else if rest.starts_with(self.quote) {
                length = self.quote.len();
                self.quote = "";
            } else {
                self.follows_backslash = c == '\\' && self.quote != "\n";
                self.is_in_json_string ^= c == '"';
            }
            rest = &rest[length..];
        }
    }

    /// Appends `value` as data. `after` is the literal text that follows it.
    pub(super) fn push_value(&mut self, value: &Value, after: &str) -> Result<()> {
        let text = plain_text(value)?;
        let escaped = match (self.grammar, self.quote) {
            (Grammar::Plain, _) => text,
            (Grammar::Url, _) => self.url_part.escape(text, &self.text, after)?,
            _ if self.follows_backslash && !is_word(&text) => {
                return Err(unsafe_value("quotes", "follows a backslash"));
            }
            (Grammar::Condition, "") if self.text.ends_with('.') && is_word(&text) => text,
            (Grammar::Condition, "") if matches!(text.as_str(), "True" | "False" | "None") => text,
            (Grammar::Condition, "") => python::repr(&decoded(value))?,
            (Grammar::Condition, _) => self.in_python_quotes(text)?,
            (Grammar::JmesPath, "") if self.text.trim_end().ends_with(['=', '<', '>']) => {
                format!("`{}`", json(&decoded(value))?)
            }
            // A field, a path of fields or an index.
            (Grammar::JmesPath, "") if text.strip_prefix('-').unwrap_or(&text).split('.').all(is_word) => {
                text
            }
            (Grammar::JmesPath, "") => json(&text.into())?,
            // These quotes have no escape for a backslash.
            (Grammar::JmesPath, "'") if text.ends_with('\\') || text.contains("\\'") => {
                return Err(unsafe_value("a JMESPath query", "has a backslash before a quote"));
            }
            (Grammar::JmesPath, "'") => text.replace('\'', "\\'"),
            (Grammar::JmesPath, "`") if !self.is_in_json_string => match value {
                // Backticks accept a text without its quotes, of which this may be a part.
                Value::Str(_) if is_word(&text) => text,
                _ => json(&decoded(value))?,
            },
            (Grammar::Json, "") => json(&decoded(value))?,
            (Grammar::JmesPath | Grammar::Json, _) => {
                let quoted = json(&text.into())?;
                quoted[1..quoted.len() - 1].to_owned()
            }
        };
        self.push_source(&escaped)
    }

    fn in_python_quotes(&self, text: String) -> Result<String> {
        let prefix =
            self.text[..self.quote_start].rsplit(|c: char| !c.is_alphanumeric()).next().unwrap_or_default();
        if ["r", "f", "rf", "fr"].iter().any(|special| prefix.eq_ignore_ascii_case(special)) {
            // The one has no escapes, and the other contains expressions.
            return if is_word(&text) {
                Ok(text)
            } else {
                Err(unsafe_value("a raw string or an f-string", "is not a word"))
            };
        }
        Ok(text.replace('\\', "\\\\").replace('\'', "\\'").replace('"', "\\\"").replace('\n', "\\n"))
    }
}

/// Returns `value` as Python writes it, and null as nothing.
pub(super) fn plain_text(value: &Value) -> Result<String> {
    if value.is_null() { Ok(String::new()) } else { python::to_text(value) }
}

fn is_word(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_alphanumeric() || c == '_')
}

/// Returns the value that a text such as `5` or `[1, 2]` spells, or else `value`.
fn decoded(value: &Value) -> Value {
    value.as_str().and_then(python::parse_json).unwrap_or_else(|| value.clone())
}

/// Returns JSON that can also stand in backticks.
fn json(value: &Value) -> Result<String> {
    Ok(value.to_json()?.replace('`', "\\u0060"))
}

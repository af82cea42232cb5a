//! FlowMason's templates: `{{input.a}}` in the Studio dialect, and `{{a.b}}` in the edge dialect.
//!
//! A template only looks values up. It is parsed once, and what it inserts is never expanded again.

mod edge;
mod grammar;
pub(crate) mod python;
mod reference;
#[cfg(test)]
mod tests;
mod url_part;

use kailash_core::{
    Error, ErrorKind, MAX_DEPTH, Map, Result, Retry, Size, Text, Value, secrets::is_sensitive_name,
};

use self::grammar::{SourceWriter, plain_text};
pub(crate) use self::{
    edge::{EdgeTemplate, find_dotted},
    grammar::Grammar,
    reference::{Reference, Scope},
};

/// The maximum number of placeholders in one template.
const MAX_PLACEHOLDERS: usize = 10_000;

/// The maximum size of a list or map that a template builds. Each stage could otherwise double the size of a value.
const MAX_RESOLVED_BYTES: u64 = 256 << 20;

/// A value of the Studio dialect whose texts may hold placeholders.
#[derive(Clone, Debug)]
pub(crate) struct Template(TemplatePart);

#[derive(Clone, Debug)]
enum TemplatePart {
    Literal(Value),
    /// A text that is one placeholder. The value keeps its type.
    Lone(Reference),
    Text(Vec<TextPiece>, Grammar),
    List(Vec<TemplatePart>),
    Map(Vec<(Text, TemplatePart)>),
}

#[derive(Clone, Debug)]
enum TextPiece {
    Literal(Text),
    Placeholder(Reference),
}

impl Template {
    /// Parses the texts in `value`, except for keys. A placeholder that can never resolve fails only when it is used.
    ///
    /// # Errors
    /// Kind `Limit`, code `pipeline.template.limit`.
    pub(crate) fn parse(value: &Value) -> Result<Self> {
        if value.is_deeper(MAX_DEPTH) {
            return Err(too_deep());
        }
        let template = Self(TemplatePart::parse(value));
        check_placeholders(template.references().len())?;
        Ok(template)
    }

    /// Makes a text escape the values that it inserts, by the rules of `grammar`.
    pub(crate) fn with_grammar(self, grammar: Grammar) -> Self {
        match self.0 {
            TemplatePart::Text(pieces, _) => Self(TemplatePart::Text(pieces, grammar)),
            other => Self(other),
        }
    }

    /// Returns whether the data of a run supplies the whole value.
    pub(crate) fn is_all_data(&self) -> bool {
        matches!(&self.0, TemplatePart::Lone(reference) if reference.variable().is_none())
    }

    /// Returns the value if it has no placeholders.
    pub(crate) fn as_literal(&self) -> Option<&Value> {
        match &self.0 {
            TemplatePart::Literal(value) => Some(value),
            _ => None,
        }
    }

    /// Returns the placeholders in the order in which they are written.
    pub(crate) fn references(&self) -> Vec<&Reference> {
        let mut references = Vec::new();
        self.0.visit("", &mut |_, reference| references.push(reference));
        references
    }

    /// Returns the variables of the setting `setting` that are named like a secret, or stand under such a name.
    pub(crate) fn secret_variables(&self, setting: &str) -> Vec<Text> {
        let is_query = ["url", "params"].contains(&setting);
        let is_secret = |label: &str| is_sensitive_name(label) || (is_query && label == "key");
        let mut names = Vec::new();
        self.0.visit("", &mut |labels, reference| {
            let variable = reference.variable();
            names.extend(
                variable.filter(|name| is_sensitive_name(name) || labels.into_iter().any(is_secret)).cloned(),
            );
        });
        names
    }

    /// Returns the start of a text that no run can change: its literals and variables before any other placeholder.
    ///
    /// # Errors
    /// As [`Template::resolve`].
    pub(crate) fn fixed_start(&self, scope: &dyn Scope) -> Result<Value> {
        match &self.0 {
            TemplatePart::Lone(reference) if reference.variable().is_some() => reference.resolve(scope),
            TemplatePart::Text(pieces, _) => {
                let fixed = pieces.iter().take_while(|piece| match piece {
                    TextPiece::Literal(_) => true,
                    TextPiece::Placeholder(reference) => reference.variable().is_some(),
                });
                Self(TemplatePart::Text(fixed.cloned().collect(), Grammar::Plain)).resolve(scope)
            }
            _ => Ok(Value::Null),
        }
    }

    /// Replaces each placeholder. Inside a text, a value is written as Python writes it, and null as nothing.
    ///
    /// # Errors
    /// Code `pipeline.template` if a value is missing; `pipeline.template.limit`; the errors of [`Scope::env`].
    pub(crate) fn resolve(&self, scope: &dyn Scope) -> Result<Value> {
        let value = self.0.resolve(scope, &mut 0)?;
        if matches!(self.0, TemplatePart::List(_) | TemplatePart::Map(_)) {
            let size = Size::of(&value, MAX_RESOLVED_BYTES);
            if size.bytes > MAX_RESOLVED_BYTES {
                return Err(too_large());
            }
            if size.depth > MAX_DEPTH {
                return Err(too_deep());
            }
        }
        Ok(value)
    }
}

impl TemplatePart {
    fn parse(value: &Value) -> Self {
        let is_literal = |part: &Self| matches!(part, Self::Literal(_));
        let part = match value {
            Value::Str(text) => Self::parse_text(text),
            Value::List(items) => {
                let parts: Vec<_> = items.iter().map(Self::parse).collect();
                (!parts.iter().all(is_literal)).then_some(Self::List(parts))
            }
            Value::Map(map) => {
                let parts: Vec<_> =
                    map.iter().map(|(key, value)| (key.clone(), Self::parse(value))).collect();
                (!parts.iter().all(|(_, part)| is_literal(part))).then_some(Self::Map(parts))
            }
            _ => None,
        };
        part.unwrap_or_else(|| Self::Literal(value.clone()))
    }

    fn parse_text(text: &str) -> Option<Self> {
        let (before, path, after) = split_placeholder(text)?;
        if before.trim().is_empty() && after.trim().is_empty() {
            return Some(Self::Lone(Reference::parse(path)));
        }
        let mut pieces = Vec::new();
        let mut rest = text;
        while let Some((before, path, after)) = split_placeholder(rest) {
            pieces
                .extend([TextPiece::Literal(before.into()), TextPiece::Placeholder(Reference::parse(path))]);
            rest = after;
        }
        pieces.push(TextPiece::Literal(rest.into()));
        Some(Self::Text(pieces, Grammar::Plain))
    }

    /// Calls `visitor` with each placeholder, the key that it stands under, and its label in a text.
    fn visit<'a>(&'a self, key: &str, visitor: &mut dyn FnMut([&str; 2], &'a Reference)) {
        match self {
            Self::Literal(_) => {}
            Self::Lone(reference) => visitor([key, ""], reference),
            Self::Text(pieces, _) => {
                // Each placeholder stands between two literals.
                for window in pieces.windows(3) {
                    if let [
                        TextPiece::Literal(before),
                        TextPiece::Placeholder(reference),
                        TextPiece::Literal(after),
                    ] = window
                    {
                        visitor([key, label(before, after)], reference);
                    }
                }
            }
            Self::List(parts) => parts.iter().for_each(|part| part.visit(key, visitor)),
            Self::Map(parts) => parts.iter().for_each(|(key, part)| part.visit(key, visitor)),
        }
    }

    /// `written` counts the bytes of all texts, which take memory before the whole value can be measured.
    fn resolve(&self, scope: &dyn Scope, written: &mut u64) -> Result<Value> {
        match self {
            Self::Literal(value) => Ok(value.clone()),
            Self::Lone(reference) => reference.resolve(scope),
            Self::Text(pieces, grammar) => {
                let text = join(pieces, *grammar, scope)?;
                *written += text.len() as u64;
                if *written > MAX_RESOLVED_BYTES { Err(too_large()) } else { Ok(text.into()) }
            }
            Self::List(parts) => parts.iter().map(|part| part.resolve(scope, written)).collect(),
            Self::Map(parts) => {
                let entries =
                    parts.iter().map(|(key, part)| Ok((key.clone(), part.resolve(scope, written)?)));
                entries.collect::<Result<Map>>().map(Value::from)
            }
        }
    }
}

/// Returns the name that a text gives the value between `before` and `after`, as in `?token=`, `"token": "`, `Bearer `
/// and `user:…@host`.
fn label<'t>(before: &'t str, after: &str) -> &'t str {
    if before.ends_with("Bearer ") || (before.ends_with(':') && after.starts_with('@')) {
        return "password";
    }
    let before = before.trim_end_matches([' ', '"']);
    let name = before.strip_suffix('=').or_else(|| before.strip_suffix("\":")).unwrap_or_default();
    name.rsplit([' ', '"', '?', '&']).next().unwrap_or_default()
}

fn join(pieces: &[TextPiece], grammar: Grammar, scope: &dyn Scope) -> Result<String> {
    let mut writer = SourceWriter::new(grammar);
    for (index, piece) in pieces.iter().enumerate() {
        match (piece, pieces.get(index + 1)) {
            (TextPiece::Literal(literal), _) => writer.push_source(literal)?,
            // The operator sets the variables, so they may have structure, as a base URL has.
            (TextPiece::Placeholder(reference), _) if reference.variable().is_some() => {
                writer.push_source(&plain_text(&reference.resolve(scope)?)?)?;
            }
            (TextPiece::Placeholder(reference), Some(TextPiece::Literal(after))) => {
                writer.push_value(&reference.resolve(scope)?, after)?;
            }
            (TextPiece::Placeholder(reference), _) => writer.push_value(&reference.resolve(scope)?, "")?,
        }
    }
    Ok(writer.text)
}

/// Returns the text before the first placeholder, its content, and the text after it. Takes linear time.
pub(crate) fn split_placeholder(text: &str) -> Option<(&str, &str, &str)> {
    let mut from = 0;
    loop {
        let open = from + text[from..].find("{{")?;
        let close = open + text[open..].find('}')?;
        if close > open + 2 && text[close..].starts_with("}}") {
            return Some((&text[..open], &text[open + 2..close], &text[close + 2..]));
        }
        from = close;
    }
}

fn check_placeholders(count: usize) -> Result<()> {
    if count <= MAX_PLACEHOLDERS {
        return Ok(());
    }
    Err(limit(format!("there are {count} placeholders, {MAX_PLACEHOLDERS} are allowed")))
}

fn unsafe_value(target: &str, reason: &str) -> Error {
    Error::invalid(
        "pipeline.template.value",
        format!("a value that a template inserts into {target} {reason}"),
    )
    .with_hint("pass only the value, and write the structure around it in the pipeline")
}

fn too_large() -> Error {
    limit(format!("the templates build a value of more than {} MiB", MAX_RESOLVED_BYTES >> 20))
}

fn too_deep() -> Error {
    limit(format!("a value is nested more than {MAX_DEPTH} levels deep"))
}

fn limit(message: String) -> Error {
    Error::new(ErrorKind::Limit, "pipeline.template.limit", message)
        .with_retry(Retry::Never)
        .with_fixed_limit("insert only the fields that the stage needs")
}

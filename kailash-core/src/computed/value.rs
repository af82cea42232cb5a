//! A config value with tags, compiled once and evaluated for each item.

use super::{
    TextSyntax,
    tags::{self, Piece},
};
use crate::{
    Error, Map, Result, Text, Value,
    expr::{Expr, MAX_TEXT, encode_url_part},
    workflow::Vars,
};

/// A value whose parts may depend on the item.
#[derive(Debug)]
pub(super) enum ComputedValue {
    Constant(Value),
    /// A text that is a single tag, so that the value keeps its type.
    Whole(Box<Expr>),
    Text(Vec<TextPart>),
    List(Vec<ComputedValue>),
    Map(Vec<(Text, ComputedValue)>),
}

/// A part of a computed text.
#[derive(Debug)]
pub(super) enum TextPart {
    Literal(String),
    Tag(Box<Expr>, Escaping),
}

/// How a value becomes part of a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Escaping {
    None,
    Level,
    Host,
    /// A segment at the start, where the author may have meant a whole URL.
    UrlStart,
    UrlSegment,
    UrlQuery,
}

/// A compiled tag.
struct Tag {
    value: TagValue,
    /// Whether it ends with `|safe`, with which the author turns the escaping off.
    is_trusted: bool,
}

enum TagValue {
    Constant(Value),
    Expression(Box<Expr>),
}

impl Tag {
    fn compile(source: &str, vars: &Vars) -> Result<Self> {
        let trusted = source.strip_suffix("safe").and_then(|rest| rest.trim_end().strip_suffix('|'));
        let is_trusted = trusted.is_some();
        let source = trusted.unwrap_or(source).trim_end();
        if let Some(name) = tags::only_var(source) {
            return Ok(Self { value: TagValue::Constant(vars.plain(name)?.clone()), is_trusted });
        }
        let expression = Expr::compile(&tags::bind_expression(source, vars)?)?;
        let value = match expression.variables().is_empty() && !source.contains("now") {
            true => TagValue::Constant(expression.eval(Map::new())?),
            false => TagValue::Expression(Box::new(expression)),
        };
        Ok(Self { value, is_trusted })
    }

    fn into_value(self) -> ComputedValue {
        match self.value {
            TagValue::Constant(value) => ComputedValue::Constant(value),
            TagValue::Expression(expression) => ComputedValue::Whole(expression),
        }
    }
}

impl ComputedValue {
    /// Compiles the texts in `value`. `syntax` applies to a text, and to the texts of a list.
    pub(super) fn compile(value: &Value, syntax: TextSyntax, vars: &Vars) -> Result<Self> {
        Ok(match value {
            Value::Str(text) if text.contains("{{") => Self::compile_text(text, syntax, vars)?,
            Value::List(items) => {
                Self::list(items.iter().map(|item| Self::compile(item, syntax, vars)).collect::<Result<_>>()?)
            }
            Value::Map(map) => {
                let entries = map.iter().map(|(name, value)| {
                    Ok((name.clone(), Self::compile(value, syntax.of_entry(name), vars)?))
                });
                Self::Map(entries.collect::<Result<_>>()?).folded()
            }
            other => Self::Constant(other.clone()),
        })
    }

    pub(super) fn list(items: Vec<Self>) -> Self {
        Self::List(items).folded()
    }

    /// Turns a list or a map of constants into one constant.
    fn folded(self) -> Self {
        let is_constant = self.expressions().is_empty();
        is_constant.then(|| self.evaluate(&Value::Null).ok()).flatten().map_or(self, Self::Constant)
    }

    fn compile_text(text: &str, syntax: TextSyntax, vars: &Vars) -> Result<Self> {
        let pieces = tags::split(text)?;
        if let [Piece::Tag(source)] = pieces[..] {
            let tag = Tag::compile(source, vars)?;
            let is_from_item = !tag.is_trusted && matches!(tag.value, TagValue::Expression(_));
            // An item must not choose a whole path or URL either.
            if !(is_from_item && matches!(syntax, TextSyntax::Url | TextSyntax::Levels)) {
                return Ok(tag.into_value());
            }
        }
        let mut parts = Vec::with_capacity(pieces.len());
        // The text so far with a letter for each value of the item, which tells the part of a URL that comes next.
        let mut prefix = String::new();
        for piece in pieces {
            let part = match piece {
                Piece::Literal(literal) => TextPart::Literal(literal.to_owned()),
                Piece::Tag(source) => TextPart::compile(Tag::compile(source, vars)?, syntax, &prefix)?,
            };
            prefix.push_str(if let TextPart::Literal(literal) = &part { literal } else { "x" });
            parts.push(part);
        }
        Ok(Self::Text(parts).folded())
    }

    /// Compiles a SQL statement. Returns it with `?` for each tag, and the values for those.
    pub(super) fn compile_sql(text: &str, vars: &Vars) -> Result<(String, Vec<Self>)> {
        let mut statement = String::with_capacity(text.len());
        let mut parameters = Vec::new();
        for piece in tags::split(text)? {
            let source = match piece {
                Piece::Literal(literal) => {
                    statement.push_str(literal);
                    continue;
                }
                Piece::Tag(source) => source,
            };
            match Tag::compile(source, vars)? {
                Tag { value: TagValue::Constant(value), is_trusted: true } => {
                    statement.push_str(&Escaping::None.apply(&value)?);
                }
                Tag { is_trusted: true, .. } => {
                    let error = Error::invalid(
                        "config.tag",
                        format!("`{source}` would let an item change the statement"),
                    );
                    return Err(error.with_hint("remove `|safe`; only `vars` can name a table or a column"));
                }
                _ if is_in_sql_quotes(&statement) => {
                    let error = Error::invalid("config.tag", format!("`{source}` is inside quotes"));
                    return Err(error.with_hint("remove the quotes: the value is passed as a parameter"));
                }
                tag => {
                    statement.push('?');
                    parameters.push(tag.into_value());
                }
            }
        }
        Ok((statement, parameters))
    }

    /// Returns the expressions that are evaluated for each item.
    pub(super) fn expressions(&self) -> Vec<&Expr> {
        match self {
            Self::Constant(_) => Vec::new(),
            Self::Whole(expression) => vec![expression],
            Self::Text(parts) => parts
                .iter()
                .filter_map(
                    |part| if let TextPart::Tag(expression, _) = part { Some(&**expression) } else { None },
                )
                .collect(),
            Self::List(items) => items.iter().flat_map(Self::expressions).collect(),
            Self::Map(entries) => entries.iter().flat_map(|(_, value)| value.expressions()).collect(),
        }
    }

    /// Returns the value for `item`.
    pub(super) fn evaluate(&self, item: &Value) -> Result<Value> {
        self.evaluate_with(&|expression| expression.eval_item(super::ITEM, item))
    }

    /// Returns the value, for which `evaluate` provides those of the expressions.
    pub(super) fn evaluate_with(&self, evaluate: &dyn Fn(&Expr) -> Result<Value>) -> Result<Value> {
        Ok(match self {
            Self::Constant(value) => value.clone(),
            Self::Whole(expression) => evaluate(expression)?,
            Self::Text(parts) => {
                let mut text = String::new();
                for part in parts {
                    part.write(&mut text, evaluate)?;
                }
                text.into()
            }
            Self::List(items) => {
                Value::list(items.iter().map(|item| item.evaluate_with(evaluate)).collect::<Result<_>>()?)
            }
            Self::Map(entries) => {
                let entries =
                    entries.iter().map(|(name, value)| Ok((name.clone(), value.evaluate_with(evaluate)?)));
                entries.collect::<Result<Map>>()?.into()
            }
        })
    }
}

/// Returns whether `statement` ends inside a quoted text or name.
fn is_in_sql_quotes(statement: &str) -> bool {
    let mut quote = None;
    for line in statement.lines() {
        let mut bytes = line.bytes().peekable();
        while let Some(byte) = bytes.next() {
            match (quote, byte) {
                (None, b'-') if bytes.peek() == Some(&b'-') => break,
                (None, b'\'' | b'"') => quote = Some(byte),
                (Some(open), _) if open == byte => quote = None,
                _ => {}
            }
        }
    }
    quote.is_some()
}

impl TextPart {
    /// Compiles a tag that follows `prefix` in a text of `syntax`.
    fn compile(tag: Tag, syntax: TextSyntax, prefix: &str) -> Result<Self> {
        let is_constant = matches!(tag.value, TagValue::Constant(_));
        let is_in_host = prefix.split_once("://").is_some_and(|(_, rest)| !rest.contains('/'));
        let escaping = match syntax {
            _ if tag.is_trusted => Escaping::None,
            TextSyntax::Url if prefix.contains('?') => Escaping::UrlQuery,
            // A deployment chooses the server and the folder.
            TextSyntax::Url if is_constant && (prefix.is_empty() || is_in_host) => Escaping::None,
            TextSyntax::Url if is_in_host => Escaping::Host,
            TextSyntax::Url if prefix.is_empty() => Escaping::UrlStart,
            TextSyntax::Url => Escaping::UrlSegment,
            TextSyntax::Levels if !is_constant => Escaping::Level,
            _ => Escaping::None,
        };
        Ok(match tag.value {
            TagValue::Constant(value) => Self::Literal(escaping.apply(&value)?),
            TagValue::Expression(expression) => Self::Tag(expression, escaping),
        })
    }

    fn write(&self, text: &mut String, evaluate: &dyn Fn(&Expr) -> Result<Value>) -> Result<()> {
        match self {
            Self::Literal(literal) => text.push_str(literal),
            Self::Tag(expression, escaping) => {
                let escaped = escaping.apply(&evaluate(expression)?);
                text.push_str(&escaped.map_err(|error| error.at(format!("`{}`", expression.source())))?);
            }
        }
        if text.len() > MAX_TEXT {
            return Err(Error::invalid("input.computed", format!("the text has more than {MAX_TEXT} bytes")));
        }
        Ok(())
    }
}

impl Escaping {
    fn apply(self, value: &Value) -> Result<String> {
        let text = match value {
            Value::Str(text) => text.to_string(),
            Value::Null if self == Self::None => String::new(),
            Value::Null | Value::List(_) | Value::Map(_) if self != Self::None => {
                let message = format!("{} cannot be part of a path, a topic or a URL", value.kind());
                return Err(
                    Error::invalid("input.computed", message).with_hint("add a fallback: `x or 'none'`")
                );
            }
            other => other.to_json()?,
        };
        let is_dots = matches!(text.as_str(), "" | "." | "..");
        let is_host = |c: char| c.is_alphanumeric() || matches!(c, '.' | '-' | '_' | ':' | '[' | ']');
        let problem = match self {
            Self::Level if is_dots || text.contains(['/', '\\']) => "one level of a path or a topic",
            Self::Host if is_dots || !text.chars().all(is_host) => "a host or a port",
            Self::UrlStart if is_dots || text.contains("://") => "a segment of a URL",
            Self::UrlSegment if is_dots => "a segment of a URL",
            Self::UrlStart | Self::UrlSegment | Self::UrlQuery => return Ok(encode_url_part(&text)),
            Self::None | Self::Level | Self::Host => return Ok(text),
        };
        let message = format!("{} is not {problem}", crate::comparison::display_value(value));
        Err(Error::invalid("input.computed", message)
            .with_hint("end the tag with `|safe` if you trust the value"))
    }
}

//! A config value with tags, compiled once and evaluated for each item.

use super::{
    TextSyntax,
    escaping::{Escaping, SqlQuotes, UrlPart},
    syntax::FieldSyntax,
    tags::{self, Piece},
};
use crate::{
    Error, Map, Result, Text, Value,
    expr::{Expr, MAX_TEXT},
    validate::Nesting,
};

/// A value whose parts may depend on the item.
#[derive(Debug)]
pub(super) enum ComputedValue {
    Constant(Value),
    /// A text that is a single tag, so that the value keeps its type.
    Whole(Box<Expr>),
    /// A single tag that gives one level or segment, or a list of those.
    Escaped(Box<Expr>, Escaping),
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
    fn compile(source: &str, nesting: &Nesting) -> Result<Self> {
        let trusted = source.strip_suffix("safe").and_then(|rest| rest.trim_end().strip_suffix('|'));
        let is_trusted = trusted.is_some();
        let source = trusted.unwrap_or(source).trim_end();

        let constant = match tags::only_var(source) {
            Some(name) => nesting.vars().plain(name)?.clone(),
            None => {
                let expression = Expr::compile(&tags::bind_expression(source, nesting)?)?;
                if !expression.variables().is_empty() || expression.reads_time() {
                    return Ok(Self { value: TagValue::Expression(Box::new(expression)), is_trusted });
                }
                nesting.constants().evaluate(&expression)?
            }
        };

        nesting.constants().charge(&constant)?;
        Ok(Self { value: TagValue::Constant(constant), is_trusted })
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
    pub(super) fn compile(value: &Value, syntax: FieldSyntax<'_>, nesting: &Nesting) -> Result<Self> {
        Ok(match value {
            Value::Str(text) if text.contains("{{") => Self::compile_text(text, syntax, nesting)?,
            Value::List(items) => Self::list(
                items.iter().map(|item| Self::compile(item, syntax, nesting)).collect::<Result<_>>()?,
            ),
            Value::Map(map) => {
                let entries = map.iter().map(|(name, value)| {
                    Ok((name.clone(), Self::compile(value, syntax.entry(name), nesting)?))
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

    fn compile_text(text: &str, syntax: FieldSyntax<'_>, nesting: &Nesting) -> Result<Self> {
        let pieces = tags::split(text)?;
        if let [Piece::Tag(source)] = pieces[..] {
            return Self::compile_only_tag(source, syntax, nesting);
        }

        let mut parts = Vec::with_capacity(pieces.len());
        let mut url_part = UrlPart::default();
        for piece in pieces {
            let part = match piece {
                Piece::Literal(literal) => TextPart::Literal(literal.to_owned()),
                Piece::Tag(source) => {
                    TextPart::compile(Tag::compile(source, nesting)?, syntax.text, url_part)?
                }
            };
            // A value of the item is escaped, so it stays in its part like any letter.
            url_part = url_part.after(if let TextPart::Literal(literal) = &part { literal } else { "x" });
            parts.push(part);
        }
        Ok(Self::Text(parts).folded())
    }

    /// Compiles a text that is nothing but the tag `source`.
    fn compile_only_tag(source: &str, syntax: FieldSyntax<'_>, nesting: &Nesting) -> Result<Self> {
        if syntax.takes_secret
            && let Some(name) = tags::only_var(source)
        {
            return Ok(Self::Constant(nesting.vars().plain_or_reference(name)?.clone()));
        }

        // An item must not choose a whole path or URL either.
        let escaping = Escaping::of_item(syntax.text, UrlPart::Start);
        Ok(match Tag::compile(source, nesting)? {
            Tag { value: TagValue::Expression(expression), is_trusted: false }
                if escaping != Escaping::None =>
            {
                Self::Escaped(expression, escaping)
            }
            tag => tag.into_value(),
        })
    }

    /// Returns the text with which the value starts for every item.
    pub(super) fn constant_start(&self) -> Option<String> {
        let Self::Text(parts) = self else { return None };
        let literals = parts.iter().map_while(|part| match part {
            TextPart::Literal(literal) => Some(literal.as_str()),
            TextPart::Tag(..) => None,
        });
        Some(literals.collect())
    }

    /// Compiles a SQL statement. Returns it with `?` for each tag, and the values for those.
    pub(super) fn compile_sql(text: &str, nesting: &Nesting) -> Result<(String, Vec<Self>)> {
        let mut statement = String::with_capacity(text.len());
        let mut parameters = Vec::new();
        let mut quotes = SqlQuotes::default();
        for piece in tags::split(text)? {
            let source = match piece {
                Piece::Literal(literal) => {
                    statement.push_str(literal);
                    continue;
                }
                Piece::Tag(source) => source,
            };
            match Tag::compile(source, nesting)? {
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
                _ if quotes.are_open_after(&statement) => {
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
            Self::Whole(expression) | Self::Escaped(expression, _) => vec![expression],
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

    /// Returns the value with the source of each expression in its place, by which a change is noticed.
    pub(super) fn source(&self) -> Value {
        let of_part = |part: &TextPart| match part {
            TextPart::Literal(literal) => Value::from(literal.as_str()),
            TextPart::Tag(expression, _) => expression.source().clone().into(),
        };
        match self {
            Self::Constant(value) => value.clone(),
            Self::Whole(expression) | Self::Escaped(expression, _) => expression.source().clone().into(),
            Self::Text(parts) => parts.iter().map(of_part).collect(),
            Self::List(items) => items.iter().map(Self::source).collect(),
            Self::Map(entries) => {
                entries.iter().map(|(name, value)| (name.clone(), value.source())).collect::<Map>().into()
            }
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
            Self::Escaped(expression, escaping) => {
                let escape = |value: &Value| Ok(Value::from(escape(value, *escaping, expression)?));
                match evaluate(expression)? {
                    Value::List(items) => items.iter().map(escape).collect::<Result<_>>()?,
                    value => escape(&value)?,
                }
            }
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

/// Escapes the `value` of `expression`, which an error names as its place.
fn escape(value: &Value, escaping: Escaping, expression: &Expr) -> Result<String> {
    escaping.apply(value).map_err(|error| error.at(format!("`{}`", expression.source())))
}

impl TextPart {
    /// Compiles a tag in a text of `syntax`. In a URL, it stands in `url_part`.
    fn compile(tag: Tag, syntax: TextSyntax, url_part: UrlPart) -> Result<Self> {
        let escaping = match tag.value {
            _ if tag.is_trusted => Escaping::None,
            TagValue::Constant(_) => Escaping::of_constant(syntax, url_part),
            TagValue::Expression(_) => Escaping::of_item(syntax, url_part),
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
                text.push_str(&escape(&evaluate(expression)?, *escaping, expression)?);
            }
        }
        if text.len() > MAX_TEXT {
            return Err(Error::invalid("input.computed", format!("the text has more than {MAX_TEXT} bytes")));
        }
        Ok(())
    }
}

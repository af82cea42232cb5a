//! Splits a condition into Python's tokens, and refuses the names through which Python reaches its interpreter.

use kailash_core::{Error, ErrorKind, Text, Value};

use super::budget::{EvalFailure, EvalResult, exceeded};
use crate::template::python;

/// Longer symbols come first.
const SYMBOLS: [&str; 29] = [
    "**", "//", "==", "!=", "<=", ">=", "<<", ">>", "+", "-", "*", "/", "%", "<", ">", "&", "|", "^", "~",
    "(", ")", "[", "]", "{", "}", ",", ":", ".", "=",
];

const KEYWORDS: [&str; 9] = ["and", "or", "not", "in", "is", "if", "else", "for", "lambda"];

/// The functions of Python that run code or reach outside the expression.
const REFUSED_FUNCTIONS: [&str; 10] =
    ["eval", "exec", "compile", "open", "globals", "locals", "vars", "setattr", "delattr", "breakpoint"];

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Lexeme {
    Literal(Value),
    /// The content of an f-string.
    Format(String),
    Name(Text),
    /// An operator, a bracket or a keyword.
    Symbol(&'static str),
}

/// Returns the tokens of `source`, each with its byte offset.
pub(super) fn tokenize(source: &str) -> EvalResult<Vec<(usize, Lexeme)>> {
    let mut tokens: Vec<(usize, Lexeme)> = Vec::new();
    let mut rest = source.trim_start();
    while let Some(first) = rest.chars().next() {
        let offset = source.len() - rest.len();
        if first == '#' {
            rest = rest.split_once('\n').map_or("", |(_, after)| after).trim_start();
            continue;
        }
        let word = &rest[..rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len())];
        let is_prefix =
            ["", "r", "f", "u", "rf", "fr"].iter().any(|prefix| word.eq_ignore_ascii_case(prefix));
        let is_number = rest.strip_prefix('.').unwrap_or(rest).starts_with(|c: char| c.is_ascii_digit());
        let (token, length) = if is_prefix && rest[word.len()..].starts_with(['\'', '"']) {
            let (text, length) = string(&rest[word.len()..], word.contains(['r', 'R'])).ok_or_else(|| {
                syntax_error(source, offset, "unterminated string literal (detected at line 1)")
            })?;
            let token =
                if word.contains(['f', 'F']) { Lexeme::Format(text) } else { Lexeme::Literal(text.into()) };
            (token, word.len() + length)
        } else if is_number {
            number(rest)?.ok_or_else(|| syntax_error(source, offset, "invalid decimal literal"))?
        } else if word.is_empty() {
            let symbol = SYMBOLS.into_iter().find(|symbol| rest.starts_with(symbol));
            let symbol = symbol.ok_or_else(|| syntax_error(source, offset, "invalid syntax"))?;
            (Lexeme::Symbol(symbol), symbol.len())
        } else {
            let is_attribute = matches!(tokens.last(), Some((_, Lexeme::Symbol("."))));
            check_name(word, is_attribute, rest[word.len()..].trim_start())?;
            (name(word), word.len())
        };
        tokens.push((offset, token));
        rest = rest[length..].trim_start();
    }
    Ok(tokens)
}

fn name(word: &str) -> Lexeme {
    match word {
        "None" => Lexeme::Literal(Value::Null),
        "True" => Lexeme::Literal(true.into()),
        "False" => Lexeme::Literal(false.into()),
        _ => KEYWORDS
            .into_iter()
            .find(|keyword| *keyword == word)
            .map_or_else(|| Lexeme::Name(word.into()), Lexeme::Symbol),
    }
}

fn check_name(word: &str, is_attribute: bool, after: &str) -> Result<(), Error> {
    let is_refused = if is_attribute {
        word.starts_with('_')
    } else {
        word.starts_with("__")
            || word == "import"
            || REFUSED_FUNCTIONS.contains(&word) && after.starts_with('(')
    };
    if is_refused { Err(refused(word)) } else { Ok(()) }
}

/// Creates the error for a condition that uses `name`.
pub(super) fn refused(name: &str) -> Error {
    let name: String = name.chars().take(64).collect();
    Error::new(ErrorKind::Denied, "pipeline.condition.code", format!("a condition may not use `{name}`"))
        .with_hint("a condition compares values and is never run as code; read a field as `item['name']`")
}

/// Creates the failure for a syntax error at the byte `offset`. Python reports the end of the source as column 0.
pub(super) fn syntax_error(source: &str, offset: usize, reason: &str) -> EvalFailure {
    let before = &source[..offset];
    let line = 1 + before.matches('\n').count();
    let column =
        if offset == source.len() { 0 } else { 1 + before.chars().rev().take_while(|&c| c != '\n').count() };
    EvalFailure::Raised(format!("Syntax error: {reason} at line {line}, column {column}"))
}

/// Reads the number at the start of `text`, and returns it with its length.
fn number(text: &str) -> EvalResult<Option<(Lexeme, usize)>> {
    let skip = |from: usize, accepts: fn(&u8) -> bool| {
        from + text.bytes().skip(from).take_while(|byte| accepts(byte) || *byte == b'_').count()
    };
    let radix = match text.get(..2) {
        Some("0x" | "0X") => 16,
        Some("0o" | "0O") => 8,
        Some("0b" | "0B") => 2,
        _ => 10,
    };
    if radix != 10 {
        let end = skip(2, u8::is_ascii_hexdigit);
        let number = u64::from_str_radix(&text[2..end].replace('_', ""), radix).ok();
        return Ok(number.map(|number| (Lexeme::Literal(number.into()), end)));
    }
    let whole = skip(0, u8::is_ascii_digit);
    let mut end = if text[whole..].starts_with('.') { skip(whole + 1, u8::is_ascii_digit) } else { whole };
    if let Some(exponent) = text[end..].strip_prefix(['e', 'E']) {
        let digits = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
        if digits.starts_with(|c: char| c.is_ascii_digit()) {
            end = skip(text.len() - digits.len(), u8::is_ascii_digit);
        }
    }
    let Some(float) = python::parse_float(&text[..end]) else { return Ok(None) };
    let value = if end > whole {
        Value::Float(float)
    } else if text.starts_with('0') && float != 0.0 {
        return Ok(None);
    } else {
        python::parse_int(&text[..end]).ok_or_else(|| exceeded("needs an integer of more than 64 bits"))?
    };
    Ok(Some((Lexeme::Literal(value), end)))
}

/// Reads the quoted text at the start of `source`, and returns it with its length.
fn string(source: &str, is_raw: bool) -> Option<(String, usize)> {
    let quote = ["'''", "\"\"\"", "'", "\""].into_iter().find(|quote| source.starts_with(quote))?;
    let mut text = String::new();
    let mut chars = source[quote.len()..].chars();
    while !chars.as_str().starts_with(quote) {
        match chars.next()? {
            '\n' if quote.len() == 1 => return None,
            '\\' => match chars.next()? {
                escaped if is_raw => text.extend(['\\', escaped]),
                '\n' => {}
                'n' => text.push('\n'),
                'r' => text.push('\r'),
                't' => text.push('\t'),
                '0' => text.push('\0'),
                escaped @ ('\\' | '\'' | '"') => text.push(escaped),
                escaped @ ('x' | 'u' | 'U') => {
                    let count = match escaped {
                        'x' => 2,
                        'u' => 4,
                        _ => 8,
                    };
                    let digits: String = chars.by_ref().take(count).collect();
                    text.push(char::from_u32(u32::from_str_radix(&digits, 16).ok()?)?);
                }
                other => text.extend(['\\', other]),
            },
            other => text.push(other),
        }
    }
    Some((text, source.len() - chars.as_str().len() + quote.len()))
}

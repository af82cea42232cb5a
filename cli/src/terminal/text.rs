//! Reads JSON arguments, and makes users' text safe for a terminal and for a shell.

use std::io::{Read, stdin};

use kailash_core::{Value, validate::Issue};
use serde::Serialize;

use crate::terminal::{refusal::Refusal, term::one_line};

/// The most bytes that `-` reads. The host has lower limits, which it reports itself.
const MAX_STDIN_BYTES: usize = 64 << 20;

/// The width at which an argument is cut off in a message.
const ARGUMENT_WIDTH: usize = 40;

/// Parses a JSON argument, or stdin for `-`.
pub(crate) fn parse_json(argument: &str) -> Result<Value, Refusal> {
    let (name, parsed) = match argument {
        "-" => ("stdin".to_owned(), Value::from_json_slice(&read_stdin()?)),
        _ => (format!("`{}`", one_line(argument, ARGUMENT_WIDTH)), Value::from_json(argument)),
    };
    parsed.map_err(|error| {
        let place = error.place().map(|place| format!(" at {place}")).unwrap_or_default();
        let message = format!("{name} is not JSON: {}{place}", error.message());
        let quotes =
            r#"text needs double quotes, inside single ones for the shell: '"bolt"', '{"name": "bolt"}'"#;
        let issue = Issue { message, place: None, ..Issue::from_error(&error) };
        Refusal::from_issue(issue.hint(error.hint().unwrap_or(quotes)))
    })
}

pub(crate) fn parse_json_list(arguments: &[String]) -> Result<Value, Refusal> {
    arguments.iter().map(|argument| parse_json(argument)).collect()
}

fn read_stdin() -> Result<Vec<u8>, Refusal> {
    let mut bytes = Vec::new();
    let message = match stdin().lock().take(MAX_STDIN_BYTES as u64 + 1).read_to_end(&mut bytes) {
        Ok(length) if length <= MAX_STDIN_BYTES => return Ok(bytes),
        Ok(_) => format!("stdin has more than {} MiB (a fixed limit)", MAX_STDIN_BYTES >> 20),
        Err(error) => format!("cannot read stdin: {error}"),
    };
    Err(Refusal::from_issue(Issue::error("cli.stdin", message)))
}

fn replace_controls(text: &str, escape: impl Fn(char) -> String) -> String {
    text.chars().fold(String::with_capacity(text.len()), |mut replaced, c| {
        if c.is_control() {
            replaced.push_str(&escape(c));
        } else {
            replaced.push(c);
        }
        replaced
    })
}

/// Escapes all control characters. Unlike in messages, a line break or a tab in a key would forge a row.
pub(crate) fn escaped(text: &str) -> String {
    replace_controls(text, |c| c.escape_default().to_string())
}

/// Returns JSON in one line. JSON allows the control characters from U+007F on in strings, so they are escaped here.
pub(crate) fn json_text(value: &impl Serialize) -> String {
    // Whatever was parsed from JSON can be written as JSON.
    let json = serde_json::to_string(value).unwrap_or_default();
    escape_json_controls(&json)
}

/// Escapes the control characters in one line of JSON.
pub(crate) fn escape_json_controls(json: &str) -> String {
    replace_controls(json, |c| format!("\\u{:04x}", u32::from(c)))
}

/// Quotes `word` for a POSIX shell if necessary. The result has no control characters.
pub(crate) fn shell_word(word: &str) -> String {
    if !word.is_empty() && word.chars().all(|c| c.is_alphanumeric() || "-_./:@+,".contains(c)) {
        return word.to_owned();
    }
    if !word.contains(char::is_control) {
        return format!("'{}'", word.replace('\'', r"'\''"));
    }
    let octal =
        |c: char| c.to_string().bytes().map(|byte| format!("\\{byte:03o}")).collect::<Vec<_>>().concat();
    format!("$'{}'", replace_controls(&word.replace('\\', r"\\").replace('\'', r"\'"), octal))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn shell_reads_a_quoted_word_back_unchanged() {
        let words =
            ["bolt/m8", "", "a b", "it's", "$HOME `x` \\ \"y\" *", "~", "größe", "a\n1'\\\u{1b}[0m\u{9b}7"];
        let quoted = words.map(shell_word).join(" ");
        assert!(quoted.starts_with("bolt/m8 '' 'a b' ") && !quoted.contains(char::is_control), "{quoted}");
        let output = Command::new("bash").args(["-c", &format!("printf '%s|' {quoted}")]).output().unwrap();
        assert_eq!(String::from_utf8(output.stdout).unwrap(), words.join("|") + "|");
    }

    #[test]
    fn json_has_no_control_characters_and_keeps_its_value() {
        let value = Value::from("a\n\u{1b}\u{7f}\u{9b}ä");
        assert_eq!(json_text(&value), r#""a\n\u001b\u007f\u009bä""#);
        assert_eq!(Value::from_json(&json_text(&value)).unwrap(), value);
        assert_eq!(escaped("a\tb\n\u{1b}ä"), r"a\tb\n\u{1b}ä");
    }
}

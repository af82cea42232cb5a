//! Detects redacted secrets. An export replaces a password with a mark, which must not be used as the password.

use std::fmt;

use super::issue_collector::{DocumentLocation, IssueCollector};
use crate::{Map, Value, secrets::Secrecy, validate::Issue};

/// Reports every secret in `config` that was replaced with a redaction mark.
pub(super) fn check(config: &Map, at: DocumentLocation<'_>, issues: &mut IssueCollector) {
    walk_map(config, &ConfigPath::Config, at, issues);
}

/// The path from a config to a value in it.
enum ConfigPath<'w> {
    Config,
    Key(&'w ConfigPath<'w>, &'w str),
    Item(&'w ConfigPath<'w>, usize),
}

impl fmt::Display for ConfigPath<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Config => Ok(()),
            Self::Key(Self::Config, key) => f.write_str(key),
            Self::Key(path, key) => write!(f, "{path}.{key}"),
            Self::Item(path, index) => write!(f, "{path}[{index}]"),
        }
    }
}

fn walk_map(map: &Map, path: &ConfigPath<'_>, at: DocumentLocation<'_>, issues: &mut IssueCollector) {
    for (name, value) in map {
        match value {
            Value::Str(text) if is_redaction_mark(text) && Secrecy::of(name) >= Secrecy::Possible => {
                let message = format!("`{name}` holds the redaction mark `{text}`, not a secret");
                let issue =
                    Issue::error("config.redacted", message).at(ConfigPath::Key(path, name).to_string());
                issues.push(at, "config", issue.hint("the export removed the secret: set it again"));
            }
            other => walk(other, &ConfigPath::Key(path, name), at, issues),
        }
    }
}

fn walk(value: &Value, path: &ConfigPath<'_>, at: DocumentLocation<'_>, issues: &mut IssueCollector) {
    match value {
        Value::Map(map) => walk_map(map, path, at, issues),
        Value::List(items) => {
            for (index, item) in items.iter().enumerate() {
                walk(item, &ConfigPath::Item(path, index), at, issues);
            }
        }
        _ => {}
    }
}

/// Whether `text` is a mark such as `***`, `[REDACTED]`, `<redacted>` or `***REDACTED***`.
fn is_redaction_mark(text: &str) -> bool {
    let is_decoration = |c: char| "*[]<>(){}".contains(c);
    let word = text.trim().trim_matches(is_decoration);
    match word.len() {
        0 => text.trim().len() >= 3 && text.trim().bytes().all(|byte| byte == b'*'),
        8 => word.eq_ignore_ascii_case("redacted"),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redaction_marks_are_distinguished_from_secrets() {
        for mark in ["***", "********", "[REDACTED]", "<redacted>", "Redacted", " ***REDACTED*** "] {
            assert!(is_redaction_mark(mark), "{mark}");
        }
        for secret in ["", "**", "hunter2", "*a*", "[]", "redacted-by-me", "***x***"] {
            assert!(!is_redaction_mark(secret), "{secret}");
        }
    }
}

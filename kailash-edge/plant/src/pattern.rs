//! Names of series with a wildcard.

use std::{cmp::Ordering, fmt};

use kailash_core::{Error, Result, Text};

/// The characters that separate the parts of a name.
const SEPARATORS: [char; 6] = ['.', '/', '_', '-', ':', ' '];

/// A name, or a name with one `*` that stands for a key, as in `*.temperature`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamePattern {
    start: Text,
    /// What follows the `*`, if there is one.
    end: Option<Text>,
}

impl NamePattern {
    /// Reads a pattern.
    ///
    /// # Errors
    /// Code `history.pattern` for empty text, and for several wildcards.
    pub fn parse(text: &str) -> Result<Self> {
        if text.is_empty() || text.matches('*').count() > 1 {
            let error = Error::invalid("history.pattern", format!("`{text}` is no name of a series"));
            return Err(error.with_hint("write a name with at most one `*`, such as `*.temperature`"));
        }

        Ok(match text.split_once('*') {
            Some((start, end)) => Self { start: start.into(), end: Some(end.into()) },
            None => Self { start: text.into(), end: None },
        })
    }

    /// Returns whether the pattern has a `*`.
    #[must_use]
    pub fn has_wildcard(&self) -> bool {
        self.end.is_some()
    }

    /// Returns what the `*` stands for in `name`, if that matches. The key of a plain name is empty.
    #[must_use]
    pub fn key_of<'n>(&self, name: &'n str) -> Option<&'n str> {
        let rest = name.strip_prefix(self.start.as_str())?;
        match &self.end {
            Some(end) => rest.strip_suffix(end.as_str()),
            None if rest.is_empty() => Some(rest),
            None => None,
        }
    }

    /// Returns the name with `key` in the place of the `*`.
    #[must_use]
    pub fn with_key(&self, key: &str) -> Text {
        match &self.end {
            Some(end) => format!("{}{key}{end}", self.start).into(),
            None => self.start.clone(),
        }
    }

    /// Returns the words that all matching names share, as a heading.
    #[must_use]
    pub fn heading(&self) -> Text {
        let start = self.start.trim_matches(SEPARATORS);
        let end = self.end.as_deref().unwrap_or_default().trim_matches(SEPARATORS);
        format!("{start} {end}").trim().into()
    }
}

impl fmt::Display for NamePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.with_key("*"))
    }
}

/// Compares names as people sort them, with `oven2` before `oven10`.
pub(crate) fn natural_order(left: &str, right: &str) -> Ordering {
    /// Yields the runs of digits with their lengths, and the other runs with the length 0.
    fn runs(name: &str) -> impl Iterator<Item = (usize, &[u8])> {
        let runs = name.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
        runs.map(|run| if run[0].is_ascii_digit() { (run.len(), run) } else { (0, run) })
    }

    runs(left).cmp(runs(right))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_stands_for_the_key() {
        let pattern = NamePattern::parse("hall/*.celsius").unwrap();

        assert_eq!(pattern.key_of("hall/oven1.celsius"), Some("oven1"));
        assert_eq!(pattern.key_of("hall/oven1.power"), None);
        assert_eq!(pattern.with_key("oven2"), "hall/oven2.celsius");
        assert_eq!(pattern.heading(), "hall celsius");
    }

    #[test]
    fn plain_name_matches_only_itself() {
        let pattern = NamePattern::parse("oven").unwrap();

        assert_eq!(pattern.key_of("oven"), Some(""));
        assert_eq!(pattern.key_of("oven2"), None);
    }

    #[test]
    fn numbers_in_names_sort_by_their_value() {
        let mut names = ["oven10.a", "oven2.b", "oven2.a", "fan"];
        names.sort_by(|left, right| natural_order(left, right));

        assert_eq!(names, ["fan", "oven2.a", "oven2.b", "oven10.a"]);
    }
}

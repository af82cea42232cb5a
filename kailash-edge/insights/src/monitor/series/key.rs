//! The key of a series: metric, edge and tags in one sortable string.
//!
//! ```text
//! latency ␟ edge-west ␟ region ␞ eu ␟ service ␞ api
//! ```
//! The separators are the control characters U+001F and U+001E, so names cannot contain them. In an ordered map, the
//! series of a metric are contiguous, as are those of a metric on one edge.

use std::{fmt, sync::Arc};

const FIELD_SEPARATOR: char = '\u{1f}';
const VALUE_SEPARATOR: char = '\u{1e}';

/// Maximum length of a key, in bytes.
const MAX_KEY_BYTES: usize = 1024;

/// Identifies a series. The order of tags does not affect equality.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SeriesKey(Arc<str>);

/// The error for an invalid series key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadKey {
    /// The metric or a tag has no name.
    #[error("metric and tag names must not be empty")]
    Nameless,
    /// A name or tag contains a control character, such as a line break.
    #[error("names and tags must not contain control characters")]
    Control,
    /// The key is too long.
    #[error("metric name, edge and tags together exceed {MAX_KEY_BYTES} bytes (a fixed limit)")]
    TooLong,
    /// A tag name occurs twice.
    #[error("duplicate tag name")]
    Twice,
}

impl SeriesKey {
    /// Builds a key.
    ///
    /// # Errors
    /// [`BadKey`].
    pub fn new<'a>(
        metric: &str,
        edge: &str,
        tags: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, BadKey> {
        let mut text = String::new();
        write(&mut text, metric, edge, tags)?;
        Ok(Self(text.into()))
    }

    /// Parses a key that [`write`] produced or that comes from a journal.
    pub(crate) fn from_text(text: &str) -> Result<Self, BadKey> {
        let mut parts = text.split(FIELD_SEPARATOR);
        let (Some(metric), Some(edge)) = (parts.next(), parts.next()) else { return Err(BadKey::Nameless) };
        let tags: Option<Vec<_>> = parts.map(|tag| tag.split_once(VALUE_SEPARATOR)).collect();
        Self::new(metric, edge, tags.ok_or(BadKey::Nameless)?)
    }

    pub(crate) fn text(&self) -> &Arc<str> {
        &self.0
    }

    /// Returns the metric name.
    #[must_use]
    pub fn metric(&self) -> &str {
        self.0.split(FIELD_SEPARATOR).next().unwrap_or_default()
    }

    /// Returns the edge name; empty if none was given.
    #[must_use]
    pub fn edge(&self) -> &str {
        self.0.split(FIELD_SEPARATOR).nth(1).unwrap_or_default()
    }

    /// Returns the tags, sorted by name.
    pub fn tags(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.split(FIELD_SEPARATOR).skip(2).filter_map(|tag| tag.split_once(VALUE_SEPARATOR))
    }
}

impl fmt::Display for SeriesKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{{edge={:?}", self.metric(), self.edge())?;
        self.tags().try_for_each(|(name, value)| write!(f, ",{name}={value:?}"))?;
        f.write_str("}")
    }
}

impl fmt::Debug for SeriesKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Writes the text of a key into `out`, reusing its allocation. This is on the hot path of every sample.
pub(crate) fn write<'a>(
    out: &mut String,
    metric: &str,
    edge: &str,
    tags: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Result<(), BadKey> {
    out.clear();
    if metric.is_empty() {
        return Err(BadKey::Nameless);
    }
    append(out, metric)?;
    out.push(FIELD_SEPARATOR);
    append(out, edge)?;
    let start = out.len();
    let mut previous = "";
    let mut sorted = true;
    for (name, value) in tags {
        if name.is_empty() {
            return Err(BadKey::Nameless);
        }
        sorted &= previous < name;
        previous = name;
        out.push(FIELD_SEPARATOR);
        append(out, name)?;
        out.push(VALUE_SEPARATOR);
        append(out, value)?;
    }
    if sorted { Ok(()) } else { sort(out, start) }
}

fn append(out: &mut String, part: &str) -> Result<(), BadKey> {
    if out.len() + part.len() > MAX_KEY_BYTES {
        return Err(BadKey::TooLong);
    }
    if part.bytes().fold(false, |control, byte| control | (byte < b' ')) {
        return Err(BadKey::Control);
    }
    out.push_str(part);
    Ok(())
}

/// Sorts the tags that start at `start`.
fn sort(out: &mut String, start: usize) -> Result<(), BadKey> {
    let text = out.split_off(start);
    let mut tags: Vec<_> =
        text.split(FIELD_SEPARATOR).skip(1).filter_map(|tag| tag.split_once(VALUE_SEPARATOR)).collect();
    tags.sort_unstable();
    if tags.windows(2).any(|pair| pair[0].0 == pair[1].0) {
        return Err(BadKey::Twice);
    }
    for (name, value) in tags {
        out.extend([FIELD_SEPARATOR.to_string().as_str(), name, VALUE_SEPARATOR.to_string().as_str(), value]);
    }
    Ok(())
}

/// Returns the common key prefix of a metric, or of a metric on one edge.
pub(super) fn prefix(metric: &str, edge: Option<&str>) -> String {
    match edge {
        Some(edge) => format!("{metric}{FIELD_SEPARATOR}{edge}"),
        None => format!("{metric}{FIELD_SEPARATOR}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tag_order_does_not_matter() {
        let one = SeriesKey::new("latency", "west", [("b", "2"), ("a", "1")]).unwrap();
        let other = SeriesKey::new("latency", "west", [("a", "1"), ("b", "2")]).unwrap();
        assert_eq!(one, other);
        assert_eq!((one.metric(), one.edge()), ("latency", "west"));
        assert_eq!(one.tags().collect::<Vec<_>>(), [("a", "1"), ("b", "2")]);
        assert_eq!(one.to_string(), r#"latency{edge="west",a="1",b="2"}"#);
        assert_eq!(SeriesKey::from_text(one.text()), Ok(one.clone()));
    }

    #[test]
    fn invalid_and_ambiguous_keys_are_rejected() {
        assert_eq!(SeriesKey::new("a", "b\u{1f}c\u{1e}d", []), Err(BadKey::Control));
        assert_eq!(SeriesKey::new("", "b", []), Err(BadKey::Nameless));
        assert_eq!(SeriesKey::new("a", "b", [("x", "1"), ("x", "2")]), Err(BadKey::Twice));
        assert_eq!(SeriesKey::new("a", &"b".repeat(1100), []), Err(BadKey::TooLong));
    }
}

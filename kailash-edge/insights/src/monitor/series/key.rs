//! The name of a series: metric, edge and tags in one text that sorts and compares as a whole.
//!
//! ```text
//! latency ␟ edge-west ␟ region ␞ eu ␟ service ␞ api
//! ```
//! The marks are the control characters made for that (U+001F, U+001E), which names therefore can't hold. All series of
//! a metric, and of a metric on one edge, stand together in an ordered map.

use std::{fmt, sync::Arc};

const NEXT: char = '\u{1f}';
const IS: char = '\u{1e}';

/// The longest key, in bytes.
const LONGEST: usize = 1024;

/// Names a series. Keys with the same tags in another order are equal.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SeriesKey(Arc<str>);

/// Names that no series can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadKey {
    /// The metric or a tag has no name.
    #[error("a metric and its tags need names")]
    Nameless,
    /// A control character, such as a line break.
    #[error("names and tags can't hold control characters")]
    Control,
    /// All together are too long.
    #[error("name, edge and tags together are longer than {LONGEST} bytes")]
    TooLong,
    /// One tag with two values.
    #[error("a tag is there twice")]
    Twice,
}

impl SeriesKey {
    /// Puts a key together.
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

    /// The key whose text was written by [`write`], or comes from a journal.
    pub(crate) fn from_text(text: &str) -> Result<Self, BadKey> {
        let mut parts = text.split(NEXT);
        let (Some(metric), Some(edge)) = (parts.next(), parts.next()) else { return Err(BadKey::Nameless) };
        let tags: Option<Vec<_>> = parts.map(|tag| tag.split_once(IS)).collect();
        Self::new(metric, edge, tags.ok_or(BadKey::Nameless)?)
    }

    pub(crate) fn text(&self) -> &Arc<str> {
        &self.0
    }

    /// The metric's name.
    #[must_use]
    pub fn metric(&self) -> &str {
        self.0.split(NEXT).next().unwrap_or_default()
    }

    /// The edge that it was measured on; empty if none was told.
    #[must_use]
    pub fn edge(&self) -> &str {
        self.0.split(NEXT).nth(1).unwrap_or_default()
    }

    /// The other tags, by name.
    pub fn tags(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.split(NEXT).skip(2).filter_map(|tag| tag.split_once(IS))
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

/// Writes a key's text into `out`, whose memory is used again: the way of every sample.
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
    out.push(NEXT);
    append(out, edge)?;
    let start = out.len();
    let mut before = "";
    let mut sorted = true;
    for (name, value) in tags {
        if name.is_empty() {
            return Err(BadKey::Nameless);
        }
        sorted &= before < name;
        before = name;
        out.push(NEXT);
        append(out, name)?;
        out.push(IS);
        append(out, value)?;
    }
    if sorted { Ok(()) } else { sort(out, start) }
}

fn append(out: &mut String, part: &str) -> Result<(), BadKey> {
    if out.len() + part.len() > LONGEST {
        return Err(BadKey::TooLong);
    }
    if part.bytes().fold(false, |control, byte| control | (byte < b' ')) {
        return Err(BadKey::Control);
    }
    out.push_str(part);
    Ok(())
}

/// Sorts the tags that begin at `start`.
fn sort(out: &mut String, start: usize) -> Result<(), BadKey> {
    let text = out.split_off(start);
    let mut tags: Vec<_> = text.split(NEXT).skip(1).filter_map(|tag| tag.split_once(IS)).collect();
    tags.sort_unstable();
    if tags.windows(2).any(|pair| pair[0].0 == pair[1].0) {
        return Err(BadKey::Twice);
    }
    for (name, value) in tags {
        out.extend([NEXT.to_string().as_str(), name, IS.to_string().as_str(), value]);
    }
    Ok(())
}

/// The beginning that the keys of a metric have in common, or of a metric on one edge.
pub(super) fn prefix(metric: &str, edge: Option<&str>) -> String {
    match edge {
        Some(edge) => format!("{metric}{NEXT}{edge}"),
        None => format!("{metric}{NEXT}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_of_tags_does_not_matter() {
        let one = SeriesKey::new("latency", "west", [("b", "2"), ("a", "1")]).unwrap();
        let other = SeriesKey::new("latency", "west", [("a", "1"), ("b", "2")]).unwrap();
        assert_eq!(one, other);
        assert_eq!((one.metric(), one.edge()), ("latency", "west"));
        assert_eq!(one.tags().collect::<Vec<_>>(), [("a", "1"), ("b", "2")]);
        assert_eq!(one.to_string(), r#"latency{edge="west",a="1",b="2"}"#);
        assert_eq!(SeriesKey::from_text(one.text()), Ok(one.clone()));
    }

    #[test]
    fn no_name_can_pass_for_another() {
        assert_eq!(SeriesKey::new("a", "b\u{1f}c\u{1e}d", []), Err(BadKey::Control));
        assert_eq!(SeriesKey::new("", "b", []), Err(BadKey::Nameless));
        assert_eq!(SeriesKey::new("a", "b", [("x", "1"), ("x", "2")]), Err(BadKey::Twice));
        assert_eq!(SeriesKey::new("a", &"b".repeat(1100), []), Err(BadKey::TooLong));
    }
}

//! Paths into a value: `result.d.e`, `rows.0.name`, `content['@odata.nextLink']`.

use super::{Text, Value};

/// The keys and list positions that lead from a value to one inside it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Path(Box<[Text]>);

impl Path {
    /// The path of `segments`, outermost first.
    #[must_use]
    pub fn new<'a>(segments: impl IntoIterator<Item = &'a str>) -> Self {
        Self(segments.into_iter().map(Text::from).collect())
    }

    /// Parses a path of dot-separated names, as used in documents. A name that contains dots may be written in brackets
    /// and quotes, as in expressions: `content['a.b'].c`.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let mut segments = Vec::new();
        let mut rest = text;
        loop {
            let (name, after) = match split_quoted(rest) {
                Some(split) => split,
                None => {
                    let brackets = rest.match_indices('[').map(|(offset, _)| offset);
                    let bracket =
                        brackets.into_iter().find(|offset| split_quoted(&rest[*offset..]).is_some());
                    rest.split_at(rest.find('.').into_iter().chain(bracket).min().unwrap_or(rest.len()))
                }
            };
            segments.push(Text::from(name));
            rest = match after.strip_prefix('.') {
                Some(after) => after,
                None if after.is_empty() => return Self(segments.into()),
                None => after,
            };
        }
    }

    /// The keys and positions, outermost first.
    pub fn segments(&self) -> impl ExactSizeIterator<Item = &Text> + Clone {
        self.0.iter()
    }

    /// Returns the first key and the rest of the path.
    #[must_use]
    pub fn split_first(&self) -> Option<(&Text, Self)> {
        self.0.split_first().map(|(first, rest)| (first, Self(rest.into())))
    }

    /// Whether the path has no segments, and so refers to the value itself.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the value at the end of the path. A segment is a map key, or a position in a list or array. If that
    /// lookup fails, several segments may match one key that contains dots: `@odata.nextLink`.
    ///
    /// # Errors
    /// Returns the segment that was not found.
    pub fn resolve(&self, value: &Value) -> Result<Value, &Text> {
        walk(value, &self.0)
    }
}

/// Splits off the name in brackets and quotes that `text` starts with, and returns it with the remainder.
fn split_quoted(text: &str) -> Option<(&str, &str)> {
    let inner = text.strip_prefix('[')?;
    ["'", "\""].into_iter().find_map(|quote| {
        let (name, after) = inner.strip_prefix(quote)?.split_once(quote)?;
        let after = after.strip_prefix(']')?;
        // Another segment or the end must follow; otherwise the brackets are part of a name.
        (after.is_empty() || after.starts_with(['.', '['])).then_some((name, after))
    })
}

fn walk<'p>(value: &Value, segments: &'p [Text]) -> Result<Value, &'p Text> {
    let Some((first, rest)) = segments.split_first() else { return Ok(value.clone()) };
    let missing = match step(value, first).map(|inner| walk(&inner, rest)) {
        Some(Ok(resolved)) => return Ok(resolved),
        Some(Err(missing)) => missing,
        None => first,
    };
    if let Value::Map(map) = value {
        let mut name = first.to_string();
        for (index, segment) in rest.iter().enumerate() {
            name.push('.');
            name.push_str(segment);
            if let Some(Ok(resolved)) = map.get(&name).map(|inner| walk(inner, &rest[index + 1..])) {
                return Ok(resolved);
            }
        }
    }
    Err(missing)
}

fn step(value: &Value, segment: &str) -> Option<Value> {
    match value {
        Value::Map(map) => map.get(segment).cloned(),
        Value::List(items) => items.get(segment.parse::<usize>().ok()?).cloned(),
        Value::Array(array) => array.numbers().get(segment.parse().ok()?),
        _ => None,
    }
}

impl std::fmt::Display for Path {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for (i, segment) in self.0.iter().enumerate() {
            if segment.contains('.') {
                let quote = if segment.contains('\'') { '"' } else { '\'' };
                write!(f, "[{quote}{segment}{quote}]")?;
                continue;
            }
            if i > 0 {
                f.write_str(".")?;
            }
            f.write_str(segment)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value;

    #[test]
    fn path_resolves_through_maps_and_lists() {
        let v = value!({"rows": [{"name": "a"}, {"name": "b"}]});
        assert_eq!(Path::new(["rows", "1", "name"]).resolve(&v), Ok(value!("b")));
    }

    #[test]
    fn name_with_dots_is_written_in_brackets_and_quotes() {
        let segments = |text| Path::parse(text).segments().map(Text::to_string).collect::<Vec<_>>();
        assert_eq!(segments("rows.0.name"), ["rows", "0", "name"]);
        assert_eq!(segments("content['@odata.nextLink']"), ["content", "@odata.nextLink"]);
        assert_eq!(segments(r#"["a.b"].c['d.e']['f']"#), ["a.b", "c", "d.e", "f"]);
        assert_eq!(segments("a.['b.c']"), ["a", "b.c"]);
        for plain in ["price [EUR]", "a['b", "x['y']z", "", "[0]"] {
            assert_eq!(segments(plain), [plain]);
        }
        for text in ["a.b", "a['b.c'].d", r#"["it's 1.5"]"#] {
            assert_eq!(Path::parse(text).to_string(), text);
        }
    }

    #[test]
    fn key_with_dots_is_matched_as_a_fallback() {
        let v = value!({"@odata.nextLink": "u", "a": {"b": 1, "x.y": {"z": 2}}, "a.b": 3, "a.c": 4});
        for (path, expected) in [
            ("@odata.nextLink", value!("u")),
            ("a.b", value!(1)),
            ("['a.b']", value!(3)),
            ("a.c", value!(4)),
            ("a.x.y.z", value!(2)),
        ] {
            assert_eq!(Path::parse(path).resolve(&v), Ok(expected), "{path}");
        }
        assert_eq!(Path::parse("a.x.q").resolve(&v).map_err(Text::as_str), Err("x"));
    }

    #[test]
    fn unresolved_path_names_the_missing_segment() {
        let v = value!({"rows": []});
        assert_eq!(Path::new(["rows", "0"]).resolve(&v).map_err(Text::as_str), Err("0"));
    }
}

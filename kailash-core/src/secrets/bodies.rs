//! Finds the secret fields of a request body that is written as text.

use std::ops::Range;

use super::{assignment_ranges, is_literal, is_secret_name, query_secret_ranges, scalar_at};

const CDATA_START: &str = "<![CDATA[";

/// Returns whether `key` names a part of a request that has fields.
#[doc(hidden)]
#[must_use]
pub fn is_request_part(key: &str) -> bool {
    ["body", "data", "headers", "params"].contains(&key)
}

/// Returns the values of the secret fields in `body`, as they are written there.
#[doc(hidden)]
pub fn secret_fields(body: &str) -> impl Iterator<Item = &str> {
    field_secret_ranges("body", body).into_iter().map(|range| &body[range])
}

/// Returns the ranges of the secret fields in `text`, in order, if `key` names a part of a request.
pub(super) fn field_secret_ranges(key: &str, text: &str) -> Vec<Range<usize>> {
    if !is_request_part(key) {
        return Vec::new();
    }
    let mut ranges = match text.trim_start().as_bytes() {
        [b'{' | b'[', ..] => json_ranges(text),
        [b'<', ..] => xml_ranges(text),
        [b'-', b'-', ..] if text.contains('\n') => multipart_ranges(text),
        _ => text_ranges(text),
    };
    ranges.retain(|range| is_literal(&text[range.clone()]));
    ranges
}

/// Returns the secret fields of a form, or else those of lines such as `name: value` and `name = value`.
fn text_ranges(text: &str) -> Vec<Range<usize>> {
    let mut ranges = query_secret_ranges(text, 0);
    if ranges.is_empty() {
        let mut start = 0;
        for line in text.split_inclusive('\n') {
            let content = line.trim_end();
            // Only the first colon counts, because a value may reach to the end of its line.
            let fields = match content.split_once(':').filter(|(name, _)| is_secret_name(name)) {
                Some((name, _)) => vec![scalar_at(content, name.len() + 1)],
                None => assignment_ranges(content, is_secret_name),
            };
            ranges.extend(fields.into_iter().map(|range| start + range.start..start + range.end));
            start += line.len();
        }
    }
    ranges
}

fn json_ranges(text: &str) -> Vec<Range<usize>> {
    let field = |(end, mark): (usize, &str)| {
        let name = text[..end].rsplit('"').next()?;
        let from = end + mark.len();
        (is_secret_name(name) && text[from..].trim_start_matches(' ').starts_with('"'))
            .then(|| scalar_at(text, from))
    };
    text.match_indices("\":").filter_map(field).collect()
}

/// Returns the values of the attributes, and the text of the elements, that are named like a secret.
fn xml_ranges(text: &str) -> Vec<Range<usize>> {
    let until = |start: usize, end: &str| start..text[start..].find(end).map_or(text.len(), |at| start + at);
    let mut ranges = Vec::new();
    let mut is_secret_element = false;
    let mut from = 0;
    while let Some(mark) = text[from..].find(['<', '=', '>']).map(|at| from + at) {
        let before = &text[from..mark];
        from = mark + 1;
        let rest = text[from..].trim_start();
        let start = text.len() - rest.len();
        let secret = match text.as_bytes()[mark] {
            b'<' => {
                let name = rest.split(|c: char| c.is_whitespace() || "</>".contains(c)).next();
                is_secret_element = name.is_some_and(is_secret_name);
                continue;
            }
            b'=' if rest.starts_with(['"', '\''])
                && before.split_whitespace().next_back().is_some_and(is_secret_name) =>
            {
                until(start + 1, &rest[..1])
            }
            b'>' if is_secret_element && !before.ends_with('/') => {
                is_secret_element = false;
                match rest.starts_with(CDATA_START) {
                    true => until(start + CDATA_START.len(), "]]>"),
                    false => until(start, "<"),
                }
            }
            _ => continue,
        };
        from = secret.end;
        ranges.push(secret);
    }
    ranges
}

/// Returns the content of the parts that are named like a secret. The first line is the boundary.
fn multipart_ranges(text: &str) -> Vec<Range<usize>> {
    let boundary = text.trim_start().lines().next().unwrap_or_default();
    let mut ranges = Vec::new();
    let mut end = 0;
    for part in text.split(boundary) {
        end += part.len();
        if let Some((head, content)) = part.split_once("\r\n\r\n").or_else(|| part.split_once("\n\n"))
            && head
                .split([';', '\n'])
                .filter_map(|field| field.trim().strip_prefix("name="))
                .any(is_secret_name)
        {
            let start = end - content.len();
            ranges.push(start..start + content.trim_end().len());
        }
        end += boundary.len();
    }
    ranges
}

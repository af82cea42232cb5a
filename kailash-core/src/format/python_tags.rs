//! Strips the YAML tag with which Python marks tuples.

use std::borrow::Cow;

use serde_saphyr::granit_parser::{Event, Parser};

const TUPLE_TAG: &str = "!!python/tuple";

/// Replaces the tags of Python tuples with spaces, so that tuples are read as lists. All positions in the text are
/// preserved.
pub(super) fn strip_tuple_tags(text: &str) -> Cow<'_, str> {
    if !text.contains(TUPLE_TAG) {
        return text.into();
    }
    let mut stripped = String::with_capacity(text.len());
    let mut copied = 0;
    for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
        let Some(tag) = span.tag_span().filter(|_| matches!(event, Event::SequenceStart(..))) else {
            continue;
        };
        if let Some(range) = tag.byte_range()
            && range.start >= copied
            && text.get(range.clone()) == Some(TUPLE_TAG)
        {
            stripped.push_str(&text[copied..range.start]);
            stripped.extend(std::iter::repeat_n(' ', TUPLE_TAG.len()));
            copied = range.end;
        }
    }
    stripped.push_str(&text[copied..]);
    stripped.into()
}

#[cfg(test)]
mod tests {
    use super::strip_tuple_tags;

    #[test]
    fn tuple_tags_are_blanked_and_strings_are_unchanged() {
        let text = "position: !!python/tuple\n- 0.0\n- 1.0\nflow: !!python/tuple [1]\ntext: 'a: !!python/tuple'\n\
                    block: |\n  x: !!python/tuple\n  - 1\n";
        let stripped = strip_tuple_tags(text);
        let expected = text.replacen("!!python/tuple", "              ", 2);
        assert_eq!(stripped, expected);
    }

    #[test]
    fn other_python_tags_are_unchanged() {
        for text in ["a: !!python/object:x.Y {}\nb: !!python/tuple 1\n", "a: !!python/name:x.y ''\n"] {
            assert_eq!(strip_tuple_tags(text), text);
        }
    }
}

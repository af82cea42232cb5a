//! Decodes the percent codes of a text, and remembers where each character came from.

use std::ops::Range;

/// A text in which each code such as `%2F` has become its character. Anything else is unchanged.
pub(super) struct PercentDecoded {
    pub(super) text: String,
    /// For each code that was decoded, where it ends in `text` and in the original.
    code_ends: Vec<(usize, usize)>,
}

impl PercentDecoded {
    pub(super) fn of(original: &str) -> Self {
        let mut text = String::with_capacity(original.len());
        let mut code_ends = Vec::new();
        let mut rest = original;
        while let Some(percent) = rest.find('%') {
            text.push_str(&rest[..percent]);
            rest = &rest[percent..];

            let Some(character) = encoded_character(rest) else {
                text.push('%');
                rest = &rest[1..];
                continue;
            };
            text.push(character);
            rest = &rest[3 * character.len_utf8()..];
            code_ends.push((text.len(), original.len() - rest.len()));
        }

        text.push_str(rest);
        Self { text, code_ends }
    }

    /// Returns the ranges of the original that decode to `wanted`.
    pub(super) fn original_ranges(&self, wanted: &str) -> Vec<Range<usize>> {
        let matches = self.text.match_indices(wanted);
        matches
            .map(|(start, _)| self.original_offset(start)..self.original_offset(start + wanted.len()))
            .collect()
    }

    fn original_offset(&self, offset: usize) -> usize {
        let earlier = self.code_ends.partition_point(|(end, _)| *end <= offset);
        match self.code_ends[..earlier].last() {
            Some((end, original_end)) => original_end + (offset - end),
            None => offset,
        }
    }
}

/// Returns the character whose codes begin `text`. It has one code for each of its bytes.
fn encoded_character(text: &str) -> Option<char> {
    let mut bytes = Vec::new();
    for code in text.as_bytes().chunks(3).take(4) {
        bytes.extend(hex::decode(code.strip_prefix(b"%")?).ok().filter(|byte| byte.len() == 1)?);
        if let Ok(decoded) = std::str::from_utf8(&bytes) {
            return decoded.chars().next();
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn match_has_its_range_in_the_original() {
        let original = "5% %41b%c3%bcd%2";
        let decoded = PercentDecoded::of(original);
        assert_eq!(decoded.text, "5% Abüd%2");

        let range = decoded.original_ranges("büd").remove(0);
        assert_eq!(&original[range], "b%c3%bcd");
    }

    proptest! {
        #[test]
        fn every_range_decodes_to_its_match(original in "(%|%c3|%BC|%41|[ü4a])*") {
            for range in PercentDecoded::of(&original).original_ranges("ü") {
                prop_assert_eq!(PercentDecoded::of(&original[range]).text, "ü");
            }
        }
    }
}

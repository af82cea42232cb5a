//! Splits text into chunks of a maximum number of characters, at the best available separator.
//!
//! ```text
//! text     |.......................................|
//! chunk 0  |..............|
//! chunk 1            |.............|      each chunk starts up to `overlap` before the end of the previous one
//! chunk 2                       |..........|
//! ```
//! Separators are tried in order, as in recursive character splitters. A chunk ends after the last paragraph break that
//! fits, otherwise after the last line break, and so on. If no separator fits, it ends after exactly `size` characters.

use std::ops::Range;

/// The parameters of a split.
#[derive(Clone, Copy, Debug)]
pub(super) struct SplitOptions<'s> {
    /// The maximum number of characters in a chunk; at least 1.
    pub(super) size: usize,
    /// The maximum number of characters that a chunk shares with the previous one; less than `size`.
    pub(super) overlap: usize,
    /// The separators, in order of preference. The empty separator matches between any two characters.
    pub(super) separators: &'s [&'s str],
}

/// A text that can be indexed by character (Unicode scalar value).
pub(super) struct IndexedText<'t> {
    text: &'t str,
    /// The byte offset of each character, followed by the length of the text. Empty if the text is ASCII.
    starts: Vec<usize>,
}

impl<'t> IndexedText<'t> {
    pub(super) fn new(text: &'t str) -> Self {
        let starts = if text.is_ascii() {
            Vec::new()
        } else {
            text.char_indices().map(|(offset, _)| offset).chain([text.len()]).collect()
        };
        Self { text, starts }
    }

    fn len(&self) -> usize {
        if self.starts.is_empty() { self.text.len() } else { self.starts.len() - 1 }
    }

    fn byte(&self, character: usize) -> usize {
        self.starts.get(character).copied().unwrap_or(character)
    }

    fn character(&self, byte: usize) -> usize {
        if self.starts.is_empty() { byte } else { self.starts.partition_point(|start| *start < byte) }
    }

    pub(super) fn slice(&self, characters: &Range<usize>) -> &'t str {
        &self.text[self.byte(characters.start)..self.byte(characters.end)]
    }

    /// Returns the end of the last `separator` that ends within `(from, to]`.
    fn last_end(&self, separator: &str, from: usize, to: usize) -> Option<usize> {
        if separator.is_empty() {
            return Some(to);
        }
        // A separator may start before `from`, as long as it ends after it.
        let window = from.saturating_sub(separator.chars().count() - 1)..to;
        let offset = self.slice(&window).rfind(separator)?;
        let end = self.character(self.byte(window.start) + offset + separator.len());
        (end > from).then_some(end)
    }

    /// Returns the end of the first `separator` that ends within `[from, to)`.
    fn first_end(&self, separator: &str, from: usize, to: usize) -> Option<usize> {
        if separator.is_empty() {
            return Some(from);
        }
        let window = from.saturating_sub(separator.chars().count())..to;
        let slice = self.slice(&window);
        let ends = slice.match_indices(separator).map(|(offset, _)| offset + separator.len());
        ends.map(|end| self.character(self.byte(window.start) + end)).find(|end| (from..to).contains(end))
    }
}

/// Returns the chunks of `text` as character ranges. Concatenated without their overlaps, they form the whole text.
pub(super) fn chunks(
    text: &IndexedText<'_>,
    options: SplitOptions<'_>,
) -> impl Iterator<Item = Range<usize>> {
    let mut start = 0;
    let mut covered = 0;
    std::iter::from_fn(move || {
        if covered >= text.len() {
            return None;
        }
        let furthest = start + options.size;
        let (end, at_boundary) = if furthest >= text.len() {
            (text.len(), true)
        } else {
            let mut ends = options.separators.iter().filter_map(|separator| {
                text.last_end(separator, covered, furthest).map(|end| (end, !separator.is_empty()))
            });
            ends.next().unwrap_or((furthest, false))
        };
        let chunk = start..end;
        covered = end;
        // The overlap must not reach back to the start of the chunk, so that the next chunk starts later.
        let earliest = end.saturating_sub(options.overlap).max(start + 1);
        // If the chunk ends at a word boundary or a stronger one, the overlap also starts at one.
        let separators = options.separators.iter().filter(|separator| !(at_boundary && separator.is_empty()));
        let mut starts = separators.filter_map(|separator| text.first_end(separator, earliest, end));
        start = starts.next().unwrap_or(end);
        Some(chunk)
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SEPARATORS: [&str; 5] = ["\n\n", "\n", ". ", " ", ""];

    fn split(text: &str, size: usize, overlap: usize) -> Vec<&str> {
        let text = IndexedText::new(text);
        let chunks: Vec<_> = chunks(&text, SplitOptions { size, overlap, separators: &SEPARATORS }).collect();
        chunks.iter().map(|chunk| text.slice(chunk)).collect()
    }

    #[test]
    fn short_text_is_one_chunk_and_empty_text_is_none() {
        assert_eq!(split("short", 10, 2), ["short"]);
        assert!(split("", 10, 2).is_empty());
    }

    #[test]
    fn paragraphs_that_fit_are_not_split() {
        assert_eq!(split("one two\n\nthree four\n\nfive", 14, 0), ["one two\n\n", "three four\n\n", "five"]);
    }

    #[test]
    fn words_are_split_only_as_a_last_resort() {
        assert_eq!(split("aa bb cc dddddddddd", 6, 0), ["aa bb ", "cc ", "dddddd", "dddd"]);
    }

    #[test]
    fn overlap_consists_of_whole_words() {
        assert_eq!(split("one two three four", 10, 5), ["one two ", "two three ", "four"]);
    }

    #[test]
    fn characters_are_counted_not_bytes() {
        assert_eq!(split("äöüßäöüß", 3, 1), ["äöü", "üßä", "äöü", "üß"]);
    }

    proptest! {
        #[test]
        fn chunks_fit_the_size_and_cover_the_text(
            text in "([a-cä€😀]| |\\. |\n|\n\n){0,120}",
            size in 1_usize..30,
            overlap in 0_usize..30,
        ) {
            let overlap = overlap.min(size - 1);
            let text = IndexedText::new(&text);
            let chunks: Vec<_> = chunks(&text, SplitOptions { size, overlap, separators: &SEPARATORS }).collect();
            let mut covered = 0;
            let mut last_start = None;
            let mut restored = String::new();
            for chunk in &chunks {
                prop_assert!(chunk.len() <= size && !chunk.is_empty());
                prop_assert!(chunk.start <= covered && chunk.end > covered);
                prop_assert!(covered - chunk.start <= overlap);
                prop_assert!(last_start.is_none_or(|last| last < chunk.start));
                restored.push_str(text.slice(&(covered..chunk.end)));
                covered = chunk.end;
                last_start = Some(chunk.start);
            }
            prop_assert_eq!(restored, text.text);
        }
    }
}

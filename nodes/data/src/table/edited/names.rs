//! Compares headers and cells without the differences that people do not see or do not mean.

/// Shorter names, such as `for` and `bar`, differ from many others in one letter.
const MIN_SLIP_LETTERS: usize = 4;

/// Returns `text` without the spaces and the invisible characters around it.
#[must_use]
pub fn trim_cell(text: &str) -> &str {
    text.trim_matches(|symbol: char| symbol.is_whitespace() || matches!(symbol, '\u{200b}' | '\u{feff}'))
}

/// Returns the form in which headers are compared, so that `Unit ID` and `unit-id` are the column `unit_id`.
#[must_use]
pub fn plain_name(header: &str) -> String {
    let lowercase = trim_cell(header).to_lowercase();
    let words = lowercase.split(|symbol: char| symbol.is_whitespace() || symbol == '-');
    words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_")
}

/// Returns whether two names are the same but for capitals, separators, and one wrong, missing or swapped letter.
pub(crate) fn is_slip(first: &str, second: &str) -> bool {
    let letters = |name| plain_name(name).replace('_', "").chars().collect::<Vec<_>>();
    let first = letters(first);
    let second = letters(second);
    if first.len().min(second.len()) < MIN_SLIP_LETTERS {
        return first == second;
    }

    let start = first.iter().zip(&second).take_while(|(a, b)| a == b).count();
    let ends = first[start..].iter().rev().zip(second[start..].iter().rev());
    let end = ends.take_while(|(a, b)| a == b).count();
    match (&first[start..first.len() - end], &second[start..second.len() - end]) {
        ([], []) => true,
        // Another digit names another thing, as in `temp1` and `temp2`.
        ([], [letter]) | ([letter], []) => !letter.is_numeric(),
        ([a], [b]) => !a.is_numeric() && !b.is_numeric(),
        ([a, b], [c, d]) => a == d && b == c && !a.is_numeric(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_match_whatever_their_capitals_and_spaces() {
        for header in ["unit_id", "Unit ID", " UNIT-ID\u{a0}", "\u{feff}unit\nid"] {
            assert_eq!(plain_name(header), "unit_id", "{header:?}");
        }
    }

    #[test]
    fn slip_is_one_letter_and_not_another_name() {
        for (first, second) in
            [("celcius", "Celsius"), ("wehn", "when"), ("oilBar", "oil_bar"), ("rules", "rule")]
        {
            assert!(is_slip(first, second), "{first}");
        }
        for (first, second) in [("temp1", "temp2"), ("temp", "temp2"), ("bar", "for"), ("inlet", "outlet")] {
            assert!(!is_slip(first, second), "{first}");
        }
    }
}

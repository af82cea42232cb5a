//! The apostrophe that keeps a spreadsheet from evaluating the text of a CSV cell.
//!
//! ```text
//! text    =1+1     '=1+1     's-Hertogenbosch    +41 79 123
//! cell    '=1+1    ''=1+1    's-Hertogenbosch    +41 79 123
//! ```
//! Text that looks escaped is escaped once more, so reading a cell gives back exactly what was written.

/// Some spreadsheets also accept the full-width forms.
const FORMULA_STARTS: [char; 4] = ['=', '@', '＝', '＠'];
const SIGNS: [char; 4] = ['+', '-', '＋', '－'];
/// The other characters that an operand may follow.
const OPERATORS: [char; 11] = ['*', '/', '^', '&', '=', '<', '>', '(', ',', ';', ':'];

/// Returns whether `text` gets a leading apostrophe in a CSV file.
#[must_use]
pub fn needs_formula_escape(text: &str) -> bool {
    is_formula(text.trim_start_matches('\''))
}

/// Returns the text that was written as `cell`, if it was escaped.
pub(crate) fn unescape(cell: &str) -> Option<&str> {
    cell.strip_prefix('\'').filter(|text| needs_formula_escape(text))
}

/// A sign alone makes no formula, because numbers, phone numbers and lists begin with one.
fn is_formula(text: &str) -> bool {
    let text = text.trim_start();
    if text.starts_with(SIGNS) {
        return has_call(text) || has_reference(text);
    }
    text.starts_with(FORMULA_STARTS)
}

/// Returns whether a name stands before a parenthesis, as in `SUM(`.
fn has_call(text: &str) -> bool {
    let is_in_name = |c: char| c.is_alphanumeric() || matches!(c, '.' | '_');
    text.match_indices(['(', '（']).any(|(offset, _)| {
        let name = text[..offset].trim_end().rsplit(|c| !is_in_name(c)).next().unwrap_or_default();
        name.starts_with(|c: char| !c.is_numeric())
    })
}

/// Returns whether an operand is a cell, or a `!` names something in another sheet or program.
fn has_reference(text: &str) -> bool {
    let operands = text.split(|c| SIGNS.contains(&c) || OPERATORS.contains(&c));
    let mut first_words = operands.filter_map(|operand| operand.split_whitespace().next());
    text.trim_end().trim_end_matches('!').contains('!') || first_words.any(is_cell_name)
}

/// Returns whether `word` is like `A1`, `$AB$12` or `Sheet1.A1`.
fn is_cell_name(word: &str) -> bool {
    if word.starts_with(|c: char| c.is_ascii_digit()) {
        return false;
    }

    let cell = word.trim_end_matches([')', '%']).rsplit('.').next().unwrap_or_default();
    let before_row = cell.trim_end_matches(|c: char| c.is_ascii_digit());
    let column = before_row.trim_matches('$');
    before_row.len() < cell.len()
        && (1..=3).contains(&column.len())
        && column.bytes().all(|byte| byte.is_ascii_alphabetic())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_and_references_are_escaped() {
        for text in [
            "=1+1",
            "@x",
            " =1",
            "\t=1",
            "＝1+1",
            "＠x",
            "+SUM(1;2)",
            "-1+log10 (5)",
            "－_xlfn.NOW()",
            "+A1",
            "-2*($AB$12)",
            "+Sheet1.A1",
            "-2+app|' topic'!item",
            "'=1+1",
            "''+A1",
        ] {
            assert!(needs_formula_escape(text), "{text}");
        }
    }

    #[test]
    fn numbers_phone_numbers_and_words_are_not_escaped() {
        for text in [
            "",
            "-",
            "-5",
            "-0,5",
            "-1.E5",
            "-1e-5",
            "-5 m2",
            "-5 km/h",
            "+41 79 123 45 67",
            "+49(0)30/123-45",
            "+1 (555) 123-4567 x12",
            "- milk",
            "- done!",
            "a=1",
            "'",
            "'s-Hertogenbosch",
        ] {
            assert!(!needs_formula_escape(text), "{text}");
        }
    }

    #[test]
    fn only_an_apostrophe_that_escapes_is_removed() {
        assert_eq!(unescape("'=1"), Some("=1"));
        assert_eq!(unescape("''=1"), Some("'=1"));
        assert_eq!(unescape("'quoted'"), None);
        assert_eq!(unescape("=1"), None);
    }
}

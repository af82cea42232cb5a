//! Parsing of the CSV delimiter.

use kailash_core::{Error, Result};

/// Parses the `delimiter` of a document. The escape sequence `\t` means a tab.
pub(super) fn parse_delimiter(text: &str) -> Result<u8> {
    match text.as_bytes() {
        b"\\t" => Ok(b'\t'),
        [byte] if byte.is_ascii() && !matches!(byte, b'"' | b'\n' | b'\r' | 0) => Ok(*byte),
        _ => Err(Error::invalid("csv.delimiter", format!("{text:?} is not a delimiter"))
            .with_hint("use one ASCII character that is neither a quote nor a line ending: , ; | \\t")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delimiter_is_one_ascii_character() {
        assert_eq!(parse_delimiter(";").unwrap(), b';');
        assert_eq!(parse_delimiter("\t").unwrap(), b'\t');
        assert_eq!(parse_delimiter("\\t").unwrap(), b'\t');
        for invalid in ["", ",,", "\"", "\n", "€"] {
            assert_eq!(parse_delimiter(invalid).unwrap_err().code(), "csv.delimiter", "{invalid:?}");
        }
    }
}

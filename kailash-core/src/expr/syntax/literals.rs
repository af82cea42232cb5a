//! Reads names, numbers and strings.

use super::Token;

/// Returns the length of the name at the start of `text`, which is 0 if there is none.
pub(super) fn name_length(text: &str) -> usize {
    if text.starts_with(|c: char| c.is_ascii_digit()) {
        return 0;
    }
    text.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || *byte == b'_').count()
}

/// Reads the number at the start of `text`, and returns it with its length.
///
/// An index has no fraction, because `rows.1.0` is `rows[1][0]`.
pub(super) fn number(text: &str, is_index: bool) -> Result<(Token<'static>, usize), &'static str> {
    let (radix, start) = match text.get(..2) {
        Some("0b" | "0B") => (2, 2),
        Some("0o" | "0O") => (8, 2),
        Some("0x" | "0X") => (16, 2),
        _ => (10, 0),
    };

    let integer_end = end_of_digits(text, start, radix.max(10));
    let end = if radix == 10 { end_of_float(text, integer_end, is_index) } else { integer_end };
    if text[..end].ends_with('_') {
        return Err("'_' may not occur at end of number");
    }

    let digits = text[start..end].replace('_', "");
    let token = if end == integer_end {
        Token::Integer(u128::from_str_radix(&digits, radix).map_err(|_| "invalid integer (too large)")?)
    } else {
        Token::Float(digits.parse().map_err(|_| "invalid float")?)
    };
    Ok((token, end))
}

fn end_of_digits(text: &str, start: usize, radix: u32) -> usize {
    start + text[start..].chars().take_while(|c| c.is_digit(radix) || *c == '_').count()
}

/// Returns the end of the fraction and the exponent that start at `end`, or `end` itself if there are none.
fn end_of_float(text: &str, mut end: usize, is_index: bool) -> usize {
    if !is_index && let Some(rest) = text[end..].strip_prefix('.') {
        // `1.e3` is a number, but `1.even` is an attribute.
        let is_exponent = matches!(rest.as_bytes(), [b'e' | b'E', b'+' | b'-' | b'0'..=b'9', ..]);
        if is_exponent || name_length(rest) == 0 {
            end = end_of_digits(text, end + 1, 10);
        }
    }

    if let Some(rest) = text[end..].strip_prefix(['e', 'E']) {
        let rest = rest.trim_start_matches('_');
        let digits = rest.strip_prefix(['+', '-']).unwrap_or(rest);
        end = end_of_digits(text, text.len() - digits.len(), 10);
    }
    end
}

/// Returns the length of the string at the start of `text`, with both quotes, or `None` if it does not end.
pub(super) fn string_length(text: &str) -> Option<usize> {
    let mut bytes = text.bytes().enumerate();
    let (_, quote) = bytes.next()?;

    loop {
        let (index, byte) = bytes.next()?;
        if byte == quote {
            return Some(index + 1);
        }
        if byte == b'\\' {
            bytes.next();
        }
    }
}

/// Appends `quoted` to `text`, with its escapes replaced. Returns `None` if one of them is malformed.
pub(super) fn unescape_into(text: &mut String, quoted: &str) -> Option<()> {
    let mut rest = quoted;
    while let Some((plain, escape)) = rest.split_once('\\') {
        text.push_str(plain);

        let (character, length) = escaped_character(escape)?;
        text.push(character);
        rest = &escape[length..];
    }

    text.push_str(rest);
    Some(())
}

/// Reads what follows a backslash, and returns its character and its length.
fn escaped_character(escape: &str) -> Option<(char, usize)> {
    Some(match escape.chars().next()? {
        itself @ ('"' | '\'' | '\\' | '/') => (itself, 1),
        'b' => ('\x08', 1),
        'f' => ('\x0C', 1),
        'n' => ('\n', 1),
        'r' => ('\r', 1),
        't' => ('\t', 1),
        'u' => return utf16_character(escape),
        'x' => (u8::from_str_radix(escape.get(1..3)?, 16).ok()?.into(), 3),
        '0'..='7' => {
            let length = escape.chars().take(3).take_while(|c| c.is_digit(8)).count();
            (u8::from_str_radix(&escape[..length], 8).ok()?.into(), length)
        }
        // As in Python, the backslash of an unknown escape stays. Patterns such as `'\d+'` rely on that.
        _ => ('\\', 0),
    })
}

/// Reads `u00e4`, or a pair of surrogates such as `ud83d\ude00`.
fn utf16_character(escape: &str) -> Option<(char, usize)> {
    let code_unit = |escape: &str| u16::from_str_radix(escape.strip_prefix('u')?.get(..4)?, 16).ok();

    let first = code_unit(escape)?;
    if let Some(character) = char::from_u32(first.into()) {
        return Some((character, 5));
    }

    let second = code_unit(escape[5..].strip_prefix('\\')?)?;
    Some((char::decode_utf16([first, second]).next()?.ok()?, 11))
}

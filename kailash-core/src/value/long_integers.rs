//! Quotes JSON integers that do not fit 64 bits. Most of them are ids, which would lose digits as floats.

/// Returns `json` with such integers in quotes, or `None` if it has none. `json` must be valid.
pub(super) fn quote(json: &[u8]) -> Option<Vec<u8>> {
    // Such an integer has at least 19 digits, so it fills one of these chunks.
    if !json.as_chunks::<10>().0.iter().any(|chunk| chunk.iter().all(u8::is_ascii_digit)) {
        return None;
    }
    let mut quoted = Vec::new();
    let mut copied = 0;
    let mut offset = 0;
    while let Some(byte) = json.get(offset) {
        let start = offset;
        offset += 1;
        match byte {
            b'"' => offset = end_of_string(json, offset),
            b'-' | b'0'..=b'9' => {
                let is_number_byte =
                    |byte: &&u8| matches!(byte, b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-');
                offset += json[offset..].iter().take_while(is_number_byte).count();
                if is_long_integer(&json[start..offset]) {
                    quoted.extend([&json[copied..start], b"\"", &json[start..offset], b"\""].concat());
                    copied = offset;
                }
            }
            _ => {}
        }
    }
    (copied > 0).then(|| [&quoted, &json[copied..]].concat())
}

/// Returns the position after the closing quote of the string whose content starts at `offset`.
fn end_of_string(json: &[u8], mut offset: usize) -> usize {
    while let Some(&byte) = json.get(offset).filter(|byte| **byte != b'"') {
        offset += if byte == b'\\' { 2 } else { 1 };
    }
    offset + 1
}

fn is_long_integer(number: &[u8]) -> bool {
    number.len() >= 20
        && number[1..].iter().all(u8::is_ascii_digit)
        && str::from_utf8(number)
            .is_ok_and(|text| text.parse::<i64>().is_err() && text.parse::<u64>().is_err())
}

//! Integers in JSON that do not fit 64 bits. As floats they would lose digits, and most of them are ids.

/// `json` with such integers in quotes; none if it has none. `json` must be valid.
pub(super) fn quote(json: &[u8]) -> Option<Vec<u8>> {
    // They have at least 19 digits, and so fill one of these chunks.
    if !json.as_chunks::<10>().0.iter().any(|chunk| chunk.iter().all(u8::is_ascii_digit)) {
        return None;
    }
    let (mut quoted, mut copied, mut at) = (Vec::new(), 0, 0);
    while let Some(byte) = json.get(at) {
        let start = at;
        at += 1;
        match byte {
            b'"' => at = end_of_string(json, at),
            b'-' | b'0'..=b'9' => {
                let is_part = |byte: &&u8| matches!(byte, b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-');
                at += json[at..].iter().take_while(is_part).count();
                if is_long_integer(&json[start..at]) {
                    quoted.extend([&json[copied..start], b"\"", &json[start..at], b"\""].concat());
                    copied = at;
                }
            }
            _ => {}
        }
    }
    (copied > 0).then(|| [&quoted, &json[copied..]].concat())
}

/// The position after the closing quote of the string whose content begins at `at`.
fn end_of_string(json: &[u8], mut at: usize) -> usize {
    while let Some(&byte) = json.get(at).filter(|byte| **byte != b'"') {
        at += if byte == b'\\' { 2 } else { 1 };
    }
    at + 1
}

fn is_long_integer(number: &[u8]) -> bool {
    number.len() >= 20
        && number[1..].iter().all(u8::is_ascii_digit)
        && str::from_utf8(number)
            .is_ok_and(|text| text.parse::<i64>().is_err() && text.parse::<u64>().is_err())
}

//! Rewrites the numbers in external JSON that a strict parser would round or refuse.

/// What C, Python, JavaScript and Arduino print for a number that is not finite.
const NOT_FINITE: [&[u8]; 4] = [b"nan", b"inf", b"infinity", b"ovf"];

/// Quotes the integers that do not fit 64 bits: most are ids, which would lose digits as floats. Returns `None` if
/// there is none. `json` must be valid.
pub(super) fn quote_long_integers(json: &[u8]) -> Option<Vec<u8>> {
    // Such an integer has at least 19 digits, so it fills one of these chunks.
    if !json.as_chunks::<10>().0.iter().any(|chunk| chunk.iter().all(u8::is_ascii_digit)) {
        return None;
    }
    replace_tokens(json, |token| is_long_integer(token).then(|| [b"\"".as_slice(), token, b"\""].concat()))
}

/// Turns what `printf` writes into JSON: `nan` into `null`, `+007.5` into `7.5`, and `.5` into `0.5`. Returns `None`
/// if nothing changes.
pub(super) fn normalize(json: &[u8]) -> Option<Vec<u8>> {
    replace_tokens(json, |token| {
        let (sign, magnitude) = match token {
            [b'-', rest @ ..] => ("-", rest),
            [b'+', rest @ ..] => ("", rest),
            _ => ("", token),
        };
        if NOT_FINITE.iter().any(|word| word.eq_ignore_ascii_case(magnitude)) {
            return Some(b"null".to_vec());
        }
        let padding = magnitude.windows(2).take_while(|pair| matches!(pair, [b'0', b'0'..=b'9'])).count();
        let digits = &magnitude[padding..];
        let before = match digits {
            [b'0'..=b'9', ..] => "",
            [b'.', b'0'..=b'9', ..] => "0",
            _ => return None,
        };
        let after = if digits.ends_with(b".") { "0" } else { "" };
        let number = [sign.as_bytes(), before.as_bytes(), digits, after.as_bytes()].concat();
        (number != token).then_some(number)
    })
}

/// Offers each number and word outside strings to `replace`. Returns `None` if it replaces none.
fn replace_tokens(json: &[u8], replace: fn(&[u8]) -> Option<Vec<u8>>) -> Option<Vec<u8>> {
    let is_in_token = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'+' | b'-');
    let mut replaced = Vec::new();
    let mut copied = 0;
    let mut offset = 0;
    while let Some(&byte) = json.get(offset) {
        let start = offset;
        offset += 1;
        if byte == b'"' {
            offset = end_of_string(json, offset);
        } else if is_in_token(byte) {
            offset += json[offset..].iter().take_while(|byte| is_in_token(**byte)).count();
            if let Some(token) = replace(&json[start..offset]) {
                replaced.extend_from_slice(&json[copied..start]);
                replaced.extend(token);
                copied = offset;
            }
        }
    }
    (copied > 0).then(|| [&replaced, &json[copied..]].concat())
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

#[cfg(test)]
mod tests {
    use crate::Value;

    #[test]
    fn json_of_devices_is_read() {
        for (sent, meant) in [
            ("[nan,NaN,-nan,inf,-Infinity,ovf,1]", "[null,null,null,null,null,null,1]"),
            (r#"{"nan \" 007":nan}"#, r#"{"nan \" 007":null}"#),
            ("[007.5,+21.5,-00.5,00,1e+05]", "[7.5,21.5,-0.5,0,1e5]"),
            ("[-.5,.5,+5.,05.]", "[-0.5,0.5,5.0,5.0]"),
            ("[nan,123456789012345678901]", r#"[null,"123456789012345678901"]"#),
            ("{\"a\":1}\r\n\0\0", r#"{"a":1}"#),
            ("5\0\0", "5"),
            ("[\x001\0]\0\0\0", "[1]"),
        ] {
            let read = Value::from_external_json(sent.as_bytes()).unwrap();
            assert_eq!(read, Value::from_json(meant).unwrap(), "{sent:?}");
        }
    }

    #[test]
    fn damaged_json_is_rejected() {
        for sent in ["[nano]", "[nan", "{nan:1}", "+-1", "+true", "0x10", "01-02", "[1]\0[2]", "\0\0", "\"\\"]
        {
            assert!(Value::from_external_json(sent.as_bytes()).is_err(), "{sent:?}");
        }
    }

    #[test]
    fn words_and_codes_are_not_detected_as_json() {
        for text in ["online", "Nan", "007", "+4930123", "1234E5", "5.", "[.]", ""] {
            assert_eq!(Value::detect_json(text.as_bytes()), None, "{text}");
        }
        for json in ["21.5\0", "1.5e3", "true", "[nan]"] {
            assert!(Value::detect_json(json.as_bytes()).is_some(), "{json}");
        }
    }
}

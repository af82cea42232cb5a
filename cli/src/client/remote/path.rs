//! Percent-encodes names for use in URL paths.

use std::fmt::Write;

/// Percent-encodes `name` as one path segment (RFC 3986, section 2).
pub(crate) fn encode_segment(name: &str) -> String {
    name.bytes().fold(String::new(), |mut path, byte| {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            path.push(char::from(byte));
        } else {
            let written = write!(path, "%{byte:02X}");
            debug_assert!(written.is_ok(), "writing to a string cannot fail");
        }
        path
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_is_encoded_as_one_segment() {
        assert_eq!(encode_segment("edge-3"), "edge-3");
        assert_eq!(encode_segment("../a b?ä"), "..%2Fa%20b%3F%C3%A4");
    }
}

//! Detects the character set of a body and decodes its text (WHATWG Encoding).
//!
//! The order of precedence is: byte order mark, `Content-Type` header, declaration in an HTML or XML document. The
//! default is UTF-8.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};

/// How many bytes of a document are searched for a declaration (HTML, 13.2.3.2).
const PRESCAN_BYTES: usize = 1024;

/// Looks up a character set by `label`. Also accepts the spellings of programming languages, such as `latin-1`.
pub fn by_label(label: &str) -> Option<&'static Encoding> {
    let joined = || label.replace(['-', '_'], "");
    Encoding::for_label(label.as_bytes()).or_else(|| Encoding::for_label(joined().as_bytes()))
}

/// Decodes `body`, which has the type `media_type`.
///
/// # Errors
/// Returns the name of the character set if `body` is not valid in it.
pub fn decode<'b>(
    body: &'b [u8],
    media_type: &str,
    configured: Option<&'static Encoding>,
) -> Result<Cow<'b, str>, &'static str> {
    let bom = Encoding::for_bom(body);
    let (encoding, body) = match bom {
        Some((encoding, length)) => (encoding, &body[length..]),
        None => (
            configured
                .or_else(|| from_content_type(media_type))
                .or_else(|| from_document(body, media_type))
                .unwrap_or(UTF_8),
            body,
        ),
    };
    encoding.decode_without_bom_handling_and_without_replacement(body).ok_or(encoding.name())
}

/// Decodes `body` as UTF-8, or else in the character set that `media_type` names.
pub fn utf8_or_declared<'b>(body: &'b [u8], media_type: &str) -> Option<Cow<'b, str>> {
    let declared =
        || from_content_type(media_type)?.decode_without_bom_handling_and_without_replacement(body);
    std::str::from_utf8(body).ok().map(Cow::from).or_else(declared)
}

/// Returns `text` without the zero bytes that close a string in C, or `None` if it is binary data.
pub fn printable(text: &str) -> Option<&str> {
    let trimmed = text.trim_end_matches('\0');
    let is_binary = |byte: u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
    (!text.starts_with('\0') && !trimmed.bytes().any(is_binary)).then_some(trimmed)
}

/// Removes closing zero bytes, unless they are part of binary data.
pub fn trim_zeros(text: &str) -> &str {
    if text.ends_with('\0') { printable(text).unwrap_or(text) } else { text }
}

/// Returns the character set from the `charset` parameter of a media type.
pub fn from_content_type(media_type: &str) -> Option<&'static Encoding> {
    let label = media_type.split(';').skip(1).find_map(|part| {
        let (name, value) = part.split_once('=')?;
        name.trim().eq_ignore_ascii_case("charset").then(|| value.trim().trim_matches(['"', '\'']))
    })?;
    // WHATWG maps ASCII to windows-1252, but servers also use this label for UTF-8.
    if ["us-ascii", "ascii"].iter().any(|ascii| label.eq_ignore_ascii_case(ascii)) {
        return None;
    }
    by_label(label)
}

/// Returns the character set that an HTML document declares in `<meta>`, or an XML document in its first line.
fn from_document(body: &[u8], media_type: &str) -> Option<&'static Encoding> {
    let media_type = media_type.to_ascii_lowercase();
    let start = body[..body.len().min(PRESCAN_BYTES)].to_ascii_lowercase();
    let start: String =
        start.iter().map(|byte| if byte.is_ascii() { char::from(*byte) } else { ' ' }).collect();
    let label = if start.starts_with("<?xml") {
        attribute(start.split_once("?>")?.0, "encoding")
    } else if media_type.contains("html") || start.contains("<html") {
        start.split("<meta").skip(1).find_map(|tag| attribute(tag.split('>').next()?, "charset"))
    } else {
        None
    };
    let encoding = by_label(label?)?;
    // The declaration was read as ASCII, so it cannot be UTF-16.
    Some(if encoding.is_ascii_compatible() { encoding } else { UTF_8 })
}

/// Returns the quoted or unquoted value after `name=` in `tag`.
fn attribute<'t>(tag: &'t str, name: &str) -> Option<&'t str> {
    tag.match_indices(name).find_map(|(index, _)| {
        let value = tag[index + name.len()..].trim_start().strip_prefix('=')?.trim_start();
        let value = value.trim_start_matches(['"', '\'']);
        let end = value.find(|c: char| c.is_ascii_whitespace() || "\"';/".contains(c));
        Some(&value[..end.unwrap_or(value.len())]).filter(|label| !label.is_empty())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(body: &[u8], media_type: &str, expected: &str) {
        assert_eq!(decode(body, media_type, None).as_deref(), Ok(expected), "{media_type}");
    }

    #[test]
    fn header_selects_the_character_set() {
        check(b"caf\xe9 \x96 5 \x80", "text/html; charset=windows-1252", "café – 5 €");
        check(b"\x80", "text/plain; charset=ISO-8859-1", "€");
        check(b"\x80", "text/plain;Charset=\"latin-1\"", "€");
        check(b"\x93\xfa\x96{", "text/plain; charset=Shift_JIS", "日本");
        check(b"\xc4\xe3\xba\xc3", "text/plain; charset=gb2312", "你好");
        check(b"\xcf\xf0\xe8", "text/plain; charset=windows-1251", "При");
        check("é".as_bytes(), "text/plain; charset=us-ascii", "é");
        check("é".as_bytes(), "text/plain; charset=unheard-of", "é");
        check(b"a\0b\0", "text/plain; charset=utf-16le", "ab");
    }

    #[test]
    fn byte_order_mark_overrides_the_header() {
        check(b"\xef\xbb\xbf\xc3\xa9", "text/plain; charset=iso-8859-1", "é");
        check(b"\xff\xfe\xe9\0", "text/csv", "é");
        check(b"\xfe\xff\0\xe9", "text/csv; charset=utf-8", "é");
    }

    #[test]
    fn document_declaration_applies_if_the_header_has_no_charset() {
        let document = |start: &str| [start.as_bytes(), b"\xe9"].concat();
        let is_decoded = |start: &str, media_type| {
            decode(&document(start), media_type, None).map(|is_decoded| is_decoded.ends_with('é'))
        };
        for start in [
            "<html><meta charset=windows-1252>",
            "<!doctype html><META name=x content='y'><Meta Charset = 'ISO-8859-15' />",
            "<meta http-equiv=\"Content-Type\" content=\"text/html; charset=iso-8859-1\">",
        ] {
            assert_eq!(is_decoded(start, "text/html"), Ok(true), "{start}");
        }
        assert_eq!(
            is_decoded("<?xml version=\"1.0\" encoding=\"ISO-8859-1\"?><a>", "application/xml"),
            Ok(true)
        );
        assert_eq!(is_decoded("<html><meta charset=windows-1252>", "text/html; charset=utf-8"), Err("UTF-8"));
        assert_eq!(is_decoded("<meta charset=windows-1252>", "text/plain"), Err("UTF-8"));
        check("<html><meta charset=utf-16>é".as_bytes(), "text/html", "<html><meta charset=utf-16>é");
    }

    #[test]
    fn configured_encoding_overrides_the_header() {
        assert_eq!(
            decode(b"\xe4", "text/plain; charset=utf-8", Some(encoding_rs::WINDOWS_1252)).as_deref(),
            Ok("ä")
        );
    }
}

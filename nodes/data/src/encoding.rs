//! Text encodings: detection, decoding and encoding.
//!
//! Names follow the WHATWG encoding standard, like HTTP and HTML. As in that standard, `latin-1` and `iso-8859-1` are
//! read as windows-1252. It has the euro sign, dashes and quotes where ISO 8859-1 has unused control characters.

use std::{borrow::Cow, fmt, str::FromStr};

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{DecoderResult, Encoding as Codec, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use kailash_core::{Error, Result};

/// The text encoding of a file or message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Encoding {
    codec: &'static Codec,
    /// Whether a new file starts with a byte order mark.
    has_bom: bool,
    /// Whether output is restricted to ISO 8859-1, which has no euro sign.
    latin_1: bool,
}

impl Default for Encoding {
    fn default() -> Self {
        Self::UTF_8
    }
}

impl fmt::Debug for Encoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name())
    }
}

impl FromStr for Encoding {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self> {
        let plain = |codec| Self { codec, has_bom: false, latin_1: false };
        match name.trim().to_ascii_lowercase().replace('_', "-").as_str() {
            "utf-8" | "utf8" | "ascii" | "us-ascii" => Ok(Self::UTF_8),
            "utf-8-sig" => Ok(Self { has_bom: true, ..Self::UTF_8 }),
            "utf-16" | "unicode" => Ok(Self { has_bom: true, ..plain(UTF_16LE) }),
            "latin-1" | "latin1" | "iso-8859-1" => Ok(Self { latin_1: true, ..plain(WINDOWS_1252) }),
            label => Codec::for_label_no_replacement(label.as_bytes()).map(plain).ok_or_else(|| {
                Error::invalid("text.encoding", format!("unknown encoding `{name}`")).with_hint(
                    "one of: utf-8 utf-8-sig utf-16 windows-1252 latin-1, or another WHATWG encoding name",
                )
            }),
        }
    }
}

impl Encoding {
    /// UTF-8 without a byte order mark.
    pub(crate) const UTF_8: Self = Self { codec: UTF_8, has_bom: false, latin_1: false };

    /// Returns the encoding indicated by the byte order mark at the start of `bytes`, and the length of the mark.
    pub(crate) fn from_bom(bytes: &[u8]) -> Option<(Self, usize)> {
        let (codec, length) = Codec::for_bom(bytes)?;
        Some((Self { codec, has_bom: true, latin_1: false }, length))
    }

    /// Returns the encoding of a text that starts with `head`, and the length of its byte order mark. The mark overrules
    /// `declared`. So do the zero bytes of UTF-16 if that is UTF-8, which is the default of readers.
    pub(crate) fn of_text(head: &[u8], declared: Self) -> (Self, usize) {
        if let Some(marked) = Self::from_bom(head) {
            return marked;
        }
        // A single character could also be one byte before a run of zeros.
        match detect_utf_16(head, 2) {
            Some(codec) if declared.is_utf_8() => (Self { codec, ..Self::UTF_8 }, 0),
            _ => (declared, 0),
        }
    }

    /// Returns the function that reads a code unit, if the encoding is UTF-16.
    pub(crate) fn utf_16_unit(self) -> Option<fn([u8; 2]) -> u16> {
        if self.codec == UTF_16LE {
            Some(u16::from_le_bytes)
        } else if self.codec == UTF_16BE {
            Some(u16::from_be_bytes)
        } else {
            None
        }
    }

    /// Detects the encoding of `bytes`, which have no byte order mark. They may be a prefix of a longer text.
    ///
    /// # Errors
    /// Code `text.encoding` if the encoding is ambiguous. The message lists the candidates.
    pub(crate) fn detect(bytes: &[u8]) -> Result<Self> {
        if let Some(codec) = detect_utf_16(bytes, 1) {
            return Ok(Self { codec, has_bom: false, latin_1: false });
        }
        if is_utf_8(bytes) {
            return Ok(Self::UTF_8);
        }
        let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
        detector.feed(bytes, true);
        let guess = detector.guess(None, Utf8Detection::Deny);
        // The five bytes that are undefined in windows-1252.
        let fits = !bytes.iter().any(|byte| matches!(byte, 0x81 | 0x8d | 0x8f | 0x90 | 0x9d));
        if guess == WINDOWS_1252 && fits && has_symbols_within_words(bytes) {
            let message = "the text is not UTF-8; it may be windows-1252 or a DOS encoding such as CP850";
            return Err(Error::invalid("text.encoding", message).with_hint(
                "set `encoding: windows-1252` if that is correct; DOS encodings are not supported, so convert such text to UTF-8",
            ));
        }
        if guess == WINDOWS_1252 && fits {
            return Ok(Self { codec: WINDOWS_1252, has_bom: false, latin_1: false });
        }
        let names = match fits && guess != WINDOWS_1252 {
            true => format!("{} or windows-1252", guess.name().to_ascii_lowercase()),
            false => guess.name().to_ascii_lowercase(),
        };
        Err(Error::invalid("text.encoding", format!("the text is not UTF-8; it may be {names}"))
            .with_hint("set `encoding` to the encoding of the text"))
    }

    /// Decodes `bytes`. `Err` holds the offset of the first invalid byte.
    pub(crate) fn decode(self, bytes: &[u8]) -> Result<Cow<'_, str>, usize> {
        if self.is_utf_8() {
            return std::str::from_utf8(bytes).map(Cow::Borrowed).map_err(|error| error.valid_up_to());
        }
        match self.codec.decode_without_bom_handling_and_without_replacement(bytes) {
            Some(text) => Ok(text),
            None => Err(self.first_invalid_offset(bytes)),
        }
    }

    /// Encodes `text` without a byte order mark.
    pub(crate) fn encode(self, text: &str) -> Result<Cow<'_, [u8]>> {
        if self.is_utf_8() {
            return Ok(text.as_bytes().into());
        }
        if self.codec == UTF_16LE || self.codec == UTF_16BE {
            let bytes =
                |unit: u16| if self.codec == UTF_16LE { unit.to_le_bytes() } else { unit.to_be_bytes() };
            return Ok(text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>().into());
        }
        let unmappable = |symbol: char| {
            Error::invalid("text.encoding", format!("{} has no {symbol:?}", self.name()))
                .with_hint("write it as utf-8")
        };
        if self.latin_1
            && let Some(symbol) = text.chars().find(|symbol| !matches!(*symbol as u32, 0..0x80 | 0xa0..0x100))
        {
            return Err(unmappable(symbol));
        }
        let (bytes, _, has_errors) = self.codec.encode(text);
        if !has_errors {
            return Ok(bytes);
        }
        let symbol = text.chars().find(|symbol| self.codec.encode(symbol.encode_utf8(&mut [0; 4])).2);
        Err(unmappable(symbol.unwrap_or(char::REPLACEMENT_CHARACTER)))
    }

    /// Returns the byte order mark to write at the start of a new file, which may be empty.
    pub(crate) fn bom(self) -> &'static [u8] {
        match self.has_bom {
            true if self.codec == UTF_16LE => b"\xff\xfe",
            true if self.codec == UTF_16BE => b"\xfe\xff",
            true if self.is_utf_8() => b"\xef\xbb\xbf",
            _ => b"",
        }
    }

    /// Returns whether the encoding is UTF-8.
    pub(crate) fn is_utf_8(self) -> bool {
        self.codec == UTF_8
    }

    /// Returns the name used in messages and settings.
    pub(crate) fn name(self) -> String {
        match self.latin_1 {
            true => "latin-1".to_owned(),
            false => self.codec.name().to_ascii_lowercase(),
        }
    }

    /// Returns a streaming decoder that does not handle byte order marks.
    pub(crate) fn decoder(self) -> encoding_rs::Decoder {
        self.codec.new_decoder_without_bom_handling()
    }

    fn first_invalid_offset(self, bytes: &[u8]) -> usize {
        let mut decoder = self.decoder();
        let mut text = [0; 1024];
        let mut offset = 0;
        loop {
            let (result, read, _) = decoder.decode_to_utf8_without_replacement(
                bytes.get(offset..).unwrap_or_default(),
                &mut text,
                true,
            );
            offset += read;
            match result {
                DecoderResult::OutputFull => {}
                DecoderResult::InputEmpty => return offset,
                DecoderResult::Malformed(length, after) => {
                    return offset.saturating_sub(usize::from(length) + usize::from(after));
                }
            }
        }
    }
}

/// Strips a leading UTF-8 byte order mark from `bytes`.
pub(crate) fn without_bom(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)
}

/// Returns whether `bytes` are UTF-8. The last character may be truncated, and so may a few among many intact ones, as
/// in torn lines.
fn is_utf_8(bytes: &[u8]) -> bool {
    let intact =
        || bytes.utf8_chunks().flat_map(|chunk| chunk.valid().chars()).filter(|c| !c.is_ascii()).count();
    let torn = || bytes.utf8_chunks().filter(|chunk| !chunk.invalid().is_empty()).count();
    std::str::from_utf8(bytes).err().is_none_or(|error| error.error_len().is_none() || intact() >= 2 * torn())
}

/// Returns whether windows-1252 decodes to symbols such as `”` between two letters, where DOS encodings have `ö`.
/// Apostrophes, dashes and dots are normal there and do not count.
fn has_symbols_within_words(bytes: &[u8]) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_alphabetic() || (byte >= 0xc0 && !matches!(byte, 0xd7 | 0xf7));
    let is_symbol =
        |byte: u8| matches!(byte, 0x80 | 0x82 | 0x84 | 0x86..=0x89 | 0x8b | 0x93..=0x95 | 0x98 | 0x99 | 0x9b);
    bytes.windows(3).any(|part| {
        matches!(*part, [before, symbol, after] if is_symbol(symbol) && is_letter(before) && is_letter(after))
    })
}

/// Detects UTF-16 without a byte order mark: nearly every second byte is zero, and no other text contains zeros.
fn detect_utf_16(bytes: &[u8], min_units: usize) -> Option<&'static Codec> {
    let head = bytes.get(..bytes.len().min(1024)).unwrap_or_default();
    // Two zero bytes are damage in either encoding.
    let units = || head.chunks_exact(2).filter(|unit| *unit != [0, 0]);
    let even = units().filter(|unit| unit[0] == 0).count();
    let odd = units().filter(|unit| unit[1] == 0).count();
    let pairs = units().count();
    match pairs >= min_units {
        true if odd * 2 > pairs && even == 0 => Some(UTF_16LE),
        true if even * 2 > pairs && odd == 0 => Some(UTF_16BE),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_encoding(name: &str) -> Encoding {
        name.parse().unwrap()
    }

    /// Decodes `bytes` using their byte order mark, else `declared`, else the detected encoding.
    fn decode_text(bytes: &[u8], declared: Option<Encoding>) -> Result<String> {
        let (encoding, bom_len) = match (Encoding::from_bom(bytes), declared) {
            (Some(found), _) => found,
            (None, Some(declared)) => (declared, 0),
            (None, None) => (Encoding::detect(bytes)?, 0),
        };
        Ok(encoding.decode(&bytes[bom_len..]).unwrap().into_owned())
    }

    #[test]
    fn latin_1_decodes_as_windows_1252_but_encodes_strictly() {
        assert_eq!(parse_encoding("latin-1").decode(b"caf\xe9 5 \x80").unwrap(), "café 5 €");
        assert_eq!(&*parse_encoding("latin-1").encode("café").unwrap(), b"caf\xe9");
        assert_eq!(parse_encoding("latin-1").encode("1 €").unwrap_err().message(), "latin-1 has no '€'");
        assert_eq!(&*parse_encoding("windows-1252").encode("1 €").unwrap(), b"1 \x80");
        assert_eq!(
            parse_encoding("windows-1252").encode("1 ж").unwrap_err().message(),
            "windows-1252 has no 'ж'"
        );
    }

    #[test]
    fn utf_16_round_trips() {
        let text = "Zoë, 5 € 🦀";
        for name in ["utf-16", "utf-16le", "utf-16be", "utf-8-sig"] {
            let bytes = [parse_encoding(name).bom(), &parse_encoding(name).encode(text).unwrap()].concat();
            let declared = (parse_encoding(name).bom().is_empty()).then(|| parse_encoding(name));
            assert_eq!(decode_text(&bytes, declared).unwrap(), text, "{name}");
        }
    }

    #[test]
    fn encoding_is_detected_from_bom_and_content() {
        let text = |bytes: &[u8]| decode_text(bytes, None);
        assert_eq!(text(b"\xff\xfeZ\0o\0\xeb\0").unwrap(), "Zoë");
        assert_eq!(text(b"Z\0o\0e\0,\0").unwrap(), "Zoe,", "without a mark");
        assert_eq!(text("Zoë".as_bytes()).unwrap(), "Zoë");
        assert_eq!(text(b"caf\xe9, 5 \x80 \x96 na\xefve").unwrap(), "café, 5 € – naïve");
        assert!(!has_symbols_within_words(b"l\x92\xe9t\xe9, K\xf6ln\x96Bonn"), "l’été, Köln–Bonn");
        assert!(text(b"K\x94ln").unwrap_err().hint().unwrap().contains("`encoding"), "CP850");
        // Cyrillic in windows-1251.
        let error =
            text(b"\xcf\xf0\xe8\xe2\xe5\xf2, \xec\xe8\xf0! \xca\xe0\xea \xe4\xe5\xeb\xe0?").unwrap_err();
        assert!(error.message().contains("windows-1251 or windows-1252"), "{error}");
    }

    #[test]
    fn decode_reports_the_first_invalid_byte() {
        assert_eq!(Encoding::UTF_8.decode(b"ab\xff"), Err(2));
        assert_eq!(parse_encoding("utf-16le").decode(b"a\0\0\xdcb\0"), Err(2));
    }

    #[test]
    fn unknown_encoding_error_lists_supported_encodings() {
        assert_eq!(parse_encoding("UTF_8"), Encoding::UTF_8);
        assert!("utf-7".parse::<Encoding>().unwrap_err().hint().unwrap().contains("windows-1252"));
    }
}

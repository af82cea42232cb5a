//! Decodes the bytes of an XML document (XML 1.0, appendix F).

use std::borrow::Cow;

use kailash_core::{Error, Result};
use kailash_nodes_kit::xml::place_of;
use quick_xml::{Reader, events::Event};

use crate::encoding::Encoding;

/// The declaration is searched within this many bytes.
const DECLARATION_BYTES: usize = 512;

/// Decodes `bytes` by their byte order mark, or else as `configured`, as declared, or as UTF-8.
pub(super) fn decode(bytes: &[u8], configured: Option<Encoding>) -> Result<Cow<'_, str>> {
    let expected = match configured {
        Some(encoding) => encoding,
        None => declared_encoding(bytes)?,
    };
    let (encoding, mark_bytes) = Encoding::of_text(bytes, expected);
    let content = &bytes[mark_bytes..];

    encoding.decode(content).map_err(|valid_bytes| {
        let valid = encoding.decode(&content[..valid_bytes]).unwrap_or_default();
        Error::invalid("text.encoding", format!("the document is not {}", encoding.name()))
            .at(place_of(&valid, valid.len()))
            .with_hint("set `encoding` to the encoding of the document, such as `windows-1252`")
    })
}

fn declared_encoding(bytes: &[u8]) -> Result<Encoding> {
    // A document starts with ASCII, so a zero beside its first character shows UTF-16.
    match bytes {
        [b'<', 0, ..] => return "utf-16le".parse(),
        [0, b'<', ..] => return "utf-16be".parse(),
        _ => {}
    }

    let head = String::from_utf8_lossy(&bytes[..bytes.len().min(DECLARATION_BYTES)]);
    let head = head.trim_ascii_start();
    let Ok(Event::Decl(declaration)) = Reader::from_str(head).read_event() else {
        return Ok(Encoding::UTF_8);
    };
    let Some(Ok(name)) = declaration.encoding() else { return Ok(Encoding::UTF_8) };
    let declared = name.parse::<Encoding>().map_err(|error| {
        error.at("line 1").with_hint("set `encoding` to the WHATWG name of the document's encoding")
    })?;

    // Some programs declare UTF-16 and write UTF-8. In UTF-16, the declaration would not have been found.
    Ok(if declared.utf_16_unit().is_some() { Encoding::UTF_8 } else { declared })
}

//! Checks the syntax of an XML document, and passes its tags and its text to a builder.
//!
//! A `DOCTYPE` is skipped as a whole. So no entity is ever defined, and nothing that it names is opened.

use std::borrow::Cow;

use kailash_core::{Error, ErrorKind, Result, node::Context};
use quick_xml::{
    Reader, XmlVersion,
    escape::{EscapeError, resolve_xml_entity},
    events::{BytesRef, BytesStart, Event, attributes::AttrError},
};

use super::builder::{TagAttributes, ValueBuilder};

const EVENTS_PER_CHECK: u32 = 1024;

/// Reads the document `text` into `builder`.
///
/// # Errors
/// The document is not well-formed, or exceeds a limit. The error has its line and column.
pub fn read(text: &str, builder: &mut ValueBuilder<'_>, cx: &Context) -> Result<()> {
    // Devices send the zero byte that ends a string in C.
    let text = text.trim_start_matches('\u{feff}').trim_end_matches(['\0', '\r', '\n']);
    if let Some(offset) = text.find('\0') {
        return Err(syntax_error("the document has a zero byte").at(place_of(text, offset)));
    }

    let mut reader = Reader::from_str(text);
    reader.config_mut().expand_empty_elements = true;
    // Cameras put addresses and names into their events without escaping them.
    reader.config_mut().allow_dangling_amp = true;
    let mut has_root = false;
    let mut events = 0_u32;
    loop {
        if events.is_multiple_of(EVENTS_PER_CHECK) {
            cx.check()?;
        }
        events = events.wrapping_add(1);

        let start = reader.buffer_position() as usize;
        let event = reader
            .read_event()
            .map_err(|error| convert(error).at(place_of(text, reader.error_position() as usize)))?;
        if has_root && builder.open_element().is_none() && matches!(event, Event::Start(_)) {
            let error = syntax_error("a second root element starts here");
            return Err(error.at(place_of(text, start)).with_hint("pass each document on its own"));
        }
        has_root |= matches!(event, Event::Start(_));

        match pass(&event, has_root, builder) {
            Err(error) if error.kind() == ErrorKind::Cancelled => return Err(error),
            Err(error) => return Err(error.at(place_of(text, start))),
            Ok(()) if matches!(event, Event::Eof) => return Ok(()),
            Ok(()) => {}
        }
    }
}

fn pass(event: &Event<'_>, has_root: bool, builder: &mut ValueBuilder<'_>) -> Result<()> {
    let is_outside = builder.open_element().is_none();
    match event {
        Event::Start(tag) | Event::Empty(tag) => {
            builder.open(checked_name(tag.name().into_inner())?, &attributes(tag)?)
        }
        Event::End(_) => builder.close(),
        Event::Comment(_) | Event::Decl(_) | Event::PI(_) | Event::DocType(_) => Ok(()),
        Event::Eof => match builder.open_element() {
            Some(name) => Err(syntax_error(format!("the document ends within the element `{name:.60}`"))),
            None if !has_root => Err(syntax_error("the document has no element")),
            None => Ok(()),
        },
        Event::Text(text) if is_outside && text.trim_ascii().is_empty() => Ok(()),
        _ if is_outside => Err(syntax_error("there is text outside the root element")),
        Event::Text(text) => {
            builder.add_text(&text.xml10_content());
            Ok(())
        }
        Event::CData(text) => {
            builder.add_exact_text(&text.xml10_content());
            Ok(())
        }
        Event::GeneralRef(reference) => {
            builder.add_exact_text(&resolve(reference)?);
            Ok(())
        }
    }
}

/// Returns the attributes of `tag` without its declarations of namespaces.
fn attributes<'a>(tag: &'a BytesStart<'_>) -> Result<TagAttributes<'a>> {
    let mut attributes = Vec::new();
    for attribute in tag.attributes() {
        let attribute = attribute.map_err(|error| convert(error.into()))?;
        if attribute.key.as_namespace_binding().is_none() {
            let value = attribute.normalized_value_with(XmlVersion::Implicit1_0, 1, resolve_xml_entity);
            attributes.push((checked_name(attribute.key.into_inner())?, value.map_err(convert)?));
        }
    }
    Ok(attributes)
}

/// The parser takes any characters for a name, and so would read `a <= b` as the start of a tag.
fn checked_name(name: &str) -> Result<&str> {
    let is_letter =
        |symbol: char| !symbol.is_ascii() || symbol.is_ascii_alphanumeric() || "_-.:".contains(symbol);
    if name.is_empty() || name.ends_with(':') || !name.chars().all(is_letter) {
        return Err(syntax_error("a tag has an invalid name").with_hint("write a `<` in a text as `&lt;`"));
    }
    Ok(name)
}

fn resolve(reference: &BytesRef<'_>) -> Result<Cow<'static, str>> {
    if let Some(symbol) = reference.resolve_char_ref().map_err(convert)? {
        return Ok(symbol.to_string().into());
    }
    resolve_xml_entity(reference).map(Cow::from).ok_or_else(|| entity_error(reference))
}

fn convert(error: quick_xml::Error) -> Error {
    use quick_xml::Error::{Escape, IllFormed, InvalidAttr, Syntax};

    match error {
        Escape(EscapeError::UnrecognizedEntity(_, name)) => entity_error(&name),
        Escape(EscapeError::UnterminatedEntity(_)) => {
            syntax_error("an `&` starts no reference").with_hint("write it as `&amp;`")
        }
        InvalidAttr(AttrError::Duplicated(..)) => syntax_error("the tag has an attribute twice"),
        InvalidAttr(_) => syntax_error("an attribute of the tag lacks its `=` or its quotes"),
        Syntax(cause) => syntax_error(cause.to_string()),
        IllFormed(cause) => syntax_error(format!("{:.200}", cause.to_string())),
        other => syntax_error(other.to_string()),
    }
}

fn syntax_error(message: impl Into<String>) -> Error {
    Error::invalid("xml.syntax", message.into())
        .with_hint("check that the input is one complete XML document")
}

fn entity_error(name: &str) -> Error {
    Error::invalid("xml.entity", format!("the entity `&{name:.40};` is not resolved"))
        .with_hint("write the character itself, or its number as in `&#176;`")
}

/// Returns the line and the column of the byte at `offset`, as an editor shows them.
#[must_use]
pub fn place_of(text: &str, offset: usize) -> String {
    let above = &text[..text.floor_char_boundary(offset)];
    let line_breaks = above.matches(['\n', '\r']).count() - above.matches("\r\n").count();
    let column = above.rsplit(['\n', '\r']).next().unwrap_or_default().chars().count();
    format!("line {} column {}", line_breaks + 1, column + 1)
}

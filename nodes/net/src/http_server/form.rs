//! Decodes queries and posted forms as maps. A repeated name becomes a list.

use std::{convert::Infallible, sync::Arc};

use axum::body::Bytes;
use encoding_rs::WINDOWS_1252;
use futures_util::stream;
use kailash_core::{Map, Value, value};
use percent_encoding::percent_decode;

use crate::charset;

/// Returns whether `body` has the shape `name=value&...`. curl and many devices label any body as a form, also JSON,
/// XML and InfluxDB's lines.
pub(super) fn is_urlencoded(body: &[u8]) -> bool {
    let first_name = body.iter().position(|byte| *byte == b'=').map(|end| &body[..end]);
    !body.iter().any(u8::is_ascii_control)
        && first_name.is_some_and(|name| !name.iter().any(|byte| b" \"<{,".contains(byte)))
}

/// Parses a query, or a body of the type `application/x-www-form-urlencoded`.
pub(super) fn parse_urlencoded(encoded: &[u8], media_type: &str) -> Map {
    // Forms rarely name their character set, and older senders use that of early browsers.
    let fallback = charset::from_content_type(media_type).unwrap_or(WINDOWS_1252);
    let unescape = |part: &[u8]| {
        String::from_utf8(percent_decode(part).collect())
            .unwrap_or_else(|error| fallback.decode_without_bom_handling(error.as_bytes()).0.into_owned())
    };
    let spaced: Vec<u8> = encoded.iter().map(|&byte| if byte == b'+' { b' ' } else { byte }).collect();
    let mut fields = Map::new();
    for pair in spaced.split(|byte| *byte == b'&').filter(|pair| !pair.is_empty()) {
        let mut parts = pair.splitn(2, |byte| *byte == b'=').map(unescape);
        let name = parts.next().unwrap_or_default();
        add_field(&mut fields, &name, parts.next().unwrap_or_default().into());
    }
    fields
}

/// Parses `multipart/form-data`. A file becomes a map of `filename`, `content_type` and `content`.
pub(super) async fn parse_multipart(body: Bytes, media_type: &str) -> multer::Result<Map> {
    let boundary = multer::parse_boundary(media_type)?;
    let mut parts = multer::Multipart::new(stream::iter([Ok::<_, Infallible>(body)]), boundary);
    let mut fields = Map::new();
    while let Some(part) = parts.next_field().await? {
        let name = part.name().unwrap_or_default().to_owned();
        let filename = part.file_name().map(str::to_owned);
        let content_type = part.content_type().map(ToString::to_string);
        let content = part.bytes().await?;
        let field = if filename.is_some() {
            value!({"filename": filename, "content_type": content_type, "content": (Value::bytes(content))})
        } else {
            text_or_bytes(&content, content_type.as_deref().unwrap_or_default())
        };
        add_field(&mut fields, &name, field);
    }
    Ok(fields)
}

/// Returns `content` as text if it is valid in UTF-8 or in the character set that `media_type` names.
pub(super) fn text_or_bytes(content: &Bytes, media_type: &str) -> Value {
    match charset::utf8_or_declared(content, media_type) {
        Some(text) if media_type.contains("octet-stream") => text.into_owned().into(),
        Some(text) => charset::trim_zeros(&text).into(),
        None => Value::bytes(content.clone()),
    }
}

fn add_field(fields: &mut Map, name: &str, field: Value) {
    match fields.get_mut(name) {
        Some(Value::List(earlier)) => Arc::make_mut(earlier).push(field),
        Some(first) => *first = Value::list(vec![std::mem::take(first), field]),
        None => drop(fields.insert(name, field)),
    }
}

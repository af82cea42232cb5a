//! Parses stream entries from Redis replies. Every entry that Kailash writes has one field.

use redis::Value as Reply;

/// An entry of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StreamEntry {
    pub(crate) id: String,
    /// The value of the field. Empty if the entry was deleted while it was still pending.
    pub(crate) body: Vec<u8>,
}

/// Returns the text of a reply.
pub(crate) fn text(reply: &Reply) -> Option<&str> {
    match reply {
        Reply::BulkString(bytes) => std::str::from_utf8(bytes).ok(),
        Reply::SimpleString(text) | Reply::VerbatimString { text, .. } => Some(text),
        _ => None,
    }
}

/// Parses the entries in a reply to XRANGE or XCLAIM, or the entries of one stream.
pub(in super::super) fn entries(reply: Reply) -> Vec<StreamEntry> {
    let Reply::Array(entries) = reply else { return Vec::new() };
    entries.into_iter().filter_map(entry).collect()
}

fn entry(reply: Reply) -> Option<StreamEntry> {
    let Reply::Array(mut parts) = reply else { return None };
    let fields = (parts.len() > 1).then(|| parts.swap_remove(1));
    let id = text(parts.first()?)?.to_owned();
    let body = match fields {
        Some(Reply::Array(fields)) => fields.into_iter().nth(1),
        _ => None,
    };
    let Some(Reply::BulkString(body)) = body else { return Some(StreamEntry { id, body: Vec::new() }) };
    Some(StreamEntry { id, body })
}

/// Parses the entries of each stream in a reply to XREAD or XREADGROUP. Returns none if the read timed out.
pub(crate) fn streams(reply: Reply) -> Vec<(String, Vec<StreamEntry>)> {
    let Reply::Array(streams) = reply else { return Vec::new() };
    let stream = |reply: Reply| {
        let Reply::Array(mut parts) = reply else { return None };
        let listed = parts.pop()?;
        Some((text(parts.first()?)?.to_owned(), entries(listed)))
    };
    streams.into_iter().filter_map(stream).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bulk(text: &str) -> Reply {
        Reply::BulkString(text.into())
    }

    #[test]
    fn entries_are_read_with_and_without_their_content() {
        let complete = Reply::Array(vec![bulk("1-0"), Reply::Array(vec![bulk("t"), bulk("body")])]);
        let deleted = Reply::Array(vec![bulk("2-0"), Reply::Nil]);
        let read =
            streams(Reply::Array(vec![Reply::Array(vec![bulk("q"), Reply::Array(vec![complete, deleted])])]));
        let entry = |id: &str, body: &str| StreamEntry { id: id.into(), body: body.into() };
        assert_eq!(read, [("q".to_owned(), vec![entry("1-0", "body"), entry("2-0", "")])]);
        assert_eq!(streams(Reply::Nil), []);
    }
}

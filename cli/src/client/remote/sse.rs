//! An incremental parser for server-sent events (HTML standard, "9.2 Server-sent events"). Performs no I/O.

/// The maximum size of one message. The messages of a host are far smaller.
const MAX_MESSAGE_BYTES: usize = 1 << 20;

/// One server-sent event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SseMessage {
    /// The event type; `message` if the event names none.
    pub(crate) event: String,
    /// The data lines, joined with newlines.
    pub(crate) data: String,
}

/// A message exceeds the size limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MessageTooLong;

/// Parses chunks of bytes into messages.
#[derive(Default)]
pub(crate) struct SseParser {
    line: Vec<u8>,
    event: String,
    data: String,
    /// Whether a line has been read. A byte order mark may precede only the first line.
    past_first_line: bool,
    /// Whether the last byte was a carriage return, so that a following line feed is skipped.
    last_was_cr: bool,
}

impl SseParser {
    /// Consumes `bytes` and returns the messages that they complete.
    ///
    /// # Errors
    /// Fails if a message is too long. The parser is unusable afterwards.
    pub(crate) fn feed(&mut self, bytes: &[u8]) -> Result<Vec<SseMessage>, MessageTooLong> {
        let mut messages = Vec::new();
        for &byte in bytes {
            let after_cr = std::mem::replace(&mut self.last_was_cr, byte == b'\r');
            match byte {
                b'\n' if after_cr => {}
                b'\n' | b'\r' => messages.extend(self.end_line()),
                _ if self.line.len() + self.data.len() >= MAX_MESSAGE_BYTES => return Err(MessageTooLong),
                _ => self.line.push(byte),
            }
        }
        Ok(messages)
    }

    fn end_line(&mut self) -> Option<SseMessage> {
        let line = std::mem::take(&mut self.line);
        let line = String::from_utf8_lossy(&line);
        let line = if self.past_first_line { &*line } else { line.trim_start_matches('\u{feff}') };
        self.past_first_line = true;
        if line.is_empty() {
            return self.dispatch();
        }
        let (field, value) = line.split_once(':').unwrap_or((line, ""));
        let value = value.strip_prefix(' ').unwrap_or(value);
        match field {
            "event" => value.clone_into(&mut self.event),
            "data" => {
                self.data.push_str(value);
                self.data.push('\n');
            }
            // Comments are keepalives. Ids are ignored because a host does not replay missed events.
            _ => {}
        }
        None
    }

    fn dispatch(&mut self) -> Option<SseMessage> {
        let mut event = std::mem::take(&mut self.event);
        let mut data = std::mem::take(&mut self.data);
        data.pop()?;
        if event.is_empty() {
            "message".clone_into(&mut event);
        }
        Some(SseMessage { event, data })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(event: &str, data: &str) -> SseMessage {
        SseMessage { event: event.into(), data: data.into() }
    }

    fn parse(text: &str) -> Vec<SseMessage> {
        SseParser::default().feed(text.as_bytes()).unwrap()
    }

    #[test]
    fn message_has_a_type_and_data_lines() {
        let text = "id: 7\nevent: run.started\ndata: {\"a\":1}\n\ndata: one\ndata:two\ndata:  three\n\n";
        assert_eq!(
            parse(text),
            [message("run.started", "{\"a\":1}"), message("message", "one\ntwo\n three")]
        );
    }

    #[test]
    fn comments_unknown_fields_and_messages_without_data_are_ignored() {
        assert_eq!(
            parse(": alive\n\nretry: 10\nevent: lost\n\nnonsense\ndata: kept\n\n"),
            [message("message", "kept")]
        );
        assert_eq!(parse("data\n\n"), [message("message", "")], "a field without a colon has an empty value");
    }

    #[test]
    fn all_line_endings_are_accepted_and_a_bom_is_skipped() {
        assert_eq!(parse("\u{feff}data: a\r\ndata: b\rdata: c\n\r\n"), [message("message", "a\nb\nc")]);
    }

    #[test]
    fn chunk_boundaries_do_not_affect_the_result() {
        let text = "event: é\r\ndata: Grüße\r\n\r\ndata: 2\n\n: x\n\n";
        let expected = parse(text);
        assert_eq!(expected.len(), 2);
        for size in 1..text.len() {
            let mut parser = SseParser::default();
            let parts = text.as_bytes().chunks(size).flat_map(|part| parser.feed(part).unwrap());
            assert_eq!(parts.collect::<Vec<_>>(), expected, "pieces of {size} bytes");
        }
    }

    #[test]
    fn message_is_incomplete_until_an_empty_line() {
        let mut parser = SseParser::default();
        assert_eq!(parser.feed(b"data: 1\n").unwrap(), []);
        assert_eq!(parser.feed(b"\n").unwrap(), [message("message", "1")]);
    }

    #[test]
    fn oversized_message_is_an_error_and_memory_stays_bounded() {
        let mut parser = SseParser::default();
        let line = format!("data: {}\n", "x".repeat(1000));
        let error = (0..2000).find_map(|_| parser.feed(line.as_bytes()).err());
        assert_eq!(error, Some(MessageTooLong));
        assert!(parser.data.len() <= MAX_MESSAGE_BYTES);
        assert_eq!(SseParser::default().feed(&vec![b'x'; MAX_MESSAGE_BYTES + 1]), Err(MessageTooLong));
    }
}

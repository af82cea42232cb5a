//! Splits the chunks of a response into lines, for JSON Lines and server-sent events.

/// The bytes of a stream that are not yet returned as lines. Chunks may end anywhere, also inside a character.
#[derive(Default)]
pub(super) struct LineBuffer {
    bytes: Vec<u8>,
    /// The start of the next line.
    start: usize,
    /// The end of the bytes that were searched for a line feed, so that a long line is searched only once.
    searched: usize,
}

impl LineBuffer {
    pub(super) fn extend(&mut self, chunk: &[u8]) {
        self.bytes.drain(..self.start);
        self.searched -= self.start;
        self.start = 0;
        self.bytes.extend_from_slice(chunk);
    }

    /// Returns the next complete line that is not blank, without surrounding white space.
    pub(super) fn next_line(&mut self) -> Option<&[u8]> {
        while let Some(offset) = memchr::memchr(b'\n', &self.bytes[self.searched..]) {
            self.searched += offset + 1;
            let line = std::mem::replace(&mut self.start, self.searched)..self.searched;
            if !self.bytes[line.clone()].trim_ascii().is_empty() {
                return Some(self.bytes[line].trim_ascii());
            }
        }
        self.searched = self.bytes.len();
        None
    }

    /// Returns the bytes after the last returned line.
    pub(super) fn pending(&self) -> &[u8] {
        &self.bytes[self.start..]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_do_not_depend_on_the_size_of_the_chunks() {
        let text = "größe\r\n\r\n\n{\"a\": \"✓\"}\nrest".as_bytes();
        for size in 1..=text.len() {
            let mut buffer = LineBuffer::default();
            let mut lines = Vec::new();
            for chunk in text.chunks(size) {
                buffer.extend(chunk);
                while let Some(line) = buffer.next_line() {
                    lines.push(String::from_utf8(line.to_vec()).unwrap());
                }
            }
            assert_eq!(lines, ["größe", "{\"a\": \"✓\"}"], "{size}");
            assert_eq!(buffer.pending(), b"rest");
        }
    }
}

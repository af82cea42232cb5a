//! `JSONLinesReader`: reads a file with one JSON value per line as a list or a stream.

use std::{
    io::{BufRead, BufReader, Read},
    path::Path,
    sync::Arc,
    time::Duration,
};

use kailash_core::{
    Error, Kind, Result, Retry, Value,
    node::{
        Body, BuildContext, Context, Effect, Input, Inputs, NodeType, Outcome, Output, Outputs, Source, Spec,
    },
};
use kailash_nodes_kit::{
    files::{self, DEFAULT_MAX_BYTES},
    policy::FileAccess,
};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::data::{
    encoding::Encoding,
    lines::LineReader,
    rotation::{FileSegment, RotatingSource},
    stream::RowReader,
    table::Transcoder,
};

/// Reads a JSON Lines file.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(in crate::data) struct JsonLinesReader {
    /// The maximum file size in bytes, unless the values are sent over a stream connection.
    max_bytes: u64,
}

impl Default for JsonLinesReader {
    fn default() -> Self {
        Self { max_bytes: DEFAULT_MAX_BYTES }
    }
}

impl NodeType for JsonLinesReader {
    fn spec() -> Spec {
        Spec::new("JSONLinesReader", "data", "Reads a file with one JSON value per line.")
            .inputs([Input::required(
                "file_path",
                Kind::Text,
                "The file to read, in UTF-8 or UTF-16. Empty lines are skipped.",
            )])
            .outputs([Output::new("data", Kind::List, "The values, one per line.").streaming()])
            .effect(Effect::Idempotent)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let dir = FileAccess::of(cx);
        let max_bytes = self.max_bytes;
        let source_dir = dir.clone();
        let read_all = move |mut inputs: Inputs, cx: Context| {
            let path = inputs.text(0).and_then(|path| dir.readable(&path));
            async move {
                let path = path?;
                let task_cx = cx.clone();
                let rows = cx.blocking(move || {
                    JsonRowReader::new(files::open_bounded(&path, max_bytes)?, &path)?.read_all(&task_cx)
                });
                Ok(Outcome::Done(Outputs::one(rows.await?)))
            }
        };
        let source = move |mut inputs: Inputs, _: &Context| {
            let name = inputs.text(0)?;
            let path = source_dir.readable(&name)?;
            let open = |file: &FileSegment| {
                Ok(JsonRowReader {
                    is_rotated: file.is_rotated,
                    ..JsonRowReader::new(file.content()?, &file.path)?
                })
            };
            Ok(Box::new(RotatingSource::new(path, name, 0, &source_dir.policy, open)) as Box<dyn Source>)
        };
        Ok(Body::future(read_all).with_source(source))
    }
}

struct JsonRowReader {
    lines: LineReader,
    /// Whether a truncated last line is skipped instead of rejected.
    is_rotated: bool,
}

impl JsonRowReader {
    /// Reads `file` as UTF-8, unless it starts with a byte order mark or with the zero bytes of UTF-16.
    fn new(file: impl Read + Send + 'static, path: &Path) -> Result<Self> {
        let mut file = BufReader::new(file);
        let head = file.fill_buf().map_err(|error| Error::io(path, error))?;
        let declared = head.iter().take(2).all(|byte| *byte != 0).then_some(Encoding::UTF_8);
        let lines = LineReader::new(Transcoder::new(Box::new(file), declared, Arc::default()), path);
        Ok(Self { lines, is_rotated: false })
    }

    /// Reads the next line. Returns `false` at the end of the file.
    fn advance(&mut self) -> Result<bool> {
        // The decoder's hint names the setting `encoding`, which this node does not have.
        self.lines.advance().map_err(|error| match error.code() {
            "text.encoding" => error.with_hint("save the file as UTF-8"),
            _ => error,
        })
    }
}

impl RowReader for JsonRowReader {
    fn next_row(&mut self) -> Result<Option<Value>> {
        while self.advance()? {
            let line = self.lines.line();
            if line.iter().all(u8::is_ascii_whitespace) {
                continue;
            }
            return match Value::from_external_json(line).map_err(|error| error.at(self.lines.location())) {
                Ok(value) => Ok(Some(value)),
                Err(error) if !self.lines.lacks_line_break() => Err(error),
                Err(error) if self.is_rotated => {
                    tracing::warn!(
                        target: "kailash_nodes::data::json::lines_reader",
                        %error,
                        "skipped the truncated last line of a rotated file"
                    );
                    Ok(None)
                }
                Err(error) => Err(error
                    .with_retry(Retry::After(Duration::ZERO))
                    .with_hint("the file ends within this line: if it is still being written, try again")),
            };
        }
        Ok(None)
    }

    fn bytes_read(&self) -> u64 {
        self.lines.bytes()
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};

    use super::*;

    fn node(content: impl AsRef<[u8]>) -> (tempfile::NamedTempFile, NodeTest) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), content).unwrap();
        let config = value!({"file_path": (file.path().to_str().unwrap())});
        (file, NodeTest::new::<JsonLinesReader>(config, &Services::default()).unwrap())
    }

    #[tokio::test]
    async fn each_line_is_a_value_in_a_list_or_stream() {
        let (_file, node) = node("{\"a\":1}\n\n[2]\r\n3");
        let expected = value!([{"a": 1}, [2], 3]);
        assert_eq!(node.run(value!({})).await.unwrap().get("data"), Some(&expected));
        let streamed = node.stream(value!({}), vec![]).await.unwrap();
        assert_eq!(Value::list(streamed.items[0].clone()), expected);
    }

    #[tokio::test]
    async fn utf_16_is_read_as_a_list_or_stream() {
        // U+010A contains the byte of a line feed.
        let text = "{\"a\": \"ü € \u{10a} 🦀\"}\r\n".repeat(3000);
        let expected = Value::list(vec![value!({"a": "ü € \u{10a} 🦀"}); 3000]);
        let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for content in [[b"\xff\xfe", &little[..]].concat(), [b"\xfe\xff", &big[..]].concat()] {
            let (_file, node) = node(content);
            assert_eq!(node.run(value!({})).await.unwrap().get("data"), Some(&expected));
            let streamed = node.stream(value!({}), vec![]).await.unwrap();
            assert_eq!(Value::list(streamed.items[0].clone()), expected);
        }
        let (_file, without_bom) = node(b"1\0\n\x002\0");
        assert_eq!(without_bom.run(value!({})).await.unwrap().get("data"), Some(&value!([1, 2])));
        let (_file, truncated) = node(b"\xff\xfe1\0\n\x002");
        let error = truncated.run(value!({})).await.unwrap_err();
        assert_eq!((error.code(), error.hint()), ("text.encoding", Some("save the file as UTF-8")));
    }

    #[tokio::test]
    async fn syntax_error_has_the_line_number() {
        let (file, node) = node("1\n{\"a\n");
        let error = node.run(value!({})).await.unwrap_err();
        assert_eq!(error.code(), "json.syntax");
        assert_eq!(error.place(), Some(format!("{} line 2", file.path().display()).as_str()));
    }

    #[tokio::test]
    async fn only_a_truncated_line_is_retryable() {
        for (content, retry) in [("1\n{\"a", Retry::After(Duration::ZERO)), ("1\n{\"a\n", Retry::Never)] {
            let (_file, node) = node(content);
            let error = node.run(value!({})).await.unwrap_err();
            assert_eq!((error.code(), error.retry()), ("json.syntax", retry));
        }
    }
}

//! `JSONLinesReader`: reads a file with one JSON value per line as a list or a stream.

use std::{
    io::{BufRead, BufReader, Read},
    path::Path,
    sync::Arc,
};

use kailash_core::{
    Kind, Result, Value,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outcome, Outputs, Role, Setup, Spec},
    ports,
};
use kailash_nodes_kit::{files::DEFAULT_MAX_BYTES, policy::FileAccess};
use schemars::JsonSchema;
use serde::Deserialize;

use super::columns::parse_columns;
use crate::{
    blocking_rows::RowReader,
    cr_endings::{has_cr_endings, with_line_feeds},
    encoding::Encoding,
    growth::is_pending,
    invalid_line::SkipPolicy,
    lines::LineReader,
    rotation::{FileSegment, SourceSettings, whole_form},
    table::{Transcoder, open_decompressed, read_error},
};

/// Reads a JSON Lines file, optionally compressed (`.gz`, `.zst`).
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct JsonLinesReader {
    /// The maximum file size in bytes, also after decompression, unless the values are sent over a stream connection.
    max_bytes: u64,
    /// Whether to skip a damaged line with a warning. Otherwise it fails a run, and a flow applies `flow.on_error`.
    skip_invalid: bool,
    /// Whether to leave a last line without a line break for later, because the file is still being written.
    skip_incomplete: bool,
    /// Whether a flow waits for new lines at the end, and follows the file through rotations. `file_path` may then be a
    /// glob, such as `logs/*.jsonl`.
    follow: bool,
    /// With `follow`, the field that gets the name of each row's file. A value that is not a map is then in the field `value`.
    #[schemars(transform = Role::Data)]
    file_field: Option<String>,
}

impl Default for JsonLinesReader {
    fn default() -> Self {
        Self {
            max_bytes: DEFAULT_MAX_BYTES,
            skip_invalid: false,
            skip_incomplete: false,
            follow: false,
            file_field: None,
        }
    }
}

ports! {
    inputs In {
        FILE_PATH as ReadFile: required(
            Kind::Text,
            "The file to read, in UTF-8 or UTF-16. Empty lines are skipped.",
        ),
    }
    outputs Out {
        DATA: new(Kind::List, "The values, one per line.").streaming(),
    }
}

impl NodeType for JsonLinesReader {
    fn spec() -> Spec {
        Spec::new("JSONLinesReader", "data", "Reads a file with one JSON value per line.")
            .ports(In)
            .checks_access()
            .ports(Out)
            .effect(Effect::Idempotent)
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        SourceSettings::check(self.follow, self.file_field.as_deref())
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn is_endless(&self) -> bool {
        self.follow
    }

    fn only_reads(&self, _: &Inputs) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let dir = FileAccess::of(cx);
        let max_bytes = self.max_bytes;
        let skip = SkipPolicy { invalid: self.skip_invalid, incomplete: self.skip_incomplete };
        let settings = SourceSettings {
            access: dir.clone(),
            port: 0,
            skip,
            follow: self.follow,
            file_field: self.file_field.as_deref().map(Into::into),
        };
        let read_all = move |mut inputs: Inputs, cx: Context| {
            let path = inputs.text(In::FILE_PATH).and_then(|path| dir.readable(&path));
            async move {
                let path = path?;
                let task_cx = cx.clone();
                let rows = cx.blocking(move || {
                    open_lines(
                        open_decompressed(&path, max_bytes)?,
                        &path,
                        skip.incomplete,
                        has_cr_endings(&path),
                    )?
                    .read_all(skip, &task_cx)
                });
                Ok(Outcome::Done(Outputs::one(rows.await?)))
            }
        };
        let source = move |mut inputs: Inputs, cx: &Context| {
            let name = inputs.text(In::FILE_PATH)?;
            let open = move |file: &FileSegment| {
                open_lines(
                    file.open()?,
                    &file.path,
                    skip.incomplete && file.may_end_early(),
                    file.has_cr_endings,
                )
            };
            settings.open(&name, name.clone(), None, cx, open)
        };
        Ok(whole_form(self.follow, read_all).with_source(source))
    }
}

/// Reads the `content` of the file at `path` as UTF-8, unless it starts with a byte order mark or with the zero bytes of UTF-16. Blocks.
fn open_lines(
    content: Box<dyn Read + Send>,
    path: &Path,
    needs_line_break: bool,
    has_cr_endings: bool,
) -> Result<LineReader> {
    let mut file = BufReader::new(content);
    let head = match file.fill_buf() {
        Err(error) if is_pending(&error) => &[],
        head => head.map_err(|error| read_error(path, error))?,
    };
    let is_utf_16 = matches!(head, [0, 1..=255, ..] | [1..=255, 0, ..]);
    let text = Transcoder::new(Box::new(file), (!is_utf_16).then_some(Encoding::UTF_8), Arc::default());
    let text = with_line_feeds(text, has_cr_endings);
    Ok(LineReader::new(text, path, parse_line, needs_line_break).with_columns(parse_columns))
}

fn parse_line(line: &[u8]) -> Result<Option<Value>> {
    (!line.trim_ascii().is_empty()).then(|| Value::from_external_json(line)).transpose()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kailash_core::{Retry, Services, testing::NodeTest, value};

    use super::*;
    use crate::blocking_rows::RowChunk;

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
        assert_eq!(
            (error.code(), error.message()),
            ("file.incomplete", "the file ends within a character of utf-16le")
        );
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

    /// In a batch of one row, a rating such as `Average` would be reported as a total.
    #[test]
    fn line_across_two_buffers_is_no_batch_of_its_own() {
        let text = format!("{{\"n\": 1, \"rating\": \"{:200}\"}}\n", "Average").repeat(10_000);
        let mut reader =
            open_lines(Box::new(std::io::Cursor::new(text)), Path::new("in"), false, false).unwrap();
        let chunks = std::iter::from_fn(|| reader.read_chunk(true, usize::MAX).unwrap());
        let sizes: Vec<_> = chunks.map(|chunk| chunk.rows()).collect();
        assert!(sizes.len() > 2 && !sizes.contains(&1) && sizes.iter().sum::<u64>() == 10_000, "{sizes:?}");
    }

    #[test]
    fn columns_keep_the_order_and_the_line_numbers_of_rows() {
        let line = |n: usize| match n {
            // A buffer holds about 11,000 lines, so these fall into both of its halves.
            2000 | 46_000 => "{\"n\": 1, \"city\"\n".to_owned(),
            20_000 => "\n".to_owned(),
            30_000 => "{\"other\": true}\r\n".to_owned(),
            _ => format!("{{\"n\": {n}, \"city\": \"{:70}\"}}\n", "Köln"),
        };
        let text: String = (1..50_000).map(line).collect();
        let read = |wants_columns| {
            let content = Box::new(std::io::Cursor::new(text.clone()));
            let mut reader = open_lines(content, Path::new("in"), false, false).unwrap();
            let mut rows = Vec::new();
            let mut in_columns = 0;
            while let Some(chunk) = reader.read_chunk(wants_columns, usize::MAX).unwrap() {
                match chunk {
                    RowChunk::Rows(more) => rows.extend(more),
                    RowChunk::Invalid(line) => rows.push(line.error.place().into()),
                    RowChunk::Columns(columns) => {
                        in_columns += columns.len();
                        columns.shared_rows(&mut rows);
                    }
                }
            }
            assert_eq!((in_columns > 45_000, reader.bytes_read()), (wants_columns, text.len() as u64));
            rows
        };
        let rows = read(true);
        assert_eq!(rows[1999].as_str(), Some("in line 2000"));
        assert_eq!(rows[45_998].as_str(), Some("in line 46000"));
        assert!(rows == read(false));
    }
}

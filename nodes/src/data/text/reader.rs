//! `TextReader`: a text file to one text, or to a stream of its lines.

use std::{path::Path, sync::Arc};

use kailash_core::{
    Error, Kind, Result, Text, Value,
    node::{
        Body, BuildContext, Context, Effect, Input, Inputs, NodeType, Outcome, Output, Outputs, Setup,
        Source, Spec,
    },
};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::data::{
    early,
    encoding::Encoding,
    files::{self, DEFAULT_MAX_BYTES},
    lines::Lines,
    rotation::{RotatingSource, Segment},
    stream::Rows,
    table::Transcoder,
};
use crate::policy::FileAccess;

/// Reads a text file.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(in crate::data) struct TextReader {
    /// The size in bytes above which a file is refused unless its lines leave over a stream connection.
    max_bytes: u64,
}

impl Default for TextReader {
    fn default() -> Self {
        Self { max_bytes: DEFAULT_MAX_BYTES }
    }
}

const LINES_PORT: usize = 1;

impl NodeType for TextReader {
    fn spec() -> Spec {
        Spec::new("TextReader", "data", "Reads a text file.")
            .inputs([
                Input::required("file_path", Kind::Text, "The file to read."),
                Input::with_default(
                    "encoding",
                    Kind::Text,
                    "utf-8",
                    "The text encoding, such as utf-8, utf-16 or windows-1252.",
                ),
            ])
            .outputs([
                Output::new("text", Kind::Text, "The whole text; not over stream connections."),
                Output::new(
                    "lines",
                    Kind::Text,
                    "The lines without their ends; only over stream connections.",
                )
                .streaming(),
            ])
            .effect(Effect::Idempotent)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        early::check(setup, "encoding", str::parse::<Encoding>)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let (dir, max_bytes) = (FileAccess::of(cx), self.max_bytes);
        let source_dir = dir.clone();
        let whole = move |mut inputs: Inputs, cx: Context| {
            let dir = dir.clone();
            async move {
                let path = dir.readable(&inputs.text(0)?)?;
                let encoding = inputs.text(1)?.parse()?;
                let text = cx.blocking(move || read(&path, encoding, max_bytes)).await?;
                let mut outputs = Outputs::none(2);
                outputs.set(0, text);
                Ok(Outcome::Done(outputs))
            }
        };
        let source = move |mut inputs: Inputs, _: &Context| {
            let path = source_dir.readable(&inputs.text(0)?)?;
            let (file, encoding) = (path.display().to_string(), inputs.text(1)?.parse()?);
            let open = move |file: &Segment| {
                let text = Transcoder::new(file.content()?, Some(encoding), Arc::default());
                Ok(TextRows(Lines::new(text, &file.path)))
            };
            let source = RotatingSource::new(path, file, LINES_PORT, &source_dir.policy, open);
            Ok(Box::new(source) as Box<dyn Source>)
        };
        Ok(Body::future(whole).with_source(source))
    }
}

fn read(path: &Path, encoding: Encoding, max_bytes: u64) -> Result<Text> {
    let content = files::read(path, max_bytes)?;
    let (encoding, mark) = Encoding::of_mark(&content).unwrap_or((encoding, 0));
    let content = content.get(mark..).unwrap_or_default();
    let text = encoding.decode(content).map_err(|valid| {
        let line = content[..valid].split(|byte| *byte == b'\n').count();
        not_text(format!("{} line {line}", path.display()))
    })?;
    Ok(Text::from(&*text))
}

fn not_text(place: String) -> Error {
    Error::invalid("text.utf8", "the line is not UTF-8").at(place).with_hint(
        "set `encoding` to the one of the file, such as `windows-1252`, or read bytes with FileReader",
    )
}

/// The lines of a file that is decoded as it is read.
struct TextRows(Lines);

impl Rows for TextRows {
    fn next_row(&mut self) -> Result<Option<Value>> {
        if !self.0.advance()? {
            return Ok(None);
        }
        match std::str::from_utf8(self.0.line()) {
            Ok(text) => Ok(Some(Value::from(text))),
            Err(_) => Err(not_text(self.0.place())),
        }
    }

    fn bytes_read(&self) -> u64 {
        self.0.bytes()
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};

    use super::*;

    fn node(content: &[u8]) -> (tempfile::NamedTempFile, NodeTest) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), content).unwrap();
        let config = value!({"file_path": (file.path().to_str().unwrap())});
        (file, NodeTest::new::<TextReader>(config, &Services::default()).unwrap())
    }

    #[tokio::test]
    async fn the_whole_text_is_read_and_nothing_else_given() {
        let (_file, node) = node("a\r\nö\n".as_bytes());
        let got = node.run(value!({})).await.unwrap();
        assert_eq!(Value::from(got), value!({"text": "a\r\nö\n"}));
    }

    #[tokio::test]
    async fn a_stream_gives_the_lines() {
        let (_file, node) = node(b"a\r\n\ncaf\xe9");
        let got = node.stream(value!({"encoding": "latin-1"}), vec![]).await.unwrap();
        assert_eq!(got.items[LINES_PORT], [value!("a"), value!(""), value!("café")]);
    }

    #[tokio::test]
    async fn utf_16_is_read_whole_and_by_line() {
        let (_file, node) = node(b"\xff\xfe\xfc\0\n\0\x0a\x0b\n\0");
        let text = Value::from(node.run(value!({})).await.unwrap());
        assert_eq!(text, value!({"text": "ü\n\u{b0a}\n"}));
        let got = node.stream(value!({}), vec![]).await.unwrap();
        assert_eq!(got.items[LINES_PORT], [value!("ü"), value!("\u{b0a}")]);
    }

    #[tokio::test]
    async fn bytes_that_are_no_text_are_named_by_their_line() {
        let (_file, node) = node(b"a\nb\n\xff\n");
        for error in
            [node.run(value!({})).await.unwrap_err(), node.stream(value!({}), vec![]).await.unwrap_err()]
        {
            assert_eq!(error.code(), "text.utf8");
            assert!(error.place().unwrap().ends_with("line 3"), "{error}");
        }
    }
}

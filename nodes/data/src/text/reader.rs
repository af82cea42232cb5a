//! `TextReader`: reads a text file as one text or as a stream of lines.

use std::{path::Path, sync::Arc};

use kailash_core::{
    Error, Kind, Result, Text, Value,
    node::{
        Body, BuildContext, Context, Effect, Inputs, MAIN_PORT, NodeType, Outcome, Outputs, Role, Setup, Spec,
    },
    ports,
};
use kailash_nodes_kit::{files::DEFAULT_MAX_BYTES, policy::FileAccess};
use schemars::JsonSchema;
use serde::Deserialize;

use super::entries::{EntryReader, EntryStart};
use crate::{
    cr_endings::with_line_feeds,
    encoding::Encoding,
    invalid_line::{SkipPolicy, zero_bytes_error},
    lines::LineReader,
    rotation::{FileSegment, SourceSettings, whole_form},
    static_input,
    table::{Transcoder, read_decompressed},
};

/// Reads a text file, optionally compressed (`.gz`, `.zst`).
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct TextReader {
    /// The maximum file size in bytes, also after decompression, unless the lines are sent over a stream connection.
    max_bytes: u64,
    /// Whether to skip a damaged line of `lines` with a warning. Otherwise it fails a run, and a flow applies
    /// `flow.on_error`.
    skip_invalid: bool,
    /// Whether to leave a last line without a line break out of `lines`, because it is still being written.
    skip_incomplete: bool,
    /// Whether a flow waits for new lines at the end, and follows the file through rotations. `file_path` may then be a
    /// glob, such as `logs/*.log`.
    follow: bool,
    /// With `follow`, the field that gets the name of each row's file. The line is then in the field `value`.
    #[schemars(transform = Role::Data)]
    file_field: Option<String>,
    /// A regular expression with which each entry of a log begins, such as `\d{4}-`. Other lines join the one above, so
    /// that `lines` has a stack trace together with its message.
    #[schemars(transform = Role::Data)]
    entry_start: Option<String>,
}

impl Default for TextReader {
    fn default() -> Self {
        Self {
            max_bytes: DEFAULT_MAX_BYTES,
            skip_invalid: false,
            skip_incomplete: false,
            follow: false,
            file_field: None,
            entry_start: None,
        }
    }
}

ports! {
    inputs In {
        FILE_PATH as ReadFile: required(Kind::Text, "The file to read."),
        ENCODING as Data: with_default(
            Kind::Text,
            "utf-8",
            "The text encoding, such as utf-8, utf-16 or windows-1252. In place of utf-8, UTF-16 is detected.",
        ),
    }
    outputs Out {
        TEXT: new(Kind::Text, "The whole text. Not available over stream connections."),
        LINES: new(
            Kind::Text,
            "The lines without their line endings. Available only over stream connections.",
        ).streaming(),
    }
}

impl NodeType for TextReader {
    fn spec() -> Spec {
        Spec::new("TextReader", "data", "Reads a text file.")
            .ports(In)
            .checks_access()
            .ports(Out)
            .effect(Effect::Idempotent)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        SourceSettings::check(self.follow, self.file_field.as_deref())?;
        self.entry_start.as_deref().map(EntryStart::new).transpose()?;
        if self.follow {
            setup.ports.outputs = setup.ports.outputs[Out::LINES..].into();
        }
        static_input::validate(setup, "encoding", str::parse::<Encoding>)
    }

    fn always_emits(&self, output: &str) -> bool {
        output == "text"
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
            port: if self.follow { MAIN_PORT } else { Out::LINES },
            skip,
            follow: self.follow,
            file_field: self.file_field.as_deref().map(Into::into),
        };
        let entry_start = self.entry_start.as_deref().map(EntryStart::new).transpose()?;
        let read_all = move |mut inputs: Inputs, cx: Context| {
            let dir = dir.clone();
            async move {
                let path = dir.readable(&inputs.text(In::FILE_PATH)?)?;
                let encoding = inputs.text(In::ENCODING)?.parse()?;
                let task_cx = cx.clone();
                let text = cx.blocking(move || read(&path, encoding, max_bytes, &task_cx)).await?;
                let mut outputs = Outputs::none(Out::LEN);
                outputs.set(Out::TEXT, text);
                Ok(Outcome::Done(outputs))
            }
        };
        let source = move |mut inputs: Inputs, cx: &Context| {
            let file_path = inputs.text(In::FILE_PATH)?;
            let name = settings.access.dir.resolve(&file_path).display().to_string();
            let encoding = inputs.text(In::ENCODING)?.parse()?;
            let open = move |file: &FileSegment| {
                let text = Transcoder::new(file.open()?, Some(encoding), Arc::default());
                let text = with_line_feeds(text, file.has_cr_endings);
                Ok(LineReader::new(text, &file.path, parse_line, skip.incomplete && file.may_end_early()))
            };
            match entry_start.clone() {
                None => settings.open(&file_path, name, Some(encoding), cx, open),
                Some(start) => settings.open(&file_path, name, Some(encoding), cx, move |file| {
                    Ok(EntryReader::new(open(file)?, start.clone()))
                }),
            }
        };
        Ok(whole_form(self.follow, read_all).with_source(source))
    }
}

fn read(path: &Path, encoding: Encoding, max_bytes: u64, cx: &Context) -> Result<Text> {
    let content = read_decompressed(path, max_bytes)?;
    let (encoding, bom_len) = Encoding::of_text(&content, encoding);
    let content = content.get(bom_len..).unwrap_or_default();
    let text = encoding.decode(content).map_err(|valid| {
        let line = content[..valid].split(|byte| *byte == b'\n').count();
        utf8_error().at(format!("{} line {line}", path.display()))
    })?;
    if let Some((above, _)) = text.split_once('\0') {
        let line = above.split('\n').count();
        cx.warn("file.zero_bytes", 1, || zero_bytes_error().at(format!("{} line {line}", path.display())));
    }
    Ok(Text::from(&*text))
}

fn utf8_error() -> Error {
    Error::invalid("text.utf8", "the line is not UTF-8").with_hint(
        "set `encoding` to the encoding of the file, such as `windows-1252`, or read bytes with FileReader",
    )
}

fn parse_line(line: &[u8]) -> Result<Option<Value>> {
    std::str::from_utf8(line).map(|text| Some(Value::from(text))).map_err(|_| utf8_error())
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
    async fn whole_text_is_the_only_output() {
        let (_file, node) = node("a\r\nö\n".as_bytes());
        let result = node.run(value!({})).await.unwrap();
        assert_eq!(Value::from(result), value!({"text": "a\r\nö\n"}));
    }

    #[tokio::test]
    async fn stream_emits_lines() {
        let (_file, node) = node(b"a\r\n\ncaf\xe9");
        let result = node.stream(value!({"encoding": "latin-1"}), vec![]).await.unwrap();
        assert_eq!(result.items[Out::LINES], [value!("a"), value!(""), value!("café")]);
    }

    #[tokio::test]
    async fn utf_16_is_read_whole_and_by_line() {
        let (_file, node) = node(b"\xff\xfe\xfc\0\n\0\x0a\x0b\n\0");
        let text = Value::from(node.run(value!({})).await.unwrap());
        assert_eq!(text, value!({"text": "ü\n\u{b0a}\n"}));
        let result = node.stream(value!({}), vec![]).await.unwrap();
        assert_eq!(result.items[Out::LINES], [value!("ü"), value!("\u{b0a}")]);
    }

    #[tokio::test]
    async fn invalid_utf_8_error_has_the_line_number() {
        let (_file, node) = node(b"a\nb\n\xff\n");
        for error in
            [node.run(value!({})).await.unwrap_err(), node.stream(value!({}), vec![]).await.unwrap_err()]
        {
            assert_eq!(error.code(), "text.utf8");
            assert!(error.place().unwrap().ends_with("line 3"), "{error}");
        }
    }
}

//! `DocumentProcessor`: reads the text and structure of a document.

use std::path::Path;

use kailash_core::{
    Error, Kind, Map, Result, Value,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outcome, Outputs, Spec},
    ports, value,
};
use kailash_nodes_kit::policy::FileAccess;
use schemars::JsonSchema;
use serde::Deserialize;

/// The maximum size of a document, in bytes.
const MAX_BYTES: u64 = 256 << 20;

/// Reads a text or Markdown document with its structure.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct DocumentProcessor {
    /// Whether `metadata` includes the counts for a plain text document.
    #[serde(default = "default_true")]
    extract_metadata: bool,
    /// Whether `sections` lists the headings of a Markdown document.
    #[serde(default = "default_true")]
    preserve_structure: bool,
    /// Has no effect on text and Markdown, which have no pages.
    #[serde(default = "default_true")]
    #[expect(dead_code, reason = "the SDK has this parameter")]
    page_numbers: bool,
    /// Has no effect on text and Markdown, which have no embedded images.
    #[serde(default)]
    #[expect(dead_code, reason = "the SDK has this parameter")]
    extract_images: bool,
}

fn default_true() -> bool {
    true
}

ports! {
    inputs In {
        FILE_PATH as ReadFile: required(Kind::Text, "The path of the document."),
        ENCODING as Data: with_default(Kind::Text, "utf-8", "The text encoding; only utf-8 is supported."),
    }
    outputs Out {
        CONTENT: new(Kind::Text, "The text."),
        METADATA: new(Kind::Map, "Counts of characters, lines and words, the path and the format."),
        SECTIONS: new(Kind::List, "The Markdown headings; plain text is a single section."),
        DOCUMENT_FORMAT: new(Kind::Text, "The format: text or markdown."),
    }
}

impl NodeType for DocumentProcessor {
    fn spec() -> Spec {
        Spec::new("DocumentProcessor", "data", "Reads a text or Markdown document with its structure.")
            .ports(In)
            .checks_access()
            .ports(Out)
            .effect(Effect::Idempotent)
    }

    fn only_reads(&self, _: &Inputs) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let dir = FileAccess::of(cx);
        let counts = self.extract_metadata;
        let structure = self.preserve_structure;
        Ok(Body::future(move |mut inputs: Inputs, cx: Context| {
            let dir = dir.clone();
            async move {
                let file_path = inputs.text(In::FILE_PATH)?;
                let encoding = inputs.text(In::ENCODING)?;
                if !["utf-8", "utf8"].contains(&encoding.to_lowercase().as_str()) {
                    let message = format!("unsupported document encoding `{encoding}`");
                    return Err(Error::invalid("document.encoding", message)
                        .with_hint("read the file with TextReader"));
                }
                let path = dir.readable(&file_path)?;
                let format = format_of(&path)?;
                let text = cx.blocking(move || read(&path)).await?;
                let mut metadata = match format {
                    "markdown" => basic_counts(&text),
                    _ if counts => plain_counts(&text, &encoding),
                    _ => Map::new(),
                };
                metadata.insert("file_path", file_path);
                metadata.insert("document_format", format);
                metadata.insert("processing_timestamp", cx.clock().now().to_string());
                let sections = match format {
                    "markdown" if structure => headings(&text),
                    "markdown" => Vec::new(),
                    _ => vec![value!({
                        "type": "text",
                        "content": (text.as_str()),
                        "start_position": 0,
                        "end_position": (text.chars().count()),
                    })],
                };
                let outputs = [
                    (Out::CONTENT, text.into()),
                    (Out::METADATA, metadata.into()),
                    (Out::SECTIONS, Value::list(sections)),
                    (Out::DOCUMENT_FORMAT, format.into()),
                ];
                Ok(Outcome::Done(Outputs::of(outputs)))
            }
        }))
    }
}

fn read(path: &Path) -> Result<String> {
    let fail = |error| Error::io(path, error);
    if std::fs::metadata(path).map_err(fail)?.len() > MAX_BYTES {
        let message = format!("{} is larger than {MAX_BYTES} bytes", path.display());
        return Err(Error::invalid("file.too_large", message).with_fixed_limit("split the file"));
    }
    // Python converts every line ending to a line feed.
    std::fs::read_to_string(path).map(|text| text.replace("\r\n", "\n").replace('\r', "\n")).map_err(fail)
}

/// Detects the format from the file extension. For PDF, Word, RTF and HTML, the SDK returns placeholders or text
/// without markup.
fn format_of(path: &Path) -> Result<&'static str> {
    let extension = path.extension().unwrap_or_default().to_string_lossy().to_lowercase();
    match extension.as_str() {
        "md" | "markdown" => Ok("markdown"),
        "pdf" | "docx" | "doc" | "rtf" | "html" | "htm" => {
            let message = format!("unsupported document format `.{extension}`");
            Err(Error::invalid("document.format", message).with_hint("convert it to text or Markdown first"))
        }
        _ => Ok("text"),
    }
}

fn basic_counts(text: &str) -> Map {
    let counts = [
        ("character_count", text.chars().count()),
        ("line_count", text.lines().count()),
        ("word_count", text.split_whitespace().count()),
    ];
    counts.into_iter().map(|(name, count)| (name.into(), count.into())).collect()
}

fn plain_counts(text: &str, encoding: &str) -> Map {
    let mut counts = basic_counts(text);
    let longest = text.lines().map(|line| line.chars().count()).max().unwrap_or_default();
    counts.insert("max_line_length", longest);
    counts.insert("blank_lines", text.lines().filter(|line| line.trim().is_empty()).count());
    counts.insert("encoding", encoding);
    counts
}

/// Returns the headings of a Markdown text. Positions are in characters.
fn headings(text: &str) -> Vec<Value> {
    let mut headings = Vec::new();
    let mut position = 0;
    for (index, line) in text.split('\n').enumerate() {
        let length = line.chars().count();
        let level = line.chars().take_while(|c| *c == '#').count();
        let title =
            line.get(level..).filter(|rest| rest.starts_with(char::is_whitespace)).map(str::trim_start);
        if let Some(title) = title.filter(|title| (1..=6).contains(&level) && !title.is_empty()) {
            headings.push(value!({
                "type": "heading",
                "level": level,
                "title": title,
                "content": line,
                "line_number": (index + 1),
                "start_position": position,
                "end_position": (position + length),
            }));
        }
        position += length + 1;
    }
    headings
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest};
    use kailash_nodes_kit::files::WorkDir;

    use super::*;

    async fn process(name: &str, text: &str) -> Result<Map> {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(name), text).unwrap();
        let services = Services::builder().with(WorkDir(dir.path().into())).unwrap().build();
        NodeTest::new::<DocumentProcessor>(value!({"file_path": name}), &services)?.run(value!({})).await
    }

    #[tokio::test]
    async fn markdown_headings_become_sections() {
        let outputs = process("a.md", "# Über\n\ntext\n## Two\n#no\n").await.unwrap();
        let sections = outputs.get("sections").and_then(Value::as_list).unwrap();
        assert_eq!(sections.len(), 2);
        let expected = value!({
            "type": "heading", "level": 2, "title": "Two", "content": "## Two",
            "line_number": 4, "start_position": 13, "end_position": 19,
        });
        assert_eq!(sections[1], expected);
        assert_eq!(outputs.get("metadata").unwrap().get("word_count"), Some(&value!(6)));
    }

    #[tokio::test]
    async fn unsupported_format_is_rejected() {
        assert_eq!(process("a.pdf", "x").await.unwrap_err().code(), "document.format");
    }
}

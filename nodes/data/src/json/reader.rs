//! `JSONReader`: reads a JSON file as one value.

use std::path::Path;

use kailash_core::{
    Error, Kind, Result, Value,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outcome, Outputs, Spec},
    ports,
};
use kailash_nodes_kit::{files::DEFAULT_MAX_BYTES, policy::FileAccess};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::table::read_decompressed;

/// Reads a JSON file, optionally compressed (`.gz`, `.zst`).
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct JsonReader {
    /// The maximum file size in bytes, also after decompression.
    max_bytes: u64,
}

impl Default for JsonReader {
    fn default() -> Self {
        Self { max_bytes: DEFAULT_MAX_BYTES }
    }
}

ports! {
    inputs In {
        FILE_PATH as ReadFile: required(Kind::Text, "The file to read, in UTF-8 or UTF-16."),
    }
    outputs Out {
        DATA: new(Kind::Any, "The value in the file."),
    }
}

impl NodeType for JsonReader {
    fn spec() -> Spec {
        Spec::new("JSONReader", "data", "Reads the value in a JSON file.")
            .ports(In)
            .checks_access()
            .ports(Out)
            .effect(Effect::Idempotent)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn only_reads(&self, _: &Inputs) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let dir = FileAccess::of(cx);
        let max_bytes = self.max_bytes;
        Ok(Body::future(move |mut inputs: Inputs, cx: Context| {
            let path = inputs.text(In::FILE_PATH).and_then(|path| dir.readable(&path));
            async move {
                let path = path?;
                let data = cx.blocking(move || read(&path, max_bytes)).await?;
                Ok(Outcome::Done(Outputs::one(data)))
            }
        }))
    }
}

fn read(path: &Path, max_bytes: u64) -> Result<Value> {
    let content = read_decompressed(path, max_bytes)?;
    Value::from_external_json(&content).map_err(|error| {
        let location = match error.place() {
            Some(location) => format!("{} {location}", path.display()),
            None => path.display().to_string(),
        };
        likely_cause(&content).into_iter().fold(error.at(location), Error::with_hint)
    })
}

/// Explains why `content` is not one JSON value.
fn likely_cause(content: &[u8]) -> Option<&'static str> {
    let lines = content.trim_ascii().split(|byte| *byte == b'\n');
    if content.trim_ascii().is_empty() {
        Some("the file is empty: write `[]` for a result without rows")
    } else if memchr::memmem::find(content, &[0; 3]).is_some() {
        Some("the file has zero bytes, which a power loss leaves in place of data: restore it")
    } else if lines.take(2).filter(|line| Value::from_external_json(line).is_ok()).count() == 2 {
        Some("the file has one value per line: read it with JSONLinesReader")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Map, Services, testing::NodeTest, value};

    use super::*;

    async fn read(content: &[u8]) -> Result<Map> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), content).unwrap();
        let node = NodeTest::new::<JsonReader>(value!({"max_bytes": 100}), &Services::default()).unwrap();
        node.run(value!({"file_path": (file.path().to_str().unwrap())})).await
    }

    #[tokio::test]
    async fn file_content_is_parsed() {
        let outputs = read(b"\xef\xbb\xbf[{\"a\": 1.0, \"b\": null}]").await.unwrap();
        assert_eq!(outputs.get("data"), Some(&value!([{"a": 1.0, "b": null}])));
    }

    #[tokio::test]
    async fn utf_16_file_is_read() {
        let text = "[{\"a\": \"ü €\"}]";
        let units =
            |to_bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(to_bytes).collect::<Vec<u8>>();
        let little = units(u16::to_le_bytes);
        let big = units(u16::to_be_bytes);
        for content in [[b"\xff\xfe", &little[..]].concat(), [b"\xfe\xff", &big[..]].concat(), little, big] {
            assert_eq!(read(&content).await.unwrap().get("data"), Some(&value!([{"a": "ü €"}])));
        }
        assert_eq!(read(b"\xff\xfe[\0]").await.unwrap_err().code(), "json.syntax");
    }

    #[tokio::test]
    async fn last_duplicate_key_wins() {
        let outputs = read(b"[{\"a\": 1, \"b\": {\"c\": 1, \"c\": 2}, \"a\": 3}]").await.unwrap();
        assert_eq!(outputs.get("data"), Some(&value!([{"a": 3, "b": {"c": 2}}])));
    }

    #[tokio::test]
    async fn a_syntax_error_names_file_line_and_column() {
        let error = read(b"{\"a\": 1,\n \"b\": }").await.unwrap_err();
        assert_eq!(error.code(), "json.syntax");
        assert!(error.place().unwrap().ends_with(" line 2 column 7"), "{error}");
        for invalid in [&b""[..], b"[1] 2", b"\"\xff\""] {
            assert_eq!(read(invalid).await.unwrap_err().code(), "json.syntax");
        }
    }

    #[tokio::test]
    async fn oversized_file_is_rejected() {
        assert_eq!(read(&[b' '; 101]).await.unwrap_err().code(), "file.too_large");
    }
}

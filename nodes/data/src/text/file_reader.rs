//! `FileReader`: reads a file as raw bytes.

use kailash_core::{
    Kind, Result, Value,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outcome, Outputs, Spec},
    ports,
};
use kailash_nodes_kit::{
    files::{self, DEFAULT_MAX_BYTES},
    policy::FileAccess,
};
use schemars::JsonSchema;
use serde::Deserialize;

/// Reads a file as raw bytes.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct FileReader {
    /// The maximum file size in bytes.
    max_bytes: u64,
}

impl Default for FileReader {
    fn default() -> Self {
        Self { max_bytes: DEFAULT_MAX_BYTES }
    }
}

ports! {
    inputs In {
        FILE_PATH as ReadFile: required(Kind::Text, "The file to read."),
    }
    outputs Out {
        DATA: new(Kind::Bytes, "The content of the file."),
    }
}

impl NodeType for FileReader {
    fn spec() -> Spec {
        Spec::new("FileReader", "data", "Reads the bytes of a file.")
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
                let content = cx.blocking(move || files::read(&path, max_bytes)).await?;
                Ok(Outcome::Done(Outputs::one(Value::bytes(content))))
            }
        }))
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};

    use super::*;

    #[tokio::test]
    async fn file_is_read_as_bytes() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), b"\x00\xff").unwrap();
        let config = value!({"file_path": (file.path().to_str().unwrap())});
        let node = NodeTest::new::<FileReader>(config, &Services::default()).unwrap();
        let outputs = node.run(value!({})).await.unwrap();
        assert_eq!(outputs.get("data"), Some(&Value::bytes(b"\x00\xff".to_vec())));
    }
}

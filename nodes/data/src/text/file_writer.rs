//! `FileWriter`: writes raw bytes to a file atomically.

use std::{io::Write, path::Path};

use kailash_core::{
    Error, Kind, Result, Value,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outcome, Outputs, Spec},
    ports,
};
use kailash_nodes_kit::{atomic::AtomicFile, policy::FileAccess};
use schemars::JsonSchema;
use serde::Deserialize;

/// Writes raw bytes to a file.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct FileWriter {}

ports! {
    inputs In {
        FILE_PATH as WriteFile: required(Kind::Text, "The file to write. It is replaced atomically."),
        DATA as Data: required(Kind::Bytes, "The bytes to write."),
    }
    outputs Out {
        FILE_PATH: new(Kind::Text, "The `file_path` input, unchanged."),
        BYTES_WRITTEN: new(Kind::Int, "The number of bytes written."),
    }
}

impl NodeType for FileWriter {
    fn spec() -> Spec {
        Spec::new("FileWriter", "data", "Writes bytes to a file.")
            .ports(In)
            .checks_access()
            .ports(Out)
            .effect(Effect::Idempotent)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let dir = FileAccess::of(cx);
        Ok(Body::future(move |mut inputs: Inputs, cx: Context| {
            let dir = dir.clone();
            async move {
                let file_path = inputs.text(In::FILE_PATH)?;
                let path = dir.writable(&file_path)?;
                let data = inputs.value(In::DATA)?;
                let bytes = Value::from(cx.blocking(move || write(&path, &data)).await?);
                Ok(Outcome::Done(Outputs::of([
                    (Out::FILE_PATH, file_path.into()),
                    (Out::BYTES_WRITTEN, bytes),
                ])))
            }
        }))
    }
}

fn write(path: &Path, data: &Value) -> Result<u64> {
    let content = data.as_bytes().ok_or_else(|| {
        let message = format!("`data` must be bytes, not {}", data.kind());
        let hint = match data {
            Value::Array(_) => {
                "for a frame, set `jpeg: true` in the node before, or add a ResizeImage with it"
            }
            _ => "write text with TextWriter",
        };
        Error::invalid("input.kind", message).with_hint(hint)
    })?;
    let mut file = AtomicFile::create(path)?;
    file.write_all(content).map_err(|error| Error::io(path, error))?;
    file.commit().map(|()| content.len() as u64)
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};
    use kailash_nodes_kit::files::WorkDir;

    use super::*;

    #[tokio::test]
    async fn bytes_replace_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let services = Services::builder().with(WorkDir(dir.path().into())).unwrap().build();
        let node = NodeTest::new::<FileWriter>(value!({"file_path": "f"}), &services).unwrap();
        let outputs = node.run(value!({"data": (Value::bytes(vec![0_u8, 255]))})).await.unwrap();
        assert_eq!(Value::from(outputs), value!({"file_path": "f", "bytes_written": 2}));
        assert_eq!(std::fs::read(dir.path().join("f")).unwrap(), [0, 255]);
    }
}

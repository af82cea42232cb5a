//! `JSONWriter`: writes a value to a JSON file atomically.

use std::path::Path;

use kailash_core::{
    Error, Kind, Result, Value,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outcome, Outputs, Spec},
    ports,
};
use kailash_nodes_kit::{atomic::AtomicFile, files::create_parent_dirs, policy::FileAccess};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::ser::{PrettyFormatter, Serializer};

use super::written_form;

/// Writes a JSON file.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct JsonWriter {
    /// Whether to create missing parent directories.
    create_directories: bool,
    /// Whether numeric arrays are written as nested lists. Otherwise they are packed in base64, with their type.
    arrays_as_lists: bool,
}

const MAX_INDENT: i64 = 16;

ports! {
    inputs In {
        FILE_PATH as WriteFile: required(Kind::Text, "The file to write. It is replaced atomically."),
        DATA as Data: required(Kind::Any, "The value to write."),
        INDENT: with_default(
            Kind::Int,
            2,
            "The number of spaces per indentation level, 0 to 16. 0 writes a single line.",
        ),
    }
    outputs Out {
        FILE_PATH: new(Kind::Text, "The `file_path` input, unchanged."),
    }
}

impl NodeType for JsonWriter {
    fn spec() -> Spec {
        Spec::new("JSONWriter", "data", "Writes a value to a JSON file.")
            .ports(In)
            .checks_access()
            .ports(Out)
            .effect(Effect::Idempotent)
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().set("create_directories", true)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let dir = FileAccess::of(cx);
        let Self { create_directories, arrays_as_lists } = *self;
        Ok(Body::future(move |mut inputs: Inputs, cx: Context| {
            let dir = dir.clone();
            async move {
                let file_path = inputs.text(In::FILE_PATH)?;
                let path = dir.writable(&file_path)?;
                let data = inputs.value(In::DATA)?;
                let indent = validate_indent(inputs.int(In::INDENT)?)?;
                let written = cx.blocking(move || {
                    if create_directories {
                        create_parent_dirs(&path)?;
                    }
                    write(&path, &written_form(&data, arrays_as_lists), indent)
                });
                written.await?;
                Ok(Outcome::Done(Outputs::one(file_path)))
            }
        }))
    }
}

fn validate_indent(value: Option<i64>) -> Result<usize> {
    let indent = value.unwrap_or(0);
    usize::try_from(indent).ok().filter(|_| indent <= MAX_INDENT).ok_or_else(|| {
        Error::invalid("json.indent", format!("indent {indent} is not between 0 and {MAX_INDENT}"))
    })
}

fn write(path: &Path, data: &Value, indent: usize) -> Result<()> {
    let mut file = AtomicFile::create(path)?;
    let written = if indent == 0 {
        serde_json::to_writer(&mut file, data)
    } else {
        let spaces = b" ".repeat(indent);
        let formatter = PrettyFormatter::with_indent(&spaces);
        data.serialize(&mut Serializer::with_formatter(&mut file, formatter))
    };
    written.map_err(|error| serialize_error(path, error))?;
    file.commit()
}

/// Converts a serde_json error to an I/O error or an invalid-value error.
pub(super) fn serialize_error(path: &Path, error: serde_json::Error) -> Error {
    if error.is_io() {
        return Error::io(path, error.into());
    }
    Error::invalid("json.value", error.to_string()).with_hint("replace NaN and infinities with null")
}

#[cfg(test)]
mod tests {
    use kailash_core::{Map, Services, testing::NodeTest, value};
    use kailash_nodes_kit::files::WorkDir;

    use super::*;

    async fn write(dir: &Path, mut inputs: Value) -> Result<Map> {
        if let Value::Map(map) = &mut inputs {
            std::sync::Arc::make_mut(map).insert("file_path", "out.json");
        }
        let services = Services::builder().with(WorkDir(dir.into())).unwrap().build();
        NodeTest::new::<JsonWriter>(value!({}), &services).unwrap().run(inputs).await
    }

    #[tokio::test]
    async fn default_indent_is_two_and_the_only_output_is_the_path() {
        let dir = tempfile::tempdir().unwrap();
        let outputs = write(dir.path(), value!({"data": [{"id": "é"}]})).await.unwrap();
        assert_eq!(Value::from(outputs), value!({"file_path": "out.json"}));
        let content = std::fs::read_to_string(dir.path().join("out.json")).unwrap();
        assert_eq!(content, "[\n  {\n    \"id\": \"é\"\n  }\n]");
        write(dir.path(), value!({"data": [1, 2], "indent": 0})).await.unwrap();
        assert_eq!(std::fs::read_to_string(dir.path().join("out.json")).unwrap(), "[1,2]");
    }

    #[tokio::test]
    async fn unserializable_value_leaves_the_old_file() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("out.json"), "old").unwrap();
        let error = write(dir.path(), value!({"data": [1, (f64::NAN)]})).await.unwrap_err();
        assert_eq!(error.code(), "json.value");
        assert_eq!(std::fs::read_to_string(dir.path().join("out.json")).unwrap(), "old");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[tokio::test]
    async fn invalid_indent_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        for invalid in [-1, 17] {
            let error = write(dir.path(), value!({"data": 1, "indent": invalid})).await.unwrap_err();
            assert_eq!(error.code(), "json.indent");
        }
    }
}

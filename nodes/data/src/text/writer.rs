//! `TextWriter`: replaces a file with a text, or appends the text to it.

use std::{fs::OpenOptions, io::Write, path::Path};

use kailash_core::{
    Error, Kind, Result, Text, Value,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outcome, Outputs, Setup, Spec},
    ports,
};
use kailash_nodes_kit::{atomic::AtomicFile, files::create_parent_dirs, policy::FileAccess};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::{
    appending::{AppendCall, Appender, writer_body},
    encoding::Encoding,
    growing_file::{GrowingFile, RowEncoder},
    static_input,
};

/// Writes a text file.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct TextWriter {
    /// Whether to append the text instead of replacing the file. This cannot be set per run, because an appending node
    /// is not re-executed after a crash during the append.
    append: bool,
    /// Whether to create missing parent directories.
    create_directories: bool,
}

ports! {
    inputs In {
        FILE_PATH as WriteFile: required(Kind::Text, "The file to write."),
        TEXT as Data: required(Kind::Text, "The text to write."),
        ENCODING as Data: with_default(
            Kind::Text,
            "utf-8",
            "The text encoding, such as utf-8, utf-8-sig (with a byte order mark), utf-16 or windows-1252.",
        ),
    }
    outputs Out {
        FILE_PATH: new(Kind::Text, "The `file_path` input, unchanged."),
        BYTES_WRITTEN: new(Kind::Int, "The number of bytes written."),
    }
}

impl NodeType for TextWriter {
    fn spec() -> Spec {
        Spec::new("TextWriter", "data", "Writes a text to a file, or appends it.")
            .ports(In)
            .checks_access()
            .ports(Out)
            .effect(Effect::Idempotent)
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().set("create_directories", true)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if self.append {
            setup.effect = Effect::Effectful;
        }
        static_input::validate(setup, "encoding", str::parse::<Encoding>)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let dir = FileAccess::of(cx);
        let append = self.append;
        let create_directories = self.create_directories;
        let appender = append.then(|| TextAppender { dir: dir.clone(), create_directories });
        let write = move |mut inputs: Inputs, cx: Context| {
            let dir = dir.clone();
            async move {
                let file_path = inputs.text(In::FILE_PATH)?;
                let text = inputs.text(In::TEXT)?;
                let path = dir.writable(&file_path)?;
                let encoding: Encoding = inputs.text(In::ENCODING)?.parse()?;
                let bytes = cx.blocking(move || {
                    let content = encoding.encode(&text)?;
                    if create_directories {
                        create_parent_dirs(&path)?;
                    }
                    if append {
                        self::append(&path, &content, encoding)
                    } else {
                        replace(&path, &content, encoding)
                    }
                });
                let bytes = Value::from(bytes.await?);
                Ok(Outcome::Done(Outputs::of([
                    (Out::FILE_PATH, file_path.into()),
                    (Out::BYTES_WRITTEN, bytes),
                ])))
            }
        };
        Ok(writer_body(write, appender))
    }
}

struct TextAppender {
    dir: FileAccess,
    create_directories: bool,
}

impl Appender for TextAppender {
    type Encoder = Encoding;

    fn call(&self, inputs: &mut Inputs) -> Result<AppendCall> {
        let file_path = inputs.text(In::FILE_PATH)?;
        let text = inputs.text(In::TEXT)?;
        let encoding: Encoding = inputs.clone().text(In::ENCODING)?.parse()?;

        let bytes = Value::from(encoding.encode(&text)?.len() as u64);
        let outputs = Outputs::of([(Out::FILE_PATH, file_path.clone().into()), (Out::BYTES_WRITTEN, bytes)]);
        Ok(AppendCall { file_path, rows: vec![text.into()], outputs })
    }

    fn file(&self, file_path: &Text, mut inputs: Inputs) -> Result<GrowingFile<Encoding>> {
        let path = self.dir.writable(file_path)?;
        if self.create_directories {
            create_parent_dirs(&path)?;
        }
        Ok(GrowingFile::new(path, inputs.text(In::ENCODING)?.parse()?))
    }
}

/// Each row is a text, which is written as it is.
impl RowEncoder for Encoding {
    fn start(&mut self, _: &Path, _: Option<&Value>, is_empty: bool) -> Result<Vec<u8>> {
        Ok(if is_empty { self.bom().to_vec() } else { Vec::new() })
    }

    fn encode(&mut self, row: &Value) -> Result<Vec<u8>> {
        Encoding::encode(*self, row.as_str().unwrap_or_default()).map(Into::into)
    }

    fn line_end(&self) -> Vec<u8> {
        Vec::new()
    }
}

fn replace(path: &Path, content: &[u8], encoding: Encoding) -> Result<u64> {
    let mut file = AtomicFile::create(path)?;
    let fail = |error| Error::io(path, error);
    file.write_all(encoding.bom()).and_then(|()| file.write_all(content)).map_err(fail)?;
    let bytes = file.bytes();
    file.commit().map(|()| bytes)
}

fn append(path: &Path, content: &[u8], encoding: Encoding) -> Result<u64> {
    let fail = |error| Error::io(path, error);
    let mut file = OpenOptions::new().append(true).create(true).open(path).map_err(fail)?;
    let metadata = file.metadata().map_err(fail)?;
    let prefix = if metadata.len() == 0 { encoding.bom() } else { b"" };
    // Use a single write, so that concurrent writers do not interleave within a text.
    let bytes = [prefix, content].concat();
    file.write_all(&bytes).map_err(fail)?;
    if metadata.is_file() {
        file.sync_data().map_err(fail)?;
    }
    Ok(bytes.len() as u64)
}

#[cfg(test)]
mod tests {
    use kailash_core::{Map, Registry, Services, testing::NodeTest, value};
    use kailash_nodes_kit::files::WorkDir;

    use super::*;

    fn node(dir: &Path) -> NodeTest {
        node_with(dir, false)
    }

    fn node_with(dir: &Path, append: bool) -> NodeTest {
        let services = Services::builder().with(WorkDir(dir.into())).unwrap().build();
        NodeTest::new::<TextWriter>(value!({"file_path": "t.txt", "append": append}), &services).unwrap()
    }

    #[tokio::test]
    async fn text_replaces_the_file_or_is_appended() {
        let dir = tempfile::tempdir().unwrap();
        let content = || std::fs::read(dir.path().join("t.txt")).unwrap();
        let outputs = node(dir.path()).run(value!({"text": "é\n"})).await.unwrap();
        assert_eq!(Value::from(outputs), value!({"file_path": "t.txt", "bytes_written": 3}));
        node_with(dir.path(), true).run(value!({"text": "b"})).await.unwrap();
        assert_eq!(content(), "é\nb".as_bytes());
        node(dir.path()).run(value!({"text": "é", "encoding": "utf-8-sig"})).await.unwrap();
        assert_eq!(content(), "\u{feff}é".as_bytes());
        node(dir.path()).run(value!({"text": "é", "encoding": "latin-1"})).await.unwrap();
        assert_eq!(content(), b"\xe9");
    }

    #[test]
    fn only_an_appending_writer_is_effectful() {
        let mut registry = Registry::new();
        registry.register::<TextWriter>().unwrap();
        let effect = |append: bool| {
            let config = Map::from_iter([("append".into(), append.into())]);
            registry
                .get("TextWriter")
                .unwrap()
                .configure(&config, &registry, &kailash_core::validate::Nesting::default())
                .unwrap()
                .effect
        };
        assert_eq!((effect(false), effect(true)), (Effect::Idempotent, Effect::Effectful));
    }

    #[tokio::test]
    async fn unencodable_text_leaves_the_old_file() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("t.txt"), "old").unwrap();
        let error = node(dir.path()).run(value!({"text": "€", "encoding": "latin-1"})).await.unwrap_err();
        assert_eq!(error.code(), "text.encoding");
        assert_eq!(std::fs::read(dir.path().join("t.txt")).unwrap(), b"old");
    }

    #[tokio::test]
    async fn missing_directory_is_an_error_with_a_hint() {
        let node = node("/no/such".as_ref());
        let error = node.run(value!({"text": "a"})).await.unwrap_err();
        assert_eq!(error.code(), "io.not_found");
        assert!(error.hint().is_some());
    }
}

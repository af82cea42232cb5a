//! `function.toml`: the description of a function project.

use std::{
    fs::File,
    path::{Path, PathBuf},
};

use kailash_core::{Error, Result};
use kailash_functions::FunctionSpec;
use serde::Deserialize;

use super::code::read_text;

/// The file name of a manifest.
pub(super) const FILE_NAME: &str = "function.toml";

const MAX_BYTES: u64 = 1 << 20;

/// The language of a project's sources, which selects the toolchain of `kailash fn build`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(super) enum SourceLanguage {
    /// A core module, built by cargo
    Rust,
    /// A component, built by componentize-py
    Python,
    /// WebAssembly text, which needs no toolchain
    Wat,
    /// A module that the project builds by other means.
    #[default]
    #[value(skip)]
    Wasm,
}

/// A validated `function.toml`.
pub(super) struct Manifest {
    /// The language of the sources. The file at `module` is WebAssembly, unless its name ends with `.py`.
    pub(super) language: SourceLanguage,
    /// The path of the file to deploy, including the project's folder.
    pub(super) module: PathBuf,
    /// The name, version, limits and grants. The id is the name, unless the manifest sets one.
    pub(super) spec: FunctionSpec,
}

/// The keys that [`FunctionSpec`] does not describe.
#[derive(Deserialize)]
struct ProjectKeys {
    name: String,
    #[serde(default)]
    language: SourceLanguage,
    module: PathBuf,
    #[serde(flatten)]
    spec: serde_json::Map<String, serde_json::Value>,
}

impl Manifest {
    /// Reads the manifest of the project in `folder`.
    pub(super) fn read(folder: &Path) -> Result<Self> {
        let path = folder.join(FILE_NAME);
        let file = File::open(&path).map_err(|error| {
            Error::io(&path, error).with_hint("name a project's folder; `kailash fn new` creates one")
        })?;
        let text = read_text(file, MAX_BYTES).map_err(|error| Error::io(&path, error))?;
        Self::parse(&text, folder).map_err(|error| error.at(path.display().to_string()))
    }

    fn parse(text: &str, folder: &Path) -> Result<Self> {
        // The parser's own message quotes the line, which may hold an environment value.
        let ProjectKeys { name, language, module, mut spec } = toml::from_str(text).map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            invalid(format!("line {}: {}", before.matches('\n').count() + 1, error.message()))
        })?;
        spec.entry("id").or_insert_with(|| name.as_str().into());
        spec.insert("name".to_owned(), name.into());
        let spec: FunctionSpec =
            serde_path_to_error::deserialize(serde_json::Value::Object(spec)).map_err(|error| match error
                .path()
                .to_string()
            {
                key if key.starts_with("environment") => invalid(format!("`{key}`: values must be strings")),
                key => invalid(format!("`{key}`: {}", error.inner())),
            })?;
        spec.validate()?;
        Ok(Self { language, module: folder.join(module), spec })
    }
}

/// Returns the folder of the project that `path` names, as a folder or by its manifest.
pub(super) fn project_folder(path: &Path) -> Option<&Path> {
    if path.is_dir() {
        return Some(path);
    }
    let folder = path.parent().filter(|_| path.ends_with(FILE_NAME))?;
    Some(if folder.as_os_str().is_empty() { Path::new(".") } else { folder })
}

fn invalid(message: String) -> Error {
    Error::invalid("function.invalid", message).with_hint(
        "a manifest has `name`, `version`, `language`, `module`, and a function's limits and grants",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(rest: &str) -> Result<Manifest> {
        Manifest::parse(&format!("name = \"f\"\nmodule = \"f.wasm\"\n{rest}"), Path::new("project"))
    }

    #[test]
    fn manifest_sets_the_spec_and_resolves_the_module() {
        let manifest = parse("version = \"2\"\nmemory_mb = 16\ngrants.clock = true").unwrap();
        assert_eq!(
            (manifest.language, &*manifest.module),
            (SourceLanguage::Wasm, Path::new("project/f.wasm"))
        );
        let spec = manifest.spec;
        assert_eq!((&*spec.id, &*spec.version, spec.memory_mb, spec.grants.clock), ("f", "2", 16, true));
    }

    #[test]
    fn project_can_be_named_by_its_manifest() {
        assert_eq!(project_folder(Path::new("f/function.toml")), Some(Path::new("f")));
        assert_eq!(project_folder(Path::new("function.toml")), Some(Path::new(".")));
        assert_eq!(project_folder(Path::new("f/function.wat")), None);
    }

    #[test]
    fn manifest_errors_name_the_key_or_line_and_hide_environment_values() {
        for (rest, expected) in [
            ("memory = 1", "memory"),
            ("memory_mb = 0", "memory_mb"),
            ("language = \"cobol\"", "cobol"),
            ("environment.PIN = 4711", "environment.PIN"),
            ("environment.PIN = \"4711", "line 3"),
        ] {
            let message = parse(rest).err().unwrap().to_string();
            assert!(message.contains(expected) && !message.contains("4711"), "{message}");
        }
    }
}

//! Finds the files of a GGUF model: by a path, or by a name in the model cache. All functions block.

use std::{
    fs::{self, File},
    io::Read,
    path::{Path, PathBuf},
    time::SystemTime,
};

use kailash_core::{Error, Result, path_text};
use kailash_nodes_kit::policy::FileAccess;

use super::is_gguf;
use crate::llm::{
    failure::{NO_MODEL, printable},
    files::{
        CachedModel, ModelCache,
        split::{SplitName, whole_name},
    },
};

const MAGIC: &[u8] = b"GGUF";
/// Holds the metadata of a model with the largest vocabularies.
const MAX_METADATA_BYTES: u64 = 32 << 20;

/// A model's only file, or one of its parts. It no longer compares equal once the file is replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct GgufFile {
    pub(super) path: PathBuf,
    modified: Option<SystemTime>,
}

impl GgufFile {
    fn open(path: &Path) -> Result<Self> {
        let io = |error| Error::io(path, error);
        let metadata = fs::metadata(path).map_err(io)?;
        if !metadata.is_file() || read_start(path, MAGIC.len() as u64)? != MAGIC {
            return Err(Error::invalid(
                "model_file.format",
                format!("{} is not a GGUF file", path.display()),
            )
            .with_hint("name the model's file, not its folder, its web page or a pointer of Git LFS"));
        }
        Ok(Self { path: fs::canonicalize(path).map_err(io)?, modified: metadata.modified().ok() })
    }

    /// Returns whether the model says how its tokens make one vector, as models for embeddings do.
    pub(super) fn has_pooling(&self) -> Result<bool> {
        let metadata = read_start(&self.path, MAX_METADATA_BYTES)?;
        Ok(memchr::memmem::find(&metadata, b".pooling_type").is_some())
    }
}

fn read_start(path: &Path, len: u64) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(len).read_to_end(&mut bytes));
    read.map(|_| bytes).map_err(|error| Error::io(path, error))
}

/// The places in which nodes may look for a model.
#[derive(Clone)]
pub(in crate::llm) struct GgufSource {
    pub(in crate::llm) cache: ModelCache,
    pub(in crate::llm) files: FileAccess,
}

impl Default for GgufSource {
    fn default() -> Self {
        Self { cache: ModelCache::of_user(), files: FileAccess::default() }
    }
}

impl GgufSource {
    pub(super) fn cached(&self) -> Result<Vec<CachedModel>> {
        Ok(self.cache.list()?.into_iter().filter(|model| is_gguf(&model.filename)).collect())
    }

    /// Returns the files of the model `name` in order, at least one.
    pub(super) fn find(&self, name: &str) -> Result<Vec<GgufFile>> {
        if is_gguf(name) && self.files.readable(name).is_ok_and(|path| path.exists()) {
            return self.at_path(name);
        }
        let cached = self.cached()?;
        let is_alias = |model: &&CachedModel| {
            whole_name(&model.name) == name.trim_end_matches(".gguf")
                || model.filename == name
                || model.path == Path::new(name)
        };
        match cached.iter().find(|model| model.name == name).or_else(|| cached.iter().find(is_alias)) {
            Some(model) if model.artifact.is_some() => self.in_cache(model, &cached),
            Some(model) => self.at_path(&path_text::encode(&model.path)),
            None if is_gguf(name) || name.starts_with(['/', '.']) => self.at_path(name),
            None => Err(unknown_model(name, &cached)),
        }
    }

    fn at_path(&self, path: &str) -> Result<Vec<GgufFile>> {
        let open = |path: &str| GgufFile::open(&self.files.readable(path)?);
        match SplitName::parse(path) {
            Some(split) => split.files().map(|part| open(&part)).collect(),
            None => Ok(vec![open(path)?]),
        }
    }

    fn in_cache(&self, model: &CachedModel, cached: &[CachedModel]) -> Result<Vec<GgufFile>> {
        let open = |part: &CachedModel| {
            // Counts as a use.
            self.cache.path(&part.name)?;
            GgufFile::open(&part.path)
        };
        let Some(split) = SplitName::parse(&model.filename) else { return Ok(vec![open(model)?]) };
        let open_part = |file: String| {
            let part = cached
                .iter()
                .find(|part| part.filename == file && source_folder(part) == source_folder(model));
            open(part.ok_or_else(|| {
                Error::missing("model_file.missing", format!("the model cache lacks the part `{file}`"))
                    .with_hint("download the first part again, which brings the others")
            })?)
        };
        split.files().map(open_part).collect()
    }
}

/// Tells apart the parts of different repositories, which may have the same file names.
fn source_folder(model: &CachedModel) -> Option<&str> {
    Some(model.source_url.as_deref()?.rsplit_once('/')?.0)
}

fn unknown_model(name: &str, cached: &[CachedModel]) -> Error {
    let mut names: Vec<&str> = cached.iter().map(|model| whole_name(&model.name)).collect();
    names.dedup();
    let name = printable(name, None);
    Error::missing(
        NO_MODEL,
        format!("`{name}` is not among the GGUF models in the cache: [{}]", names.join(", ")),
    )
    .with_hint(
        "set `model` to one of them or to a path, or run `kailash edge download-model REPOSITORY FILE`",
    )
}

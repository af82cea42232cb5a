//! Finds the code of a `Python` node: at its path, or in an artifact that is unpacked first.

use std::{
    collections::HashMap,
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use kailash_core::{Error, ErrorKind, Reservation, Result, Retry, artifact::ArtifactHash, node::Context};
use kailash_nodes_kit::{artifacts::NodeArtifacts, temporary::TemporaryFolder};

/// The most that the files of one node may have together.
const MAX_UNPACKED_BYTES: u64 = 2 << 30;

/// The room that a file takes on a disk, however short it is.
const MIN_FILE_BYTES: u64 = 4096;

/// Returns whether the entry `path` of a node's folder belongs to its code. Hidden files may hold secrets, and the rest
/// is of use only on this machine.
#[must_use]
pub fn is_code_file(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    !name.starts_with('.')
        && !matches!(&*name, "__pycache__" | "kailash-flows")
        && !path.join("pyvenv.cfg").exists()
}

/// Returns the Python files at or below `path`, in a stable order. Follows no links to folders. Blocks.
pub(super) fn python_files(path: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(path) else { return vec![path.to_owned()] };
    let mut files = Vec::new();
    for entry in entries.flatten().filter(|entry| is_code_file(&entry.path())) {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            files.extend(python_files(&entry.path()));
        } else if entry.path().extension().is_some_and(|extension| extension == "py") {
            files.push(entry.path());
        }
    }
    files.sort_unstable();
    files
}

fn check_unpacked_size(bytes: u64) -> Result<()> {
    if bytes <= MAX_UNPACKED_BYTES {
        return Ok(());
    }
    let message = format!("the files of the code have more than {} GiB together", MAX_UNPACKED_BYTES >> 30);
    Err(Error::new(ErrorKind::Limit, "python.size", message)
        .with_retry(Retry::Never)
        .with_fixed_limit("list large files under `models`"))
}

/// The file or folder of a node on this machine.
pub(super) struct NodeCode {
    /// An absolute path.
    pub(super) path: PathBuf,
    /// Holds the content of an artifact as long as the node exists.
    _unpacked: Option<(Arc<TemporaryFolder>, Reservation)>,
}

impl NodeCode {
    /// Returns the code at `path`. Blocks.
    pub(super) fn at(path: &Path) -> Result<Self> {
        let path = fs::canonicalize(path).map_err(|error| {
            Error::invalid("python.load", format!("cannot open `{}`: {error}", path.display()))
                .at("path")
                .with_hint("`path` starts at the document's folder, or at `host.folder` on a host")
        })?;
        Ok(Self { path, _unpacked: None })
    }

    /// Unpacks the artifact `hash`, which is a file or a data set, under the last name of `path`.
    pub(super) async fn unpack(
        artifacts: &NodeArtifacts,
        hash: ArtifactHash,
        path: &Path,
        cx: &Context,
    ) -> Result<Self> {
        let folder = Arc::new(cx.blocking(|| TemporaryFolder::new_in(&std::env::temp_dir())).await?);
        let root = folder.path().join(path.file_name().unwrap_or("node".as_ref()));
        let write = async |name: &str, content: Vec<u8>| {
            let file = if name.is_empty() { root.clone() } else { root.join(name) };
            cx.blocking(move || {
                kailash_nodes_kit::files::create_parent_dirs(&file)?;
                fs::write(&file, content).map_err(|error| Error::io(&file, error))
            })
            .await
        };

        // A manifest can list one file thousands of times, and the temporary folder is often in memory.
        let files = artifacts.files_of(hash).await?;
        let mut sizes: HashMap<ArtifactHash, u64> = HashMap::new();
        let mut total = 0;
        for (_, hash) in &files {
            if !sizes.contains_key(hash) {
                sizes.insert(*hash, artifacts.require(*hash).await?.len() as u64);
            }
            total += sizes[hash].max(MIN_FILE_BYTES);
            check_unpacked_size(total)?;
        }
        let mut memory = cx.reservation("the unpacked code");
        memory.grow_for_work(total)?;

        for (name, hash) in files {
            write(&name, artifacts.require(hash).await?).await?;
        }
        Ok(Self { path: root, _unpacked: Some((folder, memory)) })
    }
}

#[cfg(test)]
mod tests {
    use kailash_nodes_kit::testing::flow_context_with_memory;
    use serde_json::json;

    use super::*;

    /// Unpacks a data set that lists one file of 1 MiB `count` times, in a flow that may hold `budget` bytes.
    async fn unpack_copies(count: usize, budget: u64) -> Result<NodeCode> {
        let content = vec![0; 1 << 20];
        let file_hash = ArtifactHash::of(&content);
        let mut files = Vec::new();
        for number in 0..count {
            files.push(json!({"path": format!("{number:05}.py"), "hash": file_hash, "len": content.len()}));
        }
        let manifest = format!(r#"{{"kailash_dataset":"1.0","folders":[],"files":{}}}"#, json!(files));
        let hash = ArtifactHash::of(manifest.as_bytes());

        let artifacts = NodeArtifacts::default();
        artifacts.connect(move |wanted| {
            std::future::ready(Ok(if wanted == hash {
                manifest.clone().into_bytes()
            } else {
                content.clone()
            }))
        });
        NodeCode::unpack(&artifacts, hash, Path::new("node"), &flow_context_with_memory(budget)).await
    }

    #[tokio::test]
    async fn code_beyond_the_fixed_limit_or_the_budget_is_refused() {
        assert!(unpack_copies(5, 6 << 20).await.is_ok());
        assert_eq!(unpack_copies(7, 6 << 20).await.err().unwrap().code(), "flow.memory");
        assert_eq!(unpack_copies(2049, u64::MAX).await.err().unwrap().code(), "python.size");
    }
}

//! The manifest of a data set: an artifact that lists the files of a folder, each of which is an artifact too.
//!
//! It has no times or owners, so equal folders have equal hashes. Its signature covers all files through their hashes.

use std::{
    collections::{BTreeSet, HashSet},
    fs::{self, File},
    os::unix::fs::PermissionsExt,
    path::Path,
};

use kailash_core::{Error, FormatVersion, Result, artifact::ArtifactHash};
use serde::{Deserialize, Serialize};

const FORMAT: FormatVersion = FormatVersion::new(1, 0);

/// How every manifest starts, in any format.
const PREFIX: &[u8] = br#"{"kailash_dataset":"#;

/// The maximum size of a manifest.
pub const MAX_MANIFEST_BYTES: u64 = 32 << 20;
const MAX_ENTRIES: usize = 100_000;
const MAX_PATH_BYTES: usize = 1024;

/// The folders and files of a data set.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct DatasetManifest {
    kailash_dataset: FormatVersion,
    /// Ordered, so that a folder precedes its children.
    pub folders: BTreeSet<String>,
    /// Ordered by path.
    pub files: Vec<DatasetFile>,
}

/// A file of a data set.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct DatasetFile {
    /// The path from the root, with `/` between its names.
    pub path: String,
    /// The artifact with its content.
    pub hash: ArtifactHash,
    /// Its size in bytes.
    pub len: u64,
    /// Whether its owner may execute it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub executable: bool,
}

impl DatasetManifest {
    /// Lists the folder `root`, and hashes its files. Leaves out the entries that `is_wanted` rejects.
    pub fn scan(root: &Path, is_wanted: impl Fn(&Path) -> bool) -> Result<Self> {
        let mut folders = BTreeSet::new();
        let mut files = Vec::new();
        let mut pending = vec![String::new()];
        while let Some(prefix) = pending.pop() {
            let folder = root.join(&prefix);
            for entry in fs::read_dir(&folder).map_err(|error| Error::io(&folder, error))? {
                let entry = entry.map_err(|error| Error::io(&folder, error))?;
                let source = entry.path();
                if !is_wanted(&source) {
                    continue;
                }
                let name = entry.file_name();
                let path = name.to_str().map(|name| format!("{prefix}{name}"));
                let path = path.filter(|path| path.len() <= MAX_PATH_BYTES).ok_or_else(|| {
                    unsupported(
                        &source,
                        &format!("its path is not UTF-8, or exceeds {MAX_PATH_BYTES} bytes (a fixed limit)"),
                        "rename it",
                    )
                })?;
                let metadata = entry.metadata().map_err(|error| Error::io(&source, error))?;
                if metadata.is_dir() {
                    pending.push(format!("{path}/"));
                    folders.insert(path);
                } else {
                    let (hash, len) = hash_file(&source, &metadata)?;
                    files.push(DatasetFile {
                        path,
                        hash,
                        len,
                        executable: metadata.permissions().mode() & 0o100 != 0,
                    });
                }
                if folders.len() + files.len() > MAX_ENTRIES {
                    return Err(too_large(root));
                }
            }
        }
        files.sort_unstable_by(|left, right| left.path.cmp(&right.path));
        Ok(Self { kailash_dataset: FORMAT, folders, files })
    }

    /// Returns the content of the manifest of the folder `root`.
    pub fn encode(&self, root: &Path) -> Result<Vec<u8>> {
        let content = serde_json::to_vec(self).map_err(|error| Error::internal(error.to_string()))?;
        if content.len() as u64 > MAX_MANIFEST_BYTES { Err(too_large(root)) } else { Ok(content) }
    }

    /// Returns the manifest that `content` holds, or `None` if it is an ordinary file.
    pub fn decode(content: &[u8]) -> Result<Option<Self>> {
        #[derive(Deserialize)]
        struct ManifestHead {
            kailash_dataset: FormatVersion,
        }

        if !content.starts_with(PREFIX) {
            return Ok(None);
        }
        let malformed = |error: serde_json::Error| invalid(&error.to_string());
        FORMAT.check(serde_json::from_slice::<ManifestHead>(content).map_err(malformed)?.kailash_dataset)?;
        let manifest: Self = serde_json::from_slice(content).map_err(malformed)?;
        manifest.check_paths().map(|()| Some(manifest))
    }

    /// Accepts a path only if it is unique and a plain name in a listed folder, so that none can leave the root.
    fn check_paths(&self) -> Result<()> {
        if self.folders.len() + self.files.len() > MAX_ENTRIES {
            return Err(invalid(&format!(
                "it has more than {MAX_ENTRIES} files and folders (a fixed limit)"
            )));
        }
        let mut paths = HashSet::new();
        for path in self.folders.iter().chain(self.files.iter().map(|file| &file.path)) {
            let (is_in_folder, name) = path
                .rsplit_once('/')
                .map_or((true, path.as_str()), |(parent, name)| (self.folders.contains(parent), name));
            let is_name = !["", ".", ".."].contains(&name) && !name.contains('\0');
            if !(is_in_folder && is_name && path.len() <= MAX_PATH_BYTES && paths.insert(path)) {
                return Err(invalid(&format!(
                    "the path `{path}` is repeated, malformed or outside its folders"
                )));
            }
        }
        Ok(())
    }

    /// Returns the hash and the length of each distinct content.
    pub fn contents(&self) -> BTreeSet<(ArtifactHash, u64)> {
        self.files.iter().map(|file| (file.hash, file.len)).collect()
    }

    /// Returns the length of all files.
    pub fn total_bytes(&self) -> u64 {
        self.files.iter().fold(0, |total, file| total.saturating_add(file.len))
    }
}

/// Returns the hash and the length of a regular file. Opening a pipe would block, and a device may have no end.
pub fn hash_file(path: &Path, metadata: &fs::Metadata) -> Result<(ArtifactHash, u64)> {
    if !metadata.is_file() {
        let hint = "replace it with a regular file, or remove it";
        return Err(unsupported(path, "it is a symbolic link, a socket, a pipe or a device", hint));
    }
    File::open(path).and_then(ArtifactHash::of_reader).map_err(|error| Error::io(path, error))
}

fn unsupported(path: &Path, reason: &str, hint: &str) -> Error {
    Error::invalid("artifact.source", format!("cannot store `{}`: {reason}", path.display())).with_hint(hint)
}

fn too_large(root: &Path) -> Error {
    let reason = format!(
        "it has more than {MAX_ENTRIES} entries, or their list exceeds {MAX_MANIFEST_BYTES} bytes (a fixed limit)"
    );
    unsupported(root, &reason, "split it, or pack it into an archive")
}

fn invalid(reason: &str) -> Error {
    // The reason quotes the manifest.
    let reason: String = reason.chars().take(MAX_PATH_BYTES).flat_map(char::escape_debug).collect();
    Error::invalid("artifact.manifest", format!("the manifest of the data set is invalid: {reason}"))
        .with_hint("`kailash artifact get --raw` saves the manifest itself")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn decode(folders: &[&str], files: &[&str]) -> Result<Option<DatasetManifest>> {
        let file = |path: &&str| json!({ "path": path, "hash": ArtifactHash::of(b""), "len": 0 });
        let folders = json!(folders);
        let files = json!(files.iter().map(file).collect::<Vec<_>>());
        DatasetManifest::decode(
            format!(r#"{{"kailash_dataset":"1.0","folders":{folders},"files":{files}}}"#).as_bytes(),
        )
    }

    #[test]
    fn paths_cannot_leave_the_root_or_collide() {
        assert!(decode(&["a", "a/b"], &["a/b/c", "..d"]).unwrap().is_some());
        let long = "x".repeat(MAX_PATH_BYTES + 1);
        for path in ["", ".", "..", "../x", "/x", "a/../../x", "a//x", "a/", "a", "b/x", "x\0", long.as_str()]
        {
            assert_eq!(decode(&["a"], &[path]).unwrap_err().code(), "artifact.manifest", "{path}");
        }
        assert!(decode(&[".."], &["../x"]).is_err() && decode(&[""], &["/x"]).is_err());
        assert!(decode(&[], &["x", "x"]).is_err() && decode(&[], &["x", "x/y"]).is_err());
    }

    #[test]
    fn other_content_is_a_file_and_a_newer_format_is_refused() {
        assert_eq!(DatasetManifest::decode(br#"{"files": []}"#).unwrap(), None);
        assert_eq!(
            DatasetManifest::decode(br#"{"kailash_dataset":"2.0"}"#).unwrap_err().code(),
            "format.newer"
        );
    }

    #[test]
    fn folder_has_a_stable_manifest_and_no_links() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("a")).unwrap();
        fs::write(root.path().join("a/b"), "").unwrap();
        let content = DatasetManifest::scan(root.path(), |_| true).unwrap().encode(root.path()).unwrap();
        let file = format!(r#"{{"path":"a/b","hash":"{}","len":0}}"#, ArtifactHash::of(b""));
        assert_eq!(
            String::from_utf8(content).unwrap(),
            format!(r#"{{"kailash_dataset":"1.0","folders":["a"],"files":[{file}]}}"#)
        );
        std::os::unix::fs::symlink("a", root.path().join("link")).unwrap();
        assert_eq!(DatasetManifest::scan(root.path(), |_| true).unwrap_err().code(), "artifact.source");
    }
}

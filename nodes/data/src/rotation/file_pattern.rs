//! The `file_path` of a reader that follows: one name, or a glob.

use std::{collections::BTreeMap, path::PathBuf};

use kailash_core::{Result, Value, node::Context, path_text};
use kailash_nodes_kit::glob::validate_pattern;
use kailash_nodes_kit::policy::FileAccess;

use super::segments::is_rotation_suffix;
use crate::directory::{DirectoryQuery, matches_glob};

const MAX_FILES: usize = 10_000;

/// Selects files by their names, which are spelled as in the document.
pub(super) struct FilePattern {
    pub(super) access: FileAccess,
    pub(super) text: String,
    /// The length of the folder before the first component with a wildcard, if there is one.
    folder_length: Option<usize>,
}

impl FilePattern {
    /// A file that has such a name, as `log[1].txt`, is not taken for a glob.
    pub(super) fn new(text: &str, access: FileAccess) -> Result<Self> {
        let is_file = access.readable(text)?.is_file();
        let wildcard = text.find(['*', '?', '[', '{']).filter(|_| !is_file);
        if wildcard.is_some() {
            validate_pattern(&Value::from(text))?;
        }
        let folder_length = wildcard.map(|wildcard| text[..wildcard].rfind('/').map_or(0, |slash| slash + 1));
        Ok(Self { access, text: text.to_owned(), folder_length })
    }

    pub(super) fn selects(&self, name: &str) -> bool {
        name == self.text || self.folder_length.is_some() && matches_glob(&self.text, name)
    }

    pub(super) fn path_of(&self, name: &str) -> PathBuf {
        self.access.dir.resolve(name)
    }

    /// Returns the names to follow, each with whether the glob also selects its rotated files. Those are read as a part
    /// of that name, and so are those of a name that `is_followed`. Blocks.
    pub(super) fn list(
        &self,
        is_followed: impl Fn(&str) -> bool,
        cx: &Context,
    ) -> Result<BTreeMap<String, bool>> {
        let mut names = BTreeMap::new();
        // A name is sorted before its rotated files.
        for name in self.matching_names(cx)? {
            let ends = name.match_indices(['.', '-', '_']).map(|(end, _)| end);
            let mut bases = ends.filter(|end| is_rotation_suffix(&name[*end..])).map(|end| &name[..end]);
            if let Some(base) = bases.find(|base| names.contains_key(*base) || is_followed(base)) {
                names.insert(base.to_owned(), true);
            } else if self.folder_length.is_none() || !(name.ends_with(".gz") || name.ends_with(".zst")) {
                names.insert(name, false);
            }
        }
        Ok(names)
    }

    fn matching_names(&self, cx: &Context) -> Result<Vec<String>> {
        let Some(folder_length) = self.folder_length else {
            return Ok(self.path_of(&self.text).exists().then(|| self.text.clone()).into_iter().collect());
        };
        let (folder, glob) = self.text.split_at(folder_length);
        let directory = self.path_of(if folder.is_empty() { "." } else { folder });
        let query = DirectoryQuery {
            directory: directory.clone(),
            depth: if glob.contains("**") { usize::MAX } else { glob.split('/').count() },
            include_hidden: glob.split('/').any(|component| component.starts_with('.')),
            patterns: vec![glob.to_owned()],
            patterns_input: "file_path",
            exclude: Vec::new(),
            max_files: MAX_FILES,
            policy: self.access.policy.clone(),
        };
        let files = match query.scan(cx) {
            Err(error) if error.code() == "io.not_found" => Vec::new(),
            Err(error) if error.code() == "directory.max_files" => {
                return Err(error.with_fixed_limit("narrow `file_path`, or move old files away"));
            }
            files => files?,
        };
        let relative = files.iter().filter_map(|file| file.path.strip_prefix(&directory).ok());
        Ok(relative.map(|path| format!("{folder}{}", path_text::encode(path))).collect())
    }
}

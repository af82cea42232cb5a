//! `FileSearch`: files below several directories, each with what the system knows of it, and a summary.
//!
//! This is the FileDiscoveryNode of the Kailash SDK for Python, with its parameters and outputs.

use std::path::{Path, PathBuf};

use fast_glob::glob_match;
use kailash_core::{
    Error, ErrorKind, Kind, Result, Value,
    node::{
        Body, BuildContext, Context, Effect, Input, Inputs, NodeType, Outcome, Output, Outputs, Setup, Spec,
    },
    path_text,
};
use schemars::JsonSchema;
use serde::Deserialize;
use walkdir::WalkDir;

use super::{
    file_details::{self, Age},
    pattern::check_configured,
    reader::patterns,
    summary::{Counts, summary},
};
use crate::policy::{FileAccess, NodePolicy};

/// Finds files below several directories.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(in crate::data) struct FileSearch {
    /// How many levels of directories below each of `search_paths` are looked into.
    max_depth: usize,
    /// Whether files have their MIME type, permissions and, if they are text, the beginning of their content.
    include_metadata: bool,
    /// The least megabytes (2^20 bytes) a file has.
    min_size_mb: Option<f64>,
    /// The most megabytes a file has.
    max_size_mb: Option<f64>,
    /// Only files that were changed at least so many days ago.
    older_than_days: Option<f64>,
    /// Only files that were changed at most so many days ago.
    newer_than_days: Option<f64>,
    /// Whether links to directories are followed.
    follow_symlinks: bool,
    /// How many files there may be.
    max_files: usize,
}

impl Default for FileSearch {
    fn default() -> Self {
        Self {
            max_depth: 10,
            include_metadata: true,
            min_size_mb: None,
            max_size_mb: None,
            older_than_days: None,
            newer_than_days: None,
            follow_symlinks: false,
            max_files: 100_000,
        }
    }
}

impl NodeType for FileSearch {
    fn spec() -> Spec {
        let none = || Value::list(Vec::new());
        Spec::new("FileSearch", "data", "Finds files below several directories, with details and a summary.")
            .inputs([
                Input::required("search_paths", Kind::List, "The directories."),
                Input::with_default(
                    "file_patterns",
                    Kind::List,
                    none(),
                    "Patterns of which a file's name must fit one.",
                ),
                Input::with_default(
                    "exclude_patterns",
                    Kind::List,
                    none(),
                    "Patterns of which a file's name must fit none.",
                ),
            ])
            .outputs([
                Output::new(
                    "discovered_files",
                    Kind::List,
                    "Maps of path, name, directory, size_bytes and more.",
                ),
                Output::new(
                    "discovery_summary",
                    Kind::Map,
                    "Sizes, and counts by extension, MIME type and size.",
                ),
                Output::new("discovery_stats", Kind::Map, "How many directories and files were looked at."),
                Output::new("total_files", Kind::Int, "How many files there are."),
            ])
            .effect(Effect::Idempotent)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        check_configured(setup, &["file_patterns", "exclude_patterns"]);
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let (dir, this) = (FileAccess::of(cx), self.clone());
        Ok(Body::future(move |mut inputs: Inputs, cx: Context| {
            let (dir, this) = (dir.clone(), this.clone());
            async move {
                let mut roots = Vec::new();
                for root in inputs.list(0)? {
                    let Some(name) = root.as_str() else {
                        let message = format!("a search path must be text, not {}", root.kind());
                        return Err(Error::invalid("directory.path", message).at("search_paths"));
                    };
                    roots.push((path_text::decode(name), dir.readable(name)?));
                }
                let (wanted, unwanted) = (patterns(&mut inputs, 1)?, patterns(&mut inputs, 2)?);
                let check = cx.clone();
                cx.blocking(move || this.search(&roots, &wanted, &unwanted, &dir.policy, &check)).await
            }
        }))
    }
}

impl FileSearch {
    /// Looks into `roots`, each as the document names it and as it is opened. Blocks.
    fn search(
        &self,
        roots: &[(PathBuf, PathBuf)],
        wanted: &[String],
        unwanted: &[String],
        policy: &NodePolicy,
        cx: &Context,
    ) -> Result<Outcome> {
        let fits = |name: &str, patterns: &[String]| patterns.iter().any(|pattern| glob_match(pattern, name));
        let (mut files, mut counts) = (Vec::new(), Counts::default());
        for (named, root) in roots {
            std::fs::metadata(root).map_err(|error| Error::io(root, error))?;
            let walk = WalkDir::new(root).max_depth(self.max_depth.saturating_add(1)).sort_by_file_name();
            let walk = walk.follow_links(self.follow_symlinks).into_iter();
            for entry in walk.filter_entry(|entry| policy.check_read(entry.path()).is_ok()) {
                cx.check()?;
                let entry = match entry {
                    Ok(entry) => entry,
                    Err(_) => {
                        counts.access_errors += 1;
                        continue;
                    }
                };
                if entry.file_type().is_dir() {
                    counts.directories += usize::from(entry.depth() <= self.max_depth);
                    continue;
                }
                counts.found += 1;
                let name = path_text::encode(entry.file_name());
                if fits(&name, unwanted) || !(wanted.is_empty() || fits(&name, wanted)) {
                    continue;
                }
                let within = entry.path().strip_prefix(root).unwrap_or(entry.path());
                let told = if within.as_os_str().is_empty() { named.clone() } else { named.join(within) };
                if let Some(file) = self.describe(&told, entry.path()) {
                    if files.len() >= self.max_files {
                        let message = format!("there are more than {} such files", self.max_files);
                        return Err(Error::new(ErrorKind::Limit, "directory.max_files", message)
                            .with_hint("narrow `file_patterns`, or raise `max_files`"));
                    }
                    files.push(file);
                }
            }
        }
        counts.matching = files.len();
        let (total, summary) = (files.len(), summary(&files, &counts));
        let outputs = [Value::list(files), summary, counts.to_value(), total.into()];
        Ok(Outcome::Done(outputs.into_iter().map(Some).collect::<Outputs>()))
    }

    /// What is said of a file, if its size and age are wanted.
    fn describe(&self, told: &Path, path: &Path) -> Option<Value> {
        let file = file_details::of(told, path, self.include_metadata);
        let size = file.get("size_mb").and_then(Value::as_f64).unwrap_or_default();
        let age = Age::of(path);
        let wanted = self.min_size_mb.is_none_or(|least| size >= least)
            && self.max_size_mb.is_none_or(|most| size <= most)
            && age.is_none_or(|Age(days)| {
                self.older_than_days.is_none_or(|least| days >= least)
                    && self.newer_than_days.is_none_or(|most| days <= most)
            });
        wanted.then(|| file.into())
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Map, Services, testing::NodeTest, value};

    use super::*;
    use crate::data::WorkDir;

    async fn search(config: Value) -> Map {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(dir.path().join("docs/sub")).unwrap();
        for (name, text) in [("docs/a.txt", "aa\nb"), ("docs/sub/c.json", "{}"), ("docs/sub/d.txt", "d")] {
            std::fs::write(dir.path().join(name), text).unwrap();
        }
        let services = Services::builder().with(WorkDir(dir.path().into())).unwrap().build();
        let node = NodeTest::new::<FileSearch>(config, &services).unwrap();
        node.run(value!({"search_paths": ["docs"]})).await.unwrap()
    }

    #[tokio::test]
    async fn files_have_details_and_a_summary() {
        let found = search(value!({"file_patterns": ["*.txt"]})).await;
        assert_eq!(found.get("total_files"), Some(&value!(2)));
        let first = &found.get("discovered_files").and_then(Value::as_list).unwrap()[0];
        for (name, expected) in [
            ("path", value!("docs/a.txt")),
            ("directory", value!("docs")),
            ("size_bytes", value!(4)),
            ("mime_type", value!("text/plain")),
            ("line_count", value!(2)),
            ("content_sample", value!("aa\nb")),
        ] {
            assert_eq!(first.get(name), Some(&expected), "{name}");
        }
        let summary = found.get("discovery_summary").unwrap();
        assert_eq!(summary.get("extension_distribution"), Some(&value!({".txt": 2})));
        let stats = value!({
            "total_directories_scanned": 2, "total_files_found": 3, "total_files_matching": 2,
            "access_errors": 0, "broken_symlinks": 0,
        });
        assert_eq!(found.get("discovery_stats"), Some(&stats));
    }

    #[tokio::test]
    async fn depth_size_and_age_choose() {
        for (config, count) in [
            (value!({"max_depth": 0}), 1),
            (value!({"min_size_mb": 1}), 0),
            (value!({"max_size_mb": 0.000002}), 2),
            (value!({"older_than_days": 1}), 0),
            (value!({"newer_than_days": 1}), 3),
        ] {
            assert_eq!(search(config.clone()).await.get("total_files"), Some(&value!(count)), "{config:?}");
        }
    }
}

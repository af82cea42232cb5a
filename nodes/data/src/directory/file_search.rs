//! `FileSearch`: finds files under several directories and returns their metadata and a summary.
//!
//! This is the FileDiscoveryNode of the Kailash SDK for Python, with its parameters and outputs.

use std::path::{Path, PathBuf};

use fast_glob::glob_match;
use kailash_core::{
    Error, ErrorKind, Kind, Result, Retry, Value,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outcome, Outputs, Setup, Spec},
    path_text, ports,
};
use kailash_nodes_kit::glob::check_configured;
use kailash_nodes_kit::policy::{FileAccess, NodePolicy};
use schemars::JsonSchema;
use serde::Deserialize;
use walkdir::WalkDir;

use super::{
    file_details::{self, FileAge},
    reader::read_patterns,
    summary::{ScanCounts, summary},
};

/// Finds files under several directories.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct FileSearch {
    /// The maximum depth of subdirectories to search under each of `search_paths`.
    max_depth: usize,
    /// Whether to include each file's MIME type, permissions and, for text files, a content sample.
    include_metadata: bool,
    /// The minimum file size in megabytes (2^20 bytes).
    min_size_mb: Option<f64>,
    /// The maximum file size in megabytes.
    max_size_mb: Option<f64>,
    /// The minimum number of days since a file was modified.
    older_than_days: Option<f64>,
    /// The maximum number of days since a file was modified.
    newer_than_days: Option<f64>,
    /// Whether to follow symlinks to directories.
    follow_symlinks: bool,
    /// The maximum number of matching files; more are an error.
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

ports! {
    inputs In {
        SEARCH_PATHS as ReadFile: required(Kind::List, "The directories to search."),
        FILE_PATTERNS as Pattern: with_default(
            Kind::List,
            Value::list(Vec::new()),
            "Glob patterns; a file's name must match one.",
        ),
        EXCLUDE_PATTERNS as Pattern: with_default(
            Kind::List,
            Value::list(Vec::new()),
            "Glob patterns of file names to exclude.",
        ),
    }
    outputs Out {
        DISCOVERED_FILES: new(Kind::List, "Maps of path, name, directory, size_bytes and more."),
        DISCOVERY_SUMMARY: new(Kind::Map, "Sizes, and counts by extension, MIME type and size."),
        DISCOVERY_STATS: new(Kind::Map, "The numbers of directories and files scanned."),
        TOTAL_FILES: new(Kind::Int, "The number of matching files."),
    }
}

impl NodeType for FileSearch {
    fn spec() -> Spec {
        Spec::new("FileSearch", "data", "Finds files under several directories, with details and a summary.")
            .ports(In)
            .checks_access()
            .ports(Out)
            .effect(Effect::Idempotent)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        check_configured(setup, &["file_patterns", "exclude_patterns"]);
        Ok(())
    }

    fn only_reads(&self, _: &Inputs) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let dir = FileAccess::of(cx);
        let this = self.clone();
        Ok(Body::future(move |mut inputs: Inputs, cx: Context| {
            let dir = dir.clone();
            let this = this.clone();
            async move {
                let mut roots = Vec::new();
                for root in inputs.list(In::SEARCH_PATHS)? {
                    let Some(name) = root.as_str() else {
                        let message = format!("a search path must be text, not {}", root.kind());
                        return Err(Error::invalid("directory.path", message).at("search_paths"));
                    };
                    roots.push((path_text::decode(name), dir.readable(name)?));
                }
                let include = read_patterns(&mut inputs, In::FILE_PATTERNS)?;
                let exclude = read_patterns(&mut inputs, In::EXCLUDE_PATTERNS)?;
                let task_cx = cx.clone();
                cx.blocking(move || this.search(&roots, &include, &exclude, &dir.policy, &task_cx)).await
            }
        }))
    }
}

impl FileSearch {
    /// Searches `roots`. Each is a pair of the path in the document and the resolved path. Blocks.
    fn search(
        &self,
        roots: &[(PathBuf, PathBuf)],
        include: &[String],
        exclude: &[String],
        policy: &NodePolicy,
        cx: &Context,
    ) -> Result<Outcome> {
        let matches_any =
            |name: &str, patterns: &[String]| patterns.iter().any(|pattern| glob_match(pattern, name));
        let mut files = Vec::new();
        let mut counts = ScanCounts::default();
        for (display_root, root) in roots {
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
                if matches_any(&name, exclude) || !(include.is_empty() || matches_any(&name, include)) {
                    continue;
                }
                let relative = entry.path().strip_prefix(root).unwrap_or(entry.path());
                let display_path = if relative.as_os_str().is_empty() {
                    display_root.clone()
                } else {
                    display_root.join(relative)
                };
                if let Some(file) = self.describe(&display_path, entry.path()) {
                    if files.len() >= self.max_files {
                        let message = format!("more than {} files match", self.max_files);
                        return Err(Error::new(ErrorKind::Limit, "directory.max_files", message)
                            .with_retry(Retry::Never)
                            .with_hint("narrow `file_patterns`, or raise `max_files`"));
                    }
                    files.push(file);
                }
            }
        }
        counts.matching = files.len();
        let total = files.len();
        let summary = summary(&files, &counts);
        let outputs = [
            (Out::DISCOVERED_FILES, Value::list(files)),
            (Out::DISCOVERY_SUMMARY, summary),
            (Out::DISCOVERY_STATS, counts.to_value()),
            (Out::TOTAL_FILES, total.into()),
        ];
        Ok(Outcome::Done(Outputs::of(outputs)))
    }

    /// Returns the details of a file if its size and age pass the filters.
    fn describe(&self, display_path: &Path, path: &Path) -> Option<Value> {
        let file = file_details::collect(display_path, path, self.include_metadata);
        let size = file.get("size_mb").and_then(Value::as_f64).unwrap_or_default();
        let age = FileAge::from_path(path);
        let is_match = self.min_size_mb.is_none_or(|min| size >= min)
            && self.max_size_mb.is_none_or(|max| size <= max)
            && age.is_none_or(|FileAge(days)| {
                self.older_than_days.is_none_or(|min| days >= min)
                    && self.newer_than_days.is_none_or(|max| days <= max)
            });
        is_match.then(|| file.into())
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Map, Services, testing::NodeTest, value};
    use kailash_nodes_kit::files::WorkDir;

    use super::*;

    async fn search(config: Value) -> Map {
        try_search(config).await.unwrap()
    }

    async fn try_search(config: Value) -> Result<Map> {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(dir.path().join("docs/sub")).unwrap();
        for (name, text) in [("docs/a.txt", "aa\nb"), ("docs/sub/c.json", "{}"), ("docs/sub/d.txt", "d")] {
            std::fs::write(dir.path().join(name), text).unwrap();
        }
        let services = Services::builder().with(WorkDir(dir.path().into())).unwrap().build();
        let node = NodeTest::new::<FileSearch>(config, &services).unwrap();
        node.run(value!({"search_paths": ["docs"]})).await
    }

    #[tokio::test]
    async fn files_have_details_and_a_summary() {
        let outputs = search(value!({"file_patterns": ["*.txt"]})).await;
        assert_eq!(outputs.get("total_files"), Some(&value!(2)));
        let first = &outputs.get("discovered_files").and_then(Value::as_list).unwrap()[0];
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
        let summary = outputs.get("discovery_summary").unwrap();
        assert_eq!(summary.get("extension_distribution"), Some(&value!({".txt": 2})));
        let stats = value!({
            "total_directories_scanned": 2, "total_files_found": 3, "total_files_matching": 2,
            "access_errors": 0, "broken_symlinks": 0,
        });
        assert_eq!(outputs.get("discovery_stats"), Some(&stats));
    }

    #[tokio::test]
    async fn exceeding_max_files_is_not_retried() {
        let error = try_search(value!({"max_files": 2})).await.unwrap_err();
        assert_eq!((error.code(), error.retry()), ("directory.max_files", Retry::Never));
    }

    #[tokio::test]
    async fn files_are_filtered_by_depth_size_and_age() {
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

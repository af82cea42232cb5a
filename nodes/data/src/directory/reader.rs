//! `DirectoryReader`: lists the files of a directory with their types and sizes.

use std::path::PathBuf;

use kailash_core::{
    Error, Kind, Map, Result, Value,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outcome, Outputs, Setup, Source, Spec},
    ports, value,
};
use kailash_nodes_kit::glob::{check_configured, validate_pattern};
use kailash_nodes_kit::{
    policy::FileAccess,
    seconds::{SECOND, Seconds},
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    scan::{DirectoryQuery, FileEntry},
    watch::{WatchSource, WatchTimes},
};
use crate::blocking_rows::needs_flow_error;

/// Lists the files of a directory.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct DirectoryReader {
    /// The maximum number of matching files; more are an error.
    max_files: usize,
    /// Whether `file_path` is absolute even if `directory_path` is not.
    absolute_paths: bool,
    /// Whether to add a `mime_type` to each file, based on its extension.
    mime_types: bool,
    /// Whether a flow watches the directory, and emits each file once when it is complete, with an absolute `file_path`.
    /// `discovered_files` is then the only output.
    watch: bool,
    /// With `watch`, the time between two listings [default: 1s].
    every: Seconds,
    /// With `watch`, how long the size and the time of a file must stay the same before it counts as complete
    /// [default: 2s].
    settle: Seconds,
}

impl Default for DirectoryReader {
    fn default() -> Self {
        Self {
            max_files: 100_000,
            absolute_paths: false,
            mime_types: false,
            watch: false,
            every: Seconds(SECOND),
            settle: Seconds(2 * SECOND),
        }
    }
}

ports! {
    inputs In {
        DIRECTORY_PATH as ReadFile: required(Kind::Text, "The directory to list."),
        RECURSIVE: with_default(Kind::Bool, false, "Whether to list subdirectories too."),
        FILE_PATTERNS as Pattern: with_default(
            Kind::List,
            Value::list(Vec::new()),
            "Glob patterns with `*`, `?`, `[a-z]` and `{a,b}`, such as `*.csv`; a file's name must match one. A pattern with `/` matches the relative path.",
        ),
        EXCLUDE_PATTERNS as Pattern: with_default(
            Kind::List,
            Value::list(Vec::new()),
            "Glob patterns of files to exclude.",
        ),
        INCLUDE_HIDDEN: with_default(
            Kind::Bool,
            false,
            "Whether to list files and directories whose names start with a dot.",
        ),
        PATTERN as Pattern: optional(Kind::Text, "A single pattern that is added to `file_patterns`."),
    }
    outputs Out {
        DISCOVERED_FILES: new(
            Kind::List,
            "The files, sorted by path: maps of file_path, file_name, file_type, file_extension, file_size (bytes) \
             and modified_time (RFC 3339).",
        ),
        FILES_BY_TYPE: new(Kind::Map, "The same maps, grouped into lists by `file_type`."),
        DIRECTORY_STATS: new(
            Kind::Map,
            "A map of total_files, total_size (bytes), file_types, files_by_type_count, directory_path and recursive.",
        ),
    }
}

impl NodeType for DirectoryReader {
    fn spec() -> Spec {
        Spec::new("DirectoryReader", "data", "Lists the files of a directory, or watches it for new ones.")
            .ports(In)
            .checks_access()
            .ports(Out)
            .effect(Effect::Idempotent)
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().set("absolute_paths", true).set("mime_types", true)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        check_configured(setup, &["file_patterns", "pattern", "exclude_patterns"]);
        if self.watch {
            setup.ports.outputs = [setup.ports.outputs[0].clone().streaming()].into();
        }
        self.every.positive("every").map(drop)
    }

    fn is_endless(&self) -> bool {
        self.watch
    }

    fn only_reads(&self, _: &Inputs) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let dir = FileAccess::of(cx);
        let this = *self;
        if self.watch {
            let times = WatchTimes { every: self.every.duration(), settle: self.settle.duration() };
            let source = move |mut inputs: Inputs, cx: &Context| {
                cx.flow_start().ok_or_else(|| needs_flow_error("watch"))?;
                Ok(Box::new(WatchSource::new(this.listing(&mut inputs, &dir)?, times)) as Box<dyn Source>)
            };
            return Ok(Body::inline(|_, _| Err(needs_flow_error("watch"))).with_source(source));
        }
        Ok(Body::future(move |mut inputs: Inputs, cx: Context| {
            let directory_path = inputs.get(In::DIRECTORY_PATH).cloned().unwrap_or_default();
            let listing = this.listing(&mut inputs, &dir);
            async move {
                let listing = listing?;
                let recursive = listing.query.depth > 1;
                Ok(Outcome::Done(outputs(&listing.list(&cx).await?.1, directory_path, recursive)))
            }
        }))
    }

    fn overrides() -> &'static [(&'static str, &'static [&'static str])] {
        &[("pattern", &["file_patterns"])]
    }
}

impl DirectoryReader {
    fn listing(self, inputs: &mut Inputs, dir: &FileAccess) -> Result<Listing> {
        let mut patterns = read_patterns(inputs, In::FILE_PATTERNS)?;
        if let Some(value @ Value::Str(_)) = inputs.get(In::PATTERN) {
            patterns.push(validate_pattern(value)?.to_owned());
        }
        let query = DirectoryQuery {
            directory: dir.readable(inputs.value(In::DIRECTORY_PATH)?.as_str().unwrap_or_default())?,
            depth: if inputs.bool(In::RECURSIVE)?.unwrap_or(false) { usize::MAX } else { 1 },
            include_hidden: inputs.bool(In::INCLUDE_HIDDEN)?.unwrap_or(false),
            patterns,
            patterns_input: "file_patterns",
            exclude: read_patterns(inputs, In::EXCLUDE_PATTERNS)?,
            max_files: self.max_files,
            policy: dir.policy.clone(),
        };
        // Other nodes would take a relative path to start at the document's folder once more.
        Ok(Listing { query, is_absolute: self.absolute_paths || self.watch, has_mime_types: self.mime_types })
    }
}

/// What to list, and how to describe the files.
#[derive(Clone)]
pub(super) struct Listing {
    pub(super) query: DirectoryQuery,
    is_absolute: bool,
    has_mime_types: bool,
}

impl Listing {
    /// Returns the folder in which the files were found, and the files.
    pub(super) async fn list(mut self, cx: &Context) -> Result<(PathBuf, Vec<FileEntry>)> {
        let task_cx = cx.clone();
        cx.blocking(move || {
            let mut directory = self.query.directory;
            if self.is_absolute {
                directory =
                    std::fs::canonicalize(&directory).map_err(|error| Error::io(&directory, error))?;
            }
            self.query.directory = directory.clone();
            let mut entries = self.query.scan(&task_cx)?;
            if self.has_mime_types {
                entries.iter_mut().for_each(FileEntry::add_mime_type);
            }
            Ok((directory, entries))
        })
        .await
    }
}

pub(super) fn read_patterns(inputs: &mut Inputs, index: usize) -> Result<Vec<String>> {
    inputs.list(index)?.iter().map(|value| validate_pattern(value).map(str::to_owned)).collect()
}

fn outputs(entries: &[FileEntry], directory: Value, recursive: bool) -> Outputs {
    let mut types: Vec<(&'static str, Vec<Value>)> = Vec::new();
    for file in entries {
        match types.iter_mut().find(|(kind, _)| *kind == file.kind) {
            Some((_, files)) => files.push(file.info.clone()),
            None => types.push((file.kind, vec![file.info.clone()])),
        }
    }
    let counts: Map = types.iter().map(|(kind, files)| ((*kind).into(), files.len().into())).collect();
    let names: Value = types.iter().map(|(kind, _)| Value::from(*kind)).collect();
    let stats = value!({
        "total_files": (entries.len()),
        "total_size": (entries.iter().map(|file| file.size).sum::<u64>()),
        "file_types": names,
        "files_by_type_count": counts,
        "directory_path": directory,
        "recursive": recursive,
    });
    let files: Value = entries.iter().map(|file| file.info.clone()).collect();
    let by_type: Map = types.into_iter().map(|(kind, files)| (kind.into(), files.into())).collect();
    Outputs::of([
        (Out::DISCOVERED_FILES, files),
        (Out::FILES_BY_TYPE, by_type.into()),
        (Out::DIRECTORY_STATS, stats),
    ])
}

#[cfg(test)]
mod tests {
    use std::fs;

    use kailash_core::{Services, testing::NodeTest};
    use kailash_nodes_kit::files::WorkDir;

    use super::*;

    fn tree() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("sub/deep")).unwrap();
        fs::create_dir(dir.path().join(".git")).unwrap();
        for (name, content) in [
            ("b.csv", "12"),
            ("a.JSON", "3"),
            (".hidden", ""),
            ("sub/c.csv", "4"),
            ("sub/deep/d.csv", "5"),
            (".git/x", ""),
        ] {
            fs::write(dir.path().join(name), content).unwrap();
        }
        dir
    }

    async fn list(dir: &tempfile::TempDir, config: Value) -> Result<Map> {
        let services = Services::builder().with(WorkDir(dir.path().into())).unwrap().build();
        NodeTest::new::<DirectoryReader>(config, &services)?.run(value!({"directory_path": "."})).await
    }

    async fn names(dir: &tempfile::TempDir, config: Value) -> Vec<String> {
        let listing = list(dir, config).await.unwrap();
        let files = listing.get("discovered_files").and_then(Value::as_list).unwrap().iter();
        files.map(|file| file.get("file_name").and_then(Value::as_str).unwrap().to_owned()).collect()
    }

    #[tokio::test]
    async fn files_are_listed_by_path_with_type_and_size() {
        let dir = tree();
        let listing = list(&dir, value!({})).await.unwrap();
        let first = listing.get("discovered_files").and_then(Value::as_list).unwrap()[0].clone();
        assert_eq!(first.get("file_name"), Some(&value!("a.JSON")));
        assert_eq!(first.get("file_type"), Some(&value!("json")));
        assert_eq!(first.get("file_extension"), Some(&value!(".json")));
        let modified = first.get("modified_time").and_then(Value::as_str).unwrap();
        assert!(modified.starts_with("20") && modified.ends_with('Z'), "{modified}");
        let stats = value!({
            "total_files": 2, "total_size": 3, "file_types": ["json", "csv"],
            "files_by_type_count": {"json": 1, "csv": 1}, "directory_path": ".", "recursive": false,
        });
        assert_eq!(listing.get("directory_stats"), Some(&stats));
        let csv = listing.get("files_by_type").and_then(|types| types.get("csv")).and_then(Value::as_list);
        assert_eq!(csv.map(<[Value]>::len), Some(1));
    }

    #[tokio::test]
    async fn patterns_filter_files_and_hidden_files_are_opt_in() {
        let dir = tree();
        assert_eq!(names(&dir, value!({"file_patterns": ["*.csv", "?.txt"]})).await, ["b.csv"]);
        assert_eq!(names(&dir, value!({"pattern": "a.*"})).await, ["a.JSON"]);
        assert_eq!(names(&dir, value!({"pattern": "*.{txt,json}"})).await, ["a.JSON"]);
        assert_eq!(names(&dir, value!({"pattern": "A.json"})).await, [""; 0]);
        assert_eq!(names(&dir, value!({"exclude_patterns": ["*.csv"]})).await, ["a.JSON"]);
        let csv = value!({"recursive": true, "pattern": "*.csv"});
        assert_eq!(names(&dir, csv).await, ["b.csv", "c.csv", "d.csv"]);
        assert_eq!(names(&dir, value!({"recursive": true, "pattern": "sub/*.csv"})).await, ["c.csv"]);
        let hidden = value!({"recursive": true, "include_hidden": true, "exclude_patterns": ["*.*"]});
        assert_eq!(names(&dir, hidden).await, ["x"]);
        assert_eq!(names(&dir, value!({"include_hidden": true, "pattern": ".h*"})).await, [".hidden"]);
    }

    #[tokio::test]
    async fn symlink_loop_terminates() {
        let dir = tree();
        std::os::unix::fs::symlink(dir.path(), dir.path().join("sub/loop")).unwrap();
        std::os::unix::fs::symlink(dir.path().join("b.csv"), dir.path().join("link.csv")).unwrap();
        let csv = value!({"recursive": true, "pattern": "*.csv"});
        assert_eq!(names(&dir, csv).await, ["b.csv", "link.csv", "c.csv", "d.csv"]);
    }

    #[tokio::test]
    async fn invalid_input_is_rejected() {
        let dir = tree();
        let error = list(&dir, value!({"max_files": 1})).await.unwrap_err();
        assert_eq!(error.code(), "directory.max_files");
        assert_eq!(error.hint(), Some("narrow `file_patterns`, or raise `max_files`"));
        for config in [value!({"file_patterns": [1]}), value!({"pattern": "[bad"})] {
            let error = list(&dir, config).await.unwrap_err();
            assert!(error.message().contains("[directory.pattern]"), "{error}");
        }
        let node = NodeTest::new::<DirectoryReader>(value!({}), &Services::default()).unwrap();
        let file = dir.path().join("b.csv");
        for (path, code) in
            [("/no/such", "io.not_found"), (file.to_str().unwrap(), "io.not_directory"), ("", "file.path")]
        {
            let error = node.run(value!({"directory_path": path})).await.unwrap_err();
            assert_eq!(error.code(), code);
        }
    }
}

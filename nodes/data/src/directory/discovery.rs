//! `FileDiscovery`: finds files under a directory by name, size, age and kind, as a list or a stream.

use kailash_core::{
    Error, Kind, Result, Value,
    exec::Timestamp,
    from_value,
    import::SdkNode,
    node::{
        Body, BuildContext, Context, Effect, Inputs, NodeType, Outcome, Outputs, Role, Setup, Source, Spec,
    },
    ports,
    validate::Issue,
};
use kailash_nodes_kit::glob::check_configured;
use kailash_nodes_kit::policy::FileAccess;
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    reader::read_patterns,
    scan::DirectoryQuery,
    search::{DiscoverySource, FileFilter, FilteredWalk},
};
use crate::blocking_rows::{BlockingHandle, FileSource, RowReader};

/// Finds files under a directory. Symlinks to files count as files; symlinks to directories are not followed.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct FileDiscovery {
    /// The maximum directory depth; 1 is the directory itself. Unlimited if not set.
    max_depth: Option<usize>,
    /// Whether to include files and directories whose names start with a dot.
    include_hidden: bool,
    /// The minimum file size in bytes.
    min_size_bytes: u64,
    /// The maximum file size in bytes.
    max_size_bytes: Option<u64>,
    /// The kinds of files to find, such as csv, json or image. An empty list matches all kinds.
    #[schemars(transform = Role::Data)]
    types: Vec<String>,
    /// Whether to detect the kind of a file from its first bytes. Otherwise, or if they are not recognized, the
    /// extension decides.
    detect_content: bool,
    /// The maximum number of matching files; more are an error.
    max_files: usize,
}

impl Default for FileDiscovery {
    fn default() -> Self {
        Self {
            max_depth: None,
            include_hidden: false,
            min_size_bytes: 0,
            max_size_bytes: None,
            types: Vec::new(),
            detect_content: false,
            max_files: 100_000,
        }
    }
}

ports! {
    inputs In {
        DIRECTORY_PATH as ReadFile: required(Kind::Text, "The directory to search."),
        PATTERNS as Pattern: with_default(
            Kind::List,
            Value::list(Vec::new()),
            "Glob patterns, such as `*.csv`; a file's name must match one. A pattern with `/` matches the relative path, such as `2026/**/*.csv`.",
        ),
        EXCLUDE_PATTERNS as Pattern: with_default(
            Kind::List,
            Value::list(Vec::new()),
            "Glob patterns of files to exclude.",
        ),
        MODIFIED_AFTER as Data: optional(Kind::Text, "Only files modified at or after this time (RFC 3339)."),
        MODIFIED_BEFORE as Data: optional(Kind::Text, "Only files modified before this time (RFC 3339)."),
    }
    pub(super) outputs Out {
        FILES: new(
            Kind::List,
            "The files, sorted by path: maps of path, name, size (bytes), modified (RFC 3339) and type.",
        ).streaming(),
        COUNT: new(Kind::Int, "The number of files."),
        TOTAL_SIZE: new(Kind::Int, "The total size of the files in bytes."),
    }
}

impl NodeType for FileDiscovery {
    fn spec() -> Spec {
        Spec::new("FileDiscovery", "data", "Finds files under a directory by name, size, age and kind.")
            .ports(In)
            .checks_access()
            .ports(Out)
            .effect(Effect::Idempotent)
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().rewrite(|config| {
            // A key that only this type has shows that the document was written for this type.
            let native_keys =
                ["directory_path", "patterns", "min_size_bytes", "max_size_bytes", "types", "detect_content"];
            if native_keys.iter().any(|key| config.get(key).is_some() || config.has_input(key)) {
                return;
            }
            if config.take("include_checksums").is_some_and(|value| value.is_truthy_in_python()) {
                config.refuse(
                    "include_checksums",
                    "`include_checksums` cannot be `true`: checksums are not supported",
                );
            }
            config.set_type("FileSearch");
        })
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if self.max_depth == Some(0) {
            let issue = Issue::error("directory.max_depth", "max_depth is 0").at("config.max_depth");
            setup.issues.push(issue.hint("1 is the directory itself"));
        }
        if self.max_size_bytes.is_some_and(|max| max < self.min_size_bytes) {
            let issue = Issue::error("directory.size", "max_size_bytes is less than min_size_bytes");
            setup.issues.push(issue.at("config.max_size_bytes"));
        }
        check_configured(setup, &["patterns", "exclude_patterns"]);
        for name in ["modified_after", "modified_before"] {
            if let Some(value @ Value::Str(_)) = setup.config.get(name) {
                parse_time(value).map_err(|error| error.at(name))?;
            }
        }
        Ok(())
    }

    fn only_reads(&self, _: &Inputs) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let dir = FileAccess::of(cx);
        let this = self.clone();
        let stream_dir = dir.clone();
        let streamed = self.clone();
        let list_all = move |inputs: Inputs, cx: Context| {
            let search = this.parse_inputs(inputs, &dir);
            async move {
                let (query, filter) = search?;
                let task_cx = cx.clone();
                let (files, size) = cx
                    .blocking(move || {
                        let mut search = FilteredWalk::new(query.walk()?, filter, task_cx);
                        let mut files = Vec::new();
                        while let Some(file) = search.next_row()? {
                            files.push(file);
                        }
                        Ok((files, search.size()))
                    })
                    .await?;
                Ok(Outcome::Done(Outputs::of([
                    (Out::COUNT, files.len().into()),
                    (Out::TOTAL_SIZE, size.into()),
                    (Out::FILES, files.into()),
                ])))
            }
        };
        let source = move |inputs: Inputs, cx: &Context| {
            let (query, filter) = streamed.parse_inputs(inputs, &stream_dir)?;
            let cx = cx.clone();
            let rows = BlockingHandle::lazy(move || Ok(FilteredWalk::new(query.walk()?, filter, cx)));
            let files = FileSource::new(rows, 0);
            Ok(Box::new(DiscoverySource::new(files)) as Box<dyn Source>)
        };
        Ok(Body::future(list_all).with_source(source))
    }
}

impl FileDiscovery {
    fn parse_inputs(&self, mut inputs: Inputs, dir: &FileAccess) -> Result<(DirectoryQuery, FileFilter)> {
        let input = |index: usize| inputs.get(index).filter(|value| !value.is_null());
        let filter = FileFilter {
            after: input(In::MODIFIED_AFTER).map(parse_time).transpose()?,
            before: input(In::MODIFIED_BEFORE).map(parse_time).transpose()?,
            min_bytes: self.min_size_bytes,
            max_bytes: self.max_size_bytes.unwrap_or(u64::MAX),
            types: self.types.clone(),
            detect_content: self.detect_content,
        };
        let query = DirectoryQuery {
            directory: dir.readable(&inputs.text(In::DIRECTORY_PATH)?)?,
            depth: self.max_depth.unwrap_or(usize::MAX),
            include_hidden: self.include_hidden,
            patterns: read_patterns(&mut inputs, In::PATTERNS)?,
            patterns_input: "patterns",
            exclude: read_patterns(&mut inputs, In::EXCLUDE_PATTERNS)?,
            max_files: self.max_files,
            policy: dir.policy.clone(),
        };
        Ok((query, filter))
    }
}

fn parse_time(value: &Value) -> Result<Timestamp> {
    from_value(value)
        .map_err(|_| Error::invalid("directory.time", "that is no time").with_hint("not a valid timestamp"))
}

#[cfg(test)]
mod tests {
    use std::{
        fs::{self, File},
        time::{Duration, SystemTime},
    };

    use kailash_core::{Map, Services, testing::NodeTest, value};
    use kailash_nodes_kit::files::WorkDir;

    use super::*;

    fn tree() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("sub/deep")).unwrap();
        for (name, content, day) in [
            ("b.csv", &b"12345"[..], 1),
            ("a.csv", b"\x89PNG\r\n\x1a\n", 2),
            (".hidden", b"", 3),
            ("sub/c.json", b"{}", 4),
            ("sub/deep/d.csv", b"1", 5),
        ] {
            let path = dir.path().join(name);
            fs::write(&path, content).unwrap();
            let modified = SystemTime::UNIX_EPOCH + Duration::from_secs(day * 86_400);
            File::open(&path).unwrap().set_modified(modified).unwrap();
        }
        std::os::unix::fs::symlink(dir.path(), dir.path().join("sub/loop")).unwrap();
        dir
    }

    fn node(dir: &tempfile::TempDir, config: Value) -> Result<NodeTest> {
        let services = Services::builder().with(WorkDir(dir.path().into())).unwrap().build();
        NodeTest::new::<FileDiscovery>(config, &services)
    }

    async fn find(dir: &tempfile::TempDir, config: Value) -> Result<Map> {
        node(dir, config)?.run(value!({"directory_path": "."})).await
    }

    fn names(files: &[Value]) -> Vec<&str> {
        files.iter().map(|file| file.get("name").and_then(Value::as_str).unwrap()).collect()
    }

    #[tokio::test]
    async fn files_are_found_by_name_depth_size_age_and_kind() {
        let dir = tree();
        for (config, expected) in [
            (value!({}), vec!["a.csv", "b.csv", "c.json", "d.csv"]),
            (value!({"include_hidden": true, "max_depth": 1}), vec![".hidden", "a.csv", "b.csv"]),
            (value!({"max_depth": 2, "patterns": ["*.csv", "*.json"]}), vec!["a.csv", "b.csv", "c.json"]),
            (value!({"patterns": ["sub/**"], "exclude_patterns": ["*.json"]}), vec!["d.csv"]),
            (value!({"min_size_bytes": 2, "max_size_bytes": 5}), vec!["b.csv", "c.json"]),
            (value!({"modified_after": "1970-01-03T00:00:00Z"}), vec!["a.csv", "c.json", "d.csv"]),
            (value!({"modified_before": "1970-01-03T00:00:00Z"}), vec!["b.csv"]),
            (value!({"types": ["CSV"]}), vec!["a.csv", "b.csv", "d.csv"]),
            (value!({"types": ["csv"], "detect_content": true}), vec!["b.csv", "d.csv"]),
            (value!({"types": ["image"], "detect_content": true}), vec!["a.csv"]),
        ] {
            let outputs = find(&dir, config.clone()).await.unwrap();
            assert_eq!(names(outputs.get("files").and_then(Value::as_list).unwrap()), expected, "{config:?}");
            assert_eq!(outputs.get("count"), Some(&value!(expected.len())));
        }
    }

    #[tokio::test]
    async fn file_entry_has_path_size_time_and_kind() {
        let dir = tree();
        let outputs = find(&dir, value!({"patterns": ["b.csv"]})).await.unwrap();
        let expected = value!({
            "path": (dir.path().join("./b.csv").display().to_string()),
            "name": "b.csv", "size": 5, "modified": "1970-01-02T00:00:00Z", "type": "csv",
        });
        assert_eq!(outputs.get("files").and_then(Value::as_list).unwrap()[0], expected);
        assert_eq!(outputs.get("total_size"), Some(&value!(5)));
    }

    #[tokio::test]
    async fn stream_and_list_return_the_same_files() {
        let dir = tree();
        for number in 0..3000 {
            fs::write(dir.path().join(format!("sub/n{number:04}")), "x").unwrap();
        }
        let listed = find(&dir, value!({})).await.unwrap();
        let inputs = value!({"directory_path": "."});
        let streamed = node(&dir, value!({})).unwrap().stream(inputs, vec![]).await.unwrap();
        assert_eq!(listed.get("files"), Some(&Value::list(streamed.items[0].clone())));
        for name in ["count", "total_size"] {
            assert_eq!(streamed.outputs.get(name), listed.get(name));
        }
    }

    #[tokio::test]
    async fn invalid_searches_are_rejected() {
        let dir = tree();
        let error = find(&dir, value!({"max_files": 3})).await.unwrap_err();
        assert_eq!(error.code(), "directory.max_files");
        assert_eq!(error.hint(), Some("narrow `patterns`, or raise `max_files`"));
        let error = node(&dir, value!({"max_files": 3})).unwrap();
        let error = error.stream(value!({"directory_path": "."}), vec![]).await.unwrap_err();
        assert_eq!(error.code(), "directory.max_files");
        for (inputs, code) in [
            (value!({"directory_path": "none"}), "io.not_found"),
            (value!({"directory_path": "b.csv"}), "io.not_directory"),
            (value!({"directory_path": ""}), "file.path"),
            (value!({"directory_path": ".", "patterns": [1]}), "directory.pattern"),
            (value!({"directory_path": ".", "patterns": ["[bad"]}), "directory.pattern"),
            (value!({"directory_path": ".", "modified_after": "today"}), "directory.time"),
        ] {
            let error = node(&dir, value!({})).unwrap().run(inputs).await.unwrap_err();
            assert_eq!(error.code(), code);
        }
        for (config, code) in [
            (value!({"max_depth": 0}), "directory.max_depth"),
            (value!({"min_size_bytes": 2, "max_size_bytes": 1}), "directory.size"),
            (value!({"modified_before": "x"}), "directory.time"),
            (value!({"patterns": ["*.csv", "[bad"]}), "directory.pattern"),
            (value!({"exclude_patterns": ["{a,b"]}), "directory.pattern"),
        ] {
            let error = node(&dir, config).err().unwrap();
            assert!(error.message().contains(&format!("[{code}]")), "{error}");
        }
    }
}

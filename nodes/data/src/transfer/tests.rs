//! Tests moving, copying and deleting, also when a crash repeats them.

use std::fs;

use kailash_core::{Map, Registry, Result, Services, Value, testing::NodeTest, value};
use kailash_nodes_kit::{
    files::WorkDir,
    policy::{NodePolicy, PolicySettings},
};

struct FolderFixture {
    dir: tempfile::TempDir,
    policy: NodePolicy,
}

impl FolderFixture {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("in")).unwrap();
        Self { dir, policy: NodePolicy::default() }
    }

    async fn call(&self, type_name: &str, config: Value) -> Result<Map> {
        let mut registry = Registry::new();
        crate::register(&mut registry).unwrap();
        let services = Services::builder().with(WorkDir(self.dir.path().into())).unwrap();
        let services = services.with(self.policy.clone()).unwrap().build();
        NodeTest::from_registry(&registry, type_name, config, &services, &[])?.run(value!({})).await
    }

    /// Writes `in/a.csv`, and returns its description in a listing.
    async fn arrive(&self, content: &str) -> Value {
        fs::write(self.dir.path().join("in/a.csv"), content).unwrap();
        let listing = self.call("DirectoryReader", value!({"directory_path": "in"})).await.unwrap();
        listing.get("discovered_files").and_then(Value::as_list).unwrap()[0].clone()
    }

    /// Returns each file as `path=content`.
    fn files(&self) -> Vec<String> {
        let entries = walkdir::WalkDir::new(self.dir.path()).sort_by_file_name().into_iter().flatten();
        let describe = |file: walkdir::DirEntry| {
            let name = file.path().strip_prefix(self.dir.path()).unwrap().display();
            Some(format!("{name}={}", fs::read_to_string(file.path()).ok()?))
        };
        entries.filter_map(describe).collect()
    }
}

#[tokio::test]
async fn repeated_transfer_changes_nothing_and_a_new_file_of_the_name_gets_a_number() {
    let folder = FolderFixture::new();
    for (content, name) in [("1", "a.csv"), ("22", "a-2.csv")] {
        let file = folder.arrive(content).await;
        for (type_name, to) in
            [("CopyFile", "copies/"), ("CopyFile", "copies"), ("MoveFile", "done/"), ("MoveFile", "done/")]
        {
            let outputs = folder.call(type_name, value!({"file": (file.clone()), "to": to})).await.unwrap();
            let expected = folder.dir.path().join(to).join(name);
            assert_eq!(outputs.get("file_path").and_then(Value::as_str), expected.to_str());
        }
    }
    assert_eq!(folder.files(), ["copies/a-2.csv=22", "copies/a.csv=1", "done/a-2.csv=22", "done/a.csv=1"]);
}

#[tokio::test]
async fn existing_file_is_replaced_or_an_error_if_configured() {
    let folder = FolderFixture::new();
    fs::write(folder.dir.path().join("b.csv"), "old").unwrap();
    folder.arrive("new").await;
    let config = |if_exists: &str| value!({"file": "in/a.csv", "to": "b.csv", "if_exists": if_exists});
    assert_eq!(folder.call("MoveFile", config("error")).await.unwrap_err().code(), "file.exists");
    folder.call("MoveFile", config("replace")).await.unwrap();
    folder.call("MoveFile", value!({"file": "b.csv", "to": "./"})).await.unwrap();
    assert_eq!(folder.files(), ["b.csv=new"]);
    let missing = folder.call("MoveFile", value!({"file": "in/b.csv", "to": "./"})).await;
    assert_eq!(missing.unwrap_err().code(), "io.not_found");
}

#[tokio::test]
async fn file_that_has_changed_since_its_listing_stays() {
    let folder = FolderFixture::new();
    let listed = folder.arrive("1").await;
    let newer = folder.arrive("22").await;
    for (type_name, config) in [
        ("MoveFile", value!({"file": (listed.clone()), "to": "done/"})),
        ("DeleteFile", value!({"file": listed})),
    ] {
        assert_eq!(folder.call(type_name, config).await.unwrap_err().code(), "file.changed");
    }
    for existed in [true, false] {
        let outputs = folder.call("DeleteFile", value!({"file": (newer.clone())})).await.unwrap();
        assert_eq!(outputs.get("deleted"), Some(&value!(existed)));
    }
}

#[tokio::test]
async fn move_to_another_file_system_keeps_the_time() {
    let folder = FolderFixture::new();
    let other = tempfile::tempdir_in("/dev/shm").unwrap();
    let file = folder.arrive("1").await;
    let modified = |path: std::path::PathBuf| fs::metadata(path).unwrap().modified().unwrap();
    let time = modified(folder.dir.path().join("in/a.csv"));
    folder.call("MoveFile", value!({"file": file, "to": (other.path().to_str())})).await.unwrap();
    assert_eq!(modified(other.path().join("a.csv")), time);
    assert!(folder.files().is_empty());
}

#[tokio::test]
async fn removing_needs_the_right_to_write() {
    let mut folder = FolderFixture::new();
    let path = |name: &str| folder.dir.path().join(name);
    fs::create_dir(path("out")).unwrap();
    fs::write(path("out/b"), "2").unwrap();
    std::os::unix::fs::symlink(path("out/b"), path("in/link")).unwrap();
    std::os::unix::fs::symlink(path("out/b"), path("link")).unwrap();
    let mut settings = PolicySettings::default();
    settings.read.push(path("in"));
    settings.write.push(path("out"));
    folder.policy = NodePolicy::new(&settings, None).unwrap();
    folder.arrive("1").await;
    for (type_name, config) in [
        ("MoveFile", value!({"file": "in/a.csv", "to": "out/"})),
        ("DeleteFile", value!({"file": "in/a.csv"})),
        ("DeleteFile", value!({"file": "in/link"})),
        ("CopyFile", value!({"file": "out/b", "to": "in/"})),
        ("CopyFile", value!({"file": "in/a.csv", "to": "link", "if_exists": "replace"})),
    ] {
        assert_eq!(folder.call(type_name, config).await.unwrap_err().code(), "policy.file", "{type_name}");
    }
    folder.call("CopyFile", value!({"file": "in/a.csv", "to": "out/"})).await.unwrap();
}

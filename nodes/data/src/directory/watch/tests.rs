//! Tests `watch` with slow writers, restarts and a share that is away.

use std::{fs, os::unix::fs::PermissionsExt};

use kailash_core::{Value, value};

use crate::source_fixture::SourceFixture;

fn watch() -> SourceFixture {
    let folder = SourceFixture::new(
        "DirectoryReader",
        value!({"directory_path": "in", "pattern": "*.csv", "watch": true}),
    );
    fs::create_dir(folder.path("in")).unwrap();
    folder
}

/// Returns the name and size of each file that is emitted within `seconds`.
async fn emitted(folder: &mut SourceFixture, seconds: f64) -> Vec<String> {
    let describe = |file: &Value| {
        let path = file.get("file_path").and_then(Value::as_str).unwrap();
        assert!(path.starts_with('/'));
        format!(
            "{} {}",
            path.rsplit('/').next().unwrap(),
            file.get("file_size").and_then(Value::as_u64).unwrap()
        )
    };
    folder.run(seconds).await.iter().map(describe).collect()
}

#[tokio::test(start_paused = true)]
async fn file_is_emitted_once_when_it_has_stopped_growing() {
    let mut folder = watch();
    folder.append("in/a.csv", "");
    folder.append("in/b.csv.part", "x");
    assert!(emitted(&mut folder, 10.0).await.is_empty(), "its writer has not begun");
    for _ in 0..4 {
        folder.append("in/a.csv", "x");
        assert!(emitted(&mut folder, 1.5).await.is_empty());
    }
    assert_eq!(emitted(&mut folder, 3.0).await, ["a.csv 4"]);
    folder.stop();
    folder.rename("in/b.csv.part", "in/b.csv");
    fs::set_permissions(folder.path("in/a.csv"), fs::Permissions::from_mode(0o600)).unwrap();
    assert_eq!(emitted(&mut folder, 5.0).await, ["b.csv 1"]);
}

#[tokio::test(start_paused = true)]
async fn name_is_emitted_again_with_other_content_or_when_its_file_is_moved_back() {
    let mut folder = watch();
    folder.append("in/a.csv", "x");
    assert_eq!(emitted(&mut folder, 4.0).await, ["a.csv 1"]);
    fs::write(folder.path("in/a.csv"), "yy").unwrap();
    assert_eq!(emitted(&mut folder, 4.0).await, ["a.csv 2"]);
    folder.rename("in/a.csv", "failed.csv");
    assert!(emitted(&mut folder, 2.0).await.is_empty());
    // The kernel's clock for file times advances in steps of milliseconds.
    let changed =
        |name| std::os::unix::fs::MetadataExt::ctime_nsec(&fs::metadata(folder.path(name)).unwrap());
    let moved_out = changed("failed.csv");
    while changed("failed.csv") == moved_out {
        fs::set_permissions(folder.path("failed.csv"), fs::Permissions::from_mode(0o600)).unwrap();
    }
    folder.rename("failed.csv", "in/a.csv");
    assert_eq!(emitted(&mut folder, 4.0).await, ["a.csv 2"]);
}

#[tokio::test(start_paused = true)]
async fn share_that_is_away_is_reported_and_repeats_no_file() {
    let mut folder = watch();
    folder.append("in/a.csv", "x");
    assert_eq!(emitted(&mut folder, 4.0).await, ["a.csv 1"]);
    folder.rename("in", "away");
    emitted(&mut folder, 2.0).await;
    assert_eq!(folder.out.failed[0].1, "io.not_found");
    fs::create_dir(folder.path("in")).unwrap();
    emitted(&mut folder, 2.0).await;
    folder.append("away/b.csv", "x");
    folder.rename("away", "in");
    assert_eq!(emitted(&mut folder, 5.0).await, ["b.csv 1"]);
}

/// Writes a file as a machine without a clock does.
fn write_without_clock(folder: &SourceFixture, name: &str, content: &str) {
    fs::write(folder.path(name), content).unwrap();
    fs::File::open(folder.path(name)).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
}

#[tokio::test(start_paused = true)]
async fn file_with_the_same_size_and_time_is_emitted_if_its_content_differs() {
    let mut folder = watch();
    for (content, count) in [("12.5", 1), ("13.1", 1), ("13.1", 0), ("12.5", 1)] {
        write_without_clock(&folder, "part", content);
        folder.rename("part", "in/a.csv");
        assert_eq!(emitted(&mut folder, 4.0).await.len(), count, "{content}");
        folder.stop();
    }

    // The kernel's clock for file times advances in steps of milliseconds.
    let path = folder.path("in/a.csv");
    let changed = || std::os::unix::fs::MetadataExt::ctime_nsec(&fs::metadata(&path).unwrap());
    let before = changed();
    while changed() == before {
        write_without_clock(&folder, "in/a.csv", "14.0");
    }
    assert_eq!(emitted(&mut folder, 4.0).await, ["a.csv 4"], "overwritten in place");
}

#[tokio::test(start_paused = true)]
async fn file_that_is_remembered_without_a_checksum_gets_one_and_is_not_repeated() {
    let mut folder = watch();
    write_without_clock(&folder, "in/a.csv", "12.5");
    emitted(&mut folder, 4.0).await;
    folder.stop();
    let mut known = folder.state.remove("file:a.csv").unwrap().into_map().unwrap();
    known.retain(|key, _| ["version", "changed"].contains(&key.as_str()));
    folder.state.set("file:a.csv", known);

    assert!(emitted(&mut folder, 4.0).await.is_empty());

    write_without_clock(&folder, "part", "13.1");
    folder.rename("part", "in/a.csv");
    assert_eq!(emitted(&mut folder, 4.0).await, ["a.csv 4"]);
}

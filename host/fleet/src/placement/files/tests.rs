//! Moves between two stores in one process. Each step has a new sender, as after a restart.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::PermissionsExt,
    sync::{Arc, Mutex},
};

use kailash_runtime::standby::TransferMeter;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

const MIGRATION: &str = "move/1";
const MIB: usize = 1 << 20;

/// What happens to the next stream that carries enough bytes.
#[derive(Clone, Copy)]
enum StreamFault {
    CutAfter(usize),
    DamageAt(usize),
    Silence,
}

#[derive(Clone)]
struct LocalPeer {
    store: FileStore,
    fault: Arc<Mutex<Option<StreamFault>>>,
}

#[async_trait]
impl FilesPeer for LocalPeer {
    fn host(&self) -> &str {
        "peer"
    }

    async fn send(&self, request: FilesRequest) -> Result<PeerStream> {
        let (near, relay_in) = tokio::io::duplex(4096);
        let (relay_out, far) = tokio::io::duplex(4096);
        let store = self.store.clone();
        let fault = self.fault.lock().unwrap().take();
        let (mut from_near, mut to_near) = tokio::io::split(relay_in);
        let (mut from_far, mut to_far) = tokio::io::split(relay_out);
        tokio::spawn(async move {
            if matches!(fault, Some(StreamFault::Silence)) {
                std::future::pending::<()>().await;
            }
            store.serve(request, Box::new(far)).await
        });
        let forward = async move {
            if let Some(StreamFault::CutAfter(bytes) | StreamFault::DamageAt(bytes)) = fault {
                tokio::io::copy(&mut (&mut from_near).take(bytes as u64), &mut to_far).await?;
                if matches!(fault, Some(StreamFault::CutAfter(_))) {
                    return Ok(0);
                }
                to_far.write_u8(!from_near.read_u8().await?).await?;
            }
            tokio::io::copy(&mut from_near, &mut to_far).await
        };
        tokio::spawn(async move {
            tokio::select! {
                _ = forward => {}
                _ = tokio::io::copy(&mut from_far, &mut to_near) => {}
            }
        });
        Ok(Box::new(near))
    }
}

/// The data set `set` on its way from `source` to `target`.
struct MoveFixture {
    root: TempDir,
    source: FileStore,
    target: FileStore,
    meter: TransferMeter,
    fault: Arc<Mutex<Option<StreamFault>>>,
}

type FileTree = BTreeMap<String, (Option<Vec<u8>>, bool)>;

fn workload() -> Workload {
    "data:set".parse().unwrap()
}

fn path_in(store: &FileStore) -> PathBuf {
    store.data.join("datasets/set")
}

fn write(store: &FileStore, name: &str, content: impl AsRef<[u8]>) {
    let path = if name.is_empty() { path_in(store) } else { path_in(store).join(name) };
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
}

/// Returns the content and the executable bit of everything in the data set. Empty if there is none.
fn tree(store: &FileStore) -> FileTree {
    let describe = |entry: walkdir::DirEntry| {
        let name = entry.path().strip_prefix(path_in(store)).unwrap().display().to_string();
        (name, (fs::read(entry.path()).ok(), entry.metadata().unwrap().permissions().mode() & 0o100 != 0))
    };
    walkdir::WalkDir::new(path_in(store)).into_iter().flatten().map(describe).collect()
}

fn pattern(bytes: usize) -> Vec<u8> {
    let mut content = vec![0; bytes];
    blake3::Hasher::new().finalize_xof().fill(&mut content);
    content
}

impl MoveFixture {
    fn new(files: &[(&str, &[u8])]) -> Self {
        let root = tempfile::tempdir().unwrap();
        let [source, target] = ["source", "target"].map(|name| FileStore::new(&root.path().join(name)));
        files.iter().for_each(|(name, content)| write(&source, name, content));
        Self { root, source, target, meter: TransferMeter::new(None, false), fault: Arc::default() }
    }

    fn sender(&self, from: &FileStore, to: &FileStore, is_rollback: bool) -> FileSender<'_> {
        FileSender {
            turn: from.turn(MIGRATION, &workload()).unwrap(),
            migration: MIGRATION.into(),
            peer: Box::new(LocalPeer { store: to.clone(), fault: Arc::clone(&self.fault) }),
            meter: Some(&self.meter),
            bytes_per_s: None,
            workloads: 1,
            is_rollback,
            retry_time: Duration::ZERO,
        }
    }

    fn forward(&self) -> FileSender<'_> {
        self.sender(&self.source, &self.target, false)
    }

    fn inject(&self, fault: StreamFault) {
        *self.fault.lock().unwrap() = Some(fault);
    }

    /// Performs the first `count` of the five steps, each twice.
    async fn steps(&self, count: usize, is_rollback: bool) -> Result<()> {
        let (from, to) =
            if is_rollback { (&self.target, &self.source) } else { (&self.source, &self.target) };
        for step in (0..count).flat_map(|step| [step, step]) {
            let sender = self.sender(from, to, is_rollback);
            match step {
                0 => sender.copy().await?,
                1 => drop(sender.synchronize(true).await?),
                2 => sender.cut_over().await?,
                3 => sender.validate().await?,
                _ => sender.clean_up().await?,
            }
        }
        Ok(())
    }

    async fn roll_back(&self) -> Result<()> {
        if self.source.size(&workload()).await?.is_some() {
            self.forward().abort().await?;
        }
        match self.target.size(&workload()).await? {
            Some(_) => self.steps(5, true).await,
            None => Ok(()),
        }
    }

    fn staged(&self) -> PathBuf {
        self.root.path().join("target/datasets/.moves/move%2F1/set/staging/content")
    }
}

#[tokio::test]
async fn a_folder_moves_with_empty_entries_and_its_executable_bits() {
    let large = pattern(2 * MIB + 1);
    let fixture = MoveFixture::new(&[("a/large", &large), ("empty", b""), ("run", b"#!/bin/sh")]);
    (0..1100).for_each(|number| write(&fixture.source, &format!("many/{number}"), "x"));
    fs::create_dir(path_in(&fixture.source).join("hollow")).unwrap();
    fs::set_permissions(path_in(&fixture.source).join("run"), fs::Permissions::from_mode(0o755)).unwrap();
    let expected = tree(&fixture.source);
    let size = fixture.source.size(&workload()).await.unwrap();
    fixture.forward().copy().await.unwrap();
    fixture.forward().synchronize(true).await.unwrap();
    assert!(tree(&fixture.target).is_empty(), "the copy has no name before the cut-over");
    fixture.forward().cut_over().await.unwrap();
    assert_eq!(fixture.source.size(&workload()).await.unwrap(), None);
    assert!(tree(&fixture.source) == expected, "only the clean-up deletes the original");
    fixture.forward().clean_up().await.unwrap();
    assert!(tree(&fixture.target) == expected && tree(&fixture.source).is_empty());
    assert_eq!(Some(fixture.meter.content_bytes()), size, "each byte was sent once");
}

#[tokio::test]
async fn the_hash_of_a_single_file_is_that_of_its_bytes() {
    let fixture = MoveFixture::new(&[("", b"weights")]);
    assert_eq!(fixture.forward().synchronize(false).await.unwrap(), None);
    let hash = fixture.forward().synchronize(true).await.unwrap().unwrap();
    assert_eq!(&*hash, blake3::hash(b"weights").to_hex().as_str());
    fixture.steps(5, false).await.unwrap();
    assert_eq!(fs::read(path_in(&fixture.target)).unwrap(), b"weights");
}

#[tokio::test]
async fn an_interrupted_copy_continues_with_the_missing_bytes() {
    let fixture = MoveFixture::new(&[("", &pattern(5 * MIB))]);
    fixture.inject(StreamFault::CutAfter(7 * MIB / 2));
    assert_eq!(fixture.forward().copy().await.unwrap_err().code(), "place.unreachable");
    assert_eq!(fs::metadata(fixture.staged()).unwrap().len(), 3 * MIB as u64);
    let before = fixture.meter.content_bytes();
    fixture.steps(5, false).await.unwrap();
    assert_eq!(fixture.meter.content_bytes() - before, 2 * MIB as u64);
    assert!(fs::read(path_in(&fixture.target)).unwrap() == pattern(5 * MIB));
}

#[tokio::test]
async fn a_damaged_chunk_is_reported_or_sent_again() {
    let fixture = MoveFixture::new(&[("", &pattern(3 * MIB))]);
    fixture.inject(StreamFault::DamageAt(MIB / 2));
    assert_eq!(fixture.forward().copy().await.unwrap_err().code(), "transfer.damaged");
    fixture.inject(StreamFault::DamageAt(MIB / 2));
    FileSender { retry_time: sender::RETRY_TIME, ..fixture.forward() }.copy().await.unwrap();
    assert!(fs::read(fixture.staged()).unwrap() == pattern(3 * MIB));
}

#[tokio::test]
async fn a_copy_that_is_damaged_on_disk_fails_the_comparison() {
    let fixture = MoveFixture::new(&[("", b"weights")]);
    fixture.forward().copy().await.unwrap();
    fs::write(fixture.staged(), "weighty").unwrap();
    assert_eq!(fixture.forward().synchronize(true).await.unwrap_err().code(), "migration.hash");
    assert!(!fixture.staged().exists());
}

#[tokio::test(start_paused = true)]
async fn a_silent_receiver_fails_a_copy_but_not_an_abort() {
    let fixture = MoveFixture::new(&[("", b"weights")]);
    fixture.inject(StreamFault::Silence);
    assert_eq!(fixture.forward().copy().await.unwrap_err().code(), "place.unreachable");
    fixture.inject(StreamFault::Silence);
    fixture.forward().abort().await.unwrap();
}

#[tokio::test]
async fn only_changed_files_are_sent_again() {
    let fixture = MoveFixture::new(&[("same", b"1234"), ("grown", b"12"), ("gone/file", b"1")]);
    fixture.forward().copy().await.unwrap();
    write(&fixture.source, "grown", "abc");
    fs::remove_dir_all(path_in(&fixture.source).join("gone")).unwrap();
    write(&fixture.source, "gone", "z");
    let expected = tree(&fixture.source);
    fixture.steps(5, false).await.unwrap();
    assert_eq!(tree(&fixture.target), expected);
    assert_eq!(fixture.meter.content_bytes(), 7 + 4);
}

#[tokio::test]
async fn an_original_that_changes_late_is_neither_cut_over_nor_deleted() {
    for done in [2, 4] {
        let fixture = MoveFixture::new(&[("file", b"old")]);
        fixture.steps(done, false).await.unwrap();
        write(&fixture.source, "file", "newer");
        let next =
            if done == 2 { fixture.forward().cut_over().await } else { fixture.forward().clean_up().await };
        assert_eq!(next.unwrap_err().code(), "migration.changed");
        assert_eq!(fs::read(path_in(&fixture.source).join("file")).unwrap(), b"newer");
    }
}

#[tokio::test]
async fn the_original_stays_if_the_copy_has_disappeared() {
    let fixture = MoveFixture::new(&[("", b"weights")]);
    fixture.steps(4, false).await.unwrap();
    fs::remove_file(path_in(&fixture.target)).unwrap();
    assert_eq!(fixture.forward().clean_up().await.unwrap_err().code(), "migration.copy_lost");
    assert!(path_in(&fixture.source).exists());
}

#[tokio::test]
async fn other_files_of_the_same_name_survive_the_move_and_its_rollback() {
    for done in [0, 2] {
        let fixture = MoveFixture::new(&[("", b"ours")]);
        fixture.steps(done, false).await.unwrap();
        write(&fixture.target, "", "theirs");
        let next =
            if done == 0 { fixture.forward().copy().await } else { fixture.forward().cut_over().await };
        assert_eq!(next.unwrap_err().code(), "migration.exists");
        fixture.roll_back().await.unwrap();
        assert_eq!(fixture.steps(5, true).await.unwrap_err().code(), "migration.exists");
        assert_eq!(fs::read(path_in(&fixture.source)).unwrap(), b"ours");
        assert_eq!(fs::read(path_in(&fixture.target)).unwrap(), b"theirs");
    }
}

#[tokio::test]
async fn a_rollback_after_any_step_leaves_only_the_source_with_the_files() {
    for done in 0..=5 {
        let fixture = MoveFixture::new(&[("a/file", b"1234")]);
        let expected = tree(&fixture.source);
        fixture.steps(done, false).await.unwrap();
        let before = fixture.meter.content_bytes();
        fixture.roll_back().await.unwrap();
        assert_eq!((tree(&fixture.source), tree(&fixture.target)), (expected, FileTree::new()), "{done}");
        assert_eq!(fixture.source.size(&workload()).await.unwrap(), Some(4), "{done}");
        assert_eq!(fixture.meter.content_bytes() - before, if done == 5 { 4 } else { 0 }, "{done}");
    }
}

#[tokio::test]
async fn a_rollback_returns_changes_unless_both_copies_have_changed() {
    for has_diverged in [false, true] {
        let fixture = MoveFixture::new(&[("file", b"old")]);
        fixture.steps(3, false).await.unwrap();
        write(&fixture.target, "file", "newer");
        if has_diverged {
            write(&fixture.source, "other", "new");
        }
        let before = (tree(&fixture.source), tree(&fixture.target));
        let code = fixture.roll_back().await.err().map(|error| error.code().to_owned());
        assert_eq!(code.as_deref(), has_diverged.then_some("migration.exists"));
        let expected = if has_diverged { before } else { (before.1, FileTree::new()) };
        assert_eq!((tree(&fixture.source), tree(&fixture.target)), expected);
    }
}

#[tokio::test]
async fn no_cut_over_succeeds_after_an_abort() {
    let fixture = MoveFixture::new(&[("", b"weights")]);
    fixture.steps(2, false).await.unwrap();
    fixture.forward().abort().await.unwrap();
    assert_eq!(fixture.forward().cut_over().await.unwrap_err().code(), "migration.copy_lost");
    assert!(tree(&fixture.target).is_empty());
}

#[tokio::test]
async fn only_the_staging_of_an_ended_migration_is_removed() {
    let fixture = MoveFixture::new(&[("", b"weights")]);
    fixture.forward().copy().await.unwrap();
    // A store that has just started has no request in flight.
    let target = FileStore::new(&fixture.target.data);
    target.remove_abandoned(|migration| migration == MIGRATION).await;
    let turn = target.turn(MIGRATION, &workload()).unwrap();
    target.remove_abandoned(|_| false).await;
    assert!(fixture.staged().exists());
    drop(turn);
    target.remove_abandoned(|_| false).await;
    assert_eq!(fs::read_dir(target.data.join("datasets/.moves")).unwrap().count(), 0);
}

#[test]
fn a_name_that_is_a_path_is_refused() {
    let store = FileStore::new(Path::new("data"));
    assert!(store.turn(MIGRATION, &Workload::Model("../keys".into())).is_err());
    assert!(store.turn("", &workload()).is_err());
    assert!(store.turn("..", &workload()).unwrap().folder.path.ends_with(".moves/%2E%2E/set"));
}

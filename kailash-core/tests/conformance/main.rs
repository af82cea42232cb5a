//! Runs the conformance suites against this crate's run logs, blob and artifact stores, leases and clocks.

#![expect(clippy::expect_used, reason = "a test panics when its setup fails")]

mod run_log_model;

use std::sync::Arc;

use kailash_core::{
    artifact::{ArtifactLimits, FolderArtifactStore},
    exec::{BlobRef, BlobStore, ManualClock, MemoryBlobStore, MemoryLease, MemoryRunLog, SystemClock},
    log::{FolderBlobStore, LogSettings, SegmentRunLog},
    testing::{SimulatedDisk, artifact_store, blob_store, clock, lease, run_log},
};
use pollster::block_on;

#[test]
fn memory_run_log_conforms() {
    for (name, check) in run_log::CHECKS {
        println!("{name}");
        block_on(check(Arc::new(MemoryRunLog::default())));
    }
}

fn segment_run_log() -> Arc<SegmentRunLog> {
    let settings = LogSettings { segment_bytes: 4096, ..LogSettings::default() };
    Arc::new(SegmentRunLog::open(SimulatedDisk::default(), settings).expect("an empty disk opens"))
}

#[test]
fn segment_run_log_conforms() {
    for (name, check) in run_log::CHECKS {
        println!("{name}");
        block_on(check(segment_run_log()));
    }
}

#[test]
fn memory_blob_store_conforms() {
    for (name, check) in blob_store::CHECKS {
        println!("{name}");
        block_on(check(Arc::new(MemoryBlobStore::default())));
    }
}

#[test]
fn folder_blob_store_conforms() {
    for (name, check) in blob_store::CHECKS {
        println!("{name}");
        let folder = std::env::temp_dir().join(format!("kailash-blobs-{}-{name}", std::process::id()));
        let store = Arc::new(FolderBlobStore::open(&folder).expect("a folder"));
        block_on(check(store.clone()));
        for holder in ["a", "b", "run-1", "run-2"] {
            block_on(store.release(holder)).expect("released");
        }
        std::fs::remove_dir_all(folder).expect("the folder is removed");
    }
}

#[test]
fn folder_blob_store_rejects_corrupt_content_and_invalid_hashes() {
    let folder = std::env::temp_dir().join(format!("kailash-blobs-{}-damage", std::process::id()));
    let store = FolderBlobStore::open(&folder).expect("a folder");
    let blob = block_on(store.put("run", vec![1, 2, 3].into(), "x/y")).expect("put");
    std::fs::write(folder.join("content").join(blob.hash.as_str()), [1, 2, 4]).expect("damaged");
    assert_eq!(
        block_on(store.get(&blob)).expect_err("the corruption is detected").kind(),
        kailash_core::ErrorKind::Internal
    );
    let traversal = BlobRef { hash: "../../../etc/passwd".into(), ..blob };
    assert_eq!(block_on(store.get(&traversal)).expect_err("the hash is rejected").code(), "blob.missing");
    std::fs::remove_dir_all(folder).expect("the folder is removed");
}

#[test]
fn keep_only_frees_blobs_of_other_holders() {
    let folder = std::env::temp_dir().join(format!("kailash-blobs-{}-swept", std::process::id()));
    let store = FolderBlobStore::open(&folder).expect("a folder");
    let put = |holder: &str, content: &'static [u8]| {
        block_on(store.put(holder, bytes::Bytes::from_static(content), "x/y")).expect("put")
    };
    let retained = put("lives", b"of both");
    let orphaned = put("gone", b"of one");
    put("gone", b"of both");
    let content = folder.join("content");
    let unfinished = content.join(orphaned.hash.as_str()).with_extension("new");
    std::fs::write(&unfinished, "half").expect("written");

    let store = FolderBlobStore::open(&folder).expect("the same folder");
    assert_eq!(store.keep_only(["lives", "never began"]).expect("swept"), 1);
    assert_eq!(block_on(store.get(&retained)).expect("the blob is retained"), "of both");
    assert_eq!(block_on(store.get(&orphaned)).expect_err("the blob is deleted").code(), "blob.missing");
    assert!(!unfinished.exists());
    assert_eq!(store.keep_only([]).expect("swept"), 1, "the last holder is released too");
    assert_eq!(std::fs::read_dir(content).expect("a folder").count(), 0);
    std::fs::remove_dir_all(folder).expect("the folder is removed");
}

#[test]
fn folder_artifact_store_conforms() {
    for (name, check) in artifact_store::CHECKS {
        println!("{name}");
        let folder = std::env::temp_dir().join(format!("kailash-artifacts-{}-{name}", std::process::id()));
        check(&FolderArtifactStore::open(&folder, ArtifactLimits::default()).expect("a folder"));
        std::fs::remove_dir_all(folder).expect("the folder is removed");
    }
}

fn lease_fixture() -> lease::LeaseFixture {
    let clock = Arc::new(ManualClock::default());
    lease::LeaseFixture {
        lease: Arc::new(MemoryLease::new(clock.clone())),
        advance_time: Arc::new(move |duration| {
            clock.advance(duration);
            Box::pin(std::future::ready(()))
        }),
        ttl: std::time::Duration::from_secs(10),
    }
}

#[test]
fn memory_lease_conforms() {
    for (name, check) in lease::CHECKS {
        println!("{name}");
        block_on(check(lease_fixture()));
    }
}

#[test]
fn clocks_conform() {
    block_on(clock::conformance(async || Arc::new(SystemClock::default())));
    block_on(clock::conformance(async || Arc::new(ManualClock::default())));
}

#[test]
fn conformance_runs_a_whole_suite() {
    block_on(run_log::conformance(async || Arc::new(MemoryRunLog::default())));
    block_on(blob_store::conformance(async || Arc::new(MemoryBlobStore::default())));
    block_on(lease::conformance(async || lease_fixture()));
}

/// A faulty blob store that returns only half of the stored content.
#[derive(Default)]
struct TruncatingBlobStore(MemoryBlobStore);

#[async_trait::async_trait]
impl BlobStore for TruncatingBlobStore {
    async fn put(&self, holder: &str, content: bytes::Bytes, media: &str) -> kailash_core::Result<BlobRef> {
        self.0.put(holder, content, media).await
    }

    async fn get(&self, blob: &BlobRef) -> kailash_core::Result<bytes::Bytes> {
        self.0.get(blob).await.map(|mut content| content.split_to(content.len() / 2))
    }

    async fn release(&self, holder: &str) -> kailash_core::Result<()> {
        self.0.release(holder).await
    }
}

#[test]
#[should_panic(expected = "256 bytes are returned unchanged")]
fn suite_panics_with_the_violated_rule() {
    block_on(blob_store::conformance(async || Arc::new(TruncatingBlobStore::default())));
}

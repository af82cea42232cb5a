//! The conformance suite for [`BlobStore`] implementations.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    Check,
    checks::{checks, join_all},
};
use crate::{
    ErrorKind,
    exec::{BlobRef, BlobStore},
};

type SharedBlobStore = Arc<dyn BlobStore>;

/// All checks. Each needs an empty blob store.
pub const CHECKS: &[Check<SharedBlobStore>] = checks![
    SharedBlobStore:
    content_round_trips,
    blob_is_addressed_by_content,
    unknown_blob_is_missing,
    shared_blob_is_retained_for_each_holder,
    release_affects_only_its_holder,
    one_release_covers_repeated_puts,
    releasing_an_unknown_holder_succeeds,
    released_blob_can_be_stored_again,
    concurrent_puts_of_the_same_content_agree,
];

/// Runs every check on a new blob store.
///
/// # Panics
/// If the store violates a rule.
pub async fn conformance<T: BlobStore + 'static>(make: impl AsyncFn() -> Arc<T>) {
    for (_, check) in CHECKS {
        check(make().await).await;
    }
}

const MEDIA: &str = "application/octet-stream";

async fn put(store: &SharedBlobStore, holder: &str, content: &'static [u8]) -> BlobRef {
    store.put(holder, Bytes::from_static(content), MEDIA).await.expect("putting succeeds")
}

async fn assert_missing(store: &SharedBlobStore, blob: &BlobRef, rule: &str) {
    let error = store.get(blob).await.expect_err(rule);
    assert_eq!((error.kind(), error.code()), (ErrorKind::Missing, "blob.missing"), "{rule}: {error}");
}

async fn assert_content(store: &SharedBlobStore, blob: &BlobRef, content: &'static [u8], rule: &str) {
    let actual = store.get(blob).await.unwrap_or_else(|error| panic!("{rule}: {error}"));
    assert!(actual == content, "{rule}: the content differs");
}

async fn content_round_trips(store: SharedBlobStore) {
    let contents =
        [Bytes::new(), Bytes::from((0..=255_u8).collect::<Vec<_>>()), Bytes::from(vec![7; 300 << 10])];
    for content in contents {
        let blob = store.put("run", content.clone(), MEDIA).await.expect("putting succeeds");
        let actual = store.get(&blob).await.expect("a stored blob is readable");
        assert!(actual == content, "{} bytes are returned unchanged", content.len());
    }
}

async fn blob_is_addressed_by_content(store: SharedBlobStore) {
    let blob = put(&store, "run", b"content").await;
    assert_eq!(
        blob,
        BlobRef::of(b"content", MEDIA),
        "a reference consists of the hash, length and media type of the content"
    );
    let other = put(&store, "run", b"Content").await;
    assert_ne!(blob.hash, other.hash, "different content has a different hash");
    let computed = BlobRef::of(b"content", MEDIA);
    assert_content(&store, &computed, b"content", "a computed reference finds the content").await;
}

async fn unknown_blob_is_missing(store: SharedBlobStore) {
    assert_missing(&store, &BlobRef::of(b"never put", MEDIA), "a blob that was never stored is missing")
        .await;
}

async fn shared_blob_is_retained_for_each_holder(store: SharedBlobStore) {
    let first = put(&store, "one", b"shared").await;
    let second = put(&store, "two", b"shared").await;
    assert_eq!(first, second, "the same content has the same reference");
    store.release("one").await.expect("releasing succeeds");
    assert_content(&store, &second, b"shared", "a blob is retained while it has a holder").await;
    store.release("two").await.expect("releasing succeeds");
    assert_missing(&store, &second, "a blob is deleted with its last holder").await;
}

async fn release_affects_only_its_holder(store: SharedBlobStore) {
    let mine = put(&store, "run-1", b"mine").await;
    let yours = put(&store, "run-10", b"yours").await;
    store.release("run-1").await.expect("releasing succeeds");
    assert_missing(&store, &mine, "a released blob is missing").await;
    assert_content(&store, &yours, b"yours", "a holder with a longer name is a different holder").await;
}

async fn one_release_covers_repeated_puts(store: SharedBlobStore) {
    let blob = put(&store, "run", b"twice").await;
    put(&store, "run", b"twice").await;
    store.release("run").await.expect("releasing succeeds");
    assert_missing(&store, &blob, "one release drops all references of a holder").await;
}

async fn releasing_an_unknown_holder_succeeds(store: SharedBlobStore) {
    store.release("nobody").await.expect("releasing an unknown holder succeeds");
    put(&store, "run", b"x").await;
    store.release("run").await.expect("releasing succeeds");
    store.release("run").await.expect("releasing twice succeeds");
}

async fn released_blob_can_be_stored_again(store: SharedBlobStore) {
    put(&store, "run", b"again").await;
    store.release("run").await.expect("releasing succeeds");
    let blob = put(&store, "next", b"again").await;
    assert_content(&store, &blob, b"again", "content that is stored again is readable").await;
}

async fn concurrent_puts_of_the_same_content_agree(store: SharedBlobStore) {
    let holders: Vec<String> = (0..8).map(|n| format!("run-{n}")).collect();
    let puts = holders.iter().map(|holder| put(&store, holder, b"content"));
    let blobs = join_all(puts).await;
    assert!(blobs.windows(2).all(|pair| pair[0] == pair[1]), "all puts return the same reference");
    for holder in &holders {
        assert_content(
            &store,
            &blobs[0],
            b"content",
            "the blob is retained until its last holder releases it",
        )
        .await;
        store.release(holder).await.expect("releasing succeeds");
    }
    assert_missing(&store, &blobs[0], "no holder was counted twice").await;
}

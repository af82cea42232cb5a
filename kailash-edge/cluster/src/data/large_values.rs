//! Large values: the content is an artifact in the replica's folder, and the entry holds a reference to it.
//!
//! A replica fetches the content before it merges a reference. If the peer has no intact copy, it merges the
//! reference all the same, so that later entries arrive, and asks its peers again later.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    io::Read,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures_util::FutureExt;
use kailash_core::{
    Error, ErrorKind, Result, Text, Value,
    artifact::{ArtifactHash, ArtifactLimits, ArtifactStore, FolderArtifactStore},
    exec::BlobRef,
    locks::MutexExt,
    log::disk_error,
};
use kailash_sync::{Store, as_reference, reference};
use tempfile::TempDir;
use tokio::{
    sync::{Mutex, OnceCell, OwnedRwLockReadGuard, RwLock},
    time::{Instant, timeout_at},
};

use super::link::PeerLink;
use crate::{coordination::state::Encoded, task::blocking};

/// The size above which a value becomes an artifact.
const MAX_INLINE_BYTES: usize = 256 << 10;

/// The maximum size of a value. Reads hold it in memory, and forward it in one message.
pub(super) const MAX_LARGE_BYTES: usize = 16 << 20;

/// The size of one piece of a transfer.
const PIECE_BYTES: u64 = 256 << 10;

/// How long a sweep waits for the content to be unused. New users wait behind it.
const SWEEP_TIMEOUT: Duration = Duration::from_millis(250);

const MEDIA_TYPE: &str = "application/vnd.msgpack";

/// Keeps the sweep from deleting content whose reference is not merged yet, or is being read.
pub(super) type ContentGuard = OwnedRwLockReadGuard<()>;

pub(super) struct LargeValues {
    /// `None` for a replica in memory, which gets a temporary folder.
    folder: Option<PathBuf>,
    store: OnceCell<(Arc<FolderArtifactStore>, Option<TempDir>)>,
    in_use: Arc<RwLock<()>>,
    /// An artifact has one writer at a time. A slow transfer must not hold up local writes, so each has its lock.
    storing: Mutex<()>,
    fetching: Mutex<()>,
    /// The content that the last batch of each peer refers to. It stays when a round fails, so that the next continues.
    awaited: std::sync::Mutex<BTreeMap<Text, Vec<Text>>>,
}

impl LargeValues {
    pub(super) fn new(folder: Option<PathBuf>) -> Self {
        let (store, in_use, storing, fetching, awaited) = Default::default();
        Self { folder, store, in_use, storing, fetching, awaited }
    }

    pub(super) fn note_awaited(&self, peer: &Text, blobs: &[BlobRef]) {
        self.awaited.locked().insert(peer.clone(), blobs.iter().map(|blob| blob.hash.clone()).collect());
    }

    pub(super) async fn guard(&self) -> ContentGuard {
        Arc::clone(&self.in_use).read_owned().await
    }

    /// Opens the store on first use, because most collections have no large values.
    async fn store(&self) -> Result<Arc<FolderArtifactStore>> {
        let folder = self.folder.clone();
        let open = move || {
            let (path, temporary) = match folder {
                Some(folder) => (folder, None),
                None => {
                    let temporary =
                        TempDir::new().map_err(|error| disk_error(&error, "a temporary folder"))?;
                    (temporary.path().to_owned(), Some(temporary))
                }
            };
            Ok((Arc::new(FolderArtifactStore::open(path, ArtifactLimits::default())?), temporary))
        };
        Ok(Arc::clone(&self.store.get_or_try_init(|| blocking(open)).await?.0))
    }

    /// Replaces `value` with a reference if it is large, or if it looks like one itself. It then sets `guard`.
    pub(super) async fn offload(&self, value: &mut Value, guard: &mut Option<ContentGuard>) -> Result<()> {
        if value.is_deeper(kailash_core::MAX_DEPTH) {
            // The engine refuses it.
            return Ok(());
        }
        let Encoded(content) = Encoded::of(value)?;
        if content.len() <= MAX_INLINE_BYTES && as_reference(value).is_none() {
            return Ok(());
        }
        if content.len() > MAX_LARGE_BYTES {
            let message =
                format!("the value has {} bytes, and the limit is {MAX_LARGE_BYTES}", content.len());
            let error = Error::new(ErrorKind::Limit, "data.value", message);
            return Err(
                error.with_fixed_limit("store it with `kailash artifact put`, and its hash as the value")
            );
        }
        if guard.is_none() {
            *guard = Some(self.guard().await);
        }
        let store = self.store().await?;
        let _only_writer = self.storing.lock().await;
        let stored = blocking(move || store.put(&content)).await?;
        *value = reference(&BlobRef {
            hash: stored.hash.to_string().into(),
            len: stored.len,
            media: MEDIA_TYPE.into(),
        });
        Ok(())
    }

    /// Returns the content of `blob`. Until `deadline`, it fetches lost content over `links`. The caller has held a
    /// guard since it read the reference.
    pub(super) async fn load(&self, blob: &BlobRef, links: &[PeerLink], deadline: Instant) -> Result<Value> {
        match self.load_stored(blob).await {
            Err(error) if is_lost(&error) => {}
            value => return value,
        }
        if timeout_at(deadline, self.fetch_from_any(blob, links).boxed()).await == Ok(true) {
            return self.load_stored(blob).await;
        }
        Err(damaged(&blob.hash, "no reachable replica has an intact copy"))
    }

    async fn load_stored(&self, blob: &BlobRef) -> Result<Value> {
        let store = self.store().await?;
        let hash = blob.hash.parse()?;
        blocking(move || Encoded(store.get(&hash)?).value()).await
    }

    pub(super) async fn piece(&self, hash: ArtifactHash, offset: u64) -> Result<Bytes> {
        let store = self.store().await?;
        blocking(move || {
            let mut piece = Vec::new();
            let content = store.read(&hash, offset).map_err(|error| damaged(hash, error))?;
            content.take(PIECE_BYTES).read_to_end(&mut piece).map_err(|error| damaged(hash, error))?;
            Ok(piece.into())
        })
        .await
    }

    /// Fetches the content of `blob`, from where an earlier attempt stopped. Returns `false` if neither this replica
    /// nor the peer has an intact copy. The caller holds a guard.
    pub(super) async fn fetch(&self, blob: &BlobRef, link: &PeerLink) -> Result<bool> {
        let store = self.store().await?;
        let hash = blob.hash.parse()?;
        let len = blob.len;
        let _only_writer = self.fetching.lock().await;
        let open = move || store.verify(&hash).is_err().then(|| store.open_part(&hash, len)).transpose();
        let Some(mut part) = blocking(open).await? else { return Ok(true) };
        while part.offset() < len {
            let mut bytes = match link.piece(hash, part.offset()).await {
                Ok(bytes) if !bytes.is_empty() => bytes,
                Err(error) if !is_lost(&error) => return Err(error),
                _ => return blocking(move || part.discard().map(|()| false)).await,
            };
            // A damaged copy may have grown.
            bytes.truncate((len - part.offset()) as usize);
            part = blocking(move || part.append(&bytes).map(|()| part)).await?;
        }
        match blocking(move || part.finish()).await {
            Err(error) if is_lost(&error) => Ok(false),
            finished => finished.map(|_| true),
        }
    }

    async fn fetch_from_any(&self, blob: &BlobRef, links: &[PeerLink]) -> bool {
        for link in links {
            if matches!(self.fetch(blob, link).await, Ok(true)) {
                return true;
            }
        }
        false
    }

    /// Fetches the content that `entries` refer to and this replica lacks.
    pub(super) async fn fetch_missing(&self, entries: &Store, links: &[PeerLink]) -> Result<()> {
        if links.is_empty() || !self.is_used() {
            return Ok(());
        }
        let store = self.store().await?;
        let entries = entries.clone();
        let missing = blocking(move || {
            let mut blobs: Vec<_> = entries.replica().references().collect();
            blobs.retain(|blob| blob.hash.parse().is_ok_and(|hash| !store.content_path(&hash).exists()));
            Ok(blobs)
        });
        let _guard = self.guard().await;
        for blob in missing.await? {
            self.fetch_from_any(&blob, links).await;
        }
        Ok(())
    }

    fn is_used(&self) -> bool {
        self.store.initialized() || self.folder.as_ref().is_some_and(|folder| folder.exists())
    }

    /// Deletes the content that no entry of `entries` refers to. Does nothing while any stays in use.
    pub(super) async fn sweep(&self, entries: &Store) -> Result<()> {
        if !self.is_used() {
            return Ok(());
        }
        let store = self.store().await?;
        if self.unused(entries).await?.is_empty() {
            return Ok(());
        }
        let exclusive = tokio::time::timeout(SWEEP_TIMEOUT, Arc::clone(&self.in_use).write_owned());
        let Ok(exclusive) = exclusive.await else { return Ok(()) };
        // A cancelled call has dropped its guard, but its write may still be queued.
        entries.write_all(Vec::new()).await?;
        let unused = self.unused(entries).await?;
        blocking(move || {
            unused.iter().try_for_each(|hash| store.remove(hash).map(drop))?;
            drop(exclusive);
            Ok(())
        })
        .await
    }

    async fn unused(&self, entries: &Store) -> Result<Vec<ArtifactHash>> {
        let store = self.store().await?;
        let entries = entries.clone();
        let mut needed: BTreeSet<_> = self.awaited.locked().values().flatten().cloned().collect();
        blocking(move || {
            needed.extend(entries.replica().references().map(|blob| blob.hash));
            let stored = store.list()?.into_iter().map(|artifact| artifact.hash);
            Ok(stored.filter(|hash| !needed.contains(hash.to_string().as_str())).collect())
        })
        .await
    }
}

/// Returns whether `error` means that a copy of some content is missing or wrong.
fn is_lost(error: &Error) -> bool {
    matches!(error.code(), "artifact.missing" | "artifact.damaged" | "artifact.checksum")
}

fn damaged(hash: impl Display, reason: impl Display) -> Error {
    Error::new(
        ErrorKind::Internal,
        "artifact.damaged",
        format!("the large value {hash} is unreadable: {reason}"),
    )
    .with_hint("write the entry again, and check the disk")
}

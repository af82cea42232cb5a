//! The folder of a model cache: what it stores, and what it evicts. All functions block.
//!
//! ```text
//! .cache/lock                  held for every change, by any process
//! .cache/index/HASH.json       the record of a name
//! .cache/store/                an artifact store with the files that the cache owns
//! .cache/downloads/HASH.LEN    an unfinished file
//! ```
//! The other names in the folder belong to the user, and to migrations, which accept none that starts with a dot.
//!
//! An artifact is stored before its record and removed after it. So a crash leaves at most an artifact without a name,
//! which is the first to be evicted.

use std::{
    fs,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use kailash_core::{
    Error, ErrorKind, Result, Retry,
    artifact::{ArtifactHash, ArtifactLimits, ArtifactStore, FolderArtifactStore, HashedFile, LockedFile},
    exec::Timestamp,
    folders::sync_folder,
};

use super::{
    CachedModel,
    checksum::{Checksum, ChecksumVerifier},
    if_exists,
    index::{ContentLocation, ModelContent, ModelIndex, ModelLabel, ModelRecord},
    model::{family, quantization},
    part::{PartWriter, list_parts},
    split::whole_name,
};

#[derive(Debug)]
pub(super) struct CacheFolder {
    pub(super) path: PathBuf,
    root: PathBuf,
    max_bytes: u64,
    pub(super) index: ModelIndex,
    downloads: PathBuf,
    models_in_use: Vec<String>,
    pins: Vec<LockedFile>,
}

/// A file that is about to be stored.
#[derive(Clone)]
pub(super) struct IncomingFile {
    pub(super) label: ModelLabel,
    pub(super) len: u64,
    pub(super) checksum: Option<Checksum>,
}

/// The outcome of [`CacheFolder::reserve`].
pub(super) enum Reservation {
    /// The cache had the content, and now has it under the new name too.
    Stored(Box<CachedModel>),
    /// Another caller is writing the content, and has this many bytes.
    Busy(u64),
    Open(PartWriter),
}

/// Something that eviction can delete.
enum Evictable {
    Artifact(ArtifactHash),
    Part(PathBuf),
}

impl CacheFolder {
    pub(super) fn new(path: PathBuf, max_bytes: u64) -> Self {
        let root = path.join(".cache");
        let index = ModelIndex { folder: root.join("index") };
        let downloads = root.join("downloads");
        Self { path, root, max_bytes, index, downloads, models_in_use: Vec::new(), pins: Vec::new() }
    }

    pub(super) fn with_models_in_use(&self, models_in_use: Vec<String>) -> Self {
        let mut folder = Self { models_in_use, ..Self::new(self.path.clone(), self.max_bytes) };
        // An index that cannot be read also fails every eviction.
        let records = folder.index.records().unwrap_or_default();
        let models = records.into_iter().filter_map(|record| folder.describe(record).ok()?);
        let in_use = models.filter(|model| folder.is_named(&model.name, &model.filename, &model.path));
        folder.pins = in_use.filter_map(|model| LockedFile::pin(&model.path)).collect();
        folder
    }

    /// Returns whether a model is among the `models_in_use`. The name of a repository's file starts with the repository.
    fn is_named(&self, name: &str, filename: &str, path: &Path) -> bool {
        let mut models = self.models_in_use.iter().filter(|model| !model.is_empty());
        models.any(|model| {
            Path::new(name).starts_with(model)
                || [name, filename].map(whole_name).contains(&whole_name(model))
                || path == Path::new(model)
        })
    }

    /// Opens the store for one operation, because another process may have changed it.
    fn store(&self) -> Result<FolderArtifactStore> {
        let mut limits = ArtifactLimits::default();
        limits.max_bytes = u64::MAX;
        limits.max_total_bytes = u64::MAX;
        FolderArtifactStore::open(self.root.join("store"), limits)
    }

    /// Creates the folders if necessary, and waits until no other caller changes them.
    fn lock(&self) -> Result<LockedFile> {
        for folder in [&self.index.folder, &self.downloads].into_iter().filter(|folder| !folder.is_dir()) {
            let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(folder);
            created.and_then(|()| sync_folder(&self.root)).map_err(|error| Error::io(folder, error))?;
        }
        let path = self.root.join("lock");
        LockedFile::lock(&path).map_err(|error| Error::io(&path, error))
    }

    /// Describes `record`. Returns `None` if its file is gone or has another size.
    pub(super) fn describe(&self, record: ModelRecord) -> Result<Option<CachedModel>> {
        let model = describe(&self.store()?, record);
        Ok(fs::metadata(&model.path).is_ok_and(|file| file.len() == model.size_bytes).then_some(model))
    }

    pub(super) fn size(&self) -> Result<u64> {
        let stored: u64 = self.store()?.list()?.iter().map(|artifact| artifact.len).sum();
        Ok(stored + list_parts(&self.downloads)?.iter().map(|part| part.written_bytes).sum::<u64>())
    }

    /// Opens the part of `file` if it can fit, unless the cache already has the content. Evicts no model, but
    /// abandoned parts that are in the way.
    pub(super) fn reserve(&self, file: &IncomingFile) -> Result<Reservation> {
        let _lock = self.lock()?;
        let store = self.store()?;
        if let Some(content) = self.find_intact(&store, file)? {
            let model = self.insert(&store, file.label.clone(), content)?;
            return Ok(Reservation::Stored(Box::new(model)));
        }
        let key = file.checksum.as_ref().map_or_else(|| file.label.name.clone(), ToString::to_string);
        let path = self.downloads.join(format!("{}.{}", ArtifactHash::of(key.as_bytes()), file.len));
        let Some(part) = PartWriter::open(path.clone(), file.len)? else {
            return Ok(Reservation::Busy(fs::metadata(&path).map_or(0, |part| part.len())));
        };
        match self.plan_eviction(&store, &self.index.records()?, file, &part) {
            Ok(plan) => {
                for evictable in plan {
                    if let Evictable::Part(abandoned) = evictable {
                        remove_part(&abandoned)?;
                    }
                }
                Ok(Reservation::Open(part))
            }
            Err(error) if part.file.offset() == 0 => remove_part(&path).and(Err(error)),
            Err(error) => Err(error),
        }
    }

    /// Returns the stored content with the checksum of `file`. Removes it instead if it is damaged.
    fn find_intact(&self, store: &FolderArtifactStore, file: &IncomingFile) -> Result<Option<ModelContent>> {
        let Some(checksum) = &file.checksum else { return Ok(None) };
        let contents = self.index.records()?.into_iter().map(|record| record.content);
        let mut matching = contents.filter(|content| content.has(checksum));
        let Some((hash, content)) = matching.find_map(|content| Some((content.artifact()?, content))) else {
            return Ok(None);
        };
        match store.verify(&hash) {
            Ok(()) => Ok(Some(content)),
            Err(error) if matches!(error.code(), "artifact.missing" | "artifact.damaged") => {
                store.remove(&hash).map(|_| None)
            }
            Err(error) => Err(error),
        }
    }

    /// Evicts the least recently used files until `file` fits. Evicts nothing if it cannot fit.
    fn make_room(&self, store: &FolderArtifactStore, file: &IncomingFile, own: &PartWriter) -> Result<()> {
        let records = self.index.records()?;
        for evictable in self.plan_eviction(store, &records, file, own)? {
            match evictable {
                Evictable::Part(path) => remove_part(&path)?,
                Evictable::Artifact(hash) => {
                    for record in records.iter().filter(|record| record.content.artifact() == Some(hash)) {
                        tracing::warn!(
                            target: "kailash_nodes::llm::files::folder",
                            model = record.label.name,
                            "evicting a model from the cache"
                        );
                        self.index.remove(&record.label.name)?;
                    }
                    store.remove(&hash)?;
                }
            }
        }
        Ok(())
    }

    /// Returns what must go for `file` to fit. Fails if it cannot fit.
    fn plan_eviction(
        &self,
        store: &FolderArtifactStore,
        records: &[ModelRecord],
        file: &IncomingFile,
        own: &PartWriter,
    ) -> Result<Vec<Evictable>> {
        let mut candidates = Vec::new();
        let mut kept = file.len;
        for artifact in store.list()? {
            let path = store.content_path(&artifact.hash);
            // The model that `file` replaces loses its name in any case.
            let others = records.iter().filter(|record| record.label.name != file.label.name);
            let names: Vec<_> =
                others.filter(|record| record.content.artifact() == Some(artifact.hash)).collect();
            let is_pinned = LockedFile::is_pinned(&path);
            if names
                .iter()
                .any(|record| is_pinned || self.is_named(&record.label.name, &record.label.filename, &path))
            {
                kept = kept.saturating_add(artifact.len);
            } else {
                let last_used = names.iter().map(|record| record.last_used).max().unwrap_or(UNIX_EPOCH);
                candidates.push((last_used, artifact.len, Evictable::Artifact(artifact.hash)));
            }
        }
        let mut reserved = kept;
        for part in list_parts(&self.downloads)?.into_iter().filter(|part| part.path != own.path) {
            // Writers open parts only under the lock of the folder, so an idle part stays idle.
            if part.is_idle()? {
                candidates.push((part.modified, part.written_bytes, Evictable::Part(part.path)));
            } else {
                reserved = reserved.saturating_add(part.reserved_bytes);
            }
        }
        self.check_fit(file, reserved, file.len.saturating_sub(own.file.offset()))?;
        // No model goes for unverified bytes: abandoned parts go first, and running ones make room for themselves.
        candidates.sort_by_key(|(last_used, _, evictable)| {
            (matches!(evictable, Evictable::Artifact(_)), *last_used)
        });
        let mut used = kept.saturating_add(candidates.iter().map(|(_, len, _)| len).sum());
        let mut evicted = Vec::new();
        for (_, len, evictable) in candidates {
            if used > self.max_bytes {
                used -= len;
                evicted.push(evictable);
            }
        }
        Ok(evicted)
    }

    /// Checks that the cache may hold `used` bytes, and that the disk has room for `growth` more.
    fn check_fit(&self, file: &IncomingFile, used: u64, growth: u64) -> Result<()> {
        let free = rustix::fs::statvfs(&self.root).map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        let limit = self.max_bytes;
        let raise = "raise the limit (`model_cache.max_gb` on a host)";
        let (reason, hint) = match free {
            _ if file.len > limit => (format!("the limit of the model cache is {limit} bytes"), raise),
            _ if used > limit => (
                format!("models in use and other downloads take {} of {limit} bytes", used - file.len),
                raise,
            ),
            Ok(free) if growth > free => {
                (format!("the disk of {} has {free} bytes free", self.root.display()), "free some disk space")
            }
            _ => return Ok(()),
        };
        let message = format!("`{}` has {} bytes, but {reason}", file.label.filename, file.len);
        Err(Error::new(ErrorKind::Limit, "model_file.full", message).with_retry(Retry::Never).with_hint(hint))
    }

    /// Verifies the complete `part`, makes room and stores it. Discards a part with another checksum.
    pub(super) fn commit(&self, part: PartWriter, file: &IncomingFile) -> Result<CachedModel> {
        let mut verifier = ChecksumVerifier::new(file.checksum.clone(), file.len);
        let hashed = HashedFile::read(&part.path, |bytes| verifier.update(bytes));
        let hashed = hashed.map_err(|error| Error::io(&part.path, error))?;
        let sha256 = match verifier.finish(&file.label.filename) {
            Ok(sha256) => sha256,
            Err(error) => return self.discard(part).and(Err(error)),
        };
        let git_blob = match &file.checksum {
            Some(Checksum::GitBlob(digits)) => Some(digits.clone()),
            _ => None,
        };
        let _lock = self.lock()?;
        let store = self.store()?;
        self.make_room(&store, file, &part)?;
        let artifact = store.adopt(hashed)?;
        let location = ContentLocation::Artifact(artifact.hash);
        self.insert(
            &store,
            file.label.clone(),
            ModelContent { location, len: artifact.len, sha256, git_blob },
        )
    }

    pub(super) fn discard(&self, part: PartWriter) -> Result<()> {
        let _lock = self.lock()?;
        let removed = remove_part(&part.path);
        drop(part);
        removed
    }

    /// Names a file that stays where it is. A file of the cache remains an artifact, so that eviction sees its uses.
    pub(super) fn link(&self, label: ModelLabel, mut content: ModelContent) -> Result<CachedModel> {
        let _lock = self.lock()?;
        let store = self.store()?;
        let is_linked = |hash: &ArtifactHash| match &content.location {
            ContentLocation::UserFile(path) => {
                fs::canonicalize(store.content_path(hash)).is_ok_and(|own| own == *path)
            }
            ContentLocation::Artifact(_) => false,
        };
        let linked = store.list()?.iter().map(|artifact| artifact.hash).find(is_linked);
        if let Some(hash) = linked {
            content.location = ContentLocation::Artifact(hash);
        }
        self.insert(&store, label, content)
    }

    fn insert(
        &self,
        store: &FolderArtifactStore,
        label: ModelLabel,
        content: ModelContent,
    ) -> Result<CachedModel> {
        let replaced = self.index.get(&label.name)?;
        let record = self.index.insert(label, content)?;
        let former_origin = replaced.as_ref().and_then(|former| former.label.origin.as_deref());
        if former_origin.is_some() && former_origin != record.label.origin.as_deref() {
            tracing::warn!(
                target: "kailash::data",
                model = record.label.name,
                replaced = former_origin,
                "replaced a model from another source; to keep both, give each a name (`--name`)"
            );
        }
        self.release(store, replaced)?;
        Ok(describe(store, record))
    }

    /// Removes the artifact of a former record, unless another record needs it.
    fn release(&self, store: &FolderArtifactStore, former: Option<ModelRecord>) -> Result<()> {
        let Some(hash) = former.and_then(|record| record.content.artifact()) else { return Ok(()) };
        if !self.index.records()?.iter().any(|record| record.content.artifact() == Some(hash)) {
            store.remove(&hash)?;
        }
        Ok(())
    }

    pub(super) fn remove(&self, name: &str) -> Result<bool> {
        if !self.index.folder.is_dir() {
            return Ok(false);
        }
        let _lock = self.lock()?;
        let former = self.index.get(name)?;
        let existed = self.index.remove(name)?;
        self.release(&self.store()?, former).map(|()| existed)
    }

    pub(super) fn clear(&self) -> Result<usize> {
        if !self.downloads.is_dir() && !self.index.folder.is_dir() {
            return Ok(0);
        }
        let _lock = self.lock()?;
        let store = self.store()?;
        let count = self.index.clear()?;
        store.list()?.iter().try_for_each(|artifact| store.remove(&artifact.hash).map(drop))?;
        for part in list_parts(&self.downloads)? {
            if part.is_idle()? {
                remove_part(&part.path)?;
            }
        }
        Ok(count)
    }
}

fn remove_part(path: &Path) -> Result<()> {
    if_exists(path, fs::remove_file(path)).map(drop)
}

fn describe(store: &FolderArtifactStore, record: ModelRecord) -> CachedModel {
    let ModelRecord { label, content, cached_at, last_used, .. } = record;
    CachedModel {
        quantization: quantization(&label.filename),
        family: family(&label.filename).into(),
        name: label.name,
        filename: label.filename,
        size_bytes: content.len,
        cached_at,
        last_used: Timestamp::from_unix_millis(0)
            .after(last_used.duration_since(UNIX_EPOCH).unwrap_or_default()),
        source_url: label.source_url,
        artifact: content.artifact(),
        checksum: content.sha256,
        path: match content.location {
            ContentLocation::Artifact(hash) => store.content_path(&hash),
            ContentLocation::UserFile(path) => path,
        },
    }
}

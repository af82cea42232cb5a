//! The public interface of the model cache.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use kailash_core::{Error, ErrorKind, Result, Retry, Services, artifact::LockedFile};
use kailash_nodes_kit::{blocking::blocking, files::user_cache_folder, policy::NodePolicy};

use super::{
    CachedModel, DownloadProgress, ModelDownload,
    checksum::{Checksum, ChecksumVerifier},
    download::download,
    folder::{CacheFolder, IncomingFile, Reservation},
    hub::HubClient,
    index::{ContentLocation, ModelContent, ModelLabel, ModelRecord},
    part::read_chunks,
    request::{check_name, default_name},
};

/// Keeps model files by name, within a size limit. Any number of processes can share one folder.
///
/// Once a new file is verified, the least recently used files that are not in use are evicted until it fits. The cache
/// deletes only files that it created. Files with equal content are stored once, and no file is ever held in memory.
/// A use is a call of `download`, `ensure` or `path`.
///
/// Methods that are not `async` block on disk I/O. Besides the listed errors, each can fail with a storage failure, or
/// with `format.newer` if a later release wrote the folder.
#[derive(Clone, Debug)]
pub struct ModelCache {
    folder: Arc<CacheFolder>,
    hub: HubClient,
}

impl ModelCache {
    /// The default limit: 50 GiB.
    pub const DEFAULT_MAX_BYTES: u64 = 50 << 30;

    /// Opens the cache in `folder`, for at most `max_bytes`. It reads and writes nothing; the first file that is added
    /// creates the folder.
    ///
    /// Downloads use the hub in the variable `HF_ENDPOINT`, or else huggingface.co, with the token in `HF_TOKEN` or
    /// of the user's login.
    ///
    /// # Errors
    /// `folder` is empty, or is relative to a working directory that no longer exists.
    pub fn open(folder: impl Into<PathBuf>, max_bytes: u64) -> Result<Self> {
        let folder = folder.into();
        let root = std::path::absolute(&folder).map_err(|error| Error::io(&folder, error))?;
        Ok(Self { folder: Arc::new(CacheFolder::new(root, max_bytes)), hub: HubClient::default() })
    }

    /// Returns the cache in `services`. Without one, it returns the cache of the user, restricted by their node policy.
    #[must_use]
    pub fn of(services: &Services) -> Self {
        services
            .get::<Self>()
            .cloned()
            .unwrap_or_else(|| Self::of_user().with_policy(NodePolicy::of(services)))
    }

    /// Returns the cache `kailash/models` in the user's cache directory.
    #[doc(hidden)]
    pub fn of_user() -> Self {
        let folder = CacheFolder::new(user_cache_folder().join("models"), Self::DEFAULT_MAX_BYTES);
        Self { folder: Arc::new(folder), hub: HubClient::default() }
    }

    /// Downloads from the hub at `url`.
    ///
    /// # Errors
    /// Code `http.url`.
    pub fn with_hub_url(self, url: &str) -> Result<Self> {
        Ok(Self { hub: self.hub.with_url(url)?, ..self })
    }

    /// Sends `token` to the hub, for private and gated repositories. The targets of its redirects never receive it.
    #[must_use]
    pub fn with_token(self, token: &str) -> Self {
        Self { hub: self.hub.with_token(token), ..self }
    }

    /// Downloads only from the hosts that `policy` allows, which must include the targets of the hub's redirects.
    #[must_use]
    pub fn with_policy(self, policy: NodePolicy) -> Self {
        Self { hub: self.hub.with_policy(policy), ..self }
    }

    /// Never evicts `models`, each given by its name, file name, path or repository. Those that the cache has now are
    /// also safe from other processes, as long as it or a clone exists.
    #[must_use]
    pub fn with_models_in_use(self, models: Vec<String>) -> Self {
        Self { folder: Arc::new(self.folder.with_models_in_use(models)), ..self }
    }

    /// Returns the path of the folder.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder.path
    }

    /// Returns the models, ordered by name. It omits those whose file is gone or has changed its size.
    ///
    /// # Errors
    /// A storage failure.
    pub fn list(&self) -> Result<Vec<CachedModel>> {
        let mut records = self.folder.index.records()?;
        records.sort_by(|a, b| a.label.name.cmp(&b.label.name));
        records.into_iter().filter_map(|record| self.folder.describe(record).transpose()).collect()
    }

    /// Describes the model `name`. This does not count as a use.
    ///
    /// # Errors
    /// A storage failure.
    pub fn get(&self, name: &str) -> Result<Option<CachedModel>> {
        self.folder.index.get(name)?.map_or(Ok(None), |record| self.folder.describe(record))
    }

    /// Returns the path of the model `name`, and makes it the last to be evicted.
    ///
    /// # Errors
    /// A storage failure.
    pub fn path(&self, name: &str) -> Result<Option<PathBuf>> {
        Ok(self.use_if(name, |_| true)?.map(|model| model.path))
    }

    fn use_if(&self, name: &str, accept: impl FnOnce(&ModelRecord) -> bool) -> Result<Option<CachedModel>> {
        let record = self.folder.index.get(name)?.filter(accept);
        record.map_or(Ok(None), |record| self.folder.describe(self.folder.index.touch(record)))
    }

    /// Returns the bytes that the cache occupies. That includes unfinished downloads, but not the files of the user.
    ///
    /// # Errors
    /// A storage failure.
    pub fn size(&self) -> Result<u64> {
        self.folder.size()
    }

    /// Adds `file` as `name`, in place of an earlier model of that name. The default name is that of the file without
    /// its extension. With `copy`, the cache stores a copy. Otherwise it records the path, and the file does not count
    /// towards the limit. The cache never changes or deletes `file`.
    ///
    /// # Errors
    /// Codes `model_file.name`, `file.not_regular`, `model_file.full` and `model_file.busy`; `model_file.checksum` if
    /// the file changes while it is copied.
    pub fn add_local(&self, file: &Path, name: Option<&str>, copy: bool) -> Result<CachedModel> {
        let name = name.map_or_else(|| default_name(file), str::to_owned);
        check_name("model name", &name)?;
        let path = fs::canonicalize(file).map_err(|error| Error::io(file, error))?;
        let metadata = fs::metadata(&path).map_err(|error| Error::io(file, error))?;
        if !metadata.is_file() {
            return Err(Error::invalid(
                "file.not_regular",
                format!("{} is not a regular file", file.display()),
            ));
        }
        let filename = file.file_name().unwrap_or_default().to_string_lossy().replace(char::is_control, "?");
        let len = metadata.len();
        let sha256 = file_sha256(&path, len)?;
        let label = ModelLabel { name, filename, origin: None, source_url: None };
        if copy {
            return self.copy(&path, &IncomingFile { label, len, checksum: Some(Checksum::Sha256(sha256)) });
        }
        self.folder.link(
            label,
            ModelContent { location: ContentLocation::UserFile(path), len, sha256, git_blob: None },
        )
    }

    fn copy(&self, source: &Path, file: &IncomingFile) -> Result<CachedModel> {
        match self.folder.reserve(file)? {
            Reservation::Stored(model) => Ok(*model),
            Reservation::Open(mut part) => match part.copy_from(source, file.len) {
                Ok(()) => self.folder.commit(part, file),
                Err(error) => self.folder.discard(part).and(Err(error)),
            },
            Reservation::Busy(_) => {
                let message = format!("another transfer is storing the content of {}", source.display());
                Err(Error::new(ErrorKind::Conflict, "model_file.busy", message)
                    .with_retry(Retry::After(std::time::Duration::ZERO))
                    .with_hint("retry when that transfer has ended"))
            }
        }
    }

    /// Asks the hub for the current content of a file, and downloads it unless the cache has an intact copy. The model
    /// replaces an earlier one of its name. The first part of a split GGUF model brings the others, each with its own
    /// progress.
    ///
    /// A broken transfer resumes where it stopped, also in a later call or process. If another caller is downloading
    /// the same content, this one waits for it and reports its progress.
    ///
    /// # Errors
    /// Codes `model_file.name`, `model_file.missing`, `model_file.denied`, `model_file.full`, `model_file.checksum`
    /// and `model_file.response`; the errors of the node policy; HTTP errors that persist after a few retries.
    pub async fn download(
        &self,
        request: &ModelDownload,
        mut progress: impl FnMut(DownloadProgress) + Send,
    ) -> Result<CachedModel> {
        self.fetch(request, false, &mut progress).await
    }

    /// Returns the cached model without using the network, or else downloads it. The model must have the requested name
    /// and checksum, and come from the same repository, revision and file, or from [`ModelCache::add_local`].
    /// It does not notice that a branch has moved.
    ///
    /// # Errors
    /// As [`ModelCache::download`].
    pub async fn ensure(
        &self,
        request: &ModelDownload,
        mut progress: impl FnMut(DownloadProgress) + Send,
    ) -> Result<CachedModel> {
        self.fetch(request, true, &mut progress).await
    }

    async fn fetch(
        &self,
        request: &ModelDownload,
        trusts_cache: bool,
        progress: &mut (dyn FnMut(DownloadProgress) + Send),
    ) -> Result<CachedModel> {
        request.validate()?;
        let first = self.fetch_file(request, trusts_cache, progress).await?;
        // One part of a model must not evict another.
        let mut pins = vec![LockedFile::pin(&first.path)];
        for part in request.later_parts() {
            let model = self.fetch_file(&part, trusts_cache, progress).await?;
            pins.push(LockedFile::pin(&model.path));
        }
        Ok(first)
    }

    async fn fetch_file(
        &self,
        request: &ModelDownload,
        trusts_cache: bool,
        progress: &mut (dyn FnMut(DownloadProgress) + Send),
    ) -> Result<CachedModel> {
        let cache = self.clone();
        let wanted = request.clone();
        let cached = blocking(move || {
            cache.use_if(&wanted.cached_name(), |record| {
                trusts_cache
                    && record.label.origin.as_ref().is_none_or(|origin| *origin == wanted.origin())
                    && wanted.sha256.as_ref().is_none_or(|sum| has_sha256(&record.content, sum))
            })
        });
        match cached.await? {
            Some(model) => Ok(model),
            None => download(&self.folder, &self.hub, request, progress).await,
        }
    }

    /// Removes the model `name`, and its file if the cache created it. Returns whether the name existed.
    ///
    /// # Errors
    /// A storage failure.
    pub fn remove(&self, name: &str) -> Result<bool> {
        self.folder.remove(name)
    }

    /// Removes all models, the files that the cache created, and the downloads that are not running. Returns the
    /// number of models.
    ///
    /// # Errors
    /// A storage failure.
    pub fn clear(&self) -> Result<usize> {
        self.folder.clear()
    }
}

fn file_sha256(path: &Path, len: u64) -> Result<String> {
    let mut verifier = ChecksumVerifier::default();
    read_chunks(path, len, |chunk| {
        verifier.update(chunk);
        Ok(())
    })?;
    verifier.finish(&path.to_string_lossy())
}

/// Returns whether `content` has the checksum `digits`. A file of the user is read again, because it may have changed.
fn has_sha256(content: &ModelContent, digits: &str) -> bool {
    digits.eq_ignore_ascii_case(&content.sha256)
        && match &content.location {
            ContentLocation::Artifact(_) => true,
            ContentLocation::UserFile(path) => {
                file_sha256(path, content.len).is_ok_and(|actual| actual == content.sha256)
            }
        }
}

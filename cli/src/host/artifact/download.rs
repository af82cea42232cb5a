//! `kailash artifact get` and `verify`: download an artifact, and the files that it lists if it is a manifest.
//!
//! `get` collects them in an artifact store beside its target, which makes it resumable and checks each hash. The
//! target appears by one rename, complete or not at all.

use std::{
    collections::HashSet,
    ffi::OsString,
    fs::{self, File, Permissions},
    io,
    os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
};

use kailash_core::{
    Error, ErrorKind,
    artifact::{
        ArtifactHash, ArtifactHasher, ArtifactInfo, ArtifactLimits, ArtifactStore, FolderArtifactStore,
    },
    folders::{sync_folder, sync_parent},
};
use kailash_host_base::artifacts::{SignaturePolicy, SignerKey};
use kailash_nodes::dataset::{DatasetManifest, MAX_MANIFEST_BYTES};

use super::{TransferReport, transfer::ArtifactClient};
use crate::client::remote::ClientError;

/// Describes the artifact `hash`. Its signature must be valid, and by one of the `trusted` keys if there are any.
async fn describe_signed(
    client: &mut ArtifactClient,
    hash: &ArtifactHash,
    trusted: &[SignerKey],
) -> Result<ArtifactInfo, ClientError> {
    let info = client.describe(hash).await?;
    if !trusted.is_empty() {
        SignaturePolicy::new(trusted.to_vec(), true).check(hash, info.len, info.signature.as_ref())?;
    } else if let Some(signature) = &info.signature {
        SignerKey::of_valid(signature, hash, info.len)?;
    }
    client.progress.add_to_total(info.len);
    Ok(info)
}

/// Returns the distinct files of `manifest`, and announces them to the progress.
fn announce_files(client: &mut ArtifactClient, manifest: Option<&DatasetManifest>) -> Vec<ArtifactInfo> {
    let contents = manifest.map(DatasetManifest::contents).unwrap_or_default();
    contents.iter().for_each(|(_, len)| client.progress.add_to_total(*len));
    contents.into_iter().map(|(hash, len)| ArtifactInfo::new(hash, len)).collect()
}

pub(super) async fn verify(
    client: &mut ArtifactClient,
    hash: &ArtifactHash,
    trusted: &[SignerKey],
) -> Result<TransferReport, ClientError> {
    let info = describe_signed(client, hash, trusted).await?;
    let manifest = DatasetManifest::decode(&check(client, &info).await?)?;
    for file in announce_files(client, manifest.as_ref()) {
        check(client, &file).await?;
    }
    Ok(TransferReport { info, manifest })
}

/// Checks the content of `info` against its hash. Returns it if it is small enough for a manifest, and else nothing.
pub(super) async fn check(client: &mut ArtifactClient, info: &ArtifactInfo) -> Result<Vec<u8>, ClientError> {
    let mut hasher = ArtifactHasher::default();
    let mut content = Vec::new();
    let sink = |bytes: &[u8]| {
        hasher.update(bytes);
        if info.len <= MAX_MANIFEST_BYTES {
            content.extend_from_slice(bytes);
        }
        Ok(())
    };
    client.download(info, 0, sink).await?;
    if hasher.hash() == info.hash { Ok(content) } else { Err(damaged(&info.hash).into()) }
}

fn damaged(hash: &ArtifactHash) -> Error {
    Error::invalid("artifact.checksum", format!("the received content does not have the hash {hash}"))
        .with_hint("if this repeats, the host's copy is damaged: remove it with `kailash artifact remove`, and put it again")
}

pub(super) async fn get(
    client: &mut ArtifactClient,
    hash: &ArtifactHash,
    trusted: &[SignerKey],
    target: &Path,
    is_raw: bool,
) -> Result<TransferReport, ClientError> {
    check_absent(target)?;
    let info = describe_signed(client, hash, trusted).await?;
    let staging = DownloadFolder::open(target)?;
    let fetched = staging.fetch_all(client, &info, is_raw).await;
    let manifest = fetched.inspect_err(|error| staging.remove_unless_resumable(error))?;
    staging.publish(hash, manifest.as_ref(), target)?;
    Ok(TransferReport { info, manifest })
}

fn check_absent(target: &Path) -> Result<(), Error> {
    if target.symlink_metadata().is_ok() { Err(exists_error(target)) } else { Ok(()) }
}

pub(super) fn exists_error(path: &Path) -> Error {
    Error::new(ErrorKind::Conflict, "artifact.exists", format!("`{}` already exists", path.display()))
        .with_hint("remove it, or choose another path")
}

/// The folder `.NAME.kailash-download` beside the target `NAME`.
struct DownloadFolder {
    store: FolderArtifactStore,
}

impl DownloadFolder {
    fn open(target: &Path) -> Result<Self, Error> {
        let mut name = OsString::from(".");
        name.push(target.file_name().ok_or_else(|| Error::io(target, io::ErrorKind::NotFound.into()))?);
        name.push(".kailash-download");
        let path = target.with_file_name(name);
        match fs::DirBuilder::new().mode(0o700).create(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                // In a shared folder, another user may have prepared it.
                let is_own = |folder: fs::Metadata| {
                    folder.is_dir() && folder.uid() == rustix::process::geteuid().as_raw()
                };
                if !path.symlink_metadata().is_ok_and(is_own) {
                    return Err(exists_error(&path));
                }
            }
            created => created.map_err(|error| Error::io(target, error))?,
        }
        let mut limits = ArtifactLimits::default();
        limits.max_bytes = u64::MAX;
        limits.max_total_bytes = u64::MAX;
        limits.max_parts = usize::MAX;
        limits.part_expiry = std::time::Duration::MAX;
        Ok(Self { store: FolderArtifactStore::open(path, limits)? })
    }

    /// Fetches the artifact `info`. If it is a manifest, fetches its files too and returns it.
    async fn fetch_all(
        &self,
        client: &mut ArtifactClient,
        info: &ArtifactInfo,
        is_raw: bool,
    ) -> Result<Option<DatasetManifest>, ClientError> {
        self.fetch(client, info).await?;
        if is_raw || info.len > MAX_MANIFEST_BYTES {
            return Ok(None);
        }
        let manifest = DatasetManifest::decode(&self.store.get(&info.hash)?)?;
        for file in announce_files(client, manifest.as_ref()) {
            self.fetch(client, &file).await?;
        }
        Ok(manifest)
    }

    async fn fetch(&self, client: &mut ArtifactClient, info: &ArtifactInfo) -> Result<(), ClientError> {
        if self.store.info(&info.hash)?.is_some_and(|stored| stored.len == info.len) {
            client.progress.complete(info.len);
            return Ok(());
        }
        let mut part = self.store.open_part(&info.hash, info.len)?;
        client.download(info, part.offset(), |bytes| part.append(bytes)).await?;
        match part.finish() {
            Err(error) if error.code() == "artifact.checksum" => Err(damaged(&info.hash).into()),
            finished => Ok(finished.map(drop)?),
        }
    }

    fn remove_unless_resumable(&self, error: &ClientError) {
        let is_empty = self.store.list_page(None, 1).is_ok_and(|artifacts| artifacts.is_empty())
            && self.store.parts().is_ok_and(|parts| parts.is_empty());
        if is_empty || matches!(error.issue.code.as_str(), "artifact.manifest" | "format.newer") {
            // The error of the download matters more than one of the clean-up.
            drop(fs::remove_dir_all(self.store.path()));
        }
    }

    /// Moves the fetched file or data set to `target`, and removes this folder.
    fn publish(
        &self,
        hash: &ArtifactHash,
        manifest: Option<&DatasetManifest>,
        target: &Path,
    ) -> Result<(), Error> {
        let io_error = |error| Error::io(target, error);
        let complete = self.assemble(hash, manifest).map_err(io_error)?;
        check_absent(target)?;
        fs::rename(complete, target).map_err(io_error)?;
        sync_parent(target).map_err(io_error)?;
        fs::remove_dir_all(self.store.path()).map_err(|error| Error::io(self.store.path(), error))
    }

    /// Returns the path of the complete and durable file or folder.
    fn assemble(&self, hash: &ArtifactHash, manifest: Option<&DatasetManifest>) -> io::Result<PathBuf> {
        let tree = self.store.path().join("tree");
        if tree.exists() {
            fs::remove_dir_all(&tree)?;
        }
        fs::create_dir(&tree)?;
        // The mode of a new folder shows what the umask allows.
        let allowed = fs::metadata(&tree)?.mode();
        let mode =
            |is_executable| Permissions::from_mode(allowed & if is_executable { 0o777 } else { 0o666 });
        let Some(manifest) = manifest else {
            let file = self.store.content_path(hash);
            return fs::set_permissions(&file, mode(false)).map(|()| file);
        };
        manifest.folders.iter().try_for_each(|folder| fs::create_dir(tree.join(folder)))?;
        let mut linked = HashSet::new();
        for file in &manifest.files {
            let content = self.store.content_path(&file.hash);
            let path = tree.join(&file.path);
            // Equal files are copied, so that changing one does not change the other. Some file systems have no links.
            if !(linked.insert(file.hash) && fs::hard_link(&content, &path).is_ok()) {
                // `create_new` detects names that collide where the file system ignores case.
                let mut copy = File::create_new(&path)?;
                io::copy(&mut File::open(&content)?, &mut copy)?;
                copy.sync_all()?;
            }
            fs::set_permissions(&path, mode(file.executable))?;
        }
        manifest.folders.iter().try_for_each(|folder| sync_folder(&tree.join(folder)))?;
        sync_folder(&tree).map(|()| tree)
    }
}

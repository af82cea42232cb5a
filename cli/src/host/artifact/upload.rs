//! `kailash artifact put`: uploads a file, or the files of a folder and then their manifest.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::Path,
};

use kailash_core::{
    Error,
    artifact::{ArtifactHash, ArtifactInfo},
};
use kailash_host_base::artifacts::SigningKey;
use kailash_nodes::dataset::{DatasetManifest, hash_file};

use super::{
    TransferReport,
    transfer::{ArtifactClient, UploadSource},
};
use crate::client::remote::ClientError;

/// Returns the hash that [`put`] would give the file or folder at `path`.
pub(crate) fn hash_of(path: &Path, is_wanted: fn(&Path) -> bool) -> Result<ArtifactHash, Error> {
    let metadata = fs::metadata(path).map_err(|error| Error::io(path, error))?;
    if metadata.is_dir() {
        return Ok(ArtifactHash::of(&DatasetManifest::scan(path, is_wanted)?.encode(path)?));
    }
    Ok(hash_file(path, &metadata)?.0)
}

/// Uploads a file, or the entries of a folder that `is_wanted` accepts.
pub(super) async fn put(
    client: &mut ArtifactClient,
    path: &Path,
    key: Option<&SigningKey>,
    is_wanted: fn(&Path) -> bool,
) -> Result<TransferReport, ClientError> {
    let describe = |hash: ArtifactHash, len: u64| {
        let mut info = ArtifactInfo::new(hash, len);
        info.signature = key.map(|key| key.sign(&hash, len));
        info
    };
    let metadata = fs::metadata(path).map_err(|error| Error::io(path, error))?;
    if !metadata.is_dir() {
        let (hash, len) = hash_file(path, &metadata)?;
        let info = describe(hash, len);
        client.progress.add_to_total(len);
        put_file(client, &info, path).await?;
        return Ok(TransferReport { info, manifest: None });
    }
    let manifest = DatasetManifest::scan(path, is_wanted)?;
    let content = manifest.encode(path)?;
    let info = describe(ArtifactHash::of(&content), content.len() as u64);
    let distinct: BTreeMap<_, _> = manifest.files.iter().map(|file| (file.hash, file)).collect();
    client
        .progress
        .add_to_total(distinct.values().fold(info.len, |total, file| total.saturating_add(file.len)));
    for file in distinct.into_values() {
        put_file(client, &describe(file.hash, file.len), &path.join(&file.path)).await?;
    }
    // Last, so that a stored manifest means that its files have arrived.
    client.upload(&info, &UploadSource::Memory(&content)).await?;
    Ok(TransferReport { info, manifest: Some(manifest) })
}

async fn put_file(client: &mut ArtifactClient, info: &ArtifactInfo, path: &Path) -> Result<(), ClientError> {
    let file = File::open(path).map_err(|error| Error::io(path, error))?;
    client.upload(info, &UploadSource::File(file, path)).await.map_err(|mut error| {
        if error.issue.code == "artifact.checksum" {
            error.issue.hint = Some(format!("`{}` may have changed: run the command again", path.display()));
        }
        error
    })
}

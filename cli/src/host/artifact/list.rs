//! `kailash artifact list` and `rm`.

use std::io::Write;

use anyhow::Result;
use kailash_core::artifact::{ArtifactHash, ArtifactInfo, PartInfo};
use kailash_host_api::artifacts::ArtifactPage;
use kailash_nodes::dataset::{DatasetManifest, MAX_MANIFEST_BYTES};
use serde_json::json;

use super::{download, print_line, transfer::ArtifactClient};
use crate::{
    client::remote::{ClientError, HostClient},
    local::executor::block_on,
    terminal::{
        refusal::Refusal,
        term::{aligned, err, format_bytes},
    },
};

const PAGE_SIZE: usize = 5000;

async fn list(client: &HostClient) -> Result<(Vec<ArtifactInfo>, Vec<PartInfo>), ClientError> {
    let mut artifacts = Vec::new();
    let mut after = None::<ArtifactHash>;
    loop {
        let mut query = vec![("limit", PAGE_SIZE.to_string())];
        query.extend(after.map(|hash| ("after", hash.to_string())));
        let page: ArtifactPage = client.get_json("artifacts", &query).await?;
        artifacts.extend(page.artifacts);
        // `None` is less than every hash, so this also ends after the last page.
        if page.next <= after {
            return Ok((artifacts, page.uploads));
        }
        after = page.next;
    }
}

pub(super) fn print(client: &HostClient, as_json: bool) -> Result<()> {
    let (artifacts, uploads) = block_on(list(client))?.map_err(Refusal::from)?;
    if as_json {
        return print_line(json!({ "artifacts": artifacts, "uploads": uploads }));
    }
    if artifacts.is_empty() && uploads.is_empty() {
        return Ok(writeln!(err(), "the host has no artifacts: store one with `kailash artifact put FILE`")?);
    }
    let size = |bytes: u64| format_bytes(bytes as f64);
    let stored = artifacts.iter().map(|info| {
        let signer = info.signature.as_ref().map_or("-", |signature| signature.key.as_str());
        [info.hash.to_string(), size(info.len), signer.to_owned()]
    });
    let unfinished = uploads.iter().map(|part| {
        [part.hash.to_string(), size(part.len), format!("(unfinished, has {})", size(part.offset))]
    });
    let head = ["HASH", "SIZE", "SIGNER"].map(str::to_owned);
    print_line(aligned([head].into_iter().chain(stored).chain(unfinished)).join("\n"))
}

/// Deletes the artifact `hash`, and returns the number of deleted artifacts.
pub(super) async fn remove(
    client: &mut ArtifactClient,
    hash: &ArtifactHash,
    with_files: bool,
) -> Result<usize, ClientError> {
    let mut manifest = None;
    if with_files {
        let info = client.describe(hash).await?;
        if info.len <= MAX_MANIFEST_BYTES {
            client.progress.add_to_total(info.len);
            manifest = DatasetManifest::decode(&download::check(client, &info).await?)?;
        }
    }
    let mut files = 0;
    for (file, _) in manifest.iter().flat_map(DatasetManifest::contents) {
        match client.remove(&file).await {
            Ok(()) => files += 1,
            Err(error) if error.issue.code == "artifact.missing" => {}
            Err(error) => return Err(error),
        }
    }
    // Last, so that an interrupted command can be repeated.
    client.remove(hash).await.map(|()| files + 1)
}

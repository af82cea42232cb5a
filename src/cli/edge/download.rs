//! `kailash edge download-model`. Any number of processes can share the model cache, so it needs no host.

use std::process::ExitCode;

use anyhow::Result;
use kailash_nodes::llm::files::{DownloadProgress, ModelDownload};

use super::{args::DownloadArgs, output::EdgeOutput, settings::DeviceSettings};
use crate::cli::{artifact::progress::TransferProgress, refusal::Refusal, term::format_bytes};

pub(super) async fn main(
    args: &DownloadArgs,
    settings: &DeviceSettings,
    output: EdgeOutput,
) -> Result<ExitCode> {
    let cache = settings.config().and_then(|config| config.open_model_cache()).map_err(Refusal::from)?;
    settings.prepare_folder().map_err(Refusal::from)?;
    let mut download = ModelDownload::new(&args.repository, &args.file);
    download.name = args.name.clone();
    download.sha256 = args.sha256.clone();
    download.revision.clone_from(&args.revision);
    let mut progress = TransferProgress::new(!output.is_json);
    let mut announced = 0;
    let on_progress = |DownloadProgress { received_bytes, total_bytes, .. }| {
        progress.add_to_total(total_bytes.saturating_sub(announced));
        announced = total_bytes;
        progress.reach(received_bytes);
    };
    let downloaded = cache.download(&download, on_progress).await;
    let has_started = progress.finish();
    let model = match downloaded.map_err(Refusal::from) {
        Ok(model) => model,
        Err(refusal) if has_started => return Ok(refusal.print().map(|()| ExitCode::FAILURE)?),
        Err(refusal) => return Err(refusal.into()),
    };
    let size = format_bytes(model.size_bytes as f64);
    let summary = format!("downloaded {} ({size}, SHA-256 {})", model.name, model.checksum);
    output.print(&model, [summary, model.path.display().to_string()])
}

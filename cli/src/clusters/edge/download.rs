//! `kailash edge download-model`. Any number of processes can share the model cache, so it needs no host.

use std::process::ExitCode;

use anyhow::Result;
use kailash_host_base::config::Config;
use kailash_nodes::llm::{
    LanguageModels, ModelChoice, PullProgress,
    files::{CachedModel, ModelDownload},
};
use serde_json::json;

use super::{args::DownloadArgs, output::EdgeOutput, settings::DeviceSettings};
use crate::{
    host::artifact::progress::TransferProgress,
    terminal::{refusal::Refusal, term::format_bytes},
};

pub(super) async fn main(
    args: &DownloadArgs,
    settings: &DeviceSettings,
    output: EdgeOutput,
) -> Result<ExitCode> {
    let config = settings.config().map_err(Refusal::from)?;
    let mut progress = TransferProgress::new(!output.is_json);
    let name = &args.repository;
    let outcome = match &args.file {
        Some(file) => {
            settings.prepare_folder().map_err(Refusal::from)?;
            download(&config, args, file, &mut progress).await.map(Some)
        }
        None => pull(&config, name, &mut progress).await.map(|()| None),
    };
    let has_started = progress.finish();
    match outcome.map_err(Refusal::from) {
        Ok(Some(model)) => {
            let size = format_bytes(model.size_bytes as f64);
            let summary = format!("downloaded {} ({size}, SHA-256 {})", model.name, model.checksum);
            output.print(&model, [summary, model.path.display().to_string()])
        }
        Ok(None) => {
            output.print(&json!({"name": name, "backend": "ollama"}), [format!("pulled {name} into Ollama")])
        }
        Err(refusal) if has_started => Ok(refusal.print().map(|()| ExitCode::FAILURE)?),
        Err(refusal) => Err(refusal.into()),
    }
}

async fn download(
    config: &Config,
    args: &DownloadArgs,
    file: &str,
    progress: &mut TransferProgress,
) -> kailash_core::Result<CachedModel> {
    let mut request = ModelDownload::new(&args.repository, file);
    request.name.clone_from(&args.name);
    request.sha256.clone_from(&args.sha256);
    request.revision.clone_from(&args.revision);
    let cache = config.open_model_cache()?;
    cache.download(&request, |step| progress.reach_in_file(step.received_bytes, step.total_bytes)).await
}

async fn pull(config: &Config, name: &str, progress: &mut TransferProgress) -> kailash_core::Result<()> {
    let models = LanguageModels::default();
    models.configure(config.llm.settings()?)?;
    let mut choice = ModelChoice::default();
    choice.provider = Some("ollama".to_owned());
    let mut on_progress = |step: PullProgress| {
        if let Some(total_bytes) = step.total_bytes {
            progress.reach_in_file(step.completed_bytes, total_bytes);
        }
    };
    models.backend(&choice)?.pull(name, &mut on_progress).await.map_err(|error| {
        error.with_hint(format!(
            "check that Ollama runs at `llm_base_url` or OLLAMA_HOST, and that its registry has `{name}`; for a file \
             from Hugging Face, add its path after the repository"
        ))
    })
}

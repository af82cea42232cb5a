//! Finds the files of an embedding model: in a folder of the user, or in the model cache.

use std::path::{Path, PathBuf};

use kailash_core::{Error, ErrorKind, Result, artifact::LockedFile};
use kailash_nodes_kit::{blocking::blocking, policy::NodePolicy};
use serde::Deserialize;

use super::{
    encoder::{MAX_JSON_BYTES, read_file},
    model_error,
    pooling::PoolingMode,
    tokenizer::BertTokenizer,
};
use crate::llm::{
    ModelInfo, PullListener, PullProgress,
    files::{DownloadProgress, ModelCache, ModelDownload},
};

const TOKENIZER: &str = "tokenizer.json";
const POOLING: &str = "1_Pooling/config.json";
const WEIGHTS: &str = "onnx/model.onnx";
/// The limit with which sentence-transformers runs the default model.
const DEFAULT_MAX_TOKENS: usize = 256;

pub(super) struct EncoderFiles {
    pub(super) tokenizer: PathBuf,
    pub(super) weights: PathBuf,
    pub(super) pooling: PoolingMode,
    pub(super) max_tokens: usize,
    /// Protect the files of the cache from eviction.
    pub(super) pins: [Option<LockedFile>; 3],
}

/// The file in which sentence-transformers keeps the limit of a model.
#[derive(Deserialize)]
struct SentenceConfig {
    max_seq_length: Option<usize>,
}

/// Whether `model` is a path. The name of a repository cannot start with these characters.
pub(super) fn is_folder(model: &str) -> bool {
    model.starts_with(['/', '.'])
}

/// Returns the files in `folder`, if `policy` allows them. Blocks.
pub(super) fn in_folder(folder: &Path, policy: &NodePolicy) -> Result<EncoderFiles> {
    let find = |path: PathBuf| policy.check_read(&path).map(|()| path.exists().then_some(path));
    let weights = match find(folder.join(WEIGHTS))? {
        None => find(folder.join("model.onnx"))?,
        found => found,
    };
    let (Some(tokenizer), Some(weights)) = (find(folder.join(TOKENIZER))?, weights) else {
        return Err(Error::missing(
            "model_file.missing",
            format!("{} holds no embedding model", folder.display()),
        )
        .with_hint("the folder needs tokenizer.json, and model.onnx or onnx/model.onnx"));
    };
    let mut max_tokens = DEFAULT_MAX_TOKENS;
    if let Some(path) = find(folder.join("sentence_bert_config.json"))? {
        let config: SentenceConfig = serde_json::from_slice(&read_file(&path, MAX_JSON_BYTES)?)
            .map_err(|error| model_error(format!("{}: {error}", path.display())))?;
        max_tokens = config.max_seq_length.unwrap_or(max_tokens);
    }
    if !(3..=8192).contains(&max_tokens) {
        return Err(model_error(format!("its `max_seq_length` must be from 3 to 8192, not {max_tokens}")));
    }
    let pooling = PoolingMode::read(find(folder.join(POOLING))?.as_deref())?;
    Ok(EncoderFiles { tokenizer, weights, pooling, max_tokens, pins: [None, None, None] })
}

/// Returns the files of `repository`, and downloads those that `cache` lacks.
pub(super) async fn in_cache(
    cache: &ModelCache,
    repository: &str,
    listener: PullListener<'_>,
) -> Result<EncoderFiles> {
    let tokenizer = ensure(cache, repository, TOKENIZER, listener).await?;
    let tokenizer_pin = LockedFile::pin(&tokenizer);
    // The weights of an unusable model would evict other models for nothing.
    let path = tokenizer.clone();
    blocking(move || BertTokenizer::parse(&read_file(&path, MAX_JSON_BYTES)?).map(drop)).await?;
    let config = pooling_config(cache, repository, listener).await?;
    let config_pin = config.as_deref().and_then(LockedFile::pin);
    let pooling = blocking(move || PoolingMode::read(config.as_deref())).await?;
    let weights = ensure(cache, repository, WEIGHTS, listener).await?;
    // Used last, so that it is not evicted before the weights.
    use_cached(cache, repository, POOLING).await?;
    let pins = [tokenizer_pin, config_pin, LockedFile::pin(&weights)];
    Ok(EncoderFiles { tokenizer, weights, pooling, max_tokens: DEFAULT_MAX_TOKENS, pins })
}

/// Many repositories lack this file. The hub is asked only before the weights, so that a cached model needs no network.
async fn pooling_config(
    cache: &ModelCache,
    repository: &str,
    listener: PullListener<'_>,
) -> Result<Option<PathBuf>> {
    if use_cached(cache, repository, WEIGHTS).await?.is_some() {
        return use_cached(cache, repository, POOLING).await;
    }
    match ensure(cache, repository, POOLING, listener).await {
        Err(error) if error.kind() == ErrorKind::Missing => Ok(None),
        other => other.map(Some),
    }
}

async fn use_cached(cache: &ModelCache, repository: &str, file: &str) -> Result<Option<PathBuf>> {
    let cache = cache.clone();
    let name = format!("{repository}/{file}");
    blocking(move || cache.path(&name)).await
}

async fn ensure(
    cache: &ModelCache,
    repository: &str,
    file: &str,
    listener: PullListener<'_>,
) -> Result<PathBuf> {
    let request =
        ModelDownload { name: Some(format!("{repository}/{file}")), ..ModelDownload::new(repository, file) };
    let mut logged_tenths = None;
    let on_progress = |DownloadProgress { received_bytes, total_bytes }| {
        let tenths = received_bytes.saturating_mul(10) / total_bytes.max(1);
        if logged_tenths.replace(tenths) != Some(tenths) {
            tracing::info!(
                target: "kailash_nodes::llm::local::source",
                model = repository,
                file,
                received_bytes,
                total_bytes,
                "downloading a model"
            );
        }
        let status = format!("downloading {file}");
        listener(PullProgress { status, completed_bytes: received_bytes, total_bytes: Some(total_bytes) });
    };
    Ok(cache.ensure(&request, on_progress).await?.path)
}

/// Returns the repositories whose files are all in `cache`. Blocks.
pub(super) fn cached_models(cache: &ModelCache) -> Result<Vec<ModelInfo>> {
    let files = cache.list()?;
    let mut models = Vec::new();
    for weights in &files {
        if let Some(repository) = weights.name.strip_suffix(WEIGHTS).and_then(|name| name.strip_suffix('/'))
            && files.iter().any(|file| file.name == format!("{repository}/{TOKENIZER}"))
        {
            models.push(ModelInfo {
                name: repository.into(),
                size_bytes: Some(weights.size_bytes),
                ..ModelInfo::default()
            });
        }
    }
    Ok(models)
}

//! The backend `local`: it loads sentence encoders once, and schedules their work.

use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard},
};

use async_trait::async_trait;
use kailash_core::{Error, Result, Services, locks::MutexExt};
use kailash_nodes_kit::{blocking::blocking, files::WorkDir, policy::NodePolicy};
use tokio::sync::{Mutex as AsyncMutex, OnceCell};

use super::{encoder::SentenceEncoder, source};
use crate::llm::{EmbeddingResult, LanguageModel, ModelInfo, PullListener, files::ModelCache};

/// The number of models that stay in memory. One more replaces the least recently used.
const MAX_LOADED_MODELS: usize = 4;
const MAX_TEXTS: usize = 1 << 16;

type EncoderSlot = Arc<OnceCell<Arc<SentenceEncoder>>>;

/// Computes embeddings inside the process. Clones share the loaded models.
///
/// A model is a repository of a Hugging Face hub, which is downloaded into the [`ModelCache`] at its first use, or a
/// folder whose path starts with `/` or `.`. It needs `tokenizer.json` for WordPiece, and `onnx/model.onnx`. A vector
/// pools the first 256 tokens of a text as `1_Pooling/config.json` says, or else by their mean, and has length 1.
#[derive(Clone)]
pub struct LocalEmbedder {
    cache: ModelCache,
    policy: NodePolicy,
    folder: WorkDir,
    /// The models that are loaded or loading, with the most recently used last.
    slots: Arc<Mutex<Vec<(String, EncoderSlot)>>>,
    /// Held for one batch. A batch uses all cores, so parallel ones would only need more memory.
    compute: Arc<AsyncMutex<()>>,
}

impl LocalEmbedder {
    /// The model to use unless the user names another. Its vectors have 384 dimensions.
    pub const DEFAULT_MODEL: &str = "Xenova/all-MiniLM-L6-v2";

    /// Creates an embedder that downloads into `cache`, and may read any folder.
    #[must_use]
    pub fn new(cache: ModelCache) -> Self {
        Self::confined(cache, NodePolicy::default(), WorkDir::default())
    }

    #[doc(hidden)]
    pub fn confined(cache: ModelCache, policy: NodePolicy, folder: WorkDir) -> Self {
        Self { cache, policy, folder, slots: Arc::default(), compute: Arc::default() }
    }

    /// Returns the embedder in `services`, or else a new one with their model cache, node policy and working directory.
    #[must_use]
    pub fn of(services: &Services) -> Self {
        services.get::<Self>().cloned().unwrap_or_else(|| {
            let folder = services.get::<WorkDir>().cloned().unwrap_or_default();
            Self::confined(ModelCache::of(services), NodePolicy::of(services), folder)
        })
    }

    fn slots(&self) -> MutexGuard<'_, Vec<(String, EncoderSlot)>> {
        self.slots.locked()
    }

    /// Returns the slot of `model`, and makes it the most recently used.
    fn slot(&self, model: &str) -> EncoderSlot {
        let mut slots = self.slots();
        // An empty slot that no caller holds is left from a failed or cancelled load.
        slots.retain(|(_, slot)| slot.initialized() || Arc::strong_count(slot) > 1);
        let position = slots.iter().position(|(name, _)| name == model);
        let slot = position.map(|position| slots.remove(position).1).unwrap_or_default();
        slots.push((model.into(), Arc::clone(&slot)));
        slot
    }

    fn unload_least_recently_used(&self) {
        let mut slots = self.slots();
        let mut excess =
            slots.iter().filter(|(_, slot)| slot.initialized()).count().saturating_sub(MAX_LOADED_MODELS);
        slots.retain(|(_, slot)| {
            let is_unloaded = excess > 0 && slot.initialized();
            excess -= usize::from(is_unloaded);
            !is_unloaded
        });
    }

    async fn encoder(&self, model: &str) -> Result<Arc<SentenceEncoder>> {
        let slot = self.slot(model);
        let encoder = Arc::clone(slot.get_or_try_init(|| self.read_encoder(model)).await?);
        self.unload_least_recently_used();
        Ok(encoder)
    }

    async fn read_encoder(&self, model: &str) -> Result<Arc<SentenceEncoder>> {
        let files = self.files(model, &mut |_| ()).await?;
        let loaded = blocking(move || SentenceEncoder::load(files));
        loaded.await.map(Arc::new).map_err(|error| error.at(format!("model `{}`", model.escape_debug())))
    }

    async fn files(&self, model: &str, listener: PullListener<'_>) -> Result<source::EncoderFiles> {
        if !source::is_folder(model) {
            return source::in_cache(&self.cache, model, listener).await;
        }
        let folder = self.folder.checked(model)?;
        let policy = self.policy.clone();
        blocking(move || source::in_folder(&folder, &policy)).await
    }
}

impl fmt::Debug for LocalEmbedder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalEmbedder").field("cache", &self.cache.folder()).finish_non_exhaustive()
    }
}

#[async_trait]
impl LanguageModel for LocalEmbedder {
    fn name(&self) -> &'static str {
        "local"
    }

    async fn embed(&self, model: &str, texts: &[String]) -> Result<EmbeddingResult> {
        if texts.len() > MAX_TEXTS {
            let message = format!("the request has {} texts, and the limit is {MAX_TEXTS}", texts.len());
            return Err(Error::invalid("llm.request", message).with_fixed_limit("split the list"));
        }
        let mut result = EmbeddingResult {
            vectors: vec![Vec::new(); texts.len()],
            model: model.into(),
            ..EmbeddingResult::default()
        };
        if texts.is_empty() {
            return Ok(result);
        }
        let encoder = self.encoder(model).await?;
        let tokenizing = Arc::clone(&encoder);
        let texts = texts.to_vec();
        // One job for each batch, so that a cancelled request stops soon and concurrent ones take turns.
        for batch in blocking(move || tokenizing.batches(&texts)).await? {
            result.tokens += batch.iter().map(|text| text.tokens.len() as u64).sum::<u64>();
            result.cut_texts.extend(batch.iter().filter(|text| text.is_cut).map(|text| text.position));
            let encoder = Arc::clone(&encoder);
            let turn = Arc::clone(&self.compute).lock_owned().await;
            let vectors = blocking(move || {
                let _turn = turn;
                encoder.embed(&batch)
            });
            for (position, vector) in vectors.await? {
                result.vectors[position] = vector;
            }
        }
        result.cut_texts.sort_unstable();
        Ok(result)
    }

    async fn list(&self) -> Result<Vec<ModelInfo>> {
        let cache = self.cache.clone();
        let mut models = blocking(move || source::cached_models(&cache)).await?;
        models.iter_mut().for_each(|model| model.loaded = Some(false));
        for (name, slot) in self.slots().iter() {
            let Some(encoder) = slot.get() else { continue };
            let cached =
                models.iter().position(|model| model.name == *name).map(|position| models.remove(position));
            let name = name.clone();
            let context_length = Some(encoder.max_tokens as u64);
            models.push(ModelInfo { name, context_length, loaded: Some(true), ..cached.unwrap_or_default() });
        }
        models.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(models)
    }

    async fn pull(&self, model: &str, on_progress: PullListener<'_>) -> Result<()> {
        self.files(model, on_progress).await.map(drop)
    }

    async fn load(&self, model: &str) -> Result<()> {
        self.encoder(model).await.map(drop)
    }

    async fn unload(&self, model: &str) -> Result<()> {
        self.slots().retain(|(name, _)| name != model);
        Ok(())
    }

    async fn health(&self) -> Result<()> {
        Ok(())
    }
}

//! The `[model_cache]` config section.

use std::path::PathBuf;

use kailash_core::{Error, Result, path_text};
#[cfg(feature = "http")]
use kailash_nodes_ai::llm::files::ModelCache;
use serde::{Deserialize, Serialize};

use super::Config;

const BYTES_PER_GIB: f64 = (1_u64 << 30) as f64;

/// The files of language and embedding models.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ModelCacheSection {
    /// Folder of the files, which several hosts can share. The default is `models` in the data folder.
    /// The cache uses only `.cache` inside it.
    #[serde(with = "path_text::optional", skip_serializing_if = "Option::is_none")]
    pub folder: Option<PathBuf>,
    /// Maximum size of the files in GiB. The least recently used are evicted to make room for a new one.
    pub max_gb: f64,
    /// URL of the Hugging Face hub or mirror. The default is the variable `HF_ENDPOINT`, or else
    /// `https://huggingface.co`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hub_url: Option<String>,
}

impl Default for ModelCacheSection {
    fn default() -> Self {
        Self { folder: None, max_gb: 50.0, hub_url: None }
    }
}

impl Config {
    /// Opens the model cache of this config, restricted by its node policy. It writes nothing, and is safe while a host
    /// uses the folder. It never evicts the models that `[llm]` names.
    ///
    /// # Errors
    /// An invalid `[model_cache]` or `[nodes]` section.
    #[cfg(feature = "http")]
    pub fn open_model_cache(&self) -> Result<ModelCache> {
        let in_use = self.llm.model.iter().chain(&self.llm.embedding_model).cloned().collect();
        Ok(self.unconfined_model_cache()?.with_models_in_use(in_use).with_policy(self.node_policy()?))
    }

    #[cfg(feature = "http")]
    fn unconfined_model_cache(&self) -> Result<ModelCache> {
        let section = &self.model_cache;
        let folder = section.folder.clone().unwrap_or_else(|| self.host.data.join("models"));
        let cache =
            ModelCache::open(folder, section.max_bytes()?).map_err(|error| error.at("model_cache.folder"))?;
        match &section.hub_url {
            Some(url) => cache.with_hub_url(url).map_err(|error| error.at("model_cache.hub_url")),
            None => Ok(cache),
        }
    }

    pub(super) fn validate_model_cache(&self) -> Result<()> {
        #[cfg(feature = "http")]
        self.unconfined_model_cache()?;
        self.model_cache.max_bytes().map(drop)
    }
}

impl ModelCacheSection {
    fn max_bytes(&self) -> Result<u64> {
        let bytes = self.max_gb * BYTES_PER_GIB;
        if bytes.is_finite() && bytes >= 1.0 {
            return Ok(bytes as u64);
        }
        let message = format!("the size must be a number above 0, not {}", self.max_gb);
        Err(Error::invalid("config.invalid", message).at("model_cache.max_gb"))
    }
}

#[cfg(all(test, feature = "http"))]
mod tests {
    use crate::config::Layers;

    #[test]
    fn section_rejects_an_invalid_size_or_hub() {
        for (setting, place) in [
            ("max_gb = 0", "model_cache.max_gb"),
            ("max_gb = -1.5", "model_cache.max_gb"),
            ("hub_url = 'ftp://hub.example'", "model_cache.hub_url"),
            ("hub_url = 'https://hub.example/?token=a'", "model_cache.hub_url"),
        ] {
            let layers = Layers::new().text(&format!("[model_cache]\n{setting}")).unwrap();
            assert_eq!(layers.config().unwrap_err().place(), Some(place), "{setting}");
        }
    }

    #[test]
    fn cache_is_in_the_data_folder_and_has_the_configured_limit() {
        let data = tempfile::tempdir().unwrap();
        let mut config = Layers::new().text("[model_cache]\nmax_gb = 0.000001").unwrap().config().unwrap();
        config.host.data = data.path().into();
        let cache = config.open_model_cache().unwrap();
        assert_eq!((cache.folder(), cache.folder().exists()), (data.path().join("models").as_path(), false));

        let file = data.path().join("weights.bin");
        for (len, fits) in [(1073, true), (1074, false)] {
            std::fs::write(&file, vec![0; len]).unwrap();
            assert_eq!(cache.add_local(&file, None, true).is_ok(), fits);
        }
    }
}

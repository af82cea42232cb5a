//! The settings of a device under FlowMason's names, and their conversion to the config of a host.

use std::path::PathBuf;

use kailash_core::{Error, Result, path_text};
use kailash_host_base::config::{Config, DeviceKey, EdgeSection, Layers, OutboxPolicy};
use serde::{Deserialize, Serialize};
use toml::Table;

use super::fields;

/// The settings of a device, with the names and defaults of FlowMason Edge.
///
/// ```
/// # use kailash_host::edge_runtime::EdgeConfig;
/// let config = EdgeConfig { max_concurrent: 1, execution_timeout: 120, ..Default::default() };
/// let host = config.host_config()?;
/// assert_eq!((host.runs.max_running, host.runs.timeout_s), (1, 120));
/// # Ok::<(), kailash_core::Error>(())
/// ```
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EdgeConfig {
    /// Folder for all data of the device; `/var/flowmason/edge` by default.
    #[serde(with = "path_text")]
    pub data_dir: PathBuf,
    /// Folder of the pipelines, settings and state; `pipelines` in `data_dir` by default.
    #[serde(with = "path_text::optional")]
    pub pipeline_cache_dir: Option<PathBuf>,
    /// Folder of the model files; `models` in `data_dir` by default.
    #[serde(with = "path_text::optional")]
    pub model_cache_dir: Option<PathBuf>,
    /// Folder of the result log; `results` in `data_dir` by default.
    #[serde(with = "path_text::optional")]
    pub result_store_dir: Option<PathBuf>,
    /// URL of the hub. The default is the hub at which the device was enrolled, if any.
    pub cloud_url: Option<String>,
    /// Key of the device at the hub. The default is the key that the enrolment stored. `Debug` hides it.
    pub api_key: Option<DeviceKey>,
    /// PEM file with the certificate of the hub or of its authority. If set, no other server is trusted.
    #[serde(with = "path_text::optional")]
    pub ca_file: Option<PathBuf>,
    /// Maximum number of concurrent runs; 2 by default. Further runs wait.
    pub max_concurrent: usize,
    /// Timeout for one run in seconds; 300 by default. 0 means no limit.
    pub execution_timeout: u64,
    /// Size of the pipelines, settings and state in MiB at which more are refused; 100 by default.
    pub pipeline_cache_size_mb: u64,
    /// Days without a sync after which a pipeline is marked as stale; 30 by default. It still runs.
    pub pipeline_ttl_days: u64,
    /// Maximum size of the model files in GiB; 50 by default.
    pub model_cache_size_gb: f64,
    /// Days for which a delivered result is retained; 30 by default.
    pub result_retention_days: u64,
    /// Maximum number of delivered results that are retained; no limit by default.
    pub max_results: Option<u64>,
    /// Maximum size of the result log in MiB; 1,024 by default.
    pub outbox_mb: u64,
    /// What happens when undelivered results fill the log. By default, the oldest are dropped.
    pub when_full: OutboxPolicy,
    /// Time between two syncs in seconds; 60 by default.
    pub sync_interval: u64,
    /// Whether the device syncs by itself; true by default.
    pub auto_sync: bool,
    /// Whether an idle device writes nothing to its disk; true by default.
    pub spare_flash: bool,
    /// API of the model server: `ollama` (the default), `llamacpp` or `openai`.
    pub llm_backend: String,
    /// Model for stages that name none. The default for Ollama is `llama2`.
    pub llm_model: Option<String>,
    /// URL of the model server. The default for Ollama is `OLLAMA_HOST`, or else `http://localhost:11434`.
    pub llm_base_url: Option<String>,
}

impl Default for EdgeConfig {
    fn default() -> Self {
        let edge = EdgeSection::default();
        Self {
            data_dir: "/var/flowmason/edge".into(),
            pipeline_cache_dir: None,
            model_cache_dir: None,
            result_store_dir: None,
            cloud_url: None,
            api_key: None,
            ca_file: None,
            max_concurrent: 2,
            execution_timeout: 300,
            pipeline_cache_size_mb: edge.pipeline_cache_size_mb,
            pipeline_ttl_days: edge.pipeline_ttl_days,
            model_cache_size_gb: 50.0,
            result_retention_days: edge.result_retention_days,
            max_results: edge.max_results,
            outbox_mb: edge.outbox_mb,
            when_full: edge.when_full,
            sync_interval: edge.sync_interval,
            auto_sync: edge.auto_sync,
            spare_flash: edge.spare_flash,
            llm_backend: "ollama".into(),
            llm_model: None,
            llm_base_url: None,
        }
    }
}

impl EdgeConfig {
    /// Returns the defaults, overridden by the variables `FLOWMASON_EDGE_DATA_DIR`, `FLOWMASON_CLOUD_URL`,
    /// `FLOWMASON_API_KEY`, `FLOWMASON_MAX_CONCURRENT`, `FLOWMASON_LLM_BACKEND`, `FLOWMASON_LLM_MODEL`,
    /// `FLOWMASON_LLM_BASE_URL` and `FLOWMASON_AUTO_SYNC`.
    ///
    /// Each also has a form that starts with `FLOWMASON_EDGE_`, which wins. An empty variable counts as not set.
    ///
    /// # Errors
    /// Code `config.invalid`, with the name of the variable, for a value of the wrong type.
    pub fn from_env() -> Result<Self> {
        Self::from_fields(fields::from_environment()?)
    }

    /// Returns the config of the host that this device is. Its other sections have their defaults.
    ///
    /// # Errors
    /// Kind `Invalid`, with the name of the field, for a malformed or out-of-range value.
    pub fn host_config(&self) -> Result<Config> {
        self.layers().and_then(Layers::config).map_err(fields::with_field_name)
    }

    /// Returns these settings as the lowest layers of a host's config.
    #[doc(hidden)]
    pub fn layers(&self) -> Result<Layers> {
        let fields =
            Table::try_from(self).map_err(|error| Error::invalid("config.invalid", error.to_string()))?;
        fields::add_to(Layers::new(), &fields)
    }

    pub(super) fn from_fields(fields: Table) -> Result<Self> {
        Self::deserialize(fields)
            .map_err(|error| Error::invalid("config.invalid", error.message().to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, path::Path};

    use super::*;

    #[test]
    fn defaults_are_those_of_flowmason() {
        let config = EdgeConfig::default().host_config().unwrap();
        assert_eq!(config.host.data, Path::new("/var/flowmason/edge"));
        assert_eq!((config.runs.max_running, config.runs.timeout_s), (2, 300));
        assert_eq!((config.model_cache.max_gb, config.llm.backend.as_str()), (50.0, "ollama"));
        let edge = config.edge.unwrap();
        assert_eq!(
            (edge.pipeline_cache_size_mb, edge.pipeline_ttl_days, edge.result_retention_days),
            (100, 30, 30)
        );
        assert_eq!((edge.sync_interval, edge.auto_sync, edge.cloud_url), (60, true, None));
    }

    #[cfg(feature = "http")]
    #[test]
    fn every_field_reaches_the_host_config() {
        let config = EdgeConfig {
            data_dir: "2026".into(),
            pipeline_cache_dir: Some("p".into()),
            model_cache_dir: Some("m = 1".into()),
            result_store_dir: Some("r\n[edge]".into()),
            cloud_url: Some("https://hub.example".into()),
            api_key: Some(DeviceKey::new("12345")),
            ca_file: Some("ca.pem".into()),
            max_concurrent: 3,
            execution_timeout: 4,
            pipeline_cache_size_mb: 5,
            pipeline_ttl_days: 6,
            model_cache_size_gb: 0.5,
            result_retention_days: 7,
            max_results: Some(8),
            outbox_mb: 9,
            when_full: OutboxPolicy::RejectRuns,
            sync_interval: 10,
            auto_sync: false,
            spare_flash: false,
            llm_backend: "llamacpp".into(),
            llm_model: Some("true".into()),
            llm_base_url: Some("http://models.example".into()),
        };
        let host = Table::try_from(config.host_config().unwrap()).unwrap();
        let own = fields::FIELDS.iter().filter(|field| field.name != "ping_interval");
        let read = own.clone().map(|field| (field.name.into(), field.value_in(&host).unwrap().clone()));
        assert_eq!(EdgeConfig::from_fields(read.collect()).unwrap(), config);
        let names: BTreeSet<String> =
            Table::try_from(&config).unwrap().into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, own.map(|field| field.name.to_owned()).collect());
        assert!(!format!("{config:?}").contains("12345"));
    }

    #[test]
    fn errors_name_the_field() {
        let place = |config: EdgeConfig| config.host_config().unwrap_err().place().unwrap().to_owned();
        assert_eq!(place(EdgeConfig { max_concurrent: 0, ..EdgeConfig::default() }), "max_concurrent");
        assert_eq!(place(EdgeConfig { cloud_url: Some("hub".into()), ..EdgeConfig::default() }), "cloud_url");
    }
}

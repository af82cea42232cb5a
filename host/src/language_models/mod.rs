//! Connects the language models of the nodes to the config and the metrics of a host.

mod metrics;

use std::time::Duration;

use kailash_core::{Result, Services};
use kailash_host_base::{
    config::{Config, LlmSection},
    metrics::Metrics,
};
use kailash_nodes::llm::LanguageModels;

use self::metrics::LlmMetrics;

/// How long a stop waits for the model server.
const UNLOAD_TIMEOUT: Duration = Duration::from_secs(5);

/// Applies `[llm]` to the service in `services`, and exports its token counts. Contacts no server.
pub(crate) fn open(config: &Config, services: &Services, metrics: &Metrics) -> Result<LanguageModels> {
    let models = LanguageModels::of(services);
    // Without the section, the settings of a program that provides the services stay.
    if config.llm != LlmSection::default() {
        models.configure(config.llm.settings()?)?;
    }
    metrics.register(LlmMetrics(models.clone()));
    Ok(models)
}

/// Frees the memory of the models that runs have used.
pub(crate) async fn unload(models: &LanguageModels) {
    match tokio::time::timeout(UNLOAD_TIMEOUT, models.unload()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => {
            tracing::warn!(target: "kailash::host::language_models", %error, "cannot unload the language models");
        }
        Err(_) => {
            tracing::warn!(target: "kailash::host::language_models", "unloading the language models timed out");
        }
    }
}

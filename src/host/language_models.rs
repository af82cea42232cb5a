//! Connects the language models of the nodes to the config and the metrics of a host.

use kailash_core::{Result, Services};
use kailash_nodes::llm::LanguageModels;

use super::{
    Metrics,
    config::{Config, LlmSection},
};

/// Applies `[llm]` to the service in `services`, and exports its token counts. Contacts no server.
pub(super) fn open(config: &Config, services: &Services, metrics: &Metrics) -> Result<LanguageModels> {
    let models = LanguageModels::of(services);
    // Without the section, the settings of a program that provides the services stay.
    if config.llm != LlmSection::default() {
        models.configure(config.llm.settings()?)?;
    }
    metrics.add_language_models(&models);
    Ok(models)
}

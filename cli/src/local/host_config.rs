//! Reads the config of a host from flags, variables and a file, for every command that starts or checks one.

use std::path::PathBuf;

use anyhow::Result;
use kailash_core::{Registry, Value, path_text, secrets};
use kailash_host_base::{
    cluster_token::check_cluster_token,
    config::{Config, Layers},
};

use crate::terminal::{
    logs,
    refusal::Refusal,
    term::{TermPainter, err},
};

/// The options that make up the config of a host.
#[derive(Debug, clap::Args)]
pub(crate) struct ConfigArgs {
    /// Config file, TOML
    #[arg(long, value_name = "FILE", env = "KAILASH_CONFIG")]
    config: Option<PathBuf>,
    /// Address to listen on (`http.listen`)
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<String>,
    /// Folder for all data that the host stores (`host.data`)
    #[arg(long, value_name = "FOLDER")]
    data: Option<PathBuf>,
    /// Folder of documents to register at startup (`workflows.folder`)
    #[arg(long, value_name = "FOLDER")]
    workflows: Option<PathBuf>,
    /// Base folder for relative paths in nodes (`host.folder`)
    #[arg(long, value_name = "FOLDER")]
    dir: Option<PathBuf>,
    /// Override any config key
    #[arg(long, value_name = "SECTION.KEY=VALUE", value_parser = crate::terminal::params::text_with_paths())]
    set: Vec<String>,
}

impl ConfigArgs {
    pub(crate) fn config(&self) -> kailash_core::Result<Config> {
        // Quote the path so that a folder named `2026` is not parsed as a number.
        let quoted = |path: &PathBuf| toml::Value::from(&*path_text::encode(path)).to_string();
        let flags = [
            ("http.listen", self.listen.clone()),
            ("host.data", self.data.as_ref().map(quoted)),
            ("workflows.folder", self.workflows.as_ref().map(quoted)),
            ("host.folder", self.dir.as_ref().map(quoted)),
        ];
        let flags = flags.iter().filter_map(|(key, value)| Some(format!("{key}={}", value.as_ref()?)));
        let settings: Vec<String> = self.set.iter().cloned().chain(flags).collect();
        let mut layers = Layers::new();
        if let Some(file) = &self.config {
            layers = layers.file(file)?;
        }
        layers.variables(env_variables())?.settings(settings.iter().map(String::as_str))?.config()
    }
}

/// Returns the environment variables whose names are valid UTF-8. No other name can be a setting.
pub(crate) fn env_variables() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, path_text::encode(&value).into_owned())))
}

/// Prints a warning for each environment variable that nearly names a key of `config`.
pub(crate) fn warn_of_variables(config: &Config) -> std::io::Result<()> {
    let warnings = Refusal { name: None, source: None, issues: config.misspelt_variables(env_variables()) };
    crate::terminal::refusal::diagnostics::print(&mut err(), &warnings, TermPainter::stderr())
}

/// Checks what loading `config` has not, and returns the node types as a host with it has them.
pub(crate) fn checked_registry(config: &Config) -> kailash_core::Result<Registry> {
    logs::check_filter(&config.telemetry)?;
    check_cluster_token(config)?;
    let mut registry = crate::local::load::registry();
    if !config.vars.is_empty() {
        registry.set_vars(config.vars.clone());
    }
    config.node_policy()?.guard(&mut registry, config.host.folder.as_deref())?;
    Ok(registry)
}

/// Formats `config` without its literal secrets.
pub(crate) fn masked_toml(mut config: Config) -> Result<String> {
    if let Some(key) = config.edge.as_mut().and_then(|edge| edge.api_key.as_mut()) {
        *key = key.masked();
    }
    let all =
        config.schedules.values_mut().map(|schedule| &mut schedule.parameters).chain([&mut config.vars]);
    for parameters in all.filter(|parameters| !secrets::find("parameters", parameters).is_empty()) {
        let mut json = serde_json::to_value(&*parameters)?;
        secrets::mask_json(&mut json);
        *parameters = Value::from(json).into_map().unwrap_or_default();
    }
    Ok(secrets::mask_urls(toml::to_string(&config)?))
}

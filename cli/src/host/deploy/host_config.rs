//! The config of the deployed hosts: the folder's `kailash.toml`, and what their target adds to it.

use kailash_core::{Error, Map, Result};
use kailash_host_base::config::{Config, Layers};
use toml::{Table, Value};

use super::plan::Plan;
use crate::local::host_config::masked_toml;

/// The port of the API in a container, and that of the cluster.
pub(super) const API_PORT: u16 = 8470;
pub(super) const CLUSTER_PORT: u16 = 8471;

/// More founders would only delay the first start.
const MAX_FOUNDERS: u16 = 3;

/// How long the running nodes may take after the drain, before the host is killed.
const STOP_MARGIN_S: u64 = 30;

/// A config that is being assembled.
pub(super) struct HostConfig(Table);

/// A valid config.
pub(super) struct HostConfigFile {
    pub(super) text: String,
    pub(super) config: Config,
}

impl HostConfig {
    /// Reads the folder's config, if it has one.
    pub(super) fn of(plan: &Plan) -> Result<Self> {
        let file = plan.folder.join("kailash.toml");
        if !file.exists() {
            return Ok(Self(Table::new()));
        }
        // This reports mistakes with their line.
        Layers::new().file(&file)?;
        let text = std::fs::read_to_string(&file).map_err(|error| Error::io(&file, error))?;
        let config = Self(text.parse().map_err(|error| Error::internal(format!("{error}")))?);
        ["host.data", "host.folder", "identity.tls"]
            .into_iter()
            .try_for_each(|key| config.check_unset(key))?;
        Ok(config)
    }

    /// Returns the config of containers that find each other under their names followed by `domain`.
    pub(super) fn of_containers(plan: &Plan, domain: &str) -> Result<Self> {
        let mut config = Self::of(plan)?;
        ["http.listen", "identity.id", "identity.second_cluster_token", "cluster.advertise", "cluster.join"]
            .into_iter()
            .try_for_each(|key| config.check_unset(key))?;
        let founders = 0..plan.settings.replicas.min(MAX_FOUNDERS);
        let founders: Vec<_> =
            founders.map(|ordinal| format!("{}{domain}:{CLUSTER_PORT}", plan.host(ordinal))).collect();
        config.set("cluster.listen", format!("0.0.0.0:{CLUSTER_PORT}"))?;
        config.set("cluster.founders", founders)?;
        config.set("identity.cluster_token", "file:/run/secrets/cluster-token")?;
        config.default_to("cluster.stop_wait_s", 600);
        // Also for one host, whose runs would otherwise stay behind when it gets peers.
        config.default_to("journal.storage", "cluster");
        Ok(config)
    }

    /// Returns the values that the hosts give to the vars of documents. [`HostConfig::of`] has checked them.
    pub(super) fn vars(&self) -> Map {
        self.0.get("vars").and_then(|vars| vars.clone().try_into().ok()).unwrap_or_default()
    }

    fn check_unset(&self, key: &str) -> Result<()> {
        let (section, name) = key.split_once('.').unwrap_or_default();
        if self.0.get(section).and_then(|section| section.get(name)).is_none() {
            return Ok(());
        }
        let error =
            Error::invalid("deploy.invalid", format!("a deployment cannot set `{key}`")).at("kailash.toml");
        Err(error.with_hint("remove the key, or write the files with `--dry-run --out FOLDER` and edit them"))
    }

    /// Sets a key that the folder must leave open.
    pub(super) fn set(&mut self, key: &str, value: impl Into<Value>) -> Result<()> {
        self.check_unset(key)?;
        self.default_to(key, value);
        Ok(())
    }

    /// Sets a key unless the folder does.
    pub(super) fn default_to(&mut self, key: &str, value: impl Into<Value>) {
        let (section, name) = key.split_once('.').unwrap_or_default();
        if let Value::Table(section) = self.0.entry(section).or_insert_with(|| Table::new().into()) {
            section.entry(name).or_insert(value.into());
        }
    }

    pub(super) fn finish(self) -> Result<HostConfigFile> {
        let text = self.0.to_string();
        let config = Layers::new().text(&text)?.config()?;
        // The text becomes a ConfigMap, or a file that all users can read.
        if masked_toml(config.clone()).ok() != toml::to_string(&config).ok() {
            let error =
                Error::invalid("deploy.invalid", "the config has a secret in plain text").at("kailash.toml");
            return Err(
                error.with_hint("write `env:NAME` instead; `kailash serve --check` shows it as masked")
            );
        }
        Ok(HostConfigFile { text, config })
    }
}

impl HostConfigFile {
    /// Returns the seconds after which a host that has not stopped may be killed.
    pub(super) fn stop_timeout_s(&self) -> u64 {
        let Config { host, cluster, .. } = &self.config;
        cluster.stop_wait_s.max(host.linger_s) + host.drain_s + STOP_MARGIN_S
    }
}

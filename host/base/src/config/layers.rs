//! Merges the config layers. Each layer is validated separately, so that an error names the location of the wrong key.

use std::path::Path;

use kailash_core::{Error, Result};
use serde::Deserialize;
use toml::{Table, Value};

use super::{
    Config,
    renamed::{KeyNames, reject_both_names, reject_both_names_in},
    telemetry::standard_endpoint,
};

/// The prefix of config variables in the environment. `__` separates sections and keys.
const PREFIX: &str = "KAILASH_";

/// The maximum size of a config file.
const MAX_BYTES: u64 = 1 << 20;

/// The layers of a config. Later layers override earlier ones.
#[derive(Debug, Default)]
pub struct Layers {
    table: Table,
    key_names: KeyNames,
}

impl Layers {
    /// Creates layers that hold only the defaults.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds the TOML file at `path`. Blocks while it is read.
    ///
    /// # Errors
    /// A file that cannot be read; invalid TOML and unknown keys, with line and column.
    pub fn file(self, path: &Path) -> Result<Self> {
        let io = |error| Error::io(path, error);
        if std::fs::metadata(path).map_err(io)?.len() > MAX_BYTES {
            return Err(Error::invalid("config.size", "the config file is larger than 1 MiB"));
        }
        let text = std::fs::read_to_string(path).map_err(io)?;
        self.text(&text).map_err(|error| match error.place() {
            Some(location) => {
                let location = format!("{}, {location}", path.display());
                error.at(location)
            }
            None => error.at(path.display().to_string()),
        })
    }

    /// Adds TOML text.
    ///
    /// # Errors
    /// Invalid TOML and unknown keys, with line and column; a key that is set under both of its names.
    pub fn text(mut self, text: &str) -> Result<Self> {
        let layer = text.parse::<Table>();
        if let Ok(layer) = &layer {
            reject_both_names_in(layer)?;
        }
        if let Err(error) = toml::from_str::<Config>(text) {
            let location = error.span().map(|span| line_and_column(text, span.start));
            let error = Error::invalid("config.invalid", error.message().to_owned());
            return Err(location.into_iter().fold(error, Error::at));
        }
        self.push(layer.map_err(|error| invalid_config(error.message(), "config"))?);
        Ok(self)
    }

    /// Adds variables such as `KAILASH_HTTP__LISTEN`. `OTEL_EXPORTER_OTLP_ENDPOINT` ranks below all layers. Other
    /// variables are ignored.
    ///
    /// # Errors
    /// Unknown keys and values of the wrong type, with the name of the variable; a key that is set under both of its
    /// names.
    pub fn variables(mut self, variables: impl IntoIterator<Item = (String, String)>) -> Result<Self> {
        let variables: Vec<_> = variables.into_iter().collect();
        // The environment has no order, so neither name could win.
        reject_both_names(|key| {
            let mut names = variables.iter().map(|(name, _)| name);
            names.find(|name| variable_path(name).is_some_and(|path| path.join(".") == key)).cloned()
        })?;
        if let Some(endpoint) = standard_endpoint(&variables) {
            let layers = std::mem::take(&mut self.table);
            self.add(
                &["telemetry", "otlp_endpoint"].map(str::to_owned),
                endpoint.as_str(),
                "OTEL_EXPORTER_OTLP_ENDPOINT",
            )?;
            merge(&mut self.table, layers);
        }
        for (name, value) in variables {
            let Some(path) = variable_path(&name) else { continue };
            self.add(&path, &value, &name)?;
        }
        Ok(self)
    }

    /// Adds settings of the form `section.key=value`.
    ///
    /// # Errors
    /// Settings of another form, unknown keys and values of the wrong type.
    pub fn settings<'s>(mut self, settings: impl IntoIterator<Item = &'s str>) -> Result<Self> {
        for setting in settings {
            let Some((key, value)) = setting.split_once('=') else {
                return Err(invalid_config("a setting must have the form `section.key=value`", setting));
            };
            // Errors omit the value, because it may be a misplaced secret.
            let path: Vec<String> = key.split('.').map(|part| part.trim().to_owned()).collect();
            self.add(&path, value.trim(), key.trim())?;
        }
        Ok(self)
    }

    /// Adds one value, parsed as TOML if possible and otherwise as a string.
    fn add(&mut self, path: &[String], value: &str, location: &str) -> Result<()> {
        let text = || Value::String(value.to_owned());
        let parsed = format!("value = {value}").parse::<Table>().ok();
        let value = parsed.and_then(|mut table| table.remove("value")).unwrap_or_else(text);
        let layer = path.iter().rev().fold(value, |value, key| {
            let mut table = Table::new();
            table.insert(key.clone(), value);
            Value::Table(table)
        });
        let Value::Table(layer) = layer else { return Err(invalid_config("a key is missing", location)) };
        reject_both_names_in(&layer).map_err(|error| error.at(location))?;
        Config::deserialize(layer.clone()).map_err(|error| invalid_config(error.message(), location))?;
        self.push(layer);
        Ok(())
    }

    /// Merges a valid layer over the earlier ones.
    fn push(&mut self, mut layer: Table) {
        self.key_names.normalize(&mut layer);
        merge(&mut self.table, layer);
    }

    /// Returns the merged and validated config.
    ///
    /// # Errors
    /// As [`Config::validate`].
    pub fn config(self) -> Result<Config> {
        let config =
            Config::deserialize(self.table).map_err(|error| invalid_config(error.message(), "config"))?;
        config.validate().map_err(|error| self.key_names.restore(error))?;
        Ok(config)
    }
}

/// Returns the sections and the key that a variable sets, or `None` if it is not a config variable.
fn variable_path(name: &str) -> Option<Vec<String>> {
    let key = name.strip_prefix(PREFIX).filter(|key| key.contains("__"))?;
    Some(key.split("__").map(str::to_lowercase).collect())
}

fn invalid_config(message: &str, location: &str) -> Error {
    Error::invalid("config.invalid", message.to_owned()).at(location.to_owned())
}

/// Merges `overlay` into `base`. The values of `overlay` win.
fn merge(base: &mut Table, overlay: Table) {
    for (key, value) in overlay {
        match (base.get_mut(&key), value) {
            (Some(Value::Table(base)), Value::Table(overlay)) => merge(base, overlay),
            (_, value) => drop(base.insert(key, value)),
        }
    }
}

fn line_and_column(text: &str, at: usize) -> String {
    let before = text.get(..at).unwrap_or(text);
    let line = before.matches('\n').count() + 1;
    let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    format!("line {line} column {column}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use kailash_nodes::SecretRef;

    #[test]
    fn later_layers_override_only_the_keys_that_they_set() {
        let file = "[http]\nlisten = \"127.0.0.1:1\"\nmax_requests = 7\n[runs]\nmax_running = 3";
        let variables = [("KAILASH_HTTP__LISTEN", "127.0.0.1:2"), ("KAILASH_JOURNAL", "elsewhere")];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let layers = Layers::new().text(file).unwrap().variables(variables).unwrap();
        let config = layers.settings(["runs.max_running=4", "host.data=/srv"]).unwrap().config().unwrap();
        assert_eq!(config.http.listen.port(), 2);
        assert_eq!((config.http.max_requests, config.runs.max_running), (7, 4));
        assert_eq!(config.host.data, Path::new("/srv"));
        assert_eq!(config.journal, Config::default().journal);
    }

    #[test]
    fn unknown_keys_are_reported_with_their_location() {
        let error = Layers::new().text("[http]\nport = 80").unwrap_err();
        assert_eq!(error.place(), Some("line 2 column 1"));
        assert!(error.message().contains("port"), "{error}");
        let variable = ("KAILASH_HTTP__PORT".to_owned(), "80".to_owned());
        let error = Layers::new().variables([variable]).unwrap_err();
        assert_eq!((error.code(), error.place()), ("config.invalid", Some("KAILASH_HTTP__PORT")));
        let error = Layers::new().settings(["http.max_requests=many"]).unwrap_err();
        assert_eq!(error.place(), Some("http.max_requests"));
        assert!(Layers::new().settings(["http"]).is_err());
    }

    #[test]
    fn a_secret_is_a_reference_and_is_never_shown() {
        let error = Layers::new().text("[identity]\ncluster_token = \"hunter2\"").unwrap_err();
        assert!(!format!("{error} {error:?}").contains("hunter2"), "{error:?}");
        let error = Layers::new().settings(["identity.cluster_token=hunter2"]).unwrap_err();
        assert!(!format!("{error} {error:?}").contains("hunter2"), "{error:?}");
        let config = Layers::new().settings(["identity.cluster_token=env:TOKEN"]).unwrap().config().unwrap();
        assert_eq!(config.identity.cluster_token, Some(SecretRef::Env("TOKEN".into())));
    }

    #[test]
    fn out_of_range_limits_are_rejected() {
        for setting in [
            "runs.max_running=9223372036854775807",
            "http.max_connections=9223372036854775807",
            "host.drain_s=9223372036854775807",
            "http.head_timeout_s=9223372036854775807",
        ] {
            let error = Layers::new().settings([setting]).unwrap().config().unwrap_err();
            assert_eq!((error.code(), error.place()), ("config.bounds", setting.split('=').next()));
        }
        let half = Layers::new().settings(["identity.tls.key=host.key"]).unwrap().config().unwrap_err();
        assert_eq!(half.code(), "config.tls");
    }

    #[test]
    fn all_zero_limits_are_reported() {
        let zeros = ["http.max_requests=0", "runs.max_running=0"];
        let error = Layers::new().settings(zeros).unwrap().config().unwrap_err();
        assert_eq!(error.code(), "config.zero");
        assert!(error.to_string().contains("http.max_requests"), "{error}");
    }
}

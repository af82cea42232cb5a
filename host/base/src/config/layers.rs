//! Merges the config layers. Each layer is validated separately, so that an error names the location of the wrong key.

use std::{collections::BTreeSet, path::Path};

use kailash_core::{Error, Result};
use serde::Deserialize;
use toml::{
    Table, Value,
    de::{DeTable, Deserializer},
};

use super::{
    Config, removed,
    renamed::{KeyNames, reject_both_names, reject_both_names_in},
    telemetry::standard_endpoint,
    variables::{spelled_as_in, variable_path},
};

/// The maximum size of a config file.
const MAX_BYTES: u64 = 1 << 20;

/// The layers of a config. Later layers override earlier ones.
#[derive(Debug, Default)]
pub struct Layers {
    table: Table,
    key_names: KeyNames,
    removed_keys: BTreeSet<&'static str>,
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
            return Err(Error::invalid("config.size", "the config file is larger than 1 MiB")
                .with_fixed_limit("check that the path names the config file"));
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
        let located = |error: toml::de::Error| {
            let location = error.span().map(|span| line_and_column(text, span.start));
            let error = Error::invalid("config.invalid", error.message().to_owned());
            location.into_iter().fold(error, Error::at)
        };
        let mut file = DeTable::parse(text).map_err(located)?;
        self.removed_keys.extend(removed::take_from(file.get_mut()));

        let layer = Table::deserialize(Deserializer::from(file.clone())).map_err(located)?;
        reject_both_names_in(&layer)?;
        Config::deserialize(Deserializer::from(file)).map_err(located)?;

        self.push(layer);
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
            let path = spelled_as_in(&self.table, path);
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
            self.add(&key_path(key), value.trim(), key.trim())?;
        }
        Ok(self)
    }

    /// Adds one value: as TOML if the key accepts that, and otherwise as a string.
    fn add(&mut self, path: &[String], value: &str, location: &str) -> Result<()> {
        if let Some(name) = removed::find(path) {
            self.removed_keys.insert(name);
            return Ok(());
        }

        let as_text = || self.layer(path, Value::String(value.to_owned()), location);
        let parsed = format!("value = {value}").parse::<Table>().ok();
        let layer = match parsed.and_then(|mut table| table.remove("value")) {
            Some(value @ (Value::String(_) | Value::Array(_) | Value::Table(_))) => {
                self.layer(path, value, location)
            }
            // A name may look like a number.
            Some(value) => self.layer(path, value, location).or_else(|error| as_text().map_err(|_| error)),
            None => as_text(),
        }?;
        self.push(layer);
        Ok(())
    }

    /// Returns a valid layer that sets only the key at `path`.
    fn layer(&self, path: &[String], value: Value, location: &str) -> Result<Table> {
        let Some((section, keys)) = path.split_first() else {
            return Err(invalid_config("a key is missing", location));
        };
        let layer = Table::from_iter([(section.clone(), nest(self.table.get(section), keys, value))]);
        reject_both_names_in(&layer).map_err(|error| error.at(location))?;
        match parse_table(layer.clone()).map_err(serde_path_to_error::Error::into_inner) {
            Err(error) if error.message().contains("expected a sequence") => {
                Err(invalid_config(error.message(), location)
                    .with_hint(r#"write a list as `["a", "b"]`; in a shell, put it in single quotes"#))
            }
            // The other keys of a table may come from any layer, so only the merged config can lack one.
            Err(error) if !error.message().starts_with("missing field") => {
                Err(invalid_config(error.message(), location))
            }
            _ => Ok(layer),
        }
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
        let mut config = parse_table(self.table)
            .map_err(|error| invalid_config(error.inner().message(), &error.path().to_string()))?;
        config.removed_keys = self.removed_keys;
        config.follow_host_name(&rustix::system::uname().nodename().to_string_lossy())?;
        config.validate().map_err(|error| self.key_names.restore(error))?;
        Ok(config)
    }
}

/// Parses a layer or the merged layers. Each further way to parse a `Config` adds half a megabyte to the program.
fn parse_table(table: Table) -> Result<Config, serde_path_to_error::Error<toml::de::Error>> {
    serde_path_to_error::deserialize(table)
}

/// Splits `key` at its dots, except those in quotes.
fn key_path(key: &str) -> Vec<String> {
    let mut is_quoted = false;
    let parts = key.split(|character: char| {
        is_quoted ^= character == '"';
        character == '.' && !is_quoted
    });
    parts.map(|part| part.trim().trim_matches('"').to_owned()).collect()
}

/// Returns the overlay for `base` that has `value` at `path`. A number in the path selects an item of a list.
fn nest(base: Option<&Value>, path: &[String], value: Value) -> Value {
    let Some((key, rest)) = path.split_first() else { return value };
    if let Some(Value::Array(items)) = base
        && let Ok(index) = key.parse::<usize>()
        && index < items.len()
    {
        let overlay = nest(items.get(index), rest, value);
        let mut items = items.clone();
        match (&mut items[index], overlay) {
            (Value::Table(item), Value::Table(overlay)) => merge(item, overlay),
            (item, overlay) => *item = overlay,
        }
        return Value::Array(items);
    }
    let inner = nest(base.and_then(|base| base.get(key.as_str())), rest, value);
    Value::Table(Table::from_iter([(key.clone(), inner)]))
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
    use kailash_nodes_kit::secret::SecretRef;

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
    fn one_key_of_a_named_table_or_a_list_can_be_overridden() {
        let file = "[schedules.'Day-1.a']\nworkflow = 'w'\ncron = '@daily'\n\
                    [[discovery.hosts]]\nid = 'a'\nregion = 'north'";
        let variable = ("KAILASH_SCHEDULES__DAY_1_A__CRON".to_owned(), "@hourly".to_owned());
        let settings = [r#"schedules."Day-1.a".workflow=1.10"#, "discovery.hosts.0.region=south"];
        let layers =
            Layers::new().text(file).unwrap().variables([variable]).unwrap().settings(settings).unwrap();
        let expected = file.replace("@daily", "@hourly").replace("'w'", "'1.10'").replace("north", "south");
        assert_eq!(layers.table, expected.parse::<Table>().unwrap());
    }

    #[test]
    fn named_table_needs_all_its_keys_only_at_the_end() {
        let started = || Layers::new().settings(["schedules.a.cron=@daily"]).unwrap();
        assert!(started().settings(["schedules.a.workflow=w"]).unwrap().config().is_ok());
        assert_eq!(started().config().unwrap_err().place(), Some("schedules.a"));
        assert_eq!(started().settings(["schedules.a.crn=x"]).unwrap_err().place(), Some("schedules.a.crn"));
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
        let error = Layers::new().settings(["http.allowed_hosts=a,b"]).unwrap_err();
        assert!(error.hint().unwrap().contains("a list"));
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

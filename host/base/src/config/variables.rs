//! The names of environment variables: the key that one sets, and the key that one was meant to set.

use kailash_core::validate::Issue;
use serde_json::Value as Json;
use toml::{Table, Value};

use super::Config;

/// The prefix of config variables in the environment. `__` separates sections and keys.
const PREFIX: &str = "KAILASH_";

/// The prefix of the variables that set the vars of documents.
const VAR_PREFIX: &str = "KAILASH_VAR_";

/// The variables that commands read, without the prefix. They may resemble a key.
const COMMAND_VARIABLES: [&str; 7] = ["CONFIG", "FILES", "JOURNAL", "KEY", "REDIS", "REDIS_PREFIX", "URL"];

/// The most typing mistakes in a name that nearly names a key.
const MAX_MISTAKES: usize = 2;

/// Returns the sections and the key that a variable sets, or `None` if it is not a config variable.
pub(super) fn variable_path(name: &str) -> Option<Vec<String>> {
    let key = name.strip_prefix(PREFIX).filter(|key| key.contains("__") && !name.starts_with(VAR_PREFIX))?;
    Some(key.split("__").map(str::to_lowercase).collect())
}

/// Gives the parts of a variable's `path` the spelling that they have in `table`, such as `Night-Shift`.
pub(super) fn spelled_as_in(mut table: &Table, mut path: Vec<String>) -> Vec<String> {
    for part in &mut path {
        if !table.contains_key(part.as_str())
            && let Some(key) = table.keys().find(|key| variable_form(key) == variable_form(part))
        {
            part.clone_from(key);
        }
        let Some(Value::Table(inner)) = table.get(part.as_str()) else { break };
        table = inner;
    }
    path
}

/// Returns `name` in the characters that the name of a variable usually has.
fn variable_form(name: &str) -> String {
    name.to_uppercase().replace(|character: char| !character.is_alphanumeric(), "_")
}

impl Config {
    /// Returns a warning for each of `variables` that is ignored although it nearly names a key.
    #[doc(hidden)]
    pub fn misspelt_variables(&self, variables: impl IntoIterator<Item = (String, String)>) -> Vec<Issue> {
        let mut config = self.clone();
        config.nodes.get_or_insert_default();
        config.edge.get_or_insert_default();
        config.devices.get_or_insert_default();
        // Unlike TOML, JSON has the keys that are not set.
        let config = serde_json::to_value(config).unwrap_or_default();
        let keys = key_names(&config);
        let text = config.to_string();
        let warnings = variables.into_iter().filter_map(|(name, value)| {
            let is_secret = text.contains(&format!("\"env:{name}\""));
            let is_for_commands =
                name.strip_prefix(PREFIX).is_some_and(|rest| COMMAND_VARIABLES.contains(&rest));
            if is_secret
                || is_for_commands
                || name.starts_with(VAR_PREFIX)
                || variable_path(&name).is_some()
                || is_from_kubernetes(&name, &value)
            {
                return None;
            }
            let hint = correction(without_prefix(&variable_form(&name))?, &keys)?;
            let message = format!("the variable `{name}` names no config key, and is ignored");
            Some(Issue::warning("config.variable", message).hint(hint))
        });
        warnings.collect()
    }
}

/// Returns the names of all tables and keys in `config`, such as `HTTP` and `HTTP__LISTEN`.
fn key_names(config: &Json) -> Vec<String> {
    let mut names = Vec::new();
    for (key, value) in config.as_object().into_iter().flatten() {
        let name = variable_form(key);
        names.extend(key_names(value).iter().map(|inner| format!("{name}__{inner}")));
        names.push(name);
    }
    names
}

/// Removes the prefix, which may have one typing mistake.
fn without_prefix(name: &str) -> Option<&str> {
    let (prefix, rest) = name.split_at(name.find('_')? + 1);
    (strsim::osa_distance(prefix, PREFIX) <= 1).then_some(rest)
}

/// Returns a hint if `name`, which follows the prefix, resembles one of `keys`, lacks its table, or starts like a table.
fn correction(name: &str, keys: &[String]) -> Option<String> {
    let stem = ["_DIR", "_FILE", "_LEVEL", "_PATH"]
        .into_iter()
        .find_map(|ending| name.strip_suffix(ending))
        .unwrap_or(name);
    if strsim::osa_distance(stem, "CONFIG") <= MAX_MISTAKES {
        return Some(format!("did you mean `{PREFIX}CONFIG`?"));
    }
    if COMMAND_VARIABLES.contains(&name) {
        return Some(format!("did you mean `{PREFIX}{name}`?"));
    }
    let letters = name.replace('_', "");
    let distances = keys
        .iter()
        .filter(|key| key.contains("__"))
        .map(|key| (strsim::osa_distance(&letters, &key.replace('_', "")), key));
    let similar = distances.min().filter(|(distance, _)| *distance <= MAX_MISTAKES).map(|(_, key)| key);
    let suffixes = [format!("__{name}"), format!("__{stem}")];
    let matches: Vec<String> = keys
        .iter()
        .filter(|key| Some(*key) == similar || suffixes.iter().any(|suffix| key.ends_with(suffix.as_str())))
        .map(|key| format!("`{PREFIX}{key}`"))
        .collect();
    if !matches.is_empty() {
        return Some(format!("did you mean {}?", matches.join(" or ")));
    }
    let table = keys.iter().find(|table| name.starts_with(&format!("{table}_")))?;
    Some(format!("two underscores separate a table from its key: `{PREFIX}{table}__KEY`"))
}

/// Returns whether this is one of the variables that Kubernetes sets for each Service, such as `kailash-http`.
fn is_from_kubernetes(name: &str, value: &str) -> bool {
    let names_a_port = ["TCP", "UDP", "SCTP"].iter().any(|protocol| {
        name.ends_with("_PORT") && value.to_uppercase().starts_with(&format!("{protocol}://"))
            || name.contains("_PORT_") && name.contains(&format!("_{protocol}"))
    });
    names_a_port || name.ends_with("_SERVICE_HOST") || name.contains("_SERVICE_PORT")
}

#[cfg(test)]
mod tests {
    use crate::config::Layers;

    #[test]
    fn only_variables_that_nearly_name_a_key_get_a_warning() {
        let layers = Layers::new().settings(["identity.cluster_token=env:KAILASH_CLUSTER_TOKEN"]);
        let config = layers.unwrap().config().unwrap();
        for (name, value, expected) in [
            ("KAILASH_HTTP_LISTEN", "x", Some("KAILASH_HTTP__LISTEN")),
            ("KAILASH_HTP_LISEN", "x", Some("KAILASH_HTTP__LISTEN")),
            ("kailash_http__listen", "x", Some("KAILASH_HTTP__LISTEN")),
            ("KAILASH_LISTEN", "x", Some("KAILASH_HTTP__LISTEN")),
            ("KAILASH_NODES_PYTHON_MEMORY_MB", "1", Some("KAILASH_NODES__PYTHON__MEMORY_MB")),
            ("KAILASH_HTTP_PORT", "80", Some("KAILASH_HTTP__KEY")),
            ("KAILASH_HTTP_PORT", "tcp://10.0.0.1:80", None),
            ("KAILASH_PORT", "tcp://10.0.0.1:80", None),
            ("KAILASH_EDGE_PORT_80_TCP_ADDR", "10.0.0.1", None),
            ("KAILASH_CLUSTER_SERVICE_HOST", "10.0.0.1", None),
            ("KAILASH_CLUSTER_SERVICE_PORT_RAFT", "80", None),
            ("KAILASH_CLUSTER_TOKEN", "x", None),
            ("KAILASH_HTTP__LISTEN", "x", None),
            ("KAILASH_CONFG", "x", Some("`KAILASH_CONFIG`")),
            ("KAILASH_CONFIG_FILE", "x", Some("`KAILASH_CONFIG`")),
            ("KAILASH_LOG_LEVEL", "x", Some("`KAILASH_TELEMETRY__LOG`")),
            ("KAILASH_DATA_DIR", "x", Some("`KAILASH_HOST__DATA`")),
            ("KAILSH_RUNS__MAX_RUNNING", "x", Some("`KAILASH_RUNS__MAX_RUNNING`")),
            ("KAILASH_CONFIG", "x", None),
            ("KAILASH_KEY", "x", None),
            ("KAILASH_VAR_HTTP__LISTEN", "x", None),
            ("HTTP_LISTEN", "x", None),
        ] {
            let warnings = config.misspelt_variables([(name.to_owned(), value.to_owned())]);
            assert_eq!(warnings.len(), usize::from(expected.is_some()), "{name}");
            assert!(format!("{warnings:?}").contains(expected.unwrap_or_default()), "{warnings:?}");
        }
    }
}

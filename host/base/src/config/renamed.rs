//! Config keys that have a former and a new name.
//!
//! Every layer accepts both names. The struct fields and the serialized config keep the former names, because programs
//! and scripts read them.

use std::collections::BTreeMap;

use kailash_core::{Error, Result};
use toml::{Table, Value};

/// The renamed keys, as (former name, new name). Both names are in the same section, and the field has a
/// `serde(alias)` for the new one.
const RENAMED_KEYS: [(&str, &str); 5] = [
    ("flows.part", "flows.node_command"),
    ("http.names", "http.allowed_hosts"),
    ("journal.place", "journal.storage"),
    ("monitor.deep", "monitor.detailed"),
    ("monitor.every_s", "monitor.interval_s"),
];

/// Maps the former name of each renamed key to the name under which it was last set.
#[derive(Debug, Default)]
pub(super) struct KeyNames(BTreeMap<&'static str, &'static str>);

impl KeyNames {
    /// Moves the values in `layer` to the former names, so that layers override each other whichever name they use.
    pub(super) fn normalize(&mut self, layer: &mut Table) {
        for (former, new) in RENAMED_KEYS {
            let (section, former_key) = split(former);
            let (_, new_key) = split(new);
            let Some(Value::Table(section)) = layer.get_mut(section) else { continue };
            if let Some(value) = section.remove(new_key) {
                section.insert(former_key.to_owned(), value);
                self.0.insert(former, new);
            } else if section.contains_key(former_key) {
                self.0.insert(former, former);
            }
        }
    }

    /// Changes the location of a validation error to the name that the user wrote.
    pub(super) fn restore(&self, error: Error) -> Error {
        match error.place().and_then(|key| self.0.get(key).copied()) {
            Some(name) => error.at(name),
            None => error,
        }
    }
}

/// Rejects a layer that sets a key under both names. `find` returns the layer's spelling of a key, if it sets the key.
pub(super) fn reject_both_names(find: impl Fn(&str) -> Option<String>) -> Result<()> {
    let Some((former, new)) = RENAMED_KEYS.iter().find_map(|(former, new)| find(former).zip(find(new)))
    else {
        return Ok(());
    };
    let message = format!("`{new}` and its former name `{former}` are both set");
    Err(Error::invalid("config.invalid", message).with_hint(format!("remove `{former}`")).at(former))
}

/// Like [`reject_both_names`], for a TOML table.
pub(super) fn reject_both_names_in(layer: &Table) -> Result<()> {
    reject_both_names(|name| {
        let (section, key) = split(name);
        layer.get(section)?.get(key).map(|_| name.to_owned())
    })
}

/// Splits `section.key`.
fn split(name: &str) -> (&str, &str) {
    name.split_once('.').unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, Layers};

    /// Returns two different TOML values for a key. The first is not the default.
    fn values(former: &str) -> [&'static str; 2] {
        match former {
            "journal.place" => ["'cluster'", "'host'"],
            "monitor.every_s" => ["1", "2"],
            _ => ["['a']", "['b']"],
        }
    }

    fn variable(key: &str, value: &str) -> (String, String) {
        (format!("KAILASH_{}", key.replace('.', "__").to_uppercase()), value.to_owned())
    }

    type AddLayer = fn(Layers, &str, &str) -> Result<Layers>;

    /// Functions that add a key and its value as a file, as a variable and as a setting.
    const SOURCES: [AddLayer; 3] = [
        |layers, key, value| layers.text(&format!("{key} = {value}")),
        |layers, key, value| layers.variables([variable(key, value)]),
        |layers, key, value| layers.settings([format!("{key}={value}").as_str()]),
    ];

    #[test]
    fn the_later_layer_wins_under_either_name() {
        for (former, new) in RENAMED_KEYS {
            let [winner, loser] = values(former);
            let expected: Config = toml::from_str(&format!("{former} = {winner}")).unwrap();
            assert_ne!(expected, Config::default());
            for (earlier, later) in [(former, new), (new, former), (new, new)] {
                for add in SOURCES {
                    let layers = Layers::new().text(&format!("{earlier} = {loser}")).unwrap();
                    let config = add(layers, later, winner).unwrap().config().unwrap();
                    assert_eq!(config, expected, "{earlier}, then {later}");
                }
            }
        }
    }

    #[test]
    fn both_names_in_one_file_or_in_the_environment_are_rejected() {
        for (former, new) in RENAMED_KEYS {
            let [value, _] = values(former);
            let error = Layers::new().text(&format!("{former} = {value}\n{new} = {value}")).unwrap_err();
            assert_eq!((error.code(), error.place()), ("config.invalid", Some(former)));
            assert_eq!(error.message(), format!("`{new}` and its former name `{former}` are both set"));
            let [former, new] = [former, new].map(|key| variable(key, value));
            let error = Layers::new().variables([new.clone(), former.clone()]).unwrap_err();
            assert!(error.message().contains(&former.0) && error.message().contains(&new.0), "{error}");
        }
    }

    #[test]
    fn errors_name_the_key_that_set_the_value() {
        let former = "monitor.every_s";
        let new = "monitor.interval_s";
        for (earlier, later) in [(former, new), (new, former)] {
            for add in SOURCES {
                let layers = add(Layers::new(), earlier, "1").unwrap();
                let error = add(layers, later, "86400").unwrap().config().unwrap_err();
                assert_eq!((error.code(), error.place()), ("config.bounds", Some(later)));
            }
        }
        let error = Layers::new().settings(["journal.storage=elsewhere"]).unwrap_err();
        assert_eq!(error.place(), Some("journal.storage"));
    }

    #[test]
    fn the_serialized_config_keeps_the_former_names() {
        for (former, new) in RENAMED_KEYS {
            let config: Config = toml::from_str(&format!("{new} = {}", values(former)[0])).unwrap();
            let table: Table = toml::to_string(&config).unwrap().parse().unwrap();
            let has = |(section, key): (&str, &str)| table[section].get(key).is_some();
            assert!(has(split(former)) && !has(split(new)), "{table}");
        }
    }
}

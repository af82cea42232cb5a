//! Config keys that no longer exist. Every layer ignores them, because a device must start after an upgrade from afar.

use toml::de::{DeTable, DeValue};

/// The removed keys, as `section.key`.
const REMOVED_KEYS: [&str; 2] = ["http.execute_only_data", "http.execute_overrides_config"];

/// Returns the name of the key at `path`, if that key was removed.
pub(super) fn find(path: &[String]) -> Option<&'static str> {
    REMOVED_KEYS.into_iter().find(|name| name.split('.').eq(path))
}

/// Takes the removed keys out of a parsed `file`, and returns their names.
pub(super) fn take_from(file: &mut DeTable<'_>) -> Vec<&'static str> {
    let mut taken = Vec::new();
    for name in REMOVED_KEYS {
        let (section, key) = name.split_once('.').unwrap_or_default();
        if let Some(DeValue::Table(section)) = file.get_mut(section).map(toml::Spanned::get_mut)
            && section.remove(key).is_some()
        {
            taken.push(name);
        }
    }
    taken
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, Layers};

    #[test]
    fn removed_key_is_ignored_and_reported_in_every_layer() {
        for name in REMOVED_KEYS {
            let setting = format!("{name}=true");
            let variable = format!("KAILASH_{}", name.replace('.', "__").to_uppercase());
            for layers in [
                Layers::new().text(&setting),
                Layers::new().variables([(variable, "true".to_owned())]),
                Layers::new().settings([setting.as_str()]),
            ] {
                let config = layers.unwrap().config().unwrap();
                assert_eq!(config, Config { removed_keys: [name].into(), ..Config::default() });
            }
        }
    }

    #[test]
    fn keys_beside_a_removed_one_are_read_and_checked() {
        let file = |line: &str| Layers::new().text(&format!("[http]\nexecute_only_data = true\n{line}"));

        assert_eq!(file("max_requests = 7").unwrap().config().unwrap().http.max_requests, 7);
        assert_eq!(file("port = 80").unwrap_err().place(), Some("line 3 column 1"));
    }
}

//! Converts the config keys that describe a host into its profile, and checks the limits of a profile.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::{Error, Result, Text, workflow::ResourceAmounts};
use kailash_edge::directory::HostProfile;
use serde::{Deserialize, Deserializer, de::Error as _};

use super::{Endpoint, IdentitySection, StaticHostSection};

/// Limits that keep a profile small, because every member of a cluster stores it.
const MAX_ENTRIES: usize = 64;
const MAX_NODE_TYPES: usize = 1024;
const MAX_TEXT_BYTES: usize = 256;

/// The maximum of a capacity and of a cost.
const MAX_AMOUNT: f64 = 1e12;

impl IdentitySection {
    /// Returns the part of the host's profile that this section sets.
    #[doc(hidden)]
    pub fn profile(&self) -> HostProfile {
        let mut profile = HostProfile::default();
        profile.labels = text_map(&self.labels);
        profile.region = self.region.as_ref().map(Text::from);
        profile.location = self.location;
        profile.zones = zone_set(&self.zones);
        profile.capabilities = self.capabilities.iter().map(Text::from).collect();
        profile.capacity = amounts(&self.capacity);
        profile.gpu_type = self.gpu_type.as_ref().map(Text::from);
        profile.cost_per_hour = self.cost_per_hour;
        profile.maintenance = self.maintenance;
        profile
    }

    pub(super) fn validate_profile(&self) -> Result<()> {
        check_description(&self.profile()).map_err(|error| in_table(error, "identity"))
    }
}

impl StaticHostSection {
    /// Returns the profile of the listed host.
    #[doc(hidden)]
    pub fn profile(&self) -> HostProfile {
        let mut profile = HostProfile::default();
        profile.id = Text::from(&self.id);
        profile.url = self.url.as_ref().map(|url| url.as_str().into());
        profile.labels = text_map(&self.labels);
        profile.region = self.region.as_ref().map(Text::from);
        profile.location = self.location;
        profile.zones = zone_set(&self.zones);
        profile.capabilities = self.capabilities.iter().map(Text::from).collect();
        profile.node_types = self.node_types.iter().map(Text::from).collect();
        profile.capacity = amounts(&self.capacity);
        profile.gpu_type = self.gpu_type.as_ref().map(Text::from);
        profile.cost_per_hour = self.cost_per_hour;
        profile.maintenance = self.maintenance;
        profile
    }
}

fn text_map(labels: &BTreeMap<String, String>) -> BTreeMap<Text, Text> {
    labels.iter().map(|(name, value)| (name.into(), value.into())).collect()
}

fn zone_set(zones: &[String]) -> BTreeSet<Text> {
    zones.iter().map(|zone| zone.to_lowercase().into()).collect()
}

fn amounts(capacity: &BTreeMap<String, f64>) -> ResourceAmounts {
    capacity.iter().map(|(name, amount)| (name.into(), *amount)).collect()
}

/// Reads labels. Numbers and booleans become the same text as in `place`, because `--set` and variables have no quotes.
pub(super) fn labels<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, String>, D::Error> {
    let read = |(name, value): (String, toml::Value)| match value {
        toml::Value::String(text) => Ok((name, text)),
        toml::Value::Integer(number) => Ok((name, number.to_string())),
        toml::Value::Float(number) => Ok((name, format!("{number:?}"))),
        toml::Value::Boolean(flag) => Ok((name, flag.to_string())),
        other => Err(D::Error::custom(format!("label `{name}` must be a string, not {}", other.type_str()))),
    };
    BTreeMap::<String, toml::Value>::deserialize(deserializer)?.into_iter().map(read).collect()
}

pub(crate) fn validate_id(id: &str) -> Result<String> {
    let is_allowed =
        |character: char| character.is_ascii_alphanumeric() || matches!(character, '-' | '_' | '.');
    if id.is_empty() || id.len() > 64 || !id.chars().all(is_allowed) {
        return Err(Error::invalid(
            "host.id",
            "a host id must consist of 1 to 64 letters, digits, `-`, `_` and `.`",
        ));
    }
    Ok(id.to_owned())
}

/// Checks the profile of another host, from the config or from an announcement.
pub fn check_foreign_profile(profile: &HostProfile) -> Result<()> {
    validate_id(&profile.id).map_err(|error| error.at("id"))?;
    check_texts("url", profile.url.iter(), 1)?;
    if let Some(url) = &profile.url {
        url.parse::<Endpoint>().map_err(|reason| Error::invalid("config.invalid", reason).at("url"))?;
    }
    check_texts("node_types", profile.node_types.iter(), MAX_NODE_TYPES)?;
    check_description(profile)
}

/// Checks the keys that `[identity]` and a listed host have in common.
fn check_description(profile: &HostProfile) -> Result<()> {
    check_texts("labels", profile.labels.keys(), MAX_ENTRIES)?;
    check_texts("labels", profile.labels.values().filter(|value| !value.is_empty()), MAX_ENTRIES)?;
    check_texts("region", profile.region.iter(), 1)?;
    check_texts("zones", profile.zones.iter(), MAX_ENTRIES)?;
    check_texts("capabilities", profile.capabilities.iter(), MAX_ENTRIES)?;
    check_texts("capacity", profile.capacity.keys(), MAX_ENTRIES)?;
    check_texts("gpu_type", profile.gpu_type.iter(), 1)?;
    if let Some(location) = profile.location.filter(|location| !location.is_valid()) {
        let ranges = "have a latitude from -90 to 90 and a longitude from -180 to 180";
        let requirement = format!("{ranges}, not {} and {}", location.latitude, location.longitude);
        return Err(out_of_bounds("location", &requirement));
    }
    let capacities = profile.capacity.iter().map(|(name, amount)| (format!("capacity.{name}"), *amount));
    for (key, amount) in
        capacities.chain(profile.cost_per_hour.map(|cost| ("cost_per_hour".to_owned(), cost)))
    {
        if !(0.0..=MAX_AMOUNT).contains(&amount) {
            return Err(out_of_bounds(&key, &format!("be a number from 0 to {MAX_AMOUNT:e}, not {amount}")));
        }
    }
    match profile.capacity.get("gpu").filter(|gpus| gpus.fract() > 0.0) {
        Some(gpus) => Err(out_of_bounds("capacity", &format!("have a whole number of GPUs, not {gpus}"))),
        None => Ok(()),
    }
}

fn check_texts<'a>(key: &str, texts: impl Iterator<Item = &'a Text>, max_entries: usize) -> Result<()> {
    for (index, text) in texts.enumerate() {
        if index == max_entries {
            return Err(out_of_bounds(key, &format!("have at most {max_entries} entries")));
        }
        // Terminals print these texts.
        if text.is_empty() || text.len() > MAX_TEXT_BYTES || text.contains(char::is_control) {
            let message =
                format!("text in `{key}` must have 1 to {MAX_TEXT_BYTES} bytes and no control characters");
            return Err(Error::invalid("config.invalid", message).at(key));
        }
    }
    Ok(())
}

fn out_of_bounds(key: &str, requirement: &str) -> Error {
    Error::invalid("config.bounds", format!("`{key}` must {requirement}")).at(key)
}

/// Prefixes the location of `error` with the name of its table.
pub(super) fn in_table(error: Error, table: &str) -> Error {
    let location = format!("{table}.{}", error.place().unwrap_or_default());
    error.at(location)
}

#[cfg(test)]
mod tests {
    use crate::config::{Config, Layers};

    #[test]
    fn identity_merges_labels_from_all_layers_and_is_written_back() {
        let file = "[identity]\nzones = ['GDPR']\nlabels = { site = 'berlin' }\ncapacity = { gpu = 2 }\n\
                    location = { latitude = 52.5, longitude = 13.4 }";
        let settings = ["identity.labels.rack=7", "identity.labels.cuda=12.0", "identity.cost_per_hour=3"];
        let config = Layers::new().text(file).unwrap().settings(settings).unwrap().config().unwrap();
        let profile = config.identity.profile();
        let labels: Vec<_> = profile.labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(labels, ["cuda=12.0", "rack=7", "site=berlin"]);
        assert!(profile.zones.contains("gdpr"));
        assert_eq!((profile.capacity["gpu"], profile.cost_per_hour), (2.0, Some(3.0)));
        assert_eq!(toml::from_str::<Config>(&toml::to_string(&config).unwrap()).unwrap(), config);
    }

    #[test]
    fn invalid_descriptions_are_rejected_with_their_key() {
        let zones: Vec<_> = (0..65).map(|number| format!("z{number}")).collect();
        let many_zones = format!("identity.zones={zones:?}");
        for setting in [
            "identity.capacity.cpu=-1",
            "identity.capacity.cpu=nan",
            "identity.capacity={ gpu = 0.5 }",
            "identity.cost_per_hour=inf",
            "identity.location={ latitude = 91, longitude = 0 }",
            "identity.region=''",
            "identity.capabilities=[\"a\\u001b\"]",
            many_zones.as_str(),
        ] {
            let error = Layers::new().settings([setting]).unwrap().config().unwrap_err();
            assert_eq!(error.place(), setting.split('=').next(), "{error}");
        }
    }
}

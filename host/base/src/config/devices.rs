//! The `[devices]` config section, which makes a host the hub of devices.

use kailash_core::{Error, Result};
use serde::{Deserialize, Serialize};

/// The longest lifetime of a key or a result.
pub const MAX_DAYS: u32 = 36_500;

/// Settings of a hub, which enrols devices, stores their results and gives them their pipelines.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct DevicesSection {
    /// PostgreSQL database of the hub: `postgres://USER@HOST:PORT/DATABASE`. Give an address that contains a password
    /// as `env:NAME` or `file:PATH`. The default is the SQLite file `hub/hub.db` in the data folder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub database: Option<String>,
    /// Lifetime of a new device key in days; 0 for no expiry.
    pub key_days: u32,
    /// Days for which results and events are kept after their arrival; 0 keeps them without a time limit.
    pub keep_days: u32,
    /// Maximum size of one result or event in KiB, at most 8192. A larger one goes to the dead letters of its device.
    pub max_result_kb: u32,
    /// Size in MiB of a device's pipelines, settings and state from which the hub rejects the device's changes to them.
    pub max_entries_mb: u32,
    /// Seconds without a contact after which the hub raises an alert for a device; 0 for never. Set it above
    /// the `sync_interval` of the devices. After its start, the hub gives them this time or 10 minutes to report.
    /// It names at most 100 devices, and one more alert stands for the others.
    pub silent_alert_after_s: u64,
    /// Whether data is on disk before the hub acknowledges it. Disable it only for benchmarks and disposable hubs.
    pub sync: bool,
}

impl Default for DevicesSection {
    fn default() -> Self {
        Self {
            database: None,
            key_days: 0,
            keep_days: 90,
            max_result_kb: 1024,
            max_entries_mb: 16,
            silent_alert_after_s: 3600,
            sync: true,
        }
    }
}

impl DevicesSection {
    /// Rejects a number out of its range, and an address that is malformed or contains a password.
    pub(super) fn validate(&self) -> Result<()> {
        let ranges = [
            ("devices.key_days", self.key_days, 0..=MAX_DAYS),
            ("devices.keep_days", self.keep_days, 0..=MAX_DAYS),
            ("devices.max_result_kb", self.max_result_kb, 1..=8192),
            ("devices.max_entries_mb", self.max_entries_mb, 1..=1024),
        ];
        if let Some((key, value, range)) = ranges.into_iter().find(|(_, value, range)| !range.contains(value))
        {
            let message = format!("the value must be from {} to {}, not {value}", range.start(), range.end());
            return Err(Error::invalid("config.bounds", message).at(key));
        }
        self.validate_database()
    }

    #[cfg(feature = "sql")]
    fn validate_database(&self) -> Result<()> {
        let address = self.database.as_deref().map(kailash_nodes_sql::Address::from);
        address.map_or(Ok(()), |address| address.validate()).map_err(|error| error.at("devices.database"))
    }

    #[cfg(not(feature = "sql"))]
    fn validate_database(&self) -> Result<()> {
        let error = Error::invalid("config.invalid", "this build cannot be a hub of devices");
        Err(error.at("devices").with_hint("build Kailash with the feature `sql`"))
    }
}

#[cfg(all(test, feature = "sql"))]
mod tests {
    use crate::config::Layers;

    #[test]
    fn empty_section_enables_the_hub() {
        assert_eq!(Layers::new().config().unwrap().devices, None);
        let config = Layers::new().text("[devices]").unwrap().config().unwrap();
        assert_eq!(config.devices, Some(super::DevicesSection::default()));
    }

    #[test]
    fn mistakes_are_rejected_with_their_key() {
        let error =
            |line: &str| Layers::new().text(&format!("[devices]\n{line}")).unwrap().config().unwrap_err();
        assert_eq!(error("max_result_kb = 0").place(), Some("devices.max_result_kb"));
        let password = error("database = 'postgres://hub:hunter2@127.0.0.1/hub'");
        assert_eq!((password.code(), password.place()), ("sql.password", Some("devices.database")));
        assert!(!format!("{password:?}").contains("hunter2"));
    }
}

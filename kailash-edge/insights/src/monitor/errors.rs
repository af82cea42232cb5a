//! Validation of monitor settings, and conversion of monitor errors to error kinds and codes.

use kailash_core::{Error, ErrorKind};

use super::{
    MonitorSettings,
    series::{BadKey, RecordError},
};

impl From<RecordError> for Error {
    fn from(error: RecordError) -> Self {
        let (kind, code) = match error {
            RecordError::Key(key) => return key.into(),
            RecordError::NotFinite => (ErrorKind::Invalid, "monitor.value"),
            RecordError::TooOld | RecordError::Future => (ErrorKind::Invalid, "monitor.time"),
            RecordError::Full => (ErrorKind::Limit, "monitor.full"),
            RecordError::Gone => (ErrorKind::Missing, "monitor.series"),
        };
        let error = Self::new(kind, code, error.to_string()).with_source(error);
        match kind {
            ErrorKind::Limit => error.with_hint("record fewer series, or raise `monitor.max_memory_bytes`"),
            _ => error,
        }
    }
}

impl From<BadKey> for Error {
    fn from(key: BadKey) -> Self {
        Self::invalid("monitor.key", key.to_string()).with_source(key)
    }
}

impl MonitorSettings {
    /// Validates the settings.
    ///
    /// # Errors
    /// Kind `Invalid`, code `monitor.settings`, for the first invalid setting.
    pub fn validate(&self) -> Result<(), Error> {
        let store = &self.store;
        let alerts = &self.alerts;
        let health = &self.health;
        let checks = [
            (store.budget < 64 << 10, "store.budget must be at least 65536 bytes"),
            (store.retention <= 0, "store.retention must be greater than 0"),
            (store.idle <= 0, "store.idle must be greater than 0"),
            (alerts.cooldown < 0, "alerts.cooldown must not be negative"),
            (alerts.most_active == 0, "alerts.most_active must be greater than 0"),
            (health.check_interval <= 0, "health.check_interval must be greater than 0"),
            (health.dwell < 0, "health.dwell must not be negative"),
            (health.silence <= 0, "health.silence must be greater than 0"),
            (health.busy < 0, "health.busy must not be negative"),
        ];
        match checks.into_iter().find(|(failed, _)| *failed) {
            Some((_, message)) => Err(Error::invalid("monitor.settings", message)),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validation_rejects_only_invalid_settings() {
        let mut settings = MonitorSettings::default();
        assert!(settings.validate().is_ok());
        settings.store.retention = 0;
        assert_eq!(settings.validate().unwrap_err().code(), "monitor.settings");
    }

    #[test]
    fn record_errors_map_to_kinds_and_codes() {
        assert_eq!(Error::from(RecordError::Full).kind(), ErrorKind::Limit);
        assert_eq!(Error::from(RecordError::Key(BadKey::Twice)).code(), "monitor.key");
    }
}

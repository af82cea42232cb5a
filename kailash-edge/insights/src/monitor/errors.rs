//! The monitor's refusals as errors with a kind and a code.

use kailash_core::{Error, ErrorKind};

use super::{
    MonitorSettings, NotFinite,
    series::{BadKey, Refused},
};

impl From<Refused> for Error {
    fn from(refused: Refused) -> Self {
        let (kind, code) = match refused {
            Refused::Key(key) => return key.into(),
            Refused::NotFinite => (ErrorKind::Invalid, "monitor.value"),
            Refused::TooOld | Refused::Future => (ErrorKind::Invalid, "monitor.time"),
            Refused::Full => (ErrorKind::Limit, "monitor.full"),
            Refused::Gone => (ErrorKind::Missing, "monitor.series"),
        };
        Self::new(kind, code, refused.to_string()).with_source(refused)
    }
}

impl From<BadKey> for Error {
    fn from(key: BadKey) -> Self {
        Self::invalid("monitor.key", key.to_string()).with_source(key)
    }
}

impl From<NotFinite> for Error {
    fn from(error: NotFinite) -> Self {
        Self::invalid("monitor.threshold", error.to_string()).with_source(error)
    }
}

impl MonitorSettings {
    /// Checks the numbers.
    ///
    /// # Errors
    /// Kind `Invalid`, code `monitor.settings`, with the first that can't be.
    pub fn validate(&self) -> Result<(), Error> {
        let (store, alerts, health) = (&self.store, &self.alerts, &self.health);
        let wrong = [
            (store.budget < 64 << 10, "store.budget must be at least 65536 bytes"),
            (store.retention <= 0, "store.retention must be over 0"),
            (store.idle <= 0, "store.idle must be over 0"),
            (alerts.cooldown < 0, "alerts.cooldown must not be below 0"),
            (alerts.most_active == 0, "alerts.most_active must be over 0"),
            (health.check_interval <= 0, "health.check_interval must be over 0"),
            (health.dwell < 0, "health.dwell must not be below 0"),
            (health.silence <= 0, "health.silence must be over 0"),
            (health.busy < 0, "health.busy must not be below 0"),
        ];
        match wrong.into_iter().find(|(wrong, _)| *wrong) {
            Some((_, message)) => Err(Error::invalid("monitor.settings", message)),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_senseless_settings_are_refused() {
        let mut settings = MonitorSettings::default();
        assert!(settings.validate().is_ok());
        settings.store.retention = 0;
        assert_eq!(settings.validate().unwrap_err().code(), "monitor.settings");
    }

    #[test]
    fn a_refusal_says_whether_another_try_helps() {
        assert_eq!(Error::from(Refused::Full).kind(), ErrorKind::Limit);
        assert_eq!(Error::from(Refused::Key(BadKey::Twice)).code(), "monitor.key");
    }
}

//! Gives devices their keys, directly or for a one-time code, and revokes them.

use std::time::Duration;

use kailash_core::{Error, ErrorKind, Result, exec::Timestamp};

use super::{
    CodeRequest, DeviceSummary, EnrolmentCode, Hub, NewDevice,
    access::hash_param,
    database::{params, to_json},
    devices::unknown_device,
    names,
};
use crate::host::{config::MAX_DAYS, random_hex, uplink::DeviceCredentials};

/// Tells a device key from an operator's API key, for people and for scanners of secrets.
const KEY_PREFIX: &str = "kdev_";
const KEY_BYTES: usize = 32;
/// 96 bits cannot be guessed, nor found from a stolen hash, and can still be typed.
const CODE_BYTES: usize = 12;

const DEFAULT_CODE_SECONDS: u64 = 3600;
const MAX_CODE_SECONDS: u64 = 30 * 24 * 3600;

pub(super) const DAY: Duration = Duration::from_secs(24 * 3600);

impl Hub {
    /// Adds a device, and returns its key. The hub stores only a hash of it.
    ///
    /// # Errors
    /// Kind `Invalid` for a name, label, position or lifetime; kind `Conflict`, code `hub.device_exists`.
    pub async fn add_device(&self, device: NewDevice) -> Result<DeviceCredentials> {
        let NewDevice { name, labels, location, expires_in_days } = device;
        names::check_device(&name)?;
        names::check_labels(&labels)?;
        names::check_location(location)?;
        let expires_at = self.key_expiry(expires_in_days.unwrap_or(self.0.settings.key_days))?;
        let key = new_key()?;
        let sql = "INSERT INTO hub_devices (name, labels, location, created_ms, key_hash, key_expires_ms) \
                   VALUES (?, ?, ?, ?, ?, ?) ON CONFLICT (name) DO NOTHING";
        let row =
            params![&name, to_json(&labels)?, to_json(&location)?, self.now(), hash_param(&key), expires_at];
        let mut transaction = self.0.database.write().await?;
        if transaction.execute(sql, row).await? == 0 {
            let message = format!("the device `{name}` already exists");
            return Err(Error::new(ErrorKind::Conflict, "hub.device_exists", message)
                .with_hint("use another name, or replace its key by enrolling it with a code"));
        }
        transaction.commit().await?;
        Ok(DeviceCredentials { device: name, key, expires_at })
    }

    /// Returns a one-time code with which a device can enrol, and adds the device if it is new. The code replaces an
    /// earlier one. The key of an existing device stays valid until the code is used.
    ///
    /// # Errors
    /// Kind `Invalid` for a name, label, position or lifetime.
    pub async fn create_code(&self, request: CodeRequest) -> Result<EnrolmentCode> {
        let CodeRequest { name, labels, location, valid_s } = request;
        names::check_device(&name)?;
        names::check_labels(&labels)?;
        names::check_location(location)?;
        let seconds = valid_s.unwrap_or(DEFAULT_CODE_SECONDS);
        if !(1..=MAX_CODE_SECONDS).contains(&seconds) {
            let message = format!("a code can be valid for 1 to {MAX_CODE_SECONDS} s, not {seconds}");
            return Err(Error::invalid("hub.input", message).at("valid_s"));
        }
        let digits = random_hex::<CODE_BYTES>()?;
        let now = self.now();
        let expires_at = now.after(Duration::from_secs(seconds));
        let sql = "INSERT INTO hub_devices (name, labels, location, created_ms, code_hash, code_expires_ms) \
                   VALUES (?, ?, ?, ?, ?, ?) ON CONFLICT (name) DO UPDATE SET \
                   labels = COALESCE(NULLIF(excluded.labels, '{}'), hub_devices.labels), \
                   location = COALESCE(NULLIF(excluded.location, 'null'), hub_devices.location), \
                   code_hash = excluded.code_hash, code_expires_ms = excluded.code_expires_ms";
        let row =
            params![&name, to_json(&labels)?, to_json(&location)?, now, hash_param(&digits), expires_at];
        let mut transaction = self.0.database.write().await?;
        transaction.execute(sql, row).await?;
        transaction.commit().await?;
        let groups: Vec<_> = (0..digits.len()).step_by(4).map(|start| &digits[start..start + 4]).collect();
        Ok(EnrolmentCode { device: name, code: groups.join("-"), expires_at })
    }

    /// Exchanges a one-time code for a key, which replaces the device's earlier key.
    ///
    /// # Errors
    /// Kind `Denied`, code `hub.code`, if the code is unknown, used or expired.
    pub async fn enrol(&self, code: &str) -> Result<DeviceCredentials> {
        let code = hash_param(&code.trim().replace('-', "").to_ascii_lowercase());
        let denied = || {
            let error = Error::new(ErrorKind::Denied, "hub.code", "the code is unknown, used or expired");
            self.deny(error.with_hint("make a new one with `kailash hub code NAME`"))
        };
        // Anyone can send codes, so a wrong one must not occupy the writer.
        let sql = "SELECT id FROM hub_devices WHERE code_hash = ? AND code_expires_ms > ?";
        let device =
            self.0.database.read().await?.fetch_optional(sql, params![code.clone(), self.now()]).await?;
        if device.is_none() {
            return Err(denied());
        }
        let key = new_key()?;
        let expires_at = self.key_expiry(self.0.settings.key_days)?;
        let sql = "UPDATE hub_devices SET key_hash = ?, key_expires_ms = ?, is_revoked = 0, code_hash = NULL \
                   WHERE code_hash = ? RETURNING name";
        let mut transaction = self.0.database.write().await?;
        let row = transaction.fetch_optional(sql, params![hash_param(&key), expires_at, code]).await?;
        let device = row.ok_or_else(denied)?.text("name")?;
        transaction.commit().await?;
        self.0.metrics.enrolments.inc();
        Ok(DeviceCredentials { device, key, expires_at })
    }

    /// Revokes the key of a device and its unused code. Its results stay, and a new code enrols it again.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.device_unknown`.
    pub async fn revoke(&self, name: &str) -> Result<DeviceSummary> {
        let sql = "UPDATE hub_devices SET is_revoked = 1, code_hash = NULL WHERE name = ?";
        let mut transaction = self.0.database.write().await?;
        if transaction.execute(sql, params![name]).await? == 0 {
            return Err(unknown_device(name));
        }
        transaction.commit().await?;
        self.device(name).await
    }

    /// Returns when a key expires that is valid for `days` from now.
    pub(super) fn key_expiry(&self, days: u32) -> Result<Option<Timestamp>> {
        if days > MAX_DAYS {
            let message = format!("a key can be valid for at most {MAX_DAYS} days, not {days}");
            return Err(Error::invalid("hub.input", message)
                .at("expires_in_days")
                .with_hint("use 0 for no expiry"));
        }
        Ok((days > 0).then(|| Timestamp::from_unix_millis(self.now().after(DAY * days).unix_millis())))
    }
}

fn new_key() -> Result<String> {
    Ok(format!("{KEY_PREFIX}{}", random_hex::<KEY_BYTES>()?))
}

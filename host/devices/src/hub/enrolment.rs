//! Gives devices their keys, directly or for a one-time code.

use std::{sync::Arc, time::Duration};

use kailash_core::{Error, ErrorKind, Result, exec::Timestamp};
use kailash_host_base::{clock::HostClock, config::MAX_DAYS, files::random_hex};

use super::{
    CodeRequest, EnrolmentCode, HubMetrics, NewDevice,
    access::{deny, hash_param},
    database::{HubDatabase, params, to_json},
    names,
    senders::forget_senders,
};
use crate::uplink::DeviceCredentials;

/// Tells a device key from an operator's API key, for people and for scanners of secrets.
const KEY_PREFIX: &str = "kdev_";
const KEY_BYTES: usize = 32;
/// 96 bits cannot be guessed, nor found from a stolen hash, and can still be typed.
const CODE_BYTES: usize = 12;

const DEFAULT_CODE_SECONDS: u64 = 3600;
const MAX_CODE_SECONDS: u64 = 30 * 24 * 3600;

pub(super) const DAY: Duration = Duration::from_secs(24 * 3600);

/// Issues keys and enrolment codes.
pub(super) struct KeyIssuer {
    pub(super) database: Arc<HubDatabase>,
    pub(super) clock: HostClock,
    pub(super) metrics: Arc<HubMetrics>,
    pub(super) key_days: u32,
}

impl KeyIssuer {
    pub(super) async fn add_device(&self, device: NewDevice) -> Result<DeviceCredentials> {
        let NewDevice { name, labels, location, expires_in_days } = device;
        names::check_device(&name)?;
        names::check_labels(&labels)?;
        names::check_location(location)?;
        let now = self.clock.wall();
        let expires_at = key_expiry(now, expires_in_days.unwrap_or(self.key_days))?;
        let key = new_key()?;
        let sql = "INSERT INTO hub_devices (name, labels, location, created_ms, key_hash, key_expires_ms) \
                   VALUES (?, ?, ?, ?, ?, ?) ON CONFLICT (name) DO NOTHING";
        let row = params![&name, to_json(&labels)?, to_json(&location)?, now, hash_param(&key), expires_at];
        let mut transaction = self.database.write().await?;
        if transaction.execute(sql, row).await? == 0 {
            let message = format!("the device `{name}` already exists");
            return Err(Error::new(ErrorKind::Conflict, "hub.device_exists", message)
                .with_hint("use another name, or replace its key by enrolling it with a code"));
        }
        transaction.commit().await?;
        Ok(DeviceCredentials { device: name, key, expires_at })
    }

    pub(super) async fn create_code(&self, request: CodeRequest) -> Result<EnrolmentCode> {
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
        let now = self.clock.wall();
        let expires_at = now.after(Duration::from_secs(seconds));
        let sql = "INSERT INTO hub_devices (name, labels, location, created_ms, code_hash, code_expires_ms) \
                   VALUES (?, ?, ?, ?, ?, ?) ON CONFLICT (name) DO UPDATE SET \
                   labels = COALESCE(NULLIF(excluded.labels, '{}'), hub_devices.labels), \
                   location = COALESCE(NULLIF(excluded.location, 'null'), hub_devices.location), \
                   code_hash = excluded.code_hash, code_expires_ms = excluded.code_expires_ms";
        let row =
            params![&name, to_json(&labels)?, to_json(&location)?, now, hash_param(&digits), expires_at];
        let mut transaction = self.database.write().await?;
        transaction.execute(sql, row).await?;
        transaction.commit().await?;
        let groups: Vec<_> = (0..digits.len()).step_by(4).map(|start| &digits[start..start + 4]).collect();
        Ok(EnrolmentCode { device: name, code: groups.join("-"), expires_at })
    }

    pub(super) async fn enrol(&self, code: &str) -> Result<DeviceCredentials> {
        let code = hash_param(&code.trim().replace('-', "").to_ascii_lowercase());
        let denied = || {
            let error = Error::new(ErrorKind::Denied, "hub.code", "the code is unknown, used or expired");
            deny(&self.metrics, error.with_hint("make a new one with `kailash hub code NAME`"))
        };
        // Anyone can send codes, so a wrong one must not occupy the writer.
        let sql = "SELECT id FROM hub_devices WHERE code_hash = ? AND code_expires_ms > ?";
        let device =
            self.database.read().await?.fetch_optional(sql, params![code.clone(), self.clock.wall()]).await?;
        if device.is_none() {
            return Err(denied());
        }
        let key = new_key()?;
        let expires_at = key_expiry(self.clock.wall(), self.key_days)?;
        let sql = "UPDATE hub_devices SET key_hash = ?, key_expires_ms = ?, is_revoked = 0, code_hash = NULL \
                   WHERE code_hash = ? RETURNING id, name";
        let mut transaction = self.database.write().await?;
        let row = transaction.fetch_optional(sql, params![hash_param(&key), expires_at, code]).await?;
        let row = row.ok_or_else(denied)?;
        let device = row.text("name")?;
        forget_senders(&mut transaction, row.integer("id")?).await?;
        transaction.commit().await?;
        self.metrics.enrolments.inc();
        Ok(DeviceCredentials { device, key, expires_at })
    }
}

fn new_key() -> Result<String> {
    Ok(format!("{KEY_PREFIX}{}", random_hex::<KEY_BYTES>()?))
}

/// Returns when a key expires that is valid for `days` from `now`.
pub(super) fn key_expiry(now: Timestamp, days: u32) -> Result<Option<Timestamp>> {
    if days > MAX_DAYS {
        let message = format!("a key can be valid for at most {MAX_DAYS} days, not {days}");
        return Err(Error::invalid("hub.input", message)
            .at("expires_in_days")
            .with_hint("use 0 for no expiry"));
    }
    Ok((days > 0).then(|| Timestamp::from_unix_millis(now.after(DAY * days).unix_millis())))
}

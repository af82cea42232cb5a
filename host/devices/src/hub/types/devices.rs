//! Devices and their enrolment, and the state of the hub as a whole.

use std::{collections::BTreeMap, fmt, path::PathBuf};

use kailash_core::{Text, exec::Timestamp, path_text, workflow::Coordinates};
use kailash_edge::orchestration::Failure;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

use super::{DeviceHealth, schemas::LocationSchema};
use crate::uplink::DeviceReport;

/// A request for a device with a key, without enrolment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
#[schemars(title = "NewDevice")]
pub struct NewDevice {
    /// The name.
    pub name: Text,
    /// The labels, by which pipelines are assigned.
    #[serde(default)]
    pub labels: BTreeMap<Text, Text>,
    /// The position.
    #[serde(default)]
    #[schemars(with = "Option<LocationSchema>")]
    pub location: Option<Coordinates>,
    /// The lifetime of the key; 0 for no expiry. The default is `devices.key_days`.
    #[serde(default)]
    pub expires_in_days: Option<u32>,
}

impl NewDevice {
    /// Creates a request with only a name.
    pub fn named(name: impl Into<Text>) -> Self {
        Self { name: name.into(), ..Self::default() }
    }
}

/// A request for a one-time enrolment code.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
#[schemars(title = "WantedEnrolmentCode")]
pub struct CodeRequest {
    /// The name of the device, which may exist.
    pub name: Text,
    /// The labels. If empty, an existing device keeps its labels.
    #[serde(default)]
    pub labels: BTreeMap<Text, Text>,
    /// The position. If absent, an existing device keeps its position.
    #[serde(default)]
    #[schemars(with = "Option<LocationSchema>")]
    pub location: Option<Coordinates>,
    /// The lifetime of the code in seconds, at most 30 days. The default is one hour.
    #[serde(default)]
    pub valid_s: Option<u64>,
}

impl CodeRequest {
    /// Creates a request with only a name.
    pub fn named(name: impl Into<Text>) -> Self {
        Self { name: name.into(), ..Self::default() }
    }
}

/// A one-time code. The hub stores only its hash.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(title = "EnrolmentCode")]
pub struct EnrolmentCode {
    /// The name of the device.
    pub device: Text,
    /// The code. Its case and its hyphens do not matter.
    pub code: String,
    /// When the code expires.
    pub expires_at: Timestamp,
}

impl fmt::Debug for EnrolmentCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EnrolmentCode").field("device", &self.device).finish_non_exhaustive()
    }
}

/// A change to a device. Absent fields stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
#[schemars(title = "DeviceUpdate")]
pub struct DeviceUpdate {
    /// Replaces all labels.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "BTreeMap<Text, Text>")]
    pub labels: Option<BTreeMap<Text, Text>>,
    /// Replaces the position; null removes it.
    #[serde(deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<LocationSchema>")]
    pub location: Option<Option<Coordinates>>,
    /// The remaining lifetime of the key from now on; 0 for no expiry. A revoked key stays revoked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_in_days: Option<u32>,
}

fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

/// Whether a device can reach the hub.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum DeviceStatus {
    /// It has not enrolled yet.
    Pending,
    /// It has made contact within three of its sync intervals, or within the last minute.
    Online,
    /// It has a valid key, but no recent contact.
    Offline,
    /// Its key has expired.
    Expired,
    /// Its key was revoked.
    Revoked,
}

impl DeviceStatus {
    /// Returns the name that the API uses.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Online => "online",
            Self::Offline => "offline",
            Self::Expired => "expired",
            Self::Revoked => "revoked",
        }
    }
}

/// What the hub knows about a device.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(title = "Device")]
pub struct DeviceSummary {
    /// The name.
    pub name: Text,
    /// The status.
    pub status: DeviceStatus,
    /// The labels.
    pub labels: BTreeMap<Text, Text>,
    /// The position.
    #[schemars(with = "Option<LocationSchema>")]
    pub location: Option<Coordinates>,
    /// When an operator added it.
    pub created_at: Timestamp,
    /// When its key expires.
    pub expires_at: Option<Timestamp>,
    /// Its last contact, by the hub's clock.
    pub last_contact: Option<Timestamp>,
    /// How far its clock was ahead of the hub's at that contact, less the time of the transfer.
    pub clock_offset_ms: Option<i64>,
    /// Its last report. FlowMason's devices send none.
    pub report: Option<DeviceReport>,
    /// The number of its results that the hub holds.
    pub results: u64,
    /// The number of records that it deleted before the hub had them.
    pub lost_records: u64,
    /// The number of its entries with a conflict.
    pub conflicts: u64,
    /// The published version of each pipeline that is assigned to it.
    pub assigned: BTreeMap<Text, u32>,
    /// The health of its flows, and whether others use its key.
    #[serde(default)]
    pub health: DeviceHealth,
}

/// Selects a page of devices, in the order of their names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeviceQuery {
    /// The labels that a device must have.
    pub labels: BTreeMap<Text, Text>,
    /// The `next` of the previous page.
    pub after: Option<Text>,
    /// The size of the page, at most 10,000. The default is 100.
    pub limit: Option<usize>,
    /// Whether only devices with a problem are listed.
    pub only_sick: bool,
}

/// A page of devices.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(title = "Devices")]
pub struct DevicePage {
    /// The devices.
    pub devices: Vec<DeviceSummary>,
    /// The devices of the page that cannot be read, by name, if there are any.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unreadable: BTreeMap<String, Failure>,
    /// The `after` of the next page, if there is one.
    pub next: Option<Text>,
}

/// The counts of a hub.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(title = "Hub")]
pub struct HubSummary {
    /// `sqlite` or `postgres`.
    #[schemars(extend("enum" = ["sqlite", "postgres"]))]
    pub database: Text,
    /// All devices.
    pub devices: u64,
    /// The devices whose status is `online`.
    pub online: u64,
    /// The devices whose health is `sick`.
    #[serde(default)]
    pub sick: u64,
    /// The devices whose key was revoked.
    pub revoked: u64,
    /// The stored results.
    pub results: u64,
    /// The entries with a conflict, over all devices.
    pub conflicts: u64,
    /// All pipelines.
    pub pipelines: u64,
}

/// A consistent copy of the hub's SQLite database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(title = "HubBackup")]
pub struct HubBackup {
    /// The file, in the folder `hub/backups` of the data folder.
    #[serde(with = "path_text")]
    #[schemars(with = "String")]
    pub path: PathBuf,
    /// Its size.
    pub bytes: u64,
}

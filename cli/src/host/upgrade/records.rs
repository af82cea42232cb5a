//! `upgrades.json`: what a device remembers across the restarts of an upgrade.

use std::{collections::BTreeMap, fs, io, path::Path};

use kailash_core::{Error, FormatVersion, Result, Text, artifact::ArtifactHash};
use kailash_host::sets::devices::ProgramOrder;
use kailash_host_base::files::write_atomically;
use kailash_host_fleet::rollouts::RolloutOptions;
use serde::{Deserialize, Serialize};
use serde_json::json;

const FORMAT: FormatVersion = FormatVersion::new(1, 0);
const FILE: &str = "upgrades.json";

/// The last program that a set has asked for.
#[derive(Serialize, Deserialize)]
pub(super) struct UpgradeRecord {
    pub(super) version: Text,
    pub(super) attempt: i64,
    /// `None` once it has failed its trial or was taken back.
    pub(super) program: Option<ArtifactHash>,
    pub(super) options: RolloutOptions,
    /// Whether the trials are those of the former program.
    pub(super) is_returning: bool,
    pub(super) trials: u32,
    pub(super) failure: Option<Text>,
}

impl UpgradeRecord {
    pub(super) fn of(order: &ProgramOrder) -> Self {
        let ProgramOrder { version, attempt, program, options, .. } = order.clone();
        Self {
            version,
            attempt,
            program: Some(program),
            options,
            is_returning: false,
            trials: 0,
            failure: None,
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct UpgradeRecords {
    format: FormatVersion,
    sets: BTreeMap<Text, UpgradeRecord>,
}

impl UpgradeRecords {
    pub(super) fn load(data: &Path, set: &str) -> Result<Option<UpgradeRecord>> {
        Ok(Self::read(data)?.remove(set))
    }

    pub(super) fn save(data: &Path, set: &str, record: UpgradeRecord) -> Result<()> {
        let mut sets = Self::read(data)?;
        sets.insert(set.into(), record);
        write_atomically(&data.join(FILE), json!(Self { format: FORMAT, sets }).to_string().as_bytes())
    }

    /// A damaged file counts as empty, since it must not block the upgrades of a device that is out of reach.
    fn read(data: &Path) -> Result<BTreeMap<Text, UpgradeRecord>> {
        let path = data.join(FILE);
        match fs::read(&path).map(|text| serde_json::from_slice(&text)) {
            Ok(Ok(Self { format, sets })) => FORMAT.check(format).map(|()| sets),
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::io(&path, error)),
            _ => Ok(BTreeMap::new()),
        }
    }
}

//! How much the flows of a host write a day, and how long its disk lasts at that rate.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::MetadataExt,
    path::Path,
};

use kailash_core::{Error, Result, Text};
use serde::{Deserialize, Serialize};

use crate::{
    config::Config,
    files::{remove_if_present, write_atomically},
};

/// `kailash doctor` reads it, because it may have no key for the host. A host removes it at its start.
const REPORT_FILE: &str = "disk-writes.json";

/// A shorter life is worth a warning.
const MIN_YEARS: f64 = 5.0;

/// How often a card can be filled with small synced writes: its cells bear about 1,000 erasures, and such a write makes it
/// erase about ten times as much.
const CARD_FILLINGS: f64 = 100.0;

/// The unit of `size` in sysfs, whatever the sectors of the disk are.
const SECTOR_BYTES: f64 = 512.0;

/// The bytes that each flow writes a day, at the average rate since its start.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DailyWrites {
    /// By the name of the flow.
    pub flows: BTreeMap<Text, u64>,
    /// The flows that run in several processes or on several hosts, which a sync interval hardly helps.
    #[serde(default)]
    pub divided: BTreeSet<Text>,
}

impl DailyWrites {
    /// Returns the bytes of all flows.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.flows.values().sum()
    }

    /// Returns what the host in the folder `data` has last measured, if anything.
    #[must_use]
    pub fn load(data: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(data.join(REPORT_FILE)).ok()?).ok()
    }

    /// Stores the figures in the folder `data`. Blocks.
    ///
    /// # Errors
    /// Storage errors.
    pub fn save(&self, data: &Path) -> Result<()> {
        let text = serde_json::to_vec(self).map_err(|error| Error::internal(error.to_string()))?;
        write_atomically(&data.join(REPORT_FILE), &text)
    }

    /// Removes the figures of an earlier start, whose flows and settings may have been others.
    pub fn forget(data: &Path) {
        drop(remove_if_present(&data.join(REPORT_FILE)));
    }
}

/// A disk whose life depends on what is written to it.
#[derive(Clone, Debug, PartialEq)]
pub struct WearingDisk {
    kind: &'static str,
    endurance_bytes: f64,
    has_sync_interval: bool,
}

/// Says that a disk wears out early.
pub struct WearWarning {
    /// What will happen.
    pub message: String,
    /// The setting that prevents it.
    pub repair: &'static str,
}

impl WearingDisk {
    /// Returns the disk of the data folder, if it is an SD card or eMMC, or if the config states its endurance.
    #[must_use]
    pub fn of(config: &Config) -> Option<Self> {
        let card = fs::metadata(&config.host.data).ok().and_then(|folder| {
            let device = format!("{}:{}", rustix::fs::major(folder.dev()), rustix::fs::minor(folder.dev()));
            find_card(&Path::new("/sys/dev/block").join(device))
        });

        let endurance_bytes = match (config.disk.endurance_tb, card) {
            (Some(terabytes), _) => terabytes * 1e12,
            (None, Some((_, bytes))) => bytes * CARD_FILLINGS,
            (None, None) => return None,
        };
        let kind = card.map_or("disk", |(kind, _)| kind);
        Some(Self { kind, endurance_bytes, has_sync_interval: config.disk.sync_interval_s > 0.0 })
    }

    /// Returns the warning for a disk that `writes` would wear out within five years.
    #[must_use]
    pub fn warning(&self, writes: &DailyWrites) -> Option<WearWarning> {
        let days = self.endurance_bytes / writes.total() as f64;
        let years = days / 365.25;
        if years >= MIN_YEARS {
            return None;
        }

        let life = if years < 1.0 { format!("{days:.0} days") } else { format!("{years:.1} years") };
        let gigabytes = writes.total() as f64 / 1e9;
        let message = format!(
            "the flows write {gigabytes:.1} GB a day, which wears out the {} in about {life}",
            self.kind
        );
        let divided_bytes: u64 = writes.divided.iter().filter_map(|name| writes.flows.get(name)).sum();
        let repair = if divided_bytes > writes.total() / 2 {
            "run the flows on one host and in one process, where `disk.sync_interval_s` helps, or move `host.data` to an SSD"
        } else if self.has_sync_interval {
            "raise `disk.sync_interval_s`, store fewer or smaller items, or move `host.data` to an SSD"
        } else {
            "set `disk.sync_interval_s = 1`, so that they sync once a second"
        };
        Some(WearWarning { message, repair })
    }
}

/// Returns the kind and the bytes of the card that holds the block device with this folder in sysfs.
fn find_card(device: &Path) -> Option<(&'static str, f64)> {
    let device = fs::canonicalize(device).ok()?;
    // The folder of a partition is inside that of its disk.
    for disk in device.ancestors().take(2) {
        let kind = match fs::read_to_string(disk.join("device/type")).unwrap_or_default().trim() {
            "SD" => "SD card",
            "MMC" => "eMMC",
            _ => continue,
        };
        let sectors: f64 = fs::read_to_string(disk.join("size")).ok()?.trim().parse().ok()?;
        return Some((kind, sectors * SECTOR_BYTES));
    }

    // An encrypted or logical volume lists the devices below it.
    kailash_core::folders::readable_paths(&device.join("slaves")).find_map(|below| find_card(&below))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn card_is_found_below_a_partition_and_an_encrypted_volume() {
        let sysfs = tempfile::tempdir().unwrap();
        let at = |path: &str| sysfs.path().join(path);
        for folder in ["mmcblk0/device", "mmcblk0/mmcblk0p2", "dm-0/slaves", "sda/device", "sda/sda1"] {
            fs::create_dir_all(at(folder)).unwrap();
        }
        fs::write(at("mmcblk0/device/type"), "SD\n").unwrap();
        fs::write(at("mmcblk0/size"), "62500000\n").unwrap();
        fs::write(at("sda/device/type"), "0\n").unwrap();
        std::os::unix::fs::symlink(at("mmcblk0/mmcblk0p2"), at("dm-0/slaves/mmcblk0p2")).unwrap();

        assert_eq!(find_card(&at("mmcblk0/mmcblk0p2")), Some(("SD card", 32e9)));
        assert_eq!(find_card(&at("dm-0")), Some(("SD card", 32e9)));
        assert_eq!(find_card(&at("sda/sda1")), None);
    }

    #[test]
    fn only_a_life_below_five_years_gets_a_warning() {
        let card =
            WearingDisk { kind: "SD card", endurance_bytes: 32e9 * CARD_FILLINGS, has_sync_interval: false };
        let warning = |bytes| {
            card.warning(&DailyWrites {
                flows: [("a".into(), bytes), ("b".into(), bytes)].into(),
                ..DailyWrites::default()
            })
        };

        assert!(warning(0).is_none());
        assert!(warning(800_000_000).is_none());
        assert_eq!(
            warning(2_000_000_000).unwrap().message,
            "the flows write 4.0 GB a day, which wears out the SD card in about 2.2 years"
        );
    }

    #[test]
    fn interval_is_no_repair_if_placed_flows_write_the_most() {
        let card = WearingDisk { kind: "SD card", endurance_bytes: 1e12, has_sync_interval: false };
        let flows = [("local".into(), 1_000_000_000), ("placed".into(), 6_000_000_000)].into();

        let warning = card.warning(&DailyWrites { flows, divided: ["placed".into()].into() }).unwrap();

        assert!(warning.repair.starts_with("run the flows on one host"), "{}", warning.repair);
    }
}

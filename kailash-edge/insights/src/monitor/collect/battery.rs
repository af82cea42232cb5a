//! Reads battery charge from Linux sysfs (Documentation/ABI/testing/sysfs-class-power).

use std::{fs, path::Path};

use super::Reading;

/// The directory in which the kernel lists power supplies.
pub(super) const POWER_SUPPLY_DIR: &str = "/sys/class/power_supply";

/// Returns the charge, 0 to 1, of each battery in `folder`; empty on a machine without a battery.
pub(super) fn read(folder: &Path) -> Vec<Reading> {
    let supplies = fs::read_dir(folder).into_iter().flatten().flatten();
    let charge = supplies.filter_map(|supply| {
        let attribute = |name| fs::read_to_string(supply.path().join(name)).ok();
        if attribute("type")?.trim() != "Battery" {
            return None;
        }
        let percent: f64 = attribute("capacity")?.trim().parse().ok()?;
        let name = supply.file_name().to_string_lossy().into_owned();
        Some(Reading::new("battery_charge", percent / 100.0).with_tag("battery", name))
    });
    charge.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn charge_is_read_only_for_batteries() {
        let folder = tempfile::tempdir().unwrap();
        for (supply, kind, capacity) in [("BAT0", "Battery\n", "73\n"), ("AC", "Mains\n", "100\n")] {
            let folder = folder.path().join(supply);
            fs::create_dir(&folder).unwrap();
            fs::write(folder.join("type"), kind).unwrap();
            fs::write(folder.join("capacity"), capacity).unwrap();
        }
        assert_eq!(read(folder.path()), [Reading::new("battery_charge", 0.73).with_tag("battery", "BAT0")]);
        assert_eq!(read(Path::new("/nowhere")), []);
    }
}

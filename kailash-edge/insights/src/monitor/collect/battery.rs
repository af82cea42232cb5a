//! Batteries, as Linux tells of them (Documentation/ABI/testing/sysfs-class-power).

use std::{fs, path::Path};

use super::Reading;

/// Where the kernel lists what gives power.
pub(super) const SUPPLIES: &str = "/sys/class/power_supply";

/// How full each battery below `folder` is, 0 to 1; nothing on a machine without one.
pub(super) fn read(folder: &Path) -> Vec<Reading> {
    let supplies = fs::read_dir(folder).into_iter().flatten().flatten();
    let charge = supplies.filter_map(|supply| {
        let told = |name| fs::read_to_string(supply.path().join(name)).ok();
        if told("type")?.trim() != "Battery" {
            return None;
        }
        let percent: f64 = told("capacity")?.trim().parse().ok()?;
        let name = supply.file_name().to_string_lossy().into_owned();
        Some(Reading::new("battery_charge", percent / 100.0).of("battery", name))
    });
    charge.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batteries_tell_their_charge_and_chargers_do_not() {
        let folder = tempfile::tempdir().unwrap();
        for (supply, kind, capacity) in [("BAT0", "Battery\n", "73\n"), ("AC", "Mains\n", "100\n")] {
            let folder = folder.path().join(supply);
            fs::create_dir(&folder).unwrap();
            fs::write(folder.join("type"), kind).unwrap();
            fs::write(folder.join("capacity"), capacity).unwrap();
        }
        assert_eq!(read(folder.path()), [Reading::new("battery_charge", 0.73).of("battery", "BAT0")]);
        assert_eq!(read(Path::new("/nowhere")), []);
    }
}

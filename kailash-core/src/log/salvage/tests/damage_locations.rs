//! Tests of salvage with damage at every byte, sector and segment.

use bytes::Bytes;
use pollster::block_on;

use super::{
    super::{
        super::{Disk, SegmentLog, SegmentRunLog, record},
        Salvage, Uncertainty,
    },
    SMALL_SEGMENTS, body, file_size, find_run, layout, run, scan_disk, segment_names, verified_records,
    write_log,
};
use crate::{exec::RunLog, testing::SimulatedDisk};

#[test]
fn intact_log_is_recovered_completely() {
    let disk = write_log(&[1, 2, 1, 3, 1, 2, 1, 1, 2, 3, 3, 3, 2]);
    let salvage = scan_disk(&disk);
    assert!(salvage.segments() > 1 && salvage.damages().is_empty());
    assert_eq!((salvage.records(), verified_records(&salvage).len()), (13, 13));
    assert!(salvage.runs().all(|found| found.prefix == found.records && found.doubt.is_none()));
}

#[test]
fn flipped_byte_loses_only_its_own_write() {
    let disk = write_log(&[1, 2, 1, 3, 1, 2, 1, 1, 2, 3, 3, 3, 2, 1, 1, 2, 2, 3, 2]);
    // The last write holds several records.
    let opened = SegmentRunLog::open(disk.clone(), SMALL_SEGMENTS).unwrap();
    block_on(opened.append(run(4), 0, (0..3).map(|seq| body(4, seq)).collect())).unwrap();
    drop(opened);
    let layout = layout(&scan_disk(&disk));
    let names = segment_names(&disk);
    assert!(names.len() >= 3, "{names:?}");
    for (segment, name) in names.iter().enumerate() {
        for offset in 0..file_size(&disk, name) {
            for mask in [1, 0x80, 0xff] {
                let damaged = disk.after_power_loss(0);
                damaged.damage(name, |bytes| bytes[offset] ^= mask).unwrap();
                let salvage = scan_disk(&damaged);
                let recovered = verified_records(&salvage);
                let last_write = layout.len() - 3;
                let is_hit =
                    |position: usize| layout[position].0 == segment && layout[position].1.contains(&offset);
                for (position, (_, _, run, seq)) in layout.iter().enumerate() {
                    let hit = is_hit(position);
                    let torn = position > last_write && (last_write..position).any(is_hit);
                    assert_eq!(
                        recovered.contains(&(*run, *seq)),
                        !hit && !torn,
                        "{name} {offset}: {run} {seq}"
                    );
                }
                // Damage that makes opening fail is reported with its location.
                if let Err(error) = SegmentRunLog::open(damaged, SMALL_SEGMENTS) {
                    let damage = salvage.damages().first().expect("the damage is reported");
                    assert!(&damage.segment == name && damage.byte as usize <= offset, "{error}: {damage}");
                }
            }
        }
    }
}

#[test]
fn wrong_length_that_reaches_the_end_hides_no_records() {
    let disk = write_log(&[1, 1, 1, 1]);
    let layout = layout(&scan_disk(&disk));
    let offset = layout[1].1.start;
    let end = layout[3].1.end;
    let len = u32::try_from(end - offset - record::HEADER_BYTES).unwrap();
    disk.damage(&segment_names(&disk)[0], |bytes| {
        bytes[offset + 4..offset + 8].copy_from_slice(&len.to_le_bytes());
    })
    .unwrap();
    assert_eq!(verified_records(&scan_disk(&disk)), [(run(1), 0), (run(1), 2), (run(1), 3)]);
}

#[test]
fn lost_sector_loses_only_its_records_and_leaves_later_ones_unproven() {
    let disk = write_log(&[1, 1, 2, 2, 2, 2, 1, 3, 3]);
    let layout = layout(&scan_disk(&disk));
    assert_eq!(layout[0].0, layout[6].0, "they are in one segment");
    let wiped = layout[3].1.start..layout[4].1.end;
    disk.damage(&segment_names(&disk)[0], |bytes| bytes[wiped].fill(0)).unwrap();
    let salvage = scan_disk(&disk);
    assert_eq!(verified_records(&salvage).len(), 7);
    assert_eq!((find_run(&salvage, 2).prefix, find_run(&salvage, 2).records), (1, 2));
    assert_eq!(find_run(&salvage, 1).doubt, Some(Uncertainty::Unproven));
    let damage = &salvage.damages()[0];
    assert_eq!((damage.lost, damage.record), (Some(2), 3));
}

#[test]
fn missing_and_truncated_segments_are_reported_and_the_rest_is_read() {
    let disk = write_log(&[1, 2, 1, 3, 1, 2, 1, 1, 2, 3, 3, 3, 2, 1, 1, 2, 2, 3, 2, 1, 1, 1, 1]);
    let intact = layout(&scan_disk(&disk));
    let names = segment_names(&disk);
    assert!(names.len() >= 3, "{names:?}");
    for (removed, name) in names.iter().enumerate().take(names.len() - 1) {
        let damaged = disk.after_power_loss(0);
        damaged.remove(name).unwrap();
        let salvage = scan_disk(&damaged);
        assert_eq!(
            verified_records(&salvage).len(),
            intact.iter().filter(|record| record.0 != removed).count()
        );
        assert_eq!(
            salvage.damages().is_empty(),
            removed == 0,
            "only the loss of the first segment is undetectable"
        );
        assert!(salvage.runs().all(|found| found.doubt.is_some() || found.last > 2), "{removed}");
        for length in (0..file_size(&disk, name)).step_by(5) {
            let damaged = disk.after_power_loss(0);
            damaged.damage(name, |bytes| bytes.truncate(length)).unwrap();
            let remaining =
                intact.iter().filter(|record| record.0 != removed || record.1.end <= length).count();
            let salvage = scan_disk(&damaged);
            assert_eq!(verified_records(&salvage).len(), remaining, "{name} cut at {length}");
            let lost: u64 = salvage.damages().iter().filter_map(|damage| damage.lost).sum();
            assert_eq!(lost as usize, intact.len() - remaining);
        }
    }
}

#[test]
fn record_of_a_newer_release_is_rejected() {
    let disk = SimulatedDisk::default();
    let log = SegmentLog::open(disk.clone(), SMALL_SEGMENTS).unwrap();
    block_on(log.append(vec![Bytes::from(vec![9_u8; 40])]).unwrap()).unwrap();
    drop(log);
    assert_eq!(Salvage::of(&disk).err().unwrap().hint(), Some("use a newer Kailash"));
}

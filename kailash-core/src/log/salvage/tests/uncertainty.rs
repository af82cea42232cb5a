//! Tests of which runs are reported as possibly missing their last records.

use pollster::block_on;

use super::{
    super::{
        super::SegmentRunLog,
        Uncertainty,
        grouping::{RecordLocation, RecordsByRun},
        scan::{SegmentHole, ValidRecord},
    },
    SMALL_SEGMENTS, append, find_run, layout, run, scan_disk, segment_names, verified_records, write_log,
};
use crate::{exec::RunLog, testing::SimulatedDisk};

#[test]
fn only_runs_that_may_have_lost_their_end_are_uncertain() {
    // The hole contains one record. Run 1 ends before it, and run 3 continues after it.
    let order = [1, 3, 2, 2, 2, 3, 2];
    let lose = |index: usize| {
        let disk = write_log(&order);
        let (segment, range, ..) = layout(&scan_disk(&disk))[index].clone();
        disk.damage(&segment_names(&disk)[segment], |bytes| bytes[range.start + 30] ^= 1).unwrap();
        scan_disk(&disk)
    };
    let salvage = lose(3);
    assert_eq!((find_run(&salvage, 2).prefix, find_run(&salvage, 2).records), (1, 3));
    assert_eq!(find_run(&salvage, 1).doubt, None, "the gap in run 2 explains the hole");
    assert_eq!(find_run(&salvage, 3).doubt, None);
    let salvage = lose(5);
    assert_eq!(find_run(&salvage, 1).doubt, Some(Uncertainty::End), "the run of the lost record is unknown");
    assert_eq!(find_run(&salvage, 3).doubt, Some(Uncertainty::End));
}

#[test]
fn lost_record_makes_all_runs_of_a_compacted_log_uncertain() {
    let disk = SimulatedDisk::default();
    let log = SegmentRunLog::open(disk.clone(), SMALL_SEGMENTS).unwrap();
    append(&log, &[1, 1]);
    for n in 10..40 {
        append(&log, &[n, n, n, n]);
        block_on(log.prune(run(n))).unwrap();
    }
    append(&log, &[2, 2, 2, 2, 2, 2, 2, 2, 2]);
    drop(log);
    let salvage = scan_disk(&disk);
    assert_eq!(verified_records(&salvage).len(), 11, "pruned runs are not recovered");
    assert!(salvage.runs().all(|found| found.doubt.is_none()));
    let (segment, range, ..) = layout(&salvage)[6].clone();
    let name = &segment_names(&disk)[segment];
    disk.damage(name, |bytes| bytes[range.start + 30] ^= 1).unwrap();
    assert_eq!(find_run(&scan_disk(&disk), 1).doubt, Some(Uncertainty::End));
}

fn location(index: u64, proven: bool) -> RecordLocation {
    RecordLocation { segment: 0, record: ValidRecord { index, offset: 0, size: 0, proven } }
}

/// Returns whether a gap in run 2 explains a hole of one record that follows the end of run 1.
fn is_explained(certain: bool, proven: bool) -> bool {
    let mut by_run = RecordsByRun::default();
    by_run.add_record(run(1), 0, location(0, true));
    by_run.add_record(run(2), 0, location(1, true));
    by_run.add_record(run(2), 2, location(3, proven));
    let hole = SegmentHole { from: 0, to: 0, first_missing: 2, next: Some(3), certain };
    !by_run.uncertainties(&[hole]).contains_key(&run(1))
}

#[test]
fn only_proven_records_explain_a_hole() {
    assert!(is_explained(true, true));
    assert!(!is_explained(false, true), "a false record may hide a second lost record");
    assert!(!is_explained(true, false), "a false record does not prove that earlier records existed");
}

//! A property test of salvage with random disk corruption.

use pollster::block_on;
use proptest::prelude::*;

use super::{
    super::super::{Disk, SegmentRunLog},
    SMALL_SEGMENTS, append, records_by_index, run, scan_disk, segment_names, verified_records,
};
use crate::{exec::RunLog, testing::SimulatedDisk};

/// A way in which a failing disk corrupts a file.
#[derive(Clone, Debug)]
enum Corruption {
    Fill(prop::sample::Index, usize, u8),
    Noise(prop::sample::Index, Vec<u8>),
    /// A misdirected write.
    Copy(prop::sample::Index, prop::sample::Index, usize),
    Cut(prop::sample::Index),
    Grow(Vec<u8>),
}

fn any_corruption() -> impl Strategy<Value = Corruption> {
    let at = any::<prop::sample::Index>;
    prop_oneof![
        (at(), 1_usize..200, any::<u8>()).prop_map(|(at, length, byte)| Corruption::Fill(at, length, byte)),
        (at(), prop::collection::vec(any::<u8>(), 1..60))
            .prop_map(|(at, noise)| Corruption::Noise(at, noise)),
        (at(), at(), 1_usize..300).prop_map(|(from, to, length)| Corruption::Copy(from, to, length)),
        at().prop_map(Corruption::Cut),
        prop::collection::vec(any::<u8>(), 1..60).prop_map(Corruption::Grow),
    ]
}

impl Corruption {
    fn apply(self, bytes: &mut Vec<u8>) {
        let size = bytes.len();
        if size == 0 {
            return;
        }
        let clip = |at: usize, length: usize| at..(at + length).min(size);
        match self {
            Self::Fill(at, length, byte) => bytes[clip(at.index(size), length)].fill(byte),
            Self::Noise(at, noise) => {
                let range = clip(at.index(size), noise.len());
                bytes[range.clone()].copy_from_slice(&noise[..range.len()]);
            }
            Self::Copy(from, to, length) => {
                let from = clip(from.index(size), length.min(size - to.index(size)));
                bytes.copy_within(from, to.index(size));
            }
            Self::Cut(at) => bytes.truncate(at.index(size)),
            Self::Grow(noise) => bytes.extend(noise),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if cfg!(debug_assertions) { 300 } else { 3000 }))]

    /// For any corruption, salvage never returns a record that was not written, and never reports an incomplete run as
    /// intact.
    #[test]
    fn salvage_never_returns_a_wrong_record(
        order in prop::collection::vec(1_u128..6, 1..60),
        corruptions in prop::collection::vec((any::<prop::sample::Index>(), any_corruption()), 1..5),
        removed in prop::option::weighted(0.2, any::<prop::sample::Index>()),
        prune_at in any::<prop::sample::Index>(),
        pruned_runs in 0_u128..40,
    ) {
        // In between, other runs are written and pruned, which triggers compaction.
        let disk = SimulatedDisk::default();
        let log = SegmentRunLog::open(disk.clone(), SMALL_SEGMENTS).unwrap();
        let (early, late) = order.split_at(prune_at.index(order.len()));
        append(&log, early);
        for n in 10..10 + pruned_runs {
            append(&log, &[n, n, n]);
            block_on(log.prune(run(n))).unwrap();
        }
        append(&log, late);
        drop(log);
        let layout = records_by_index(&scan_disk(&disk));
        let names = segment_names(&disk);
        for (name, corruption) in corruptions {
            disk.damage(&names[name.index(names.len())], |bytes| corruption.apply(bytes)).unwrap();
        }
        if let Some(name) = removed {
            disk.remove(&names[name.index(names.len())]).unwrap();
        }
        let salvage = scan_disk(&disk);
        prop_assert!(verified_records(&salvage).iter().all(|(of, _)| u128::from_be_bytes(*of.as_bytes()) < 50));
        // Records lost at the end of the log count as a torn write, as they do when the log is opened.
        let end = records_by_index(&salvage).keys().next_back().map_or(0, |last| last + 1);
        for found in salvage.runs().filter(|found| found.prefix == found.records && found.doubt.is_none()) {
            let torn = layout.range(end..).filter(|(_, (of, _))| *of == found.run).count();
            let written = order.iter().filter(|of| run(**of) == found.run).count();
            let is_complete = match written {
                // A pruned run only reappears if its tombstone was at the end of the log.
                0 => salvage.locate(found.run, found.last).is_some_and(|location| location.record.index + 1 == end),
                _ => found.records as usize + torn == written,
            };
            prop_assert!(is_complete, "{:?} of {:?}, {:?}", found, order, salvage.damages());
        }
    }
}

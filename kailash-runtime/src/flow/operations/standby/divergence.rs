//! Finds the common prefix of two copies of a ledger.
//!
//! Each record names the epoch that wrote it, and an epoch has one writer. Two copies that have a record of the same epoch
//! at the same index are therefore equal up to it, as in Raft. They can differ only in records that were never released.

use kailash_core::{Result, log::SegmentLog};

use super::protocol::{Adjustment, LedgerPosition};
use crate::flow::storage::durable::epoch_at;

/// The epochs of a sequence of records. They never decrease.
pub(super) trait EpochSequence {
    /// Returns the indices of the records.
    fn range(&self) -> std::ops::Range<u64>;

    fn epoch(&self, index: u64) -> Result<u64>;

    /// Returns the index of the first record after `epoch`.
    fn end_of_epoch(&self, epoch: u64) -> Result<u64> {
        let std::ops::Range { start: mut low, end: mut high } = self.range();
        while low < high {
            let middle = low + (high - low) / 2;
            if self.epoch(middle)? <= epoch { low = middle + 1 } else { high = middle }
        }
        Ok(low)
    }

    fn position(&self, released: u64) -> Result<LedgerPosition> {
        let range = self.range();
        let last_epoch = (!range.is_empty()).then(|| self.epoch(range.end - 1)).transpose()?;
        Ok(LedgerPosition { first: range.start, next: range.end, last_epoch, released })
    }
}

impl EpochSequence for SegmentLog {
    fn range(&self) -> std::ops::Range<u64> {
        self.first()..self.next()
    }

    fn epoch(&self, index: u64) -> Result<u64> {
        epoch_at(self, index)
    }
}

/// Returns how the standby at `position` must change. The owner still needs its records from `first_needed` on.
pub(super) fn adjustment(
    owner: &impl EpochSequence,
    first_needed: u64,
    position: LedgerPosition,
) -> Result<Adjustment> {
    let restart = Adjustment::Restart(first_needed);
    let Some(last_epoch) = position.last_epoch else {
        return Ok(if position.next == first_needed { Adjustment::Keep } else { restart });
    };
    let range = owner.range();
    let shared = position.next.min(range.end);
    if shared <= range.start || shared < first_needed {
        return Ok(restart);
    }
    if shared == position.next && owner.epoch(shared - 1)? == last_epoch {
        return Ok(Adjustment::Keep);
    }
    let next = shared.min(owner.end_of_epoch(last_epoch)?);
    Ok(if next <= range.start {
        restart
    } else {
        Adjustment::Truncate { next, epoch: owner.epoch(next - 1)? }
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    impl EpochSequence for Vec<u64> {
        fn range(&self) -> std::ops::Range<u64> {
            0..self.len() as u64
        }

        fn epoch(&self, index: u64) -> Result<u64> {
            Ok(self[index as usize])
        }
    }

    proptest! {
        /// After a common prefix, each later epoch has written to one copy only.
        #[test]
        fn standby_is_cut_exactly_to_the_common_prefix(
            common in prop::collection::vec(0..4_usize, 0..4),
            overhang in (any::<bool>(), 0..4_usize),
            later in prop::collection::vec((any::<bool>(), 1..4_usize), 0..6),
        ) {
            let prefix: Vec<u64> = (1..).zip(&common).flat_map(|(epoch, count)| vec![epoch; *count]).collect();
            let mut copies = [prefix.clone(), prefix.clone()];
            for (epoch, (side, count)) in (common.len() as u64..).zip([overhang].into_iter().chain(later)) {
                copies[usize::from(side)].extend(vec![epoch; count]);
            }
            let [owner, mut standby] = copies;
            for round in 0.. {
                prop_assert!(round < 20);
                match adjustment(&owner, 0, standby.position(0).unwrap()).unwrap() {
                    Adjustment::Keep => break,
                    Adjustment::Restart(_) => standby.clear(),
                    Adjustment::Truncate { next, epoch } => {
                        standby.truncate(next.min(standby.end_of_epoch(epoch).unwrap()) as usize);
                    }
                }
            }
            prop_assert_eq!(standby, prefix);
        }
    }

    #[test]
    fn standby_that_lacks_purged_records_restarts() {
        let owner = vec![1; 10];
        let standby = vec![1; 4];
        assert_eq!(adjustment(&owner, 5, standby.position(0).unwrap()).unwrap(), Adjustment::Restart(5));
        assert_eq!(adjustment(&owner, 4, standby.position(0).unwrap()).unwrap(), Adjustment::Keep);
    }
}

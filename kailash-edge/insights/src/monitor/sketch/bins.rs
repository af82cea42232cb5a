//! Counts of values by the logarithm of their size, in a bounded number of bins.

use crate::monitor::varint;

/// The most bins. At 1 % they span 17 powers of ten; what is smaller counts as the smallest.
pub(super) const MAX_BINS: usize = 2048;

/// No finite number falls into a bin further out.
const FURTHEST: u32 = 100_000;

/// How many values fell into each bin; bins are numbered by size.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Bins {
    /// The number of the first bin in `counts`.
    first: i32,
    counts: Vec<u64>,
}

impl Bins {
    pub(super) fn add(&mut self, bin: i32, count: u64) {
        if self.counts.is_empty() {
            self.first = bin;
        }
        let last = self.first.saturating_add(self.counts.len() as i32 - 1).max(bin);
        let lowest = last.saturating_sub(MAX_BINS as i32 - 1);
        if lowest > self.first {
            self.collapse(lowest);
        }
        let bin = bin.max(lowest);
        if bin < self.first {
            let more = (self.first - bin) as usize;
            self.counts.splice(0..0, std::iter::repeat_n(0, more));
            self.first = bin;
        }
        let place = (bin - self.first) as usize;
        if place >= self.counts.len() {
            self.counts.resize(place + 1, 0);
        }
        self.counts[place] = self.counts[place].saturating_add(count);
    }

    /// Puts all below `lowest` into that bin.
    fn collapse(&mut self, lowest: i32) {
        let gone = (i64::from(lowest) - i64::from(self.first)).min(self.counts.len() as i64) as usize;
        let sum = self.counts.drain(..gone).fold(0_u64, u64::saturating_add);
        self.first = lowest;
        match self.counts.first_mut() {
            Some(count) => *count = count.saturating_add(sum),
            None => self.counts.push(sum),
        }
    }

    /// Bins with values, smallest first.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (i32, u64)> {
        (self.first..).zip(&self.counts).map(|(bin, count)| (bin, *count)).collect::<Vec<_>>().into_iter()
    }

    pub(super) fn total(&self) -> u64 {
        self.counts.iter().fold(0, |sum, count| sum.saturating_add(*count))
    }

    pub(super) fn merge(&mut self, other: &Self) {
        // From the largest on, so that small ones fall into the right bin at once.
        for (bin, count) in other.iter().rev().filter(|(_, count)| *count > 0) {
            self.add(bin, count);
        }
    }

    /// Only bins with values take room.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let filled: Vec<_> = self.iter().filter(|(_, count)| *count > 0).collect();
        varint::put(out, filled.len() as u64);
        let mut before = 0;
        for (bin, count) in filled {
            varint::put_signed(out, i64::from(bin) - before);
            varint::put(out, count);
            before = i64::from(bin);
        }
    }

    pub(super) fn read(bytes: &mut &[u8]) -> Option<Self> {
        let mut bins = Self::default();
        let mut bin = 0_i64;
        for _ in 0..varint::take(bytes).filter(|bins| *bins <= MAX_BINS as u64)? {
            bin = bin.checked_add(varint::take_signed(bytes)?)?;
            let bin = i32::try_from(bin).ok().filter(|bin| bin.unsigned_abs() <= FURTHEST)?;
            bins.add(bin, varint::take(bytes)?);
        }
        Some(bins)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn nothing_is_lost_and_bins_stay_bounded(
            values in prop::collection::vec((prop_oneof![-99_000..99_000_i32, -20..20_i32], 1_u64..9), 0..60),
        ) {
            let mut bins = Bins::default();
            for (bin, count) in &values {
                bins.add(*bin, *count);
                prop_assert!(bins.counts.len() <= MAX_BINS);
            }
            prop_assert_eq!(bins.total(), values.iter().map(|value| value.1).sum::<u64>());
            let mut bytes = Vec::new();
            bins.write(&mut bytes);
            let read = Bins::read(&mut &bytes[..]).unwrap();
            let filled = |bins: &Bins| bins.iter().filter(|bin| bin.1 > 0).collect::<Vec<_>>();
            prop_assert_eq!(filled(&read), filled(&bins));
        }
    }
}

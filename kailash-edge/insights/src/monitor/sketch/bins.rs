//! A bounded histogram with logarithmic bins.

use crate::monitor::varint;

/// Maximum number of bins. At 1 % error they span 17 orders of magnitude; smaller values fall into the lowest bin.
pub(super) const MAX_BINS: usize = 2048;

/// Upper bound on the absolute bin index of any finite number.
const MAX_BIN_INDEX: u32 = 100_000;

/// Counts per bin; the bin index grows with the magnitude.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LogBins {
    /// Index of the first bin in `counts`.
    first: i32,
    counts: Vec<u64>,
}

impl LogBins {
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
            let missing = (self.first - bin) as usize;
            self.counts.splice(0..0, std::iter::repeat_n(0, missing));
            self.first = bin;
        }
        let index = (bin - self.first) as usize;
        if index >= self.counts.len() {
            self.counts.resize(index + 1, 0);
        }
        self.counts[index] = self.counts[index].saturating_add(count);
    }

    /// Merges all bins below `lowest` into that bin.
    fn collapse(&mut self, lowest: i32) {
        let collapsed = (i64::from(lowest) - i64::from(self.first)).min(self.counts.len() as i64) as usize;
        let sum = self.counts.drain(..collapsed).fold(0_u64, u64::saturating_add);
        self.first = lowest;
        match self.counts.first_mut() {
            Some(count) => *count = count.saturating_add(sum),
            None => self.counts.push(sum),
        }
    }

    /// Iterates over the bins and their counts, in ascending order.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (i32, u64)> {
        (self.first..).zip(&self.counts).map(|(bin, count)| (bin, *count)).collect::<Vec<_>>().into_iter()
    }

    pub(super) fn total(&self) -> u64 {
        self.counts.iter().fold(0, |sum, count| sum.saturating_add(*count))
    }

    pub(super) fn merge(&mut self, other: &Self) {
        // Start with the largest bin, so that small values go directly to their final bin.
        for (bin, count) in other.iter().rev().filter(|(_, count)| *count > 0) {
            self.add(bin, count);
        }
    }

    /// Encodes the non-empty bins.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let filled: Vec<_> = self.iter().filter(|(_, count)| *count > 0).collect();
        varint::put(out, filled.len() as u64);
        let mut previous = 0;
        for (bin, count) in filled {
            varint::put_signed(out, i64::from(bin) - previous);
            varint::put(out, count);
            previous = i64::from(bin);
        }
    }

    pub(super) fn read(bytes: &mut &[u8]) -> Option<Self> {
        let mut bins = Self::default();
        let mut bin = 0_i64;
        for _ in 0..varint::read(bytes).filter(|bins| *bins <= MAX_BINS as u64)? {
            bin = bin.checked_add(varint::read_signed(bytes)?)?;
            let bin = i32::try_from(bin).ok().filter(|bin| bin.unsigned_abs() <= MAX_BIN_INDEX)?;
            bins.add(bin, varint::read(bytes)?);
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
        fn bins_stay_bounded_and_preserve_the_total(
            values in prop::collection::vec((prop_oneof![-99_000..99_000_i32, -20..20_i32], 1_u64..9), 0..60),
        ) {
            let mut bins = LogBins::default();
            for (bin, count) in &values {
                bins.add(*bin, *count);
                prop_assert!(bins.counts.len() <= MAX_BINS);
            }
            prop_assert_eq!(bins.total(), values.iter().map(|value| value.1).sum::<u64>());
            let mut bytes = Vec::new();
            bins.write(&mut bytes);
            let read = LogBins::read(&mut &bytes[..]).unwrap();
            let filled = |bins: &LogBins| bins.iter().filter(|bin| bin.1 > 0).collect::<Vec<_>>();
            prop_assert_eq!(filled(&read), filled(&bins));
        }
    }
}

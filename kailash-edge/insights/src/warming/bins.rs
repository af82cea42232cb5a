//! Histogram bins for idle times: one per tick up to 64 ticks, then eight per octave (doubling). Timer periods stay
//! distinguishable, and a day of minutes fits into 104 bins.

/// Idle times of this length or more are out of range: a cold start is the better choice for such an application.
pub(super) const RANGE_TICKS: u32 = 2048;
const EXACT_BINS: u32 = 64;
const BINS_PER_OCTAVE: u32 = 8;
/// The number of bins. The first bin, for zero ticks, stays empty.
pub(super) const BIN_COUNT: usize = 104;
/// The number of bins that are processed together.
pub(super) const BLOCK: usize = 8;
/// The number of octaves in the range.
pub(super) const OCTAVES: usize = 11;

/// Returns the bin of an idle time of `ticks`, or `None` if it is out of range. Zero counts as one tick.
pub(super) fn bin_of(ticks: u32) -> Option<usize> {
    let ticks = ticks.max(1);
    if ticks >= RANGE_TICKS {
        return None;
    }
    if ticks < EXACT_BINS {
        return Some(ticks as usize);
    }
    let octave = ticks.ilog2() - EXACT_BINS.ilog2();
    let width = (EXACT_BINS / BINS_PER_OCTAVE) << octave;
    let start = EXACT_BINS << octave;
    Some((EXACT_BINS + octave * BINS_PER_OCTAVE + (ticks - start) / width) as usize)
}

const fn start_of(bin: usize) -> u32 {
    let bin = bin as u32;
    if bin < EXACT_BINS {
        return bin;
    }
    let octave = (bin - EXACT_BINS) / BINS_PER_OCTAVE;
    let step = (bin - EXACT_BINS) % BINS_PER_OCTAVE;
    (EXACT_BINS << octave) + step * ((EXACT_BINS / BINS_PER_OCTAVE) << octave)
}

/// The shortest idle time of each bin, in ticks, followed by the end of the last bin.
pub(super) static START: [u32; BIN_COUNT + 1] = {
    let mut starts = [0; BIN_COUNT + 1];
    let mut bin = 0;
    while bin <= BIN_COUNT {
        starts[bin] = start_of(bin);
        bin += 1;
    }
    starts
};

/// The width of each bin, in ticks.
pub(super) static WIDTH: [f32; BIN_COUNT] = {
    let mut widths = [1.0; BIN_COUNT];
    let mut bin = 0;
    while bin < BIN_COUNT {
        widths[bin] = (start_of(bin + 1) - start_of(bin)) as f32;
        bin += 1;
    }
    widths
};

/// The octave of each bin.
pub(super) static OCTAVE: [u8; BIN_COUNT] = {
    let mut octaves = [0; BIN_COUNT];
    let mut bin = 1;
    while bin < BIN_COUNT {
        octaves[bin] = start_of(bin).ilog2() as u8;
        bin += 1;
    }
    octaves
};

/// Returns the values of the block of bins that starts at `from`.
pub(super) fn lanes(values: &[f32], from: usize) -> [f32; BLOCK] {
    let mut lanes = [0.0; BLOCK];
    lanes.copy_from_slice(&values[from..from + BLOCK]);
    lanes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_is_within_the_bounds_of_its_bin() {
        for ticks in 1..RANGE_TICKS {
            let bin = bin_of(ticks).unwrap();
            assert!(START[bin] <= ticks && ticks < START[bin + 1], "{ticks} is not in bin {bin}");
        }
        assert_eq!(bin_of(RANGE_TICKS), None);
        assert_eq!(START[BIN_COUNT], RANGE_TICKS);
        assert_eq!(bin_of(0), Some(1));
    }
}

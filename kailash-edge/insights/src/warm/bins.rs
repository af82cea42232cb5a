//! Bins of idle times: one per tick up to 64 ticks, then eight per doubling, so that the length of a timer's period stays
//! visible while a day of minutes fits into 104 numbers.

/// Idle times from here on are out of range: such an application is better met cold.
pub(super) const RANGE: u32 = 2048;
const EXACT: u32 = 64;
const PER_DOUBLING: u32 = 8;
/// How many bins there are; the first one, of no ticks, stays empty.
pub(super) const COUNT: usize = 104;
/// How many bins are worked on at a time.
pub(super) const BLOCK: usize = 8;
/// How many doublings of a tick the range has.
pub(super) const OCTAVES: usize = 11;

/// The bin of an idle time of `ticks`, or nothing when it is out of range. Zero counts as one tick.
pub(super) fn of(ticks: u32) -> Option<usize> {
    let ticks = ticks.max(1);
    if ticks >= RANGE {
        return None;
    }
    if ticks < EXACT {
        return Some(ticks as usize);
    }
    let doubling = ticks.ilog2() - EXACT.ilog2();
    let width = (EXACT / PER_DOUBLING) << doubling;
    let begin = EXACT << doubling;
    Some((EXACT + doubling * PER_DOUBLING + (ticks - begin) / width) as usize)
}

const fn begin_of(bin: usize) -> u32 {
    let bin = bin as u32;
    if bin < EXACT {
        return bin;
    }
    let (doubling, step) = ((bin - EXACT) / PER_DOUBLING, (bin - EXACT) % PER_DOUBLING);
    (EXACT << doubling) + step * ((EXACT / PER_DOUBLING) << doubling)
}

/// The shortest idle time of each bin, in ticks, and the end of the last one.
pub(super) static BEGIN: [u32; COUNT + 1] = {
    let mut begins = [0; COUNT + 1];
    let mut bin = 0;
    while bin <= COUNT {
        begins[bin] = begin_of(bin);
        bin += 1;
    }
    begins
};

/// How many ticks long each bin is.
pub(super) static WIDTH: [f32; COUNT] = {
    let mut widths = [1.0; COUNT];
    let mut bin = 0;
    while bin < COUNT {
        widths[bin] = (begin_of(bin + 1) - begin_of(bin)) as f32;
        bin += 1;
    }
    widths
};

/// The doubling in which each bin lies.
pub(super) static OCTAVE: [u8; COUNT] = {
    let mut octaves = [0; COUNT];
    let mut bin = 1;
    while bin < COUNT {
        octaves[bin] = begin_of(bin).ilog2() as u8;
        bin += 1;
    }
    octaves
};

/// The values of the block of bins from `from` on.
pub(super) fn lanes(values: &[f32], from: usize) -> [f32; BLOCK] {
    let mut lanes = [0.0; BLOCK];
    lanes.copy_from_slice(&values[from..from + BLOCK]);
    lanes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_idle_time_lies_in_the_bin_that_begins_at_or_before_it() {
        for ticks in 1..RANGE {
            let bin = of(ticks).unwrap();
            assert!(BEGIN[bin] <= ticks && ticks < BEGIN[bin + 1], "{ticks} is not in bin {bin}");
        }
        assert_eq!(of(RANGE), None);
        assert_eq!(BEGIN[COUNT], RANGE);
        assert_eq!(of(0), Some(1));
    }
}

//! From what a strategy says to a probability: of what was said to be so likely, that share came true.
//!
//! Isotonic regression (pool adjacent violators; M. Ayer and others, 1955) over twenty bins. Until outcomes are known, each bin
//! believes what was said.

use serde::{Deserialize, Serialize};

const BINS: usize = 20;
/// How many outcomes it takes to outweigh what was said.
const PRIOR: f64 = 8.0;
/// The most outcomes that a bin counts as: older ones fade.
const MOST: f64 = 200.0;

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Bin {
    count: f64,
    said: f64,
    used: f64,
}

/// Neighbouring bins that have one share.
struct Block {
    weight: f64,
    low: f64,
    high: f64,
    used: f64,
}

/// What came of the predictions of one strategy.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Calibration([Bin; BINS]);

impl Calibration {
    /// Notes what came of a prediction.
    pub(super) fn learn(&mut self, said: f64, used: bool) {
        let bin = &mut self.0[((said * BINS as f64) as usize).min(BINS - 1)];
        if bin.count >= MOST {
            let left = 1.0 - 1.0 / MOST;
            *bin = Bin { count: bin.count * left, said: bin.said * left, used: bin.used * left };
        }
        bin.count += 1.0;
        bin.said += said;
        bin.used += f64::from(u8::from(used));
    }

    /// The probability that what was `said` comes true.
    pub(super) fn of(&self, said: f64) -> f64 {
        let mut blocks: Vec<Block> = Vec::with_capacity(BINS);
        for (index, bin) in self.0.iter().enumerate() {
            let centre = (index as f64 + 0.5) / BINS as f64;
            let weight = bin.count + PRIOR;
            let mean = (bin.said + PRIOR * centre) / weight;
            let used = (bin.used + PRIOR * centre) / weight;
            let mut block = Block { weight, low: mean, high: mean, used };
            while let Some(last) = blocks.pop_if(|last| last.used > block.used) {
                let weight = last.weight + block.weight;
                let used = (last.weight * last.used + block.weight * block.used) / weight;
                block = Block { weight, low: last.low, high: block.high, used };
            }
            blocks.push(block);
        }
        // Straight lines between the blocks, and from nothing to the first; above the last nothing is surer than what came true.
        let mut before = (0.0, 0.0);
        for point in blocks.iter().flat_map(|block| [(block.low, block.used), (block.high, block.used)]) {
            if said <= point.0 {
                let share = if point.0 > before.0 { (said - before.0) / (point.0 - before.0) } else { 1.0 };
                return before.1 + share * (point.1 - before.1);
            }
            before = point;
        }
        before.1
    }

    pub(super) fn is_sound(&self) -> bool {
        let sound = |bin: &Bin| {
            let Bin { count, said, used } = *bin;
            (0.0..=MOST + 1.0).contains(&count)
                && (0.0..=count).contains(&said)
                && (0.0..=count).contains(&used)
        };
        self.0.iter().all(sound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_is_too_sure_is_believed_less() {
        let mut calibration = Calibration::default();
        for said in [0.1, 0.5, 0.9] {
            assert!((calibration.of(said) - said).abs() < 1e-9, "{said}");
        }
        (0..300).for_each(|outcome| calibration.learn(0.9, outcome % 2 == 0));
        let sure = calibration.of(0.9);
        assert!((0.45..0.6).contains(&sure), "{sure}");
        let all: Vec<f64> = (0..=100).map(|said| calibration.of(f64::from(said) / 100.0)).collect();
        assert!(all.is_sorted() && all.iter().all(|chance| (0.0..=1.0).contains(chance)), "{all:?}");
        assert!(calibration.is_sound());
    }
}

//! Finds the window in which a key stays loaded, by maximizing the expected gain at a given price per loaded tick.
//!
//! A warm return has a value, and every loaded tick has a price. The gain of a bin is `return_value * P(return in the
//! bin) - price * E[ticks loaded in the bin]`. The best window is the contiguous range of bins with the largest sum
//! (Kadane's algorithm). A window starts immediately, or later at the cost of a reload.

use super::bins;

/// The values and costs that determine the best window.
#[derive(Clone, Copy, Debug)]
pub(super) struct WindowCosts {
    /// The value of a warm return.
    pub(super) return_value: f32,
    /// The cost of a loaded tick.
    pub(super) price: f32,
    /// The cost of a reload, in loaded ticks.
    pub(super) reload: f32,
    /// The shortest time for which unloading is considered, in ticks.
    pub(super) shortest_unload: u32,
}

/// The ticks after a use in which a key is loaded, from `begin` until `end`. If `begin` is 0, the key is not unloaded
/// first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LoadWindow {
    pub(super) begin: u32,
    pub(super) end: u32,
}

/// An incremental search for the best window, over the bins in order.
pub(super) struct WindowSearch {
    costs: WindowCosts,
    /// The probability that the key has not returned yet.
    survival: f32,
    /// The gain of staying loaded from the use until the current bin.
    immediate_gain: f32,
    /// The gain of the best delayed window that extends to the current bin, and its first bin.
    delayed_gain: f32,
    delayed_first_bin: usize,
    best: f32,
    first_bin: usize,
    last_bin: usize,
}

impl WindowSearch {
    pub(super) fn new(costs: WindowCosts) -> Self {
        let delayed_gain = f32::NEG_INFINITY;
        Self {
            costs,
            survival: 1.0,
            immediate_gain: 0.0,
            delayed_gain,
            delayed_first_bin: 1,
            best: 0.0,
            first_bin: 0,
            last_bin: 0,
        }
    }

    /// Processes the hazard of the next bin. Returns false once no later bin can change the result.
    pub(super) fn step(&mut self, bin: usize, hazard: f32) -> bool {
        let WindowCosts { return_value, price, reload, shortest_unload } = self.costs;
        let returns = self.survival * hazard;
        let width = bins::WIDTH[bin];
        let ticks = width * (self.survival - returns) + 0.5 * (width + 1.0) * returns;
        let gain = return_value * returns - price * ticks;
        let reload_gain = -price * reload * self.survival;
        if bins::START[bin] >= shortest_unload && self.delayed_gain < reload_gain {
            self.delayed_gain = reload_gain;
            self.delayed_first_bin = bin;
        }
        self.immediate_gain += gain;
        self.delayed_gain += gain;
        if self.immediate_gain > self.best {
            self.best = self.immediate_gain;
            self.first_bin = 0;
            self.last_bin = bin;
        }
        if self.delayed_gain > self.best {
            self.best = self.delayed_gain;
            self.first_bin = self.delayed_first_bin;
            self.last_bin = bin;
        }
        self.survival -= returns;
        return_value * self.survival > self.best - self.immediate_gain.max(self.delayed_gain).max(0.0)
    }

    /// Returns the best window so far.
    pub(super) fn window(&self) -> LoadWindow {
        if self.last_bin == 0 {
            return LoadWindow { begin: 0, end: 0 };
        }
        let begin = if self.first_bin == 0 { 0 } else { bins::START[self.first_bin] };
        LoadWindow { begin, end: (bins::START[self.last_bin + 1] - 1).max(begin + 1) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COSTS: WindowCosts =
        WindowCosts { return_value: 1.0, price: 0.02, reload: 1.0, shortest_unload: 2 };

    fn best(costs: WindowCosts, hazard: impl Fn(u32) -> f32) -> LoadWindow {
        let mut search = WindowSearch::new(costs);
        (1..bins::BIN_COUNT).take_while(|&bin| search.step(bin, hazard(bins::START[bin]))).count();
        search.window()
    }

    #[test]
    fn timer_is_loaded_just_before_it_fires() {
        let window = best(COSTS, |tick| if tick == 30 { 0.95 } else { 0.0 });
        assert_eq!(window, LoadWindow { begin: 30, end: 31 });
    }

    #[test]
    fn key_that_returns_soon_stays_loaded() {
        let window = best(COSTS, |tick| if tick <= 5 { 0.3 } else { 0.001 });
        assert_eq!(window, LoadWindow { begin: 0, end: 5 });
    }

    #[test]
    fn key_that_rarely_returns_is_unloaded() {
        assert_eq!(best(COSTS, |_| 0.001), LoadWindow { begin: 0, end: 0 });
    }

    #[test]
    fn higher_price_shortens_the_window() {
        let decaying = |tick: u32| 0.3 / tick as f32;
        let cheap = best(COSTS, decaying).end;
        let expensive = best(WindowCosts { price: 0.05, ..COSTS }, decaying).end;
        assert!(cheap > expensive && expensive > 0, "{cheap} {expensive}");
    }
}

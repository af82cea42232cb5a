//! The window in which to stay loaded: where the expected gain is highest, at a given price for a loaded tick.
//!
//! A return met warm has a worth; every tick loaded has a price. Bin by bin of the idle time the gain is
//! `worth * P(returns in it) - price * E[ticks loaded in it]`, and the best window is the run of bins with the largest sum
//! (Kadane's algorithm). It begins at once, or later; then it pays for loading once more.

use super::bins;

/// What a window is chosen by.
#[derive(Clone, Copy, Debug)]
pub(super) struct Terms {
    /// What a warm return is worth.
    pub(super) worth: f32,
    /// What a loaded tick costs.
    pub(super) price: f32,
    /// What loading once more costs, in loaded ticks.
    pub(super) reload: f32,
    /// The shortest time for which unloading is considered, in ticks.
    pub(super) shortest_unload: u32,
}

/// Ticks after a use: loaded from `begin` on, or all along when that is 0, until `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Window {
    pub(super) begin: u32,
    pub(super) end: u32,
}

/// A search through the bins, in their order.
pub(super) struct Search {
    terms: Terms,
    /// Chance that the key has not returned yet.
    alive: f32,
    /// Gain of staying loaded from the use until the newest bin.
    kept: f32,
    /// Gain of the best window that was begun later and lasts until the newest bin, and its first bin.
    later: f32,
    later_begin: usize,
    best: f32,
    first_bin: usize,
    last_bin: usize,
}

impl Search {
    pub(super) fn new(terms: Terms) -> Self {
        let later = f32::NEG_INFINITY;
        Self { terms, alive: 1.0, kept: 0.0, later, later_begin: 1, best: 0.0, first_bin: 0, last_bin: 0 }
    }

    /// Takes the hazard of the next bin. False once no later bin can change the answer.
    pub(super) fn step(&mut self, bin: usize, hazard: f32) -> bool {
        let Terms { worth, price, reload, shortest_unload } = self.terms;
        let returns = self.alive * hazard;
        let width = bins::WIDTH[bin];
        let ticks = width * (self.alive - returns) + 0.5 * (width + 1.0) * returns;
        let gain = worth * returns - price * ticks;
        let begun_here = -price * reload * self.alive;
        if bins::BEGIN[bin] >= shortest_unload && self.later < begun_here {
            (self.later, self.later_begin) = (begun_here, bin);
        }
        self.kept += gain;
        self.later += gain;
        if self.kept > self.best {
            (self.best, self.first_bin, self.last_bin) = (self.kept, 0, bin);
        }
        if self.later > self.best {
            (self.best, self.first_bin, self.last_bin) = (self.later, self.later_begin, bin);
        }
        self.alive -= returns;
        worth * self.alive > self.best - self.kept.max(self.later).max(0.0)
    }

    /// The best window so far.
    pub(super) fn window(&self) -> Window {
        if self.last_bin == 0 {
            return Window { begin: 0, end: 0 };
        }
        let begin = if self.first_bin == 0 { 0 } else { bins::BEGIN[self.first_bin] };
        Window { begin, end: (bins::BEGIN[self.last_bin + 1] - 1).max(begin + 1) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TERMS: Terms = Terms { worth: 1.0, price: 0.02, reload: 1.0, shortest_unload: 2 };

    fn best(terms: Terms, hazard: impl Fn(u32) -> f32) -> Window {
        let mut search = Search::new(terms);
        (1..bins::COUNT).take_while(|&bin| search.step(bin, hazard(bins::BEGIN[bin]))).count();
        search.window()
    }

    #[test]
    fn a_timer_is_loaded_just_before_it_fires() {
        let window = best(TERMS, |tick| if tick == 30 { 0.95 } else { 0.0 });
        assert_eq!(window, Window { begin: 30, end: 31 });
    }

    #[test]
    fn what_returns_soon_stays_loaded() {
        let window = best(TERMS, |tick| if tick <= 5 { 0.3 } else { 0.001 });
        assert_eq!(window, Window { begin: 0, end: 5 });
    }

    #[test]
    fn what_hardly_returns_is_not_worth_a_tick() {
        assert_eq!(best(TERMS, |_| 0.001), Window { begin: 0, end: 0 });
    }

    #[test]
    fn a_higher_price_shortens_the_window() {
        let fading = |tick: u32| 0.3 / tick as f32;
        let cheap = best(TERMS, fading).end;
        let dear = best(Terms { price: 0.05, ..TERMS }, fading).end;
        assert!(cheap > dear && dear > 0, "{cheap} {dear}");
    }
}

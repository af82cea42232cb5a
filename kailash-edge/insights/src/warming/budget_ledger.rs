//! Tracks the idle load per tick, and adjusts the price of a loaded tick to meet the budget.
//!
//! Each window adds two deltas to a ring of future ticks, one at its start and one at its end. A return cancels the
//! remainder. The load of each tick is therefore available without scanning the keys. The price is the Lagrange
//! multiplier of the budget: it rises exponentially with overspending, which pulls the mean load back to the budget.

use super::bins::RANGE_TICKS;
use super::window::LoadWindow;

/// The length of the ring. It exceeds every window and every clock step.
const RING_TICKS: usize = 2 * RANGE_TICKS as usize;
/// After this many ticks, the sums become exponential moving averages.
const AVERAGING_TICKS: f64 = 1440.0;

/// The current load and its scheduled changes.
#[derive(Clone, Debug)]
struct LoadSchedule {
    now: i64,
    changes: Vec<i64>,
}

impl LoadSchedule {
    fn new() -> Self {
        Self { now: 0, changes: vec![0; RING_TICKS] }
    }

    fn change(&mut self, current_tick: u32, tick: u32, weight: i64) {
        if tick <= current_tick {
            self.now = self.now.saturating_add(weight);
        } else if (tick - current_tick) < RING_TICKS as u32 {
            let change = &mut self.changes[tick as usize % RING_TICKS];
            *change = change.saturating_add(weight);
        }
    }

    fn hold(&mut self, current_tick: u32, since: u32, window: LoadWindow, weight: i64) {
        self.change(current_tick, since.saturating_add(window.begin), weight);
        self.change(current_tick, since.saturating_add(window.end), -weight);
    }

    /// Advances to the next tick.
    fn step(&mut self, tick: u32) {
        self.now = self.now.saturating_add(std::mem::take(&mut self.changes[tick as usize % RING_TICKS]));
    }
}

/// Compares the idle load with the budget.
#[derive(Clone, Debug)]
pub(super) struct BudgetLedger {
    current_tick: u32,
    held: LoadSchedule,
    /// The load allowed per tick.
    allowance: IdleAllowance,
    /// The actual and the allowed load, summed over the ticks. Contributions older than [`AVERAGING_TICKS`] decay.
    spent: f64,
    allowed: f64,
    ticks: f64,
}

/// The load allowed per tick.
#[derive(Clone, Debug)]
pub(super) enum IdleAllowance {
    /// A share of the load under a fixed keep-alive of `keep_alive` ticks.
    Share { keep_alive: u32, share: f64, baseline: Box<BaselineLoad> },
    /// The same load in every tick.
    Constant(f64),
}

/// The load that a fixed keep-alive would cause.
#[derive(Clone, Debug)]
pub(super) struct BaselineLoad(LoadSchedule);

impl IdleAllowance {
    pub(super) fn share(keep_alive: u32, share: f64) -> Self {
        Self::Share {
            keep_alive: keep_alive.clamp(1, RANGE_TICKS),
            share,
            baseline: Box::new(BaselineLoad(LoadSchedule::new())),
        }
    }
}

impl BudgetLedger {
    pub(super) fn new(allowance: IdleAllowance) -> Self {
        Self { current_tick: 0, held: LoadSchedule::new(), allowance, spent: 0.0, allowed: 0.0, ticks: 0.0 }
    }

    /// Accounts for all ticks before `now`.
    pub(super) fn advance(&mut self, now: u32) {
        if now.saturating_sub(self.current_tick) >= RING_TICKS as u32 {
            self.current_tick = now - RING_TICKS as u32;
        }
        while self.current_tick < now {
            let allowed = match &self.allowance {
                IdleAllowance::Share { share, baseline, .. } => share * baseline.0.now as f64,
                IdleAllowance::Constant(allowed) => *allowed,
            };
            // There is no baseline before the first use.
            if allowed > 0.0 || self.ticks > 0.0 {
                let decay = if self.ticks < AVERAGING_TICKS { 1.0 } else { 1.0 - 1.0 / AVERAGING_TICKS };
                self.ticks = self.ticks * decay + 1.0;
                self.spent = self.spent * decay + self.held.now as f64;
                self.allowed = self.allowed * decay + allowed;
            }
            self.current_tick += 1;
            self.held.step(self.current_tick);
            if let IdleAllowance::Share { baseline, .. } = &mut self.allowance {
                baseline.0.step(self.current_tick);
            }
        }
    }

    /// Records that a key of size `weight`, used at `since`, is loaded during `window`.
    pub(super) fn hold(&mut self, since: u32, window: LoadWindow, weight: i64) {
        self.held.hold(self.current_tick, since, window, weight);
        if let IdleAllowance::Share { keep_alive, baseline, .. } = &mut self.allowance {
            baseline.0.hold(self.current_tick, since, LoadWindow { begin: 0, end: *keep_alive }, weight);
        }
    }

    /// Cancels the remaining window of a key that was used at `since` and is used again at `now`.
    pub(super) fn release(&mut self, since: u32, window: LoadWindow, weight: i64, now: u32) {
        let elapsed = now.saturating_sub(since);
        let remaining = |window: LoadWindow| LoadWindow {
            begin: window.begin.max(elapsed),
            end: window.end.max(elapsed),
        };
        self.held.hold(self.current_tick, since, remaining(window), -weight);
        if let IdleAllowance::Share { keep_alive, baseline, .. } = &mut self.allowance {
            baseline.0.hold(
                self.current_tick,
                since,
                remaining(LoadWindow { begin: 0, end: *keep_alive }),
                -weight,
            );
        }
    }

    /// Returns the current idle load.
    pub(super) fn held(&self) -> i64 {
        self.held.now
    }

    /// Returns the multiplier for the price of a loaded tick: the exponential of `gain` times the overspent share of
    /// the budget. The first hours have little data and weigh less.
    pub(super) fn price_factor(&self, gain: f32, settling: f64) -> f32 {
        let share =
            (self.spent - self.allowed) / self.allowed.max(1.0) * self.ticks / (self.ticks + settling);
        super::math::exp((gain * share as f32).clamp(-1.5, 3.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn return_cancels_the_remaining_window() {
        let mut ledger = BudgetLedger::new(IdleAllowance::Constant(1.0));
        ledger.advance(10);
        let window = LoadWindow { begin: 5, end: 9 };
        ledger.hold(10, window, 7);
        assert_eq!(ledger.held(), 0);
        ledger.advance(16);
        assert_eq!(ledger.held(), 7);
        ledger.release(10, window, 7, 16);
        assert_eq!(ledger.held(), 0);
        ledger.advance(40);
        assert_eq!(ledger.held(), 0);
    }

    #[test]
    fn price_rises_while_the_load_exceeds_the_allowance() {
        let mut ledger = BudgetLedger::new(IdleAllowance::share(10, 0.5));
        let always = LoadWindow { begin: 0, end: 100 };
        let mut now = 0;
        for _ in 0..5 {
            ledger.hold(now, always, 1);
            now += 100;
            ledger.advance(now);
            ledger.release(now - 100, always, 1, now);
        }
        assert!(ledger.price_factor(12.0, 240.0) > 10.0);
        ledger.advance(now + 5000);
        assert_eq!(ledger.held(), 0);
    }
}

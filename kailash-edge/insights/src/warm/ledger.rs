//! Keeps account of what is held idle, tick by tick, and names the price of a loaded tick that keeps the budget.
//!
//! Every window is entered as two changes, one where it begins and one where it ends, in a ring of future ticks; a return
//! takes the rest back. So the load of each tick is known without a look at the keys. The price is the Lagrange multiplier
//! of the budget: it rises exponentially with what was overspent, which brings the mean back to the budget.

use super::bins::RANGE;
use super::window::Window;

/// Longer than any window and any step of the clock.
const RING: usize = 2 * RANGE as usize;
/// Beyond so many ticks the mean budget of a tick follows slowly.
const MEMORY: f64 = 1440.0;

/// What is loaded, now and by what was decided later.
#[derive(Clone, Debug)]
struct Load {
    now: i64,
    changes: Vec<i64>,
}

impl Load {
    fn new() -> Self {
        Self { now: 0, changes: vec![0; RING] }
    }

    fn change(&mut self, present: u32, tick: u32, weight: i64) {
        if tick <= present {
            self.now = self.now.saturating_add(weight);
        } else if (tick - present) < RING as u32 {
            let change = &mut self.changes[tick as usize % RING];
            *change = change.saturating_add(weight);
        }
    }

    fn hold(&mut self, present: u32, since: u32, window: Window, weight: i64) {
        self.change(present, since.saturating_add(window.begin), weight);
        self.change(present, since.saturating_add(window.end), -weight);
    }

    /// Goes to the next tick.
    fn step(&mut self, tick: u32) {
        self.now = self.now.saturating_add(std::mem::take(&mut self.changes[tick as usize % RING]));
    }
}

/// The account of a budget.
#[derive(Clone, Debug)]
pub(super) struct Ledger {
    present: u32,
    held: Load,
    /// What a fixed keep-alive of so many ticks would hold, and the share of it that is allowed; or a fixed allowance.
    allowance: Allowance,
    /// What was held and what was allowed so far, summed over the ticks; what is older than [`MEMORY`] fades.
    spent: f64,
    allowed: f64,
    ticks: f64,
}

/// What may be held in a tick.
#[derive(Clone, Debug)]
pub(super) enum Allowance {
    /// A share of what a fixed keep-alive holds, in ticks.
    Share { keep_alive: u32, share: f64, held: Box<Fixed> },
    /// The same in every tick.
    Constant(f64),
}

/// What a fixed keep-alive holds.
#[derive(Clone, Debug)]
pub(super) struct Fixed(Load);

impl Allowance {
    pub(super) fn share(keep_alive: u32, share: f64) -> Self {
        Self::Share { keep_alive: keep_alive.clamp(1, RANGE), share, held: Box::new(Fixed(Load::new())) }
    }
}

impl Ledger {
    pub(super) fn new(allowance: Allowance) -> Self {
        Self { present: 0, held: Load::new(), allowance, spent: 0.0, allowed: 0.0, ticks: 0.0 }
    }

    /// Settles all ticks before `now`.
    pub(super) fn advance(&mut self, now: u32) {
        if now.saturating_sub(self.present) >= RING as u32 {
            self.present = now - RING as u32;
        }
        while self.present < now {
            let allowed = match &self.allowance {
                Allowance::Share { share, held, .. } => share * held.0.now as f64,
                Allowance::Constant(allowed) => *allowed,
            };
            // Nothing to compare with before the first use.
            if allowed > 0.0 || self.ticks > 0.0 {
                let kept = if self.ticks < MEMORY { 1.0 } else { 1.0 - 1.0 / MEMORY };
                self.ticks = self.ticks * kept + 1.0;
                self.spent = self.spent * kept + self.held.now as f64;
                self.allowed = self.allowed * kept + allowed;
            }
            self.present += 1;
            self.held.step(self.present);
            if let Allowance::Share { held, .. } = &mut self.allowance {
                held.0.step(self.present);
            }
        }
    }

    /// Notes that a key of `weight` used at `since` stays loaded in `window`.
    pub(super) fn hold(&mut self, since: u32, window: Window, weight: i64) {
        self.held.hold(self.present, since, window, weight);
        if let Allowance::Share { keep_alive, held, .. } = &mut self.allowance {
            held.0.hold(self.present, since, Window { begin: 0, end: *keep_alive }, weight);
        }
    }

    /// Takes back what is left of the window of a key that was used at `since` and is used again at `now`.
    pub(super) fn release(&mut self, since: u32, window: Window, weight: i64, now: u32) {
        let elapsed = now.saturating_sub(since);
        let rest = |window: Window| Window { begin: window.begin.max(elapsed), end: window.end.max(elapsed) };
        self.held.hold(self.present, since, rest(window), -weight);
        if let Allowance::Share { keep_alive, held, .. } = &mut self.allowance {
            held.0.hold(self.present, since, rest(Window { begin: 0, end: *keep_alive }), -weight);
        }
    }

    /// What is held idle now.
    pub(super) fn held(&self) -> i64 {
        self.held.now
    }

    /// By how much the price of a loaded tick is to be multiplied: `gain` times the overspent share of the budget, as an
    /// exponent. The first hours, in which much is unknown, weigh less.
    pub(super) fn factor(&self, gain: f32, settling: f64) -> f32 {
        let share =
            (self.spent - self.allowed) / self.allowed.max(1.0) * self.ticks / (self.ticks + settling);
        super::math::exp((gain * share as f32).clamp(-1.5, 3.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_return_takes_back_the_rest_of_a_window() {
        let mut ledger = Ledger::new(Allowance::Constant(1.0));
        ledger.advance(10);
        let window = Window { begin: 5, end: 9 };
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
    fn the_price_rises_while_more_is_held_than_allowed() {
        let mut ledger = Ledger::new(Allowance::share(10, 0.5));
        let (always, mut now) = (Window { begin: 0, end: 100 }, 0);
        for _ in 0..5 {
            ledger.hold(now, always, 1);
            now += 100;
            ledger.advance(now);
            ledger.release(now - 100, always, 1, now);
        }
        assert!(ledger.factor(12.0, 240.0) > 10.0);
        ledger.advance(now + 5000);
        assert_eq!(ledger.held(), 0);
    }
}

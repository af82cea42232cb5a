//! A seeded generator of ordinary series, in which every alarm is false.
use std::f64::consts::TAU;

const DAY: f64 = 86_400.0;
/// Monday, 2 March 2026, in seconds.
const FIRST_MONDAY: f64 = 1_772_409_600.0;

/// The seconds between two values, from a fast sensor to an hourly report.
pub const SAMPLING_SECONDS: [f64; 6] = [1.0, 15.0, 60.0, 300.0, 900.0, 3600.0];

/// Returns the next value of a series.
pub type Kind = fn(&mut Generator) -> f64;

/// The kinds of series, by name.
pub const KINDS: [(&str, Kind); 20] = [
    ("gaussian", |series| 20.0 + series.gaussian()),
    ("uniform", |series| series.uniform()),
    ("exponential", |series| series.exponential()),
    ("laplace", |series| series.exponential() - series.exponential()),
    ("log-normal", |series| (series.gaussian() * series.between(0.4, 1.0)).exp()),
    ("student-t", |series| {
        series.gaussian() / ((0..3).map(|_| series.gaussian().powi(2)).sum::<f64>() / 3.0).sqrt()
    }),
    ("correlated", |series| series.remember(series.between(0.7, 0.98), Generator::gaussian)),
    ("daily", |series| 100.0 + series.between(3.0, 50.0) * series.wave(DAY) + series.gaussian()),
    ("daily counts", |series| series.poisson(series.between(2.0, 40.0) * (1.1 + series.wave(DAY)))),
    ("weekly", |series| 100.0 + 20.0 * series.wave(DAY) + 15.0 * series.wave(7.0 * DAY) + series.gaussian()),
    ("working days", |series| {
        let is_working =
            series.seconds / DAY % 7.0 < 5.0 && (8.0..17.0).contains(&(series.seconds % DAY / 3600.0));
        20.0 + f64::from(is_working) * series.between(10.0, 60.0) + series.gaussian()
    }),
    ("counter", |series| {
        let is_kept = !series.once_in(series.between(300.0, 4000.0));
        series.remember(f64::from(is_kept), |series| series.poisson(series.between(0.5, 30.0)))
    }),
    ("mostly zeros", |series| {
        if series.once_in(series.between(15.0, 200.0)) { 5.0 * series.exponential() } else { 0.0 }
    }),
    ("rare counts", |series| series.poisson(series.between(0.005, 0.2))),
    ("quantised", |series| (20.0 + series.between(0.15, 1.0) * series.gaussian()).round()),
    ("quantised daily", |series| (40.0 + 4.0 * series.wave(DAY) + 0.2 * series.gaussian()).round() / 2.0),
    ("steps", |series| {
        if series.once_in(series.between(50.0, 500.0)) {
            series.state = (4.0 * series.uniform()).floor();
        }
        10.0 * series.state + series.gaussian()
    }),
    ("drift", |series| series.remember(1.0, |series| series.between(-0.02, 0.02)) + series.gaussian()),
    ("random walk", |series| series.remember(1.0, Generator::gaussian)),
    ("gaps", |series| {
        let skipped = if series.once_in(500.0) { 300.0 } else { 0.2 };
        series.seconds += skipped * series.uniform() * series.sampling;
        100.0 + 20.0 * series.wave(DAY) + series.gaussian()
    }),
];

/// An endless series of times in microseconds and values. It starts at a random time of the week.
pub struct Generator {
    kind: Kind,
    random: u64,
    sampling: f64,
    /// The time since [`FIRST_MONDAY`].
    seconds: f64,
    /// Selects the parameter of the kind, from 0 to 1.
    variant: f64,
    state: f64,
}

impl Generator {
    /// Creates a series with `sampling` seconds between its values.
    pub fn new(kind: Kind, sampling: f64, seed: u64) -> Self {
        let random = seed ^ sampling.to_bits();
        let mut series = Self { kind, random, sampling, seconds: 0.0, variant: 0.0, state: 0.0 };
        series.seconds = (series.uniform() * 7.0 * DAY / sampling).floor() * sampling;
        series.variant = series.uniform();
        series
    }

    /// SplitMix64, whose numbers no upgrade of a crate changes.
    fn uniform(&mut self) -> f64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed >> 12) as f64 + 0.5) / (1_u64 << 52) as f64
    }

    fn exponential(&mut self) -> f64 {
        -self.uniform().ln()
    }

    fn gaussian(&mut self) -> f64 {
        (2.0 * self.exponential()).sqrt() * (TAU * self.uniform()).cos()
    }

    fn poisson(&mut self, mean: f64) -> f64 {
        let arrivals = std::iter::successors(Some(self.exponential()), |at| Some(at + self.exponential()));
        arrivals.take_while(|at| *at < mean).count() as f64
    }

    fn once_in(&mut self, values: f64) -> bool {
        self.uniform() * values < 1.0
    }

    fn between(&self, low: f64, high: f64) -> f64 {
        low + (high - low) * self.variant
    }

    fn wave(&self, period: f64) -> f64 {
        (TAU * self.seconds / period).sin()
    }

    /// Returns the `share` of its previous result, plus a `change`.
    fn remember(&mut self, share: f64, change: Kind) -> f64 {
        self.state = share * self.state + change(self);
        self.state
    }
}

impl Iterator for Generator {
    type Item = (i64, f64);

    fn next(&mut self) -> Option<Self::Item> {
        self.seconds += self.sampling;
        let value = (self.kind)(self);
        Some((((FIRST_MONDAY + self.seconds) * 1e6) as i64, value))
    }
}

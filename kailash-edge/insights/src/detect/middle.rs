//! The middle one of the last three readings: a lone glitch is never it.
use serde::{Deserialize, Serialize};

/// A stamp and a value.
type Reading = (i64, f64);

/// The two readings before.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Middle([Option<Reading>; 2]);

impl Middle {
    /// Takes a reading in, and gives the two before and the middle value of the three; none for the first two.
    pub(super) fn learn(&mut self, at: i64, value: f64) -> Option<([Reading; 2], f64)> {
        let [older, newer] = self.0;
        self.0 = [newer, Some((at, value))];
        let (older, newer) = (older?, newer?);
        let middle = older.1.max(newer.1).min(value).max(older.1.min(newer.1));
        Some(([older, newer], middle))
    }
}

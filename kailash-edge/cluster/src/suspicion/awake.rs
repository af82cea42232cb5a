//! A clock that stands still while this process does.
//!
//! After a long pause of our own (a suspended machine, a stalled disk) every peer seems silent, though only we were. And
//! clocks jump. So time counts only as far as we watched it pass: between two looks no more than a limit.

/// Time that was watched, in microseconds.
#[derive(Clone, Debug, Default)]
pub(super) struct Awake {
    looked: Option<i64>,
    passed: i64,
    /// How often time was cut.
    pub(super) pauses: u32,
}

impl Awake {
    /// Looks at the clock, which says `at`, and tells the time that was watched.
    pub(super) fn look(&mut self, at: i64, limit: i64) -> i64 {
        let since = self.looked.map_or(0, |looked| at.saturating_sub(looked));
        self.looked = Some(at);
        if !(0..=limit).contains(&since) {
            self.pauses = self.pauses.wrapping_add(1);
        }
        self.passed = self.passed.saturating_add(since.clamp(0, limit));
        self.passed
    }
}

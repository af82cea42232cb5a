//! Polls for a state that no event announces. A wait that times out panics.

use std::{
    fmt::Debug,
    time::{Duration, Instant},
};

/// The time after which nextest ends a test, for waits that have no limit of their own.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// A wait. Its timeout counts real time, also if the clock of the executor is paused.
#[must_use]
pub struct Wait<'a> {
    description: &'a str,
    started: Instant,
    timeout: Duration,
    interval: Duration,
    logs: Box<dyn Fn() -> String + Send + Sync + 'a>,
}

impl<'a> Wait<'a> {
    /// Starts a wait of at most a minute, which polls every 20 ms.
    pub fn new(description: &'a str) -> Self {
        Self {
            description,
            started: Instant::now(),
            timeout: Duration::from_secs(60),
            interval: Duration::from_millis(20),
            logs: Box::new(String::new),
        }
    }

    /// Sets the timeout.
    pub fn within(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Sets the pause between polls.
    pub fn every_ms(self, millis: u64) -> Self {
        Self { interval: Duration::from_millis(millis), ..self }
    }

    /// Adds logs to the message of a timeout.
    pub fn logs(self, logs: impl Fn() -> String + Send + Sync + 'a) -> Self {
        Self { logs: Box::new(logs), ..self }
    }

    /// Waits until `condition` holds.
    pub async fn until(self, mut condition: impl AsyncFnMut() -> bool) {
        while !condition().await {
            self.pause(&false).await;
        }
    }

    /// Returns the first value that `probe` finds.
    pub async fn some<T>(self, mut probe: impl AsyncFnMut() -> Option<T>) -> T {
        loop {
            if let Some(value) = probe().await {
                return value;
            }
            self.pause(&None::<()>).await;
        }
    }

    /// Returns the first value of `probe` that satisfies `condition`. A timeout shows the last value.
    pub async fn value<T: Debug>(
        self,
        mut probe: impl AsyncFnMut() -> T,
        condition: impl Fn(&T) -> bool,
    ) -> T {
        loop {
            let value = probe().await;
            if condition(&value) {
                return value;
            }
            self.pause(&value).await;
        }
    }

    /// Like [`Self::some`], but blocks the thread.
    pub fn blocking<T>(self, mut probe: impl FnMut() -> Option<T>) -> T {
        loop {
            if let Some(value) = probe() {
                return value;
            }
            self.check_timeout(&None::<()>);
            std::thread::park_timeout(self.interval);
        }
    }

    /// Pauses between the polls of a loop. A timeout shows `last`.
    pub fn pause(&self, last: &impl Debug) -> tokio::time::Sleep {
        self.check_timeout(last);
        tokio::time::sleep(self.interval)
    }

    fn check_timeout(&self, last: &dyn Debug) {
        let Self { description, started, timeout, logs, .. } = self;
        assert!(
            started.elapsed() < *timeout,
            "waited {timeout:?} for `{description}`: {last:#?}\n{}",
            logs()
        );
    }
}

/// Waits for at most a minute until `condition` holds.
pub async fn wait_until(description: &str, mut condition: impl FnMut() -> bool) {
    let wait = Wait::new(description).every_ms(5);
    while !condition() {
        wait.pause(&false).await;
    }
}

/// Like [`wait_until`], but blocks the thread.
pub fn block_until(description: &str, mut condition: impl FnMut() -> bool) {
    Wait::new(description).every_ms(2).blocking(|| condition().then_some(()));
}

/// Returns the first value that `probe` finds within a minute.
pub async fn eventually<T>(description: &str, probe: impl AsyncFnMut() -> Option<T>) -> T {
    Wait::new(description).every_ms(10).some(probe).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    #[should_panic(expected = "`eight`: 7\nthe log")]
    async fn timeout_shows_the_last_value_and_the_logs() {
        let wait = Wait::new("eight").within(Duration::ZERO).logs(|| "the log".into());
        wait.value(async || 7, |number| *number == 8).await;
    }
}

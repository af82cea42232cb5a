//! `Timer`: an item at every tick of a clock.

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::{
    Kind, Result, Value,
    exec::{Clock, SystemClock},
    node::{
        Backpressure, Body, BuildContext, Context, Emit, Inputs, Item, NodeType, Output, Progress, Setup,
        Source, Spec, StageState,
    },
    value,
};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::{Interval, MissedTickBehavior, interval, timeout};

use crate::seconds::{check_seconds, seconds};

/// Gives an item at every tick.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Timer {
    /// The seconds from one tick to the next. Ticks are counted from the first one, so that they do not drift.
    every: f64,
    /// How many ticks there are; without it they have no end.
    #[serde(default)]
    count: Option<u64>,
}

impl NodeType for Timer {
    fn spec() -> Spec {
        Spec::new("Timer", "stream", "Gives an item at every tick of a clock.").outputs([Output::new(
            "ticks",
            Kind::List,
            "Maps of `tick`, from 1, and `at`, the time (RFC 3339). Ticks that nobody could take in time are passed over.",
        )
        .streaming()])
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        check_seconds(setup, "every", self.every);
        Ok(())
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let (every, count) = (seconds(self.every)?, self.count);
        Ok(Body::source(move |_: Inputs, _: &Context| {
            Ok(Box::new(Ticks { every, count, clock: None, state: StageState::default() }) as Box<dyn Source>)
        }))
    }
}

/// How long a pull waits at most.
const PAUSE: Duration = Duration::from_millis(500);

/// The key of how many ticks there were.
const TICKS: &str = "ticks";

struct Ticks {
    every: Duration,
    count: Option<u64>,
    /// Running since the first pull.
    clock: Option<Interval>,
    state: StageState,
}

#[async_trait]
impl Source for Ticks {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let tick = self.state.get(TICKS).and_then(Value::as_u64).unwrap_or(0) + 1;
        if self.count.is_some_and(|count| tick > count) {
            return Ok(Progress::End);
        }
        let every = self.every;
        let clock = self.clock.get_or_insert_with(|| {
            let mut clock = interval(every);
            clock.set_missed_tick_behavior(MissedTickBehavior::Skip);
            clock
        });
        // Whoever stops the flow does not wait for the next tick.
        if timeout(PAUSE, clock.tick()).await.is_err() {
            return Ok(Progress::More);
        }
        self.state.set(TICKS, tick);
        let at = SystemClock::default().now().to_string();
        out.emit(0, vec![Item::from(value!({"tick": tick, "at": at}))]).await?;
        Ok(Progress::More)
    }

    fn pressure(&self) -> Backpressure {
        Backpressure::Lossy
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use kailash_core::{Services, testing::NodeTest};

    use super::*;

    #[tokio::test]
    async fn ticks_come_in_time_until_there_are_enough() {
        let node = NodeTest::new::<Timer>(value!({"every": 0.02, "count": 5}), &Services::default()).unwrap();
        let began = Instant::now();
        let streamed = node.stream(value!({}), vec![]).await.unwrap();
        assert!(began.elapsed() >= Duration::from_millis(80), "four times 20 ms lie between five ticks");
        let ticks = streamed.items[0].iter().map(|item| item.get("tick").and_then(Value::as_u64));
        assert_eq!(ticks.collect::<Vec<_>>(), (1..=5).map(Some).collect::<Vec<_>>());
        let wrong = NodeTest::new::<Timer>(value!({"every": 0}), &Services::default());
        assert!(wrong.err().unwrap().message().contains("every"));
    }
}

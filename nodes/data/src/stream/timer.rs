//! `Timer`: emits an item at a fixed interval.

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::{
    Kind, Result, Value,
    node::{
        Backpressure, Body, BuildContext, Context, Emit, Inputs, Item, NodeType, Progress, Setup, Source,
        Spec, StageState,
    },
    ports, value,
};
use kailash_nodes_kit::{
    pull::within_pull,
    seconds::{check_seconds, seconds},
};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::{Interval, MissedTickBehavior, interval};

/// Emits an item at a fixed interval.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Timer {
    /// The interval between ticks, in seconds. Ticks are scheduled from the first one, so they do not drift.
    every: f64,
    /// The number of ticks; unlimited if omitted.
    #[serde(default)]
    count: Option<u64>,
}

ports! {
    outputs Out {
        TICKS: new(
            Kind::List,
            "Maps of `tick`, from 1, and `at`, the time (RFC 3339). Ticks that cannot be delivered in time are skipped.",
        ).streaming(),
    }
}

impl NodeType for Timer {
    fn spec() -> Spec {
        Spec::new("Timer", "stream", "Emits an item at a fixed interval.").ports(Out).seconds(&["every"])
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        check_seconds(setup, "every", self.every);
        Ok(())
    }

    fn is_endless(&self) -> bool {
        self.count.is_none()
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let period = seconds(self.every)?;
        let count = self.count;
        Ok(Body::source(move |_: Inputs, _: &Context| {
            Ok(Box::new(TimerSource { period, count, ticker: None, state: StageState::default() })
                as Box<dyn Source>)
        }))
    }
}

/// The state key for the number of ticks so far.
const TICKS_KEY: &str = "ticks";

struct TimerSource {
    period: Duration,
    count: Option<u64>,
    /// Started by the first pull.
    ticker: Option<Interval>,
    state: StageState,
}

#[async_trait]
impl Source for TimerSource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let tick = self.state.get(TICKS_KEY).and_then(Value::as_u64).unwrap_or(0) + 1;
        if self.count.is_some_and(|count| tick > count) {
            return Ok(Progress::End);
        }
        let period = self.period;
        let ticker = self.ticker.get_or_insert_with(|| {
            let mut ticker = interval(period);
            ticker.set_missed_tick_behavior(MissedTickBehavior::Skip);
            ticker
        });
        if within_pull(out, ticker.tick()).await.is_none() {
            return Ok(Progress::More);
        }
        self.state.set(TICKS_KEY, tick);
        let at = cx.clock().now().to_string();
        out.emit(Out::TICKS, vec![Item::from(value!({"tick": tick, "at": at}))]).await?;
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
    async fn timer_emits_count_ticks_at_the_interval() {
        let node = NodeTest::new::<Timer>(value!({"every": 0.02, "count": 5}), &Services::default()).unwrap();
        let started = Instant::now();
        let streamed = node.stream(value!({}), vec![]).await.unwrap();
        assert!(started.elapsed() >= Duration::from_millis(80), "five ticks span four intervals of 20 ms");
        let ticks = streamed.items[0].iter().map(|item| item.get("tick").and_then(Value::as_u64));
        assert_eq!(ticks.collect::<Vec<_>>(), (1..=5).map(Some).collect::<Vec<_>>());
        let invalid = NodeTest::new::<Timer>(value!({"every": 0}), &Services::default());
        assert!(invalid.err().unwrap().message().contains("every"));
    }
}

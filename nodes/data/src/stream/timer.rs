//! `Timer`: emits an item at a fixed interval, or at the times of a cron pattern.

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::{
    Error, Kind, Result, Value,
    node::{
        Backpressure, Body, BuildContext, Context, Emit, Inputs, Item, NodeType, Progress, Role, Setup,
        Source, Spec, StageState,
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

use super::cron_timer::{CronSource, CronTimes, MissedTimes, TICKS_KEY};

/// Emits an item at a fixed interval, or at the times of a cron pattern. Set one of `every` and `cron`.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Timer {
    /// The interval between ticks, in seconds. Ticks are scheduled from the first one, so they do not drift.
    #[serde(default)]
    every: Option<f64>,
    /// The times of the ticks, as for a schedule: `0 6,14,22 * * *` is 6:00, 14:00 and 22:00 on each day.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    cron: Option<String>,
    /// The time zone of `cron`, such as `Europe/Vienna`. Defaults to UTC.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    timezone: Option<String>,
    /// With `cron`, what becomes of the times that pass while the flow does not run or cannot take a tick. Defaults to
    /// `latest`. Across a restart, that needs a durable link.
    #[serde(default)]
    missed: Option<MissedTimes>,
    /// The number of ticks; unlimited if omitted.
    #[serde(default)]
    count: Option<u64>,
}

ports! {
    outputs Out {
        TICKS: new(
            Kind::List,
            "Maps of `tick`, from 1, and `at`, the time (RFC 3339). Ticks of `every` that cannot be delivered in time are \
             skipped. With `cron`, `at` is the time that the tick is for, and `late` tells whether that was missed.",
        ).streaming(),
    }
}

impl NodeType for Timer {
    fn spec() -> Spec {
        Spec::new("Timer", "stream", "Emits an item at a fixed interval, or at the times of a cron pattern.")
            .ports(Out)
            .seconds(&["every"])
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        match (self.every, &self.cron) {
            (Some(_), None) if self.timezone.is_some() || self.missed.is_some() => {
                Err(Error::invalid("config.invalid", "`timezone` and `missed` need `cron`"))
            }
            (Some(every), None) => {
                check_seconds(setup, "every", every);
                Ok(())
            }
            (None, Some(cron)) => self.cron_times(cron).map(drop),
            _ => Err(Error::invalid("config.invalid", "set exactly one of `every` and `cron`")),
        }
    }

    fn is_endless(&self) -> bool {
        self.count.is_none()
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let count = self.count;
        if let Some(cron) = &self.cron {
            let times = self.cron_times(cron)?;
            return Ok(Body::source(move |_: Inputs, cx: &Context| {
                Ok(Box::new(CronSource::new(times.clone(), count, cx)) as Box<dyn Source>)
            }));
        }

        let period = seconds(self.every.unwrap_or_default())?;
        Ok(Body::source(move |_: Inputs, _: &Context| {
            Ok(Box::new(TimerSource { period, count, ticker: None, state: StageState::default() })
                as Box<dyn Source>)
        }))
    }
}

impl Timer {
    fn cron_times(&self, cron: &str) -> Result<CronTimes> {
        CronTimes::new(cron, self.timezone.as_deref().unwrap_or("UTC"), self.missed.unwrap_or_default())
    }
}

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

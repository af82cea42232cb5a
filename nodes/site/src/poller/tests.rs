//! Tests which requests the poller sends to a simulated unit, on a paused clock.

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::node::Context;
use kailash_nodes_kit::testing::flow_context;
use tokio::time::sleep;

use super::*;
use crate::{
    machine::{PointLocation, WriteFailure},
    machine_write::WriteDeadline,
};

const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone)]
struct NumberedPoint(Text, u32);

impl Point for NumberedPoint {
    const NOUN: &'static str = "point";
    const CONFIG_CODE: &'static str = "config.invalid";
    const VALUE_CODE: &'static str = "config.invalid";

    fn name(&self) -> &Text {
        &self.0
    }

    fn location(&self) -> PointLocation {
        PointLocation { unit: 1, area: 0, start: self.1 }
    }
}

type Quirk = fn(Range<u32>) -> bool;

struct SimulatedUnit {
    ignores: Quirk,
    refuses: Quirk,
    requests: usize,
}

#[async_trait]
impl MachineClient for SimulatedUnit {
    type Point = NumberedPoint;
    type Write = ();

    fn timeout(&self) -> Duration {
        TIMEOUT
    }

    fn merge(&self, points: &[NumberedPoint]) -> Vec<Range<usize>> {
        (0..points.len()).step_by(50).map(|start| start..points.len().min(start + 50)).collect()
    }

    async fn read(&mut self, points: &[NumberedPoint]) -> Result<Vec<Result<Measured>>, ReadFailure> {
        self.requests += 1;
        let addresses = points[0].1..points[0].1 + points.len() as u32;
        if (self.ignores)(addresses.clone()) {
            sleep(TIMEOUT).await;
            return Err(ReadFailure::Unanswered(Error::internal("silent")));
        }
        if (self.refuses)(addresses) {
            return Err(ReadFailure::Refused(Error::internal("refused")));
        }
        Ok(vec![Ok(Measured::Good(Value::Int(1))); points.len()])
    }

    async fn prepare(&self, _: &NumberedPoint, _: &Value) -> Result<()> {
        Ok(())
    }

    async fn write(&self, _: &NumberedPoint, (): (), _: WriteDeadline) -> Result<(), WriteFailure> {
        Ok(())
    }

    async fn check_connection(&self) -> Result<()> {
        Ok(())
    }

    fn keep_open(&self, _: &Context) {}
}

/// Returns a poller for 100 points, in two requests.
fn poller(ignores: Quirk, refuses: Quirk) -> Poller<SimulatedUnit> {
    let points = (0..100).map(|address| NumberedPoint(address.to_string().into(), address)).collect();
    Poller::new(SimulatedUnit { ignores, refuses, requests: 0 }, points)
}

#[derive(Debug, PartialEq)]
struct PollCounts {
    good: usize,
    requests: usize,
}

/// Polls `times`, each after any pause has passed, and returns the counts of the last poll.
async fn poll(poller: &mut Poller<SimulatedUnit>, times: usize) -> PollCounts {
    let mut good = 0;
    for _ in 0..times {
        sleep(Duration::from_secs(60)).await;
        poller.client.requests = 0;
        let readings = poller.poll(flow_context().clock()).await.readings;
        good = readings.iter().filter(|reading| reading.get("value") == Some(&Value::Int(1))).count();
    }
    PollCounts { good, requests: poller.client.requests }
}

#[tokio::test(start_paused = true)]
async fn length_that_a_unit_ignores_is_found_in_one_poll_and_remembered() {
    let mut poller = poller(|addresses| addresses.len() > 16, |_| false);

    assert_eq!(poll(&mut poller, 1).await.good, 100);
    assert_eq!(poll(&mut poller, 1).await, PollCounts { good: 100, requests: 8 });
}

#[tokio::test(start_paused = true)]
async fn points_that_a_unit_ignores_spoil_only_themselves() {
    let mut poller = poller(|addresses| addresses.contains(&0) || addresses.contains(&99), |_| false);

    assert_eq!(poll(&mut poller, 1).await.good, 98);
    assert_eq!(poll(&mut poller, 5).await.good, 98);
}

#[tokio::test(start_paused = true)]
async fn missing_module_costs_one_timeout_in_a_poll_and_returns_at_once() {
    let mut poller = poller(|addresses| addresses.start < 50, |_| false);
    assert_eq!(poll(&mut poller, 1).await.good, 50);

    // The other request, one ignored point, and the test that the unit is there.
    assert_eq!(poll(&mut poller, 40).await, PollCounts { good: 50, requests: 3 });

    poller.client.ignores = |_| false;
    assert_eq!(poll(&mut poller, 1).await.good, 100);
}

#[tokio::test(start_paused = true)]
async fn dead_unit_costs_few_timeouts_and_splits_nothing() {
    let mut poller = poller(|_| true, |_| false);
    assert_eq!(poll(&mut poller, 1).await.requests, 4);
    for _ in 0..5 {
        assert_eq!(poll(&mut poller, 1).await.requests, 1);
    }

    poller.client.ignores = |_| false;
    assert_eq!(poll(&mut poller, 2).await, PollCounts { good: 100, requests: 2 });
}

#[tokio::test(start_paused = true)]
async fn unit_that_returns_with_a_limit_is_read() {
    let mut poller = poller(|_| false, |_| false);
    poll(&mut poller, 1).await;
    poller.client.ignores = |_| true;
    assert_eq!(poll(&mut poller, 1).await.requests, 2);

    poller.client.ignores = |addresses| addresses.len() > 16;
    assert_eq!(poll(&mut poller, 5).await.good, 100);
}

#[tokio::test(start_paused = true)]
async fn requests_are_merged_again_when_refused_points_return() {
    let mut poller = poller(|_| false, |_| true);
    assert_eq!(poll(&mut poller, 2).await, PollCounts { good: 0, requests: 100 });

    poller.client.refuses = |_| false;
    assert_eq!(poll(&mut poller, 2).await, PollCounts { good: 100, requests: 2 });
}

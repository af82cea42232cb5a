//! `Delay`: suspends a branch of a run for a number of seconds.

use std::time::Duration;

use kailash_core::{
    Error, Kind, Result, Value,
    node::{Body, BuildContext, NodeType, Outcome, Outputs, Setup, Spec, StateSpec, Wake, Woken},
    ports,
};
use schemars::JsonSchema;
use serde::Deserialize;

/// The maximum wait: a hundred years.
const MAX_SECONDS: f64 = 100.0 * 366.0 * 86_400.0;

/// Waits for a number of seconds, then passes its input through. On a host, the waiting run uses no resources and
/// survives restarts. The delay is measured from its start and includes any downtime.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Delay {}

ports! {
    inputs In {
        SECONDS: required(Kind::Number, "The delay, in seconds."),
        DATA as Data: optional(Kind::Any, "The value to pass through."),
    }
    outputs Out {
        DATA: new(Kind::Any, "The input `data`, or null if it was omitted."),
    }
}

impl NodeType for Delay {
    fn spec() -> Spec {
        Spec::new("Delay", "operations", "Waits for a number of seconds, then passes its input through.")
            .ports(In)
            .ports(Out)
            .state(StateSpec::new(&["delayed/"]))
            .seconds(&["seconds"])
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        match setup.config.get("seconds").and_then(Value::as_f64) {
            Some(value) => seconds(value).map(drop).map_err(|error| error.at("seconds")),
            None => Ok(()),
        }
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let body = Body::inline(|mut inputs, cx| {
            if inputs.woken() == Some(&Woken::Time) {
                return Ok(Outputs::one(inputs.take(In::DATA).unwrap_or_default()).into());
            }
            let wait = seconds(inputs.number(In::SECONDS)?.unwrap_or_default())?;
            Ok(Outcome::Suspend(Wake::At(cx.clock().now().after(wait))))
        });
        Ok(body.suspending())
    }
}

/// Validates a wait time in seconds and converts it to a duration.
pub(super) fn seconds(value: f64) -> Result<Duration> {
    if !(0.0..=MAX_SECONDS).contains(&value) {
        let message = format!("cannot wait for {value} seconds");
        return Err(
            Error::invalid("wait.seconds", message).with_hint("use a duration from 0 to a hundred years")
        );
    }
    Ok(Duration::from_secs_f64(value))
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};

    use super::*;

    #[tokio::test]
    async fn delay_suspends_then_passes_its_input_through() {
        let node = NodeTest::new::<Delay>(value!({"seconds": 60}), &Services::default()).unwrap();
        let suspended = node.outcome(value!({"data": 7}), None).await.unwrap();
        let Outcome::Suspend(Wake::At(_)) = suspended else {
            panic!("expected a timed suspension: {suspended:?}")
        };
        let outcome = node.outcome(value!({"data": 7}), Some(Woken::Time)).await.unwrap();
        assert_eq!(outcome, Outputs::one(7).into());
    }

    #[test]
    fn delay_rejects_an_invalid_duration() {
        for invalid in [-1.0, 1e300, f64::INFINITY] {
            let result = NodeTest::new::<Delay>(value!({"seconds": invalid}), &Services::default());
            assert!(result.err().unwrap().to_string().contains("seconds"), "{invalid}");
        }
        assert_eq!(seconds(f64::NAN).unwrap_err().code(), "wait.seconds");
    }
}

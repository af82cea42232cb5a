//! `SignalWait`: suspends a branch of a run until a signal arrives.

use std::time::Duration;

use kailash_core::{
    Error, ErrorKind, Kind, Result, Retry, Text, Value,
    import::SdkNode,
    node::{Body, BuildContext, NodeType, Outcome, Outputs, Role, Setup, Spec, Wake, Woken},
    ports,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::delay::seconds;

/// Waits until the named signal is sent to the run, with `POST /runs/{run}/signal {"name", "value"}` or
/// `RunControl::signal`. A signal that arrives before the node waits is stored for it. On a host, the waiting run uses
/// no resources and survives restarts.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SignalWait {
    /// The signal's name, 1 to 255 bytes.
    #[schemars(transform = Role::Data)]
    signal_name: String,
    /// The timeout, in seconds. If omitted, the node waits indefinitely.
    #[serde(default, alias = "timeout")]
    timeout_s: Option<f64>,
    /// The behavior on timeout.
    #[serde(default)]
    on_timeout: OnTimeout,
}

/// The behavior on timeout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum OnTimeout {
    /// The node fails with code `signal.timeout`.
    #[default]
    Fail,
    /// Only the branch `timed_out` is taken.
    Branch,
    /// The outputs report the timeout, as in the Kailash SDK for Python. `timed_out` is true or false. `signal_name`
    /// and `input_data` (the input `data`) have a value in either case.
    Outputs,
}

ports! {
    inputs In {
        DATA as Data: optional(
            Kind::Any,
            "Passed through by `timed_out`. Connect it to start the wait after another node.",
        ),
    }
    outputs Out {
        SIGNAL_DATA: new(Kind::Any, "The value of the signal."),
        RECEIVED: new(Kind::Bool, "True if the signal arrived."),
        TIMED_OUT: new(Kind::Any, "A branch taken on timeout, with `data` or null."),
    }
    /// The outputs with `on_timeout: outputs`.
    outputs TimeoutOut {
        SIGNAL_DATA: new(Kind::Any, "The value of the signal, or null if none arrived."),
        SIGNAL_NAME: new(Kind::Text, "The signal's name."),
        INPUT_DATA: new(Kind::Any, "The input `data`."),
        TIMED_OUT: new(Kind::Bool, "Whether the wait timed out before the signal arrived."),
    }
}

impl NodeType for SignalWait {
    fn spec() -> Spec {
        Spec::new("SignalWait", "operations", "Waits for a signal that is sent to the run.")
            .ports(In)
            .ports(Out)
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().rename("input_data", "data").set("on_timeout", "outputs")
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if self.on_timeout == OnTimeout::Outputs {
            setup.ports.outputs = Self::spec().ports(TimeoutOut).ports.outputs;
        }
        check_signal_name(&self.signal_name)?;
        self.timeout_s.map(seconds).transpose().map(drop).map_err(|error| error.at("timeout_s"))
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let name = Text::from(self.signal_name.as_str());
        let on_timeout = self.on_timeout;
        let timeout = self.timeout_s.map(seconds).transpose()?;
        let body = Body::inline(move |mut inputs, cx| match inputs.woken() {
            None => {
                let signal = name.clone();
                Ok(Outcome::Suspend(match timeout {
                    Some(timeout) => Wake::Either { signal, at: cx.clock().now().after(timeout) },
                    None => Wake::Signal(signal),
                }))
            }
            Some(woken) if on_timeout == OnTimeout::Outputs => {
                let (value, timed_out) = match woken {
                    Woken::Signal(value) => (value.clone(), false),
                    Woken::Time => (Value::Null, true),
                };
                let data = inputs.take(In::DATA).unwrap_or_default();
                let outputs = Outputs::of([
                    (TimeoutOut::SIGNAL_DATA, value),
                    (TimeoutOut::SIGNAL_NAME, name.clone().into()),
                    (TimeoutOut::INPUT_DATA, data),
                    (TimeoutOut::TIMED_OUT, timed_out.into()),
                ]);
                Ok(outputs.into())
            }
            Some(Woken::Signal(value)) => {
                let mut outputs = Outputs::none(Out::LEN);
                outputs.set(Out::SIGNAL_DATA, value.clone());
                outputs.set(Out::RECEIVED, true);
                Ok(outputs.into())
            }
            Some(Woken::Time) if on_timeout == OnTimeout::Branch => {
                let mut outputs = Outputs::none(Out::LEN);
                outputs.set(Out::TIMED_OUT, inputs.take(In::DATA).unwrap_or_default());
                Ok(outputs.into())
            }
            Some(Woken::Time) => Err(timeout_error(&name, timeout.unwrap_or_default())),
        });
        Ok(body.suspending())
    }
}

pub(super) fn check_signal_name(name: &str) -> Result<()> {
    if name.is_empty() || name.len() > 255 {
        return Err(Error::invalid("signal.name", "a signal name must have 1 to 255 bytes").at("signal_name"));
    }
    Ok(())
}

fn timeout_error(name: &str, timeout: Duration) -> Error {
    let message = format!("signal `{name}` did not arrive within {} s", timeout.as_secs_f64());
    Error::new(ErrorKind::Timeout, "signal.timeout", message)
        .with_retry(Retry::Never)
        .with_hint("raise `timeout_s`, or set `on_timeout: branch`")
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};

    use super::*;

    async fn outcome(config: Value, woken: Option<Woken>) -> Result<Outcome> {
        NodeTest::new::<SignalWait>(config, &Services::default())?.outcome(value!({"data": 1}), woken).await
    }

    #[tokio::test]
    async fn signal_wait_suspends_then_returns_the_signal_value() {
        let config = value!({"signal_name": "approved"});
        let suspended = outcome(config.clone(), None).await.unwrap();
        assert_eq!(suspended, Outcome::Suspend(Wake::Signal("approved".into())));
        let result = outcome(config, Some(Woken::Signal(7.into()))).await.unwrap();
        let Outcome::Done(mut outputs) = result else { panic!("expected outputs: {result:?}") };
        assert_eq!(
            (outputs.take(0), outputs.take(1), outputs.take(2)),
            (Some(7.into()), Some(true.into()), None)
        );
    }

    #[tokio::test]
    async fn timeout_fails_or_takes_a_branch() {
        let time_out = |overrides: Value| {
            let mut config = value!({"signal_name": "x", "timeout_s": 0.5}).into_map().unwrap();
            config.extend(overrides.into_map().unwrap());
            outcome(config.into(), Some(Woken::Time))
        };
        let error = time_out(value!({})).await.unwrap_err();
        assert_eq!(
            (error.kind(), error.code(), error.retry()),
            (ErrorKind::Timeout, "signal.timeout", Retry::Never)
        );
        let Outcome::Done(mut outputs) = time_out(value!({"on_timeout": "branch"})).await.unwrap() else {
            panic!()
        };
        assert_eq!((outputs.take(0), outputs.take(1), outputs.take(2)), (None, None, Some(1.into())));
        let Outcome::Done(outputs) = time_out(value!({"on_timeout": "outputs"})).await.unwrap() else {
            panic!()
        };
        let expected = [Value::Null, "x".into(), 1.into(), true.into()];
        assert_eq!(outputs, expected.into_iter().map(Some).collect());
        let suspended = outcome(value!({"signal_name": "x", "timeout": 5}), None).await.unwrap();
        assert!(matches!(suspended, Outcome::Suspend(Wake::Either { .. })), "{suspended:?}");
    }

    #[tokio::test]
    async fn invalid_name_or_timeout_is_rejected() {
        for (config, expected) in [
            (value!({"signal_name": ""}), "1 to 255 bytes"),
            (value!({"signal_name": "x", "timeout_s": (-1)}), "cannot wait for -1 seconds"),
        ] {
            let error = outcome(config, None).await.unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}

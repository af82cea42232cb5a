//! The internal node that ends a saga as completed, compensated or failed.

use kailash_core::{
    Error, ErrorKind, Kind, Map, Result, Retry, Text, Value, from_value,
    node::{Body, BuildContext, Input, Inputs, MAIN_PORT, NodeType, Outputs, Ports, SagaPart, Setup, Spec},
    ports, value,
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    coordinator::OnFailure,
    unwind::{REPORT, UnwindReport, field},
};

/// Outputs the results of all steps, or reports that they were compensated.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct OutcomeNode {
    /// The step ids. The results of each step arrive in the input named after it.
    steps: Vec<String>,
    /// The outcome of a compensated saga.
    on_failure: OnFailure,
}

impl NodeType for OutcomeNode {
    fn spec() -> Spec {
        Spec::new("saga:outcome", "logic", "Ends a saga.").ports(Out)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        let results = self.steps.iter().map(|step| Input::optional(step, Kind::Any, ""));
        // This name cannot collide with a step, because step ids contain no colon.
        let report = Input::optional(&report_input(), Kind::Map, "");
        let inputs = [report].into_iter().chain(results).collect();
        setup.ports = Ports { inputs, ..setup.ports.clone() };
        Ok(())
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let steps: Vec<Text> = self.steps.iter().map(Text::from).collect();
        let on_failure = self.on_failure;
        Ok(Body::inline(move |mut inputs, _| {
            if let Some(report) = inputs.take(MAIN_PORT) {
                return compensated(&from_value(&report)?, on_failure).map(Into::into);
            }
            Ok(Outputs::one(results(&steps, &mut inputs)).into())
        }))
    }
}

/// Returns the name of the input that receives the unwind report.
pub(super) fn report_input() -> String {
    format!(":{REPORT}")
}

ports! {
    /// The outputs of a saga.
    pub(super) outputs Out {
        COMPLETED: new(
            Kind::Map,
            "If every step completed: the outputs of each action, by step id and output name; null for a skipped step.",
        ),
        COMPENSATED: new(
            Kind::Map,
            "If a step failed and `on_failure` is branch: `failed_step`, its `error` (`kind`, `code`, `message`, `node`) \
             and `compensated`, the ids of the compensated steps in compensation order.",
        ),
    }
}

fn results(steps: &[Text], inputs: &mut Inputs) -> Map {
    let results =
        (1..).zip(steps).map(|(index, step)| (step.clone(), inputs.take(index).unwrap_or_default()));
    results.collect()
}

/// Returns whether an action that failed with `code` may still have had an effect: it is in doubt, or is a partially
/// compensated saga.
fn is_in_doubt(code: &str) -> bool {
    code.ends_with(".in_doubt") || code == SagaPart::COMPENSATION_FAILED
}

fn compensated(report: &UnwindReport, on_failure: OnFailure) -> Result<Outputs> {
    let UnwindReport { failed_step, error, compensated, failed_compensations } = report;
    let is_interrupted = field(error, "code") == SagaPart::INTERRUPTED;
    let reason = if is_interrupted {
        format!("step `{failed_step}` was interrupted: {}", field(error, "message"))
    } else {
        format!("step `{failed_step}` failed: {} [{}]", field(error, "message"), field(error, "code"))
    };
    let compensated_list = if compensated.is_empty() { "none".to_owned() } else { compensated.join(", ") };
    let in_doubt = is_in_doubt(field(error, "code"));
    if !failed_compensations.is_empty() {
        let failures: Vec<String> = failed_compensations
            .iter()
            .map(|failed| {
                format!(
                    "{} ({} [{}])",
                    failed.step,
                    field(&failed.error, "message"),
                    field(&failed.error, "code")
                )
            })
            .collect();
        let message =
            format!("{reason}; compensated: {compensated_list}; not compensated: {}", failures.join(", "));
        let ids: Vec<&str> = failed_compensations.iter().map(|failed| failed.step.as_str()).collect();
        let mut hint = format!("manually undo the effects of: {}", ids.join(", "));
        if in_doubt {
            hint.push_str(&format!("; check whether `{failed_step}` took effect"));
        }
        return Err(Error::node(SagaPart::COMPENSATION_FAILED, message)
            .with_retry(Retry::Never)
            .with_hint(hint));
    }
    if in_doubt {
        let message = format!(
            "{reason}; it may have taken effect and is not compensated; compensated: {compensated_list}"
        );
        return Err(Error::node(SagaPart::IN_DOUBT, message)
            .with_retry(Retry::Never)
            .with_hint(format!("check whether `{failed_step}` took effect, and undo it manually if so")));
    }
    if is_interrupted {
        let message = format!("{reason}; compensated: {compensated_list}");
        return Err(Error::new(ErrorKind::Cancelled, SagaPart::INTERRUPTED, message).with_retry(Retry::Never));
    }
    if on_failure == OnFailure::Fail {
        let kind = error.get("kind").and_then(|kind| from_value(kind).ok()).unwrap_or(ErrorKind::Node);
        // Everything is undone, so a rejected input is still the caller's fault alone.
        let code = if field(error, "code") == "input.rejected" { "input.rejected" } else { "saga.failed" };
        let error = Error::new(kind, code, format!("{reason}; compensated: {compensated_list}"));
        return Err(error
            .with_retry(Retry::Never)
            .with_hint("set `on_failure: branch` to emit the output `compensated` instead"));
    }
    let compensated: Value = compensated.iter().cloned().map(Value::from).collect();
    let mut outputs = Outputs::none(Out::LEN);
    outputs.set(
        Out::COMPENSATED,
        value!({"failed_step": (failed_step.clone()), "error": (error.clone()), "compensated": compensated}),
    );
    Ok(outputs)
}

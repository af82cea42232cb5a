//! `SDKSagaCoordinator`: the saga operations that a single SDK node can execute.
//!
//! In the SDK, a saga lives in the node that creates it. No other node can see it, so a saga in a document never has
//! steps.

use kailash_core::{
    Error, Kind, Map, Result, Text, Value,
    node::{Body, Context, Inputs, Output, Outputs, Spec},
    ports, value,
};
use kailash_nodes_kit::{operation, parameter::text};

/// The SDK's parameters.
pub(super) const KEYS: &[&str] = &[
    "operation",
    "saga_name",
    "saga_id",
    "timeout",
    "context",
    "parameters",
    "compensation_parameters",
    "retry_policy",
    "enable_monitoring",
    "state_storage",
    "storage_config",
];

const OPERATIONS: &str =
    "create_saga execute_saga get_status get_history list_sagas load_saga cancel compensate resume";

/// The name, kind and description of each output.
const OUTPUTS: [(&str, Kind, &str); 20] = [
    ("status", Kind::Text, "The result of the operation, such as `success` or `error`."),
    ("saga_id", Kind::Text, "The id of the saga."),
    ("saga_name", Kind::Text, "The name of the saga."),
    ("state", Kind::Text, "The state of the saga."),
    ("message", Kind::Text, "A short description of the result."),
    ("error", Kind::Text, "The reason for a failure."),
    ("operation", Kind::Text, "The operation that failed."),
    ("current_step_index", Kind::Int, "The index of the current step; -1 before the first."),
    ("total_steps", Kind::Int, "The number of steps."),
    ("steps", Kind::List, "The steps."),
    ("context", Kind::Map, "The data that the steps share."),
    ("history", Kind::List, "The events of the saga."),
    ("total_events", Kind::Int, "The number of events."),
    ("saga_ids", Kind::List, "The ids of all sagas."),
    ("count", Kind::Int, "The number of sagas."),
    ("filter", Kind::Map, "The filter applied to the list of sagas."),
    ("compensated_steps", Kind::List, "The steps that were compensated."),
    ("compensation_errors", Kind::List, "The steps whose compensation failed."),
    ("duration", Kind::Number, "The duration, in seconds."),
    ("steps_completed", Kind::Int, "The number of completed steps."),
];

ports! {
    inputs In {
        OPERATION as Data: with_default(
            Kind::Text,
            "execute_saga",
            "The operation, such as create_saga or get_status.",
        ),
        SAGA_NAME as Data: with_default(Kind::Text, "distributed_transaction", "The name of the saga."),
        SAGA_ID as Data: optional(Kind::Text, "The id of the saga; generated if omitted."),
        TIMEOUT: optional(Kind::Number, "Has no effect: a saga without steps takes no time."),
        CONTEXT as Data: optional(Kind::Map, "The data that the steps would share."),
        PARAMETERS as Data: optional(Kind::Map, "Has no effect: there are no steps."),
        COMPENSATION_PARAMETERS as Data: optional(Kind::Map, "Has no effect: there are no steps."),
        RETRY_POLICY as Data: optional(Kind::Map, "Has no effect: there are no steps."),
        ENABLE_MONITORING: optional(Kind::Bool, "Has no effect: there are no steps."),
        STATE_STORAGE as Data: optional(Kind::Text, "Has no effect: the saga ends with its node."),
        STORAGE_CONFIG as Data: optional(Kind::Map, "Has no effect: the saga ends with its node."),
    }
}

pub(super) fn spec() -> Spec {
    let outputs = OUTPUTS.map(|(name, kind, doc)| Output::new(name, kind, doc));
    Spec::new("SDKSagaCoordinator", "sdk", "Creates a saga without steps and reports its state.")
        .ports(In)
        .seconds(&["timeout"])
        .outputs(outputs)
}

pub(super) fn body() -> Body {
    Body::inline(|inputs, cx| run(&inputs, cx).map(Into::into))
}

fn run(inputs: &Inputs, cx: &Context) -> Result<Outputs> {
    let name = text(inputs, In::OPERATION).unwrap_or("execute_saga".into());
    // The id is stable when the node runs again.
    let default_id = || {
        let key = cx.idempotency_key();
        let part = |from: usize, to: usize| key.get(from..to).unwrap_or_default().to_owned();
        Text::from([part(0, 8), part(8, 12), part(12, 16), part(16, 20), part(20, 32)].join("-"))
    };
    let id = text(inputs, In::SAGA_ID).unwrap_or_else(default_id);
    let response = execute(&name, &id, inputs)?;
    let mut outputs = Outputs::none(OUTPUTS.len());
    for (index, (name, ..)) in OUTPUTS.iter().enumerate() {
        if let Some(value) = response.get(name) {
            outputs.set(index, value.clone());
        }
    }
    Ok(outputs)
}

fn execute(name: &str, id: &Text, inputs: &Inputs) -> Result<Value> {
    let saga = text(inputs, In::SAGA_NAME).unwrap_or_default();
    let context = inputs.get(In::CONTEXT).and_then(Value::as_map).cloned().unwrap_or_else(Map::new);
    let failed =
        |error: &str| value!({"status": "error", "saga_id": (id.clone()), "error": error, "operation": name});
    Ok(match name {
        "create_saga" => value!({
            "status": "success", "saga_id": (id.clone()), "saga_name": saga, "state": "pending",
            "message": "Saga created successfully"
        }),
        "execute_saga" => failed("No steps defined in saga"),
        "resume" => failed("Cannot resume saga in state: pending"),
        "get_status" => value!({
            "status": "success", "saga_id": (id.clone()), "saga_name": saga, "state": "pending",
            "current_step_index": (-1), "total_steps": 0, "steps": [], "context": context
        }),
        "get_history" => {
            value!({"status": "success", "saga_id": (id.clone()), "history": [], "total_events": 0})
        }
        "list_sagas" => value!({"status": "success", "saga_ids": [], "count": 0, "filter": {}}),
        "load_saga" => {
            value!({"status": "not_found", "saga_id": (id.clone()), "message": (format!("Saga {id} not found"))})
        }
        "cancel" | "compensate" => value!({
            "status": "compensated", "saga_id": (id.clone()), "compensated_steps": [], "compensation_errors": [],
            "duration": 0
        }),
        "add_step" => {
            return Err(Error::invalid(
                "saga.step",
                "`add_step` is not supported: steps belong to the node that runs the saga",
            )
            .with_hint("use SagaCoordinator with `steps`, which runs and compensates them"));
        }
        other => return Err(operation::unknown_operation("saga.operation", other, OPERATIONS)),
    })
}

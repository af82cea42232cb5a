//! `EdgeStateMachine`: replicated state with one owning host per id.

use kailash_core::{
    Kind, Result, Value,
    import::SdkNode,
    node::{Body, BuildContext, Effect, Inputs, NodeType, Output, Setup, Spec},
    ports,
    validate::Issue,
};
use kailash_edge::coordination::Coordination;
use kailash_nodes_kit::operation;
use kailash_nodes_python::python::PythonPool;
use schemars::JsonSchema;
use serde::Deserialize;

use super::{super::update::UpdateFunction, operations::StateOperations};

/// Stores state in the host's cluster: versioned key-value entries, locks and a lifecycle under one id.
///
/// One host owns an id and executes its operations. Other hosts forward operations to the owner, and the result names
/// the host that served them. An operation succeeds only after a majority of the members has the state on disk.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct EdgeStateMachine {
    /// Accepted for compatibility and ignored: state is always persisted.
    enable_persistence: bool,
    /// Accepted for compatibility and ignored: state is always replicated to a majority of the members.
    enable_replication: bool,
    /// Whether a failed or refused operation fails the node. By default it does, unless a connection or a declared output
    /// reads its report. With false, the results of a run may hold the report.
    fail_on_error: Option<bool>,
}

impl Default for EdgeStateMachine {
    fn default() -> Self {
        Self { enable_persistence: true, enable_replication: true, fail_on_error: None }
    }
}

ports! {
    pub(super) inputs In {
        STATE_ID as Selector: required(Kind::Text, "The id of the state."),
        OPERATION as Selector: with_default(
            Kind::Text,
            "get",
            "One of get, set, update, delete, increment, append, lock, unlock and transition.",
        ),
        KEY as Data: optional(
            Kind::Text,
            "The key of the value. Without a key, get returns the whole state.",
        ),
        VALUE as Data: optional(Kind::Any, "The value; for set and append."),
        UPDATE_FN as Code: optional(
            Kind::Text,
            "The function that update applies: an expression of `value`, or Python (`lambda x: ...` or a `def` with \
             one parameter), which runs confined.",
        ),
        INCREMENT as Data: with_default(Kind::Any, 1, "The number to add; for increment."),
        LOCK_NAME as Data: optional(Kind::Text, "The name of the lock; for lock and unlock."),
        TIMEOUT_MS: with_default(Kind::Int, 30_000, "Maximum time that lock waits, in milliseconds."),
        LEASE_DURATION_MS: with_default(
            Kind::Int,
            30_000,
            "Time after which a lock expires unless it is released, in milliseconds.",
        ),
        SIGNAL as Data: optional(
            Kind::Text,
            "The lifecycle signal, for transition: warm, ready, drain, drained or fail.",
        ),
    }
}

impl NodeType for EdgeStateMachine {
    fn spec() -> Spec {
        let output = |name: &'static str, kind, doc: &'static str| Output::new(name, kind, doc);
        Spec::new(
            "EdgeStateMachine",
            "edge",
            "Stores values, locks and a lifecycle under an id, replicated across the cluster.",
        )
        .ports(In)
        .open_inputs()
        .outputs([
            output("success", Kind::Bool, "Whether the operation succeeded."),
            output("key", Kind::Text, "The key."),
            output("value", Kind::Any, "The value, null if there is none; for get and set."),
            output("exists", Kind::Bool, "Whether the key has a value; for get."),
            output(
                "metadata",
                Kind::Map,
                "Version of the entry and log indices of its first and last change; for get.",
            ),
            output(
                "state",
                Kind::Any,
                "All values by key, for get without a key; the lifecycle state, for transition.",
            ),
            output("old_value", Kind::Any, "The previous value; for set, update and increment."),
            output("new_value", Kind::Any, "The new value; for set, update and increment."),
            output(
                "version",
                Kind::Int,
                "The number of changes to the value; for operations that change it.",
            ),
            output("deleted", Kind::Bool, "Whether the key had a value; for delete."),
            output("list_size", Kind::Int, "The new length of the list; for append."),
            output("appended_value", Kind::Any, "The appended value; for append."),
            output("lock_name", Kind::Text, "The name of the lock; for lock and unlock."),
            output("timeout_ms", Kind::Int, "The maximum wait, in milliseconds; for lock."),
            output("holder", Kind::Text, "The run that holds the lock; for lock."),
            output(
                "token",
                Kind::Int,
                "The fencing token of the lock, larger than all earlier ones; for lock.",
            ),
            output("released", Kind::Bool, "Whether the run held the lock; for unlock."),
            output("served_by", Kind::Text, "The host that owns the state and executed the operation."),
            output("redirect", Kind::Bool, "True if the owner cannot be reached."),
            output("primary_edge", Kind::Text, "The host that owns the state, if it cannot be reached."),
            output("message", Kind::Text, "The reason for a failure."),
        ])
        .effect(Effect::Effectful)
        .requires::<Coordination>("coordination")
        .host_local()
        .reports_failures(crate::edge::FAILURE_REPORT)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        let text = |name: &str| setup.config.get(name).and_then(Value::as_str);
        operation::validate_configured(setup, validate_operation)?;
        // Operations that only read or overwrite are safe to repeat.
        if matches!(text("operation"), Some("get" | "set" | "delete")) {
            setup.effect = Effect::Idempotent;
        }
        if let Some(UpdateFunction::Expression(update)) =
            text("update_fn").map(UpdateFunction::parse).transpose()?
        {
            setup.issues.extend(update.warnings("update_fn").map(Issue::in_config));
        }
        Ok(())
    }

    fn code_inputs() -> &'static [&'static str] {
        &["update_fn"]
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().unsupported(&["compliance_zones", "edge_strategy", "preferred_locations"])
    }

    fn reads_open_inputs() -> bool {
        false
    }

    fn fail_on_error(&self) -> Option<bool> {
        self.fail_on_error
    }

    fn only_reads(&self, constants: &Inputs) -> bool {
        constants.get(In::OPERATION).and_then(Value::as_str) == Some("get")
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let coordination = cx.services.require::<Coordination>("coordination")?.clone();
        let pool = cx.services.get::<PythonPool>().cloned();
        let ports = Self::spec().ports;
        Ok(Body::future(move |inputs, cx| {
            let coordination = coordination.clone();
            let pool = pool.clone();
            let ports = ports.clone();
            async move {
                let coordinator = &coordination.coordinator().await?.on_behalf_of(&cx);
                let operations = StateOperations { coordinator, pool: pool.as_ref(), cx: &cx };
                Ok(operations.run(&ports, inputs).await?.into())
            }
        }))
    }
}

/// The supported operations, separated by spaces.
const OPERATIONS: &str = "get set update delete increment append lock unlock transition";

/// Rejects an unknown operation.
pub(super) fn validate_operation(name: &str) -> Result<()> {
    operation::validate("state.operation", name, OPERATIONS)
}

//! The table of tools: their names, parameters and routes.

use rmcp::model::{Tool, ToolAnnotations};

use super::parameter::{
    ArgumentType::{Any, Document, Integer, Labels, Name, Object, OneOf, Seconds},
    ToolParameter, input_schema, optional, required,
};

/// What a tool does with its arguments. In a path, `{name}` stands for the argument of that name.
#[derive(Clone, Copy)]
pub(super) enum ToolAction {
    /// Reads a path; the other arguments form the query.
    Get(&'static str),
    /// Posts to a path. The change interrupts or discards nothing.
    Control(&'static str),
    /// Posts to a path. The change interrupts or discards work.
    Interrupt(&'static str),
    Validate,
    Run,
    Invoke,
    Logs,
    ClusterHealth,
    Capabilities,
    HealthCheck,
}

use ToolAction::{Control, Get, Interrupt};

/// A tool of the server.
pub(super) struct ToolSpec {
    pub(super) name: &'static str,
    pub(super) action: ToolAction,
    pub(super) parameters: &'static [ToolParameter],
    description: &'static str,
}

impl ToolSpec {
    /// Describes the tool for a client.
    pub(super) fn describe(&self) -> Tool {
        // Workflows and functions are their authors' code, which may have any effect.
        let runs_code = matches!(self.action, ToolAction::Run | ToolAction::Invoke);
        let is_destructive = runs_code || matches!(self.action, Interrupt(_));
        let annotations = ToolAnnotations::new()
            .read_only(!is_destructive && !matches!(self.action, Control(_)))
            .destructive(is_destructive)
            .open_world(runs_code);
        Tool::new(self.name, self.description, input_schema(self.parameters)).with_annotations(annotations)
    }
}

const WORKFLOW: ToolParameter = required("name", Name, "The name of the workflow.");
const VERSION: ToolParameter =
    optional("version", Integer(1, u32::MAX), "The version; by default the latest.");
const RUN: ToolParameter = required("run_id", Name, "The id of the run.");
const FLOW: ToolParameter = required("name", Name, "The name of the flow.");
const FUNCTION: ToolParameter = required("name", Name, "The name of the function.");
const LIMIT: ToolParameter = optional("limit", Integer(1, 1000), "The maximum number of items.");
const LABELS: ToolParameter = optional("labels", Labels, "Only the hosts that have all these labels.");
const ROLLOUT: [ToolParameter; 2] = [
    required("kind", OneOf(&["workflow", "function", "flow", "pipeline"]), "What is rolled out."),
    required("name", Name, "Its name."),
];
const STATUSES: [&str; 6] = ["pending", "running", "suspended", "completed", "failed", "cancelled"];

macro_rules! tools {
    ($($name:ident: $action:expr, $parameters:expr, $description:literal;)*) => {
        &[$(ToolSpec {
            name: stringify!($name), action: $action, parameters: &$parameters, description: $description,
        }),*]
    };
}

/// All tools. `guides/mcp.md` lists the same names, which a test checks.
pub(super) static TOOLS: &[ToolSpec] = tools! {
    list_node_types: Get("nodes"), [], "List the node types that workflows on this host can use.";
    get_node_type: Get("nodes/{type}"), [required("type", Name, "The name of the node type.")],
        "Get the inputs, outputs and config schema of a node type.";

    list_workflows: Get("workflows"), [optional("after", Name, "`next` of the previous page."), LIMIT],
        "List the latest version of each registered workflow.";
    get_workflow: Get("workflows/{name}"), [WORKFLOW, VERSION],
        "Get a workflow's document, with secrets masked.";
    get_workflow_schema: Get("workflows/{name}/schema"), [WORKFLOW, VERSION],
        "Get the JSON Schema of the inputs that `run_workflow` takes for a workflow.";
    validate_workflow: ToolAction::Validate,
        [required("document", Document, "The workflow document, as an object or as JSON or YAML text.")],
        "Check a workflow document against the host's node types, without storing or running it. \
         Returns `valid` and all `issues`. Needs the scope `manage`.";
    run_workflow: ToolAction::Run,
        [
            WORKFLOW,
            VERSION,
            optional("inputs", Object, "The inputs, as `get_workflow_schema` describes them."),
            optional("wait_seconds", Seconds(300), "How long to wait for the end of the run; by default 30."),
            optional("idempotency_key", Name, "A repeated call with this key returns the first call's run."),
        ],
        "Run a registered workflow and return its status and outputs. A run that takes longer than the wait \
         continues, and `get_run` returns it. Needs the scope `execute`.";

    list_runs: Get("runs"),
        [
            optional("workflow", Name, "Only runs of this workflow."),
            optional("status", OneOf(&STATUSES), "Only runs with this status."),
            optional("before", Name, "`next` of the previous page."),
            LIMIT,
        ],
        "List runs, newest first.";
    get_run: Get("runs/{run_id}"), [RUN], "Get the status, outputs and errors of a run.";
    get_run_history: Get("runs/{run_id}/history"),
        [RUN, optional("from", Integer(0, u32::MAX), "`next` of the previous page."), LIMIT],
        "Get the recorded steps of a run, in order.";
    cancel_run: Interrupt("runs/{run_id}/cancel"), [RUN], "Cancel a run. Needs the scope `execute`.";

    list_flows: Get("flows"), [], "List the flows, which are streaming workflows that keep running.";
    get_flow: Get("flows/{name}"), [FLOW], "Get the state of a flow and the counters of its nodes.";
    stop_flow: Interrupt("flows/{name}/stop"), [FLOW], "Stop a flow. Needs the scope `manage`.";
    restart_flow: Interrupt("flows/{name}/restart"), [FLOW],
        "Start a stopped flow, or restart a running one. Needs the scope `manage`.";

    list_functions: Get("functions"), [], "List the deployed functions with versions, hosts and call counts.";
    get_function: Get("functions/{name}"), [FUNCTION], "Get the versions, limits and call counts of a function.";
    get_function_logs: ToolAction::Logs, [FUNCTION], "Get the log lines of a function, newest first.";
    invoke_function: ToolAction::Invoke,
        [FUNCTION, optional("input", Any, "A list of positional arguments, or an object of named ones.")],
        "Call a function and return its output. Needs the scope `execute`.";

    list_rollouts: Get("rollouts"), [], "List the rollouts of workflows, functions, flows and pipelines.";
    get_rollout: Get("rollouts/{kind}/{name}"), ROLLOUT,
        "Get the state of a rollout, its reason, and the version that each host serves.";
    pause_rollout: Control("rollouts/{kind}/{name}/pause"), ROLLOUT,
        "Hold a rollout at its current step. Needs the scope `manage`.";
    resume_rollout: Interrupt("rollouts/{kind}/{name}/resume"), ROLLOUT,
        "Continue a paused rollout, which replaces the old version. Needs the scope `manage`.";
    undo_rollout: Interrupt("rollouts/{kind}/{name}/undo"), ROLLOUT,
        "Return all hosts to the previous version. Needs the scope `manage`.";

    list_hosts: Get("fleet"), [], "List the hosts with their status, labels, functions and health.";
    edge_computing_cluster_health: ToolAction::ClusterHealth, [LABELS],
        "Count the hosts, their functions and the calls of those functions.";
    edge_computing_list_capabilities: ToolAction::Capabilities, [],
        "List the statuses of hosts, the rollout strategies, the schedule types and the capabilities of the hosts.";
    edge_computing_health_check: ToolAction::HealthCheck,
        [
            optional("heartbeat_timeout_seconds", Seconds(86_400), "The age of a stale heartbeat; by default 60."),
            LABELS,
        ],
        "Check each host by its status and the age of its last heartbeat, and return advice.";
};

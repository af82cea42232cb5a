//! `EdgeAffinity`: spec and config of the node that chooses hosts.

use kailash_core::{
    Kind, Result,
    node::{Body, BuildContext, Effect, NodeType, Output, Setup, Spec},
    ports,
};
use kailash_edge::orchestration::Orchestration;
use kailash_nodes_kit::output_form::OutputForm;
use schemars::JsonSchema;
use serde::Deserialize;

use super::operations::{self, OPERATIONS};

/// Chooses the best host for a node of a flow, a run or data, by compliance, capacity, distance, data locality, load and
/// cost.
///
/// The node uses the placer that places flows, but it reserves and moves nothing. To act on its choice, connect `host`
/// to `target_edge` of `EdgeMigration`. With the input `hosts`, it needs no cluster.
///
/// `hosts` also accepts the locations of the Kailash SDK for Python. Their `location_id`, `endpoint_url`,
/// `coordinates` and `compliance_zones` become `id`, `url`, `location` and `zones`. The `status`
/// `maintenance`, `offline` or `draining` excludes a host. Of the `metrics`, only `cpu_utilization`,
/// `memory_utilization`, `error_rate` and `compute_cost_per_hour` count, as load, health and cost.
///
/// The `capabilities` `cpu_cores`, `memory_gb`, `storage_gb` and `bandwidth_gbps` become the resources `cpu`,
/// `memory_mb`, `storage_mb` and `network_mbps`. `gpu_available` gives one `gpu`, of the model `gpu_type`.
/// For any other, `true` gives the capability `KEY`, a text gives `KEY:TEXT`, and a number is a resource.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct EdgeAffinity {
    /// Whether a failed or refused operation fails the node. By default it does, unless a connection or a declared output
    /// reads its report. With false, the results of a run may hold the report.
    #[serde(default)]
    fail_on_error: Option<bool>,
}

ports! {
    inputs In {
        OPERATION as Data: with_default(
            Kind::Text,
            "select_host",
            "One of select_host, list_hosts and allocate.",
        ),
        HOSTS as Data: optional(
            Kind::List,
            "Up to 4096 hosts to choose from, instead of the members of the cluster and the discovered hosts. Each has \
             an `id` and any keys of list_hosts, or is a location of the Kailash SDK for Python.",
        ),
        IGNORE_LOAD: with_default(
            Kind::Bool,
            false,
            "Whether to disregard the current use of CPU and memory. Otherwise a host takes new work only below 80 % CPU.",
        ),
        WORKLOAD as Data: with_default(
            Kind::Text,
            "workload",
            "The name of the workload; for select_host. FLOW/NODE of a placed flow brings its rules, node types, peers \
             and data, which the other inputs replace.",
        ),
        RULES as Data: optional(
            Kind::Map,
            "The placement rules, as for a node under `place` in a document; for select_host.",
        ),
        STRATEGY as Data: optional(
            Kind::Text,
            "The score that counts most: balanced, latency, geographic, data_locality, load or cost. `compliance` is \
             balanced, and insists on a zone. Replaces the rule `optimize`.",
        ),
        LOCATION as Data: optional(
            Kind::List,
            "The position that the host should be close to: latitude and longitude in degrees. Replaces the rule `near`.",
        ),
        COMPLIANCE_ZONES as Data: optional(
            Kind::List,
            "The zones that the host must be in, such as `gdpr`. Replaces the rule `zones`.",
        ),
        NODE_TYPES as Data: optional(Kind::List, "The node types that the host must have; for select_host."),
        PEERS as Data: optional(
            Kind::List,
            "The hosts that the workload exchanges data with; for select_host.",
        ),
        DATA_LOCATIONS as Data: optional(
            Kind::Map,
            "The bytes of the workload's data, by the host that has them; for select_host.",
        ),
        REQUESTS as Data: optional(
            Kind::List,
            "Up to 4096 workloads; for allocate. Each has a `workload`, and may have a `tenant` and the inputs from \
             `rules` to `data_locations`.",
        ),
        POLICY as Data: with_default(
            Kind::Text,
            "least_fragmentation",
            "One of least_fragmentation, first_fit, best_fit, round_robin, priority and fair_share; for allocate.",
        ),
    }
}

impl NodeType for EdgeAffinity {
    fn spec() -> Spec {
        Spec::new("EdgeAffinity", "edge", "Chooses the best host for a workload, and explains the choice.")
            .ports(In)
            .outputs(outputs())
            // It changes nothing, but its result depends on the state of the cluster.
            .effect(Effect::Idempotent)
            .requires::<Orchestration>("orchestration")
            .host_local()
            .reports_failures(crate::edge::FAILURE_REPORT)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        OPERATIONS.validate_config(setup)
    }

    fn always_emits(&self, output: &str) -> bool {
        output == "status"
    }

    fn fail_on_error(&self) -> Option<bool> {
        self.fail_on_error
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        OPERATIONS.body(Self::spec().ports, OutputForm::Own, cx, operations::run)
    }
}

fn outputs() -> impl IntoIterator<Item = Output> {
    [
        Output::new(
            "status",
            Kind::Text,
            "`success`, or `error` if the hosts are unknown or select_host rejects all.",
        ),
        Output::new("host", Kind::Text, "The id of the best host; for select_host."),
        Output::new(
            "current_host",
            Kind::Text,
            "The host that runs the workload now, if one does; for select_host.",
        ),
        Output::new(
            "verdicts",
            Kind::List,
            "The verdict on each host, the best first: host, rejections (rule, reason), score from 0 to 1, and parts \
             (name, score, weight, reason); for select_host.",
        ),
        Output::new(
            "hosts",
            Kind::List,
            "The hosts: id, url, labels, region, location, zones, capabilities, node_types, capacity, gpu_type, \
             cost_per_hour, maintenance, unavailable, load, workloads, is_available and rejections; for list_hosts.",
        ),
        Output::new(
            "allocations",
            Kind::List,
            "The outcome of each request: workload, host, gpus, preempted_by and reason; for allocate.",
        ),
        Output::new("count", Kind::Int, "The number of listed hosts, or of requests that have a host."),
        Output::new("error", Kind::Text, "The reason for a failure."),
        Output::new("code", Kind::Text, "The error code of a failure."),
        Output::new("hint", Kind::Text, "The way out of a failure, if one is known."),
    ]
}

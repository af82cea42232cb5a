//! `EdgeCoordination`: leader election, proposals and a total order of events across a cluster.

mod election;

use kailash_core::{
    Error, ErrorKind, Kind, Result, Text, Value,
    exec::Timestamp,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outputs, Setup, Spec},
    ports,
};
use kailash_edge::coordination::{
    AppliedCommand, Coordination, Coordinator,
    state::{Command, CommandResponse, Encoded, Hlc},
};
use kailash_nodes_kit::{operation, output_form::OutputForm};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    events::{EventBatch, hlc_to_value},
    sdk_outputs,
};

/// Coordinates the hosts of a cluster: elects the leader of a group, commits proposals and orders events.
///
/// The node uses the cluster of the host that runs it. A host without a configured cluster forms a single-member
/// cluster. An operation succeeds only after a majority of the members has confirmed it.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct EdgeCoordination {
    /// Output format: `own`, or `sdk` to match the Kailash SDK for Python.
    outputs: OutputForm,
    /// Whether a failed or refused operation fails the node. By default it does, unless a connection or a declared output
    /// reads its report. With false, the results of a run may hold the report.
    fail_on_error: Option<bool>,
}

/// The supported operations, separated by spaces.
const OPERATIONS: &str = "elect_leader get_leader resign propose global_order";

#[derive(Clone, Copy, PartialEq, Eq)]
enum CoordinationOperation {
    ElectLeader,
    GetLeader,
    Resign,
    Propose,
    GlobalOrder,
}

impl CoordinationOperation {
    fn parse(name: &str) -> Result<Self> {
        Ok(match name {
            "elect_leader" => Self::ElectLeader,
            "get_leader" => Self::GetLeader,
            "resign" => Self::Resign,
            "propose" => Self::Propose,
            "global_order" => Self::GlobalOrder,
            other => return Err(operation::unknown_operation("coordination.operation", other, OPERATIONS)),
        })
    }
}

ports! {
    inputs In {
        OPERATION as Data: required(Kind::Text, "One of elect_leader, get_leader, resign, propose and global_order."),
        COORDINATION_GROUP as Data: with_default(
            Kind::Text,
            "default",
            "The group. Each group has its own leader, proposals and event order.",
        ),
        NODE_ID as Data: optional(
            Kind::Text,
            "The name of the candidate or proposer. Defaults to the host's id. Two members cannot lead under one name.",
        ),
        PEERS as Data: optional(
            Kind::List,
            "The ids or addresses of hosts that must be members of the cluster. The node fails if one is not.",
        ),
        PROPOSAL as Data: optional(Kind::Any, "The proposed value; for propose."),
        EVENTS as Data: optional(
            Kind::List,
            "The events to order; for global_order. A map may have `id`, which deduplicates repeated events, \
             and `depends_on`, the ids of the events that must precede it.",
        ),
    }
    outputs Out {
        SUCCESS: new(Kind::Bool, "Whether a majority of the members confirmed the operation."),
        LEADER: new(Kind::Text, "The leader of the group, or null if there is none."),
        TERM: new(Kind::Int, "The number of leaders that the group has had; 0 before the first election."),
        STABLE: new(Kind::Bool, "Whether the group has a leader; for get_leader."),
        ACCEPTED: new(Kind::Bool, "Whether the proposal was accepted; for propose."),
        LOG_INDEX: new(Kind::Int, "The index of the proposal in the cluster's log; for propose."),
        ERROR: new(Kind::Text, "The reason for a failure."),
        ORDERED_EVENTS: new(
            Kind::List,
            "The events in order: maps of id, position in the group, duplicate (whether it was ordered before) and \
             event; for global_order.",
        ),
        LOGICAL_CLOCK: new(
            Kind::Map,
            "The hybrid logical time, ordered across the cluster: millis and logical; for global_order.",
        ),
        CAUSAL_DEPENDENCIES: new(Kind::Map, "The ids of each event's dependencies, by event id; for global_order."),
        TIMESTAMP: new(Kind::Text, "The time of the operation (RFC 3339)."),
        MEMBERS: new(
            Kind::Int,
            "The number of members of the cluster, which is 1 for a process without peers; for elect_leader and get_leader.",
        ),
        IS_LEADER: new(Kind::Bool, "Whether the candidate leads, through this host; for elect_leader and get_leader."),
        TOKEN: new(Kind::Int, "The fencing token of the leadership, if the candidate leads."),
        RESIGNED: new(Kind::Bool, "Whether the candidate was the leader; for resign."),
    }
}

impl NodeType for EdgeCoordination {
    fn spec() -> Spec {
        Spec::new(
            "EdgeCoordination",
            "edge",
            "Elects leaders, commits proposals and orders events across the cluster.",
        )
        .ports(In)
        .open_inputs()
        .ports(Out)
        .effect(Effect::Idempotent)
        .requires::<Coordination>("coordination")
        .host_local()
        .reports_failures(crate::edge::FAILURE_REPORT)
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().set("outputs", "sdk")
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        operation::validate_configured(setup, CoordinationOperation::parse)
    }

    fn reads_open_inputs() -> bool {
        false
    }

    fn fail_on_error(&self) -> Option<bool> {
        self.fail_on_error
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let coordination = cx.services.get::<Coordination>().cloned();
        let coordination = coordination
            .ok_or_else(|| Error::missing("coordination.absent", "no coordination service is available"))?;
        let form = self.outputs;
        Ok(Body::future(move |inputs, cx| {
            let coordination = coordination.clone();
            async move { Ok(run(&coordination, form, inputs, &cx).await?.into()) }
        }))
    }
}

/// The outputs of one operation.
#[derive(Default)]
struct CoordinationOutputs {
    success: bool,
    leader: Option<Value>,
    term: Option<u64>,
    stable: Option<bool>,
    accepted: Option<bool>,
    log_index: Option<u64>,
    error: Option<String>,
    ordered_events: Option<Value>,
    logical_clock: Option<Value>,
    causal_dependencies: Option<Value>,
    timestamp: Option<Hlc>,
    members: Option<usize>,
    is_leader: Option<bool>,
    token: Option<u64>,
    resigned: Option<bool>,
}

impl CoordinationOutputs {
    /// Converts to the SDK's form: events carry their hybrid timestamps, and the clock is a number.
    fn into_sdk_form(mut self, host: &str) -> Self {
        if let (Some(ordered), Some(at)) = (&self.ordered_events, self.timestamp) {
            self.ordered_events = Some(sdk_outputs::ordered_events(ordered, at, host));
            self.logical_clock = Some(at.millis.into());
        }
        self
    }

    fn into_outputs(self, now: Timestamp) -> Outputs {
        let at = self
            .timestamp
            .map_or(now, |at| Timestamp::from_unix_millis(i64::try_from(at.millis).unwrap_or(i64::MAX)));

        Outputs::of_optional([
            (Out::SUCCESS, Some(self.success.into())),
            (Out::LEADER, self.leader),
            (Out::TERM, self.term.map(Into::into)),
            (Out::STABLE, self.stable.map(Into::into)),
            (Out::ACCEPTED, self.accepted.map(Into::into)),
            (Out::LOG_INDEX, self.log_index.map(Into::into)),
            (Out::ERROR, self.error.map(Into::into)),
            (Out::ORDERED_EVENTS, self.ordered_events),
            (Out::LOGICAL_CLOCK, self.logical_clock),
            (Out::CAUSAL_DEPENDENCIES, self.causal_dependencies),
            (Out::TIMESTAMP, Some(at.to_string().into())),
            (Out::MEMBERS, self.members.map(Into::into)),
            (Out::IS_LEADER, self.is_leader.map(Into::into)),
            (Out::TOKEN, self.token.map(Into::into)),
            (Out::RESIGNED, self.resigned.map(Into::into)),
        ])
    }
}

async fn run(
    coordination: &Coordination,
    form: OutputForm,
    mut inputs: Inputs,
    cx: &Context,
) -> Result<Outputs> {
    let operation = CoordinationOperation::parse(&inputs.text(In::OPERATION)?)?;
    let group = inputs.text(In::COORDINATION_GROUP)?;
    if group.is_empty() {
        return Err(
            Error::invalid("coordination.group", "the group name must not be empty").at("coordination_group")
        );
    }

    let coordinator = &coordination.coordinator().await?.on_behalf_of(cx);
    let node_id = operation::optional_text(&mut inputs, In::NODE_ID).unwrap_or_else(|| coordinator.host());
    if let Some(peers) = inputs.take(In::PEERS) {
        election::check_peers(coordinator, peers.as_list().unwrap_or_default(), &node_id).await?;
    }

    let result = match operation {
        CoordinationOperation::ElectLeader => {
            election::elect_leader(coordinator, &group, &node_id, form).await
        }
        CoordinationOperation::GetLeader => {
            election::get_leader(coordinator, &group, &node_id, form, cx.clock().now()).await
        }
        CoordinationOperation::Resign => election::resign(coordinator, &group, &node_id).await,
        CoordinationOperation::Propose => {
            let proposal = inputs
                .take(In::PROPOSAL)
                .ok_or_else(|| operation::missing_input("coordination.input", "propose", "proposal"))?;
            propose(coordinator, group, node_id, &proposal, cx).await
        }
        CoordinationOperation::GlobalOrder => {
            let events = inputs
                .take(In::EVENTS)
                .ok_or_else(|| operation::missing_input("coordination.input", "global_order", "events"))?;
            let events = EventBatch::parse(events.as_list().unwrap_or_default(), &cx.idempotency_key())?;
            let ordered = global_order(coordinator, group, &events).await;
            if form.is_sdk() {
                ordered.map(|outputs| outputs.into_sdk_form(&coordinator.host()))
            } else {
                ordered
            }
        }
    };

    let outputs = match result {
        Ok(outputs) => outputs,
        // A temporary lack of consensus is reported in the outputs. All other errors fail the node.
        Err(error) if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Timeout) => {
            let accepted = (operation == CoordinationOperation::Propose).then_some(false);
            let stable = (operation == CoordinationOperation::GetLeader).then_some(false);
            let is_election =
                matches!(operation, CoordinationOperation::ElectLeader | CoordinationOperation::GetLeader);
            CoordinationOutputs {
                accepted,
                stable,
                is_leader: (is_election && !form.is_sdk()).then_some(false),
                error: Some(error.to_string()),
                ..CoordinationOutputs::default()
            }
        }
        Err(error) => return Err(error),
    };
    Ok(outputs.into_outputs(cx.clock().now()))
}

async fn propose(
    coordinator: &Coordinator,
    group: Text,
    proposer: Text,
    proposal: &Value,
    cx: &Context,
) -> Result<CoordinationOutputs> {
    let id = Some(cx.idempotency_key().into());
    let command = Command::Propose { group, id, proposer, proposal: Encoded::of(proposal)? };
    let AppliedCommand { answer, term, .. } = coordinator.propose(command).await?;
    let CommandResponse::Accepted { index, at, .. } = answer else {
        return Err(Error::internal("unexpected response to a proposal"));
    };
    let log_index = Some(index);
    let term = Some(term);
    Ok(CoordinationOutputs {
        success: true,
        accepted: Some(true),
        log_index,
        term,
        timestamp: Some(at),
        ..CoordinationOutputs::default()
    })
}

async fn global_order(
    coordinator: &Coordinator,
    group: Text,
    events: &EventBatch,
) -> Result<CoordinationOutputs> {
    let command = Command::Order { group, events: events.to_new_events()? };
    let CommandResponse::Ordered { events: ordered, at } = coordinator.propose(command).await?.answer else {
        return Err(Error::internal("unexpected response to an ordering command"));
    };
    Ok(CoordinationOutputs {
        success: true,
        ordered_events: Some(events.to_ordered_value(&ordered)),
        logical_clock: Some(hlc_to_value(at)),
        causal_dependencies: Some(events.dependencies()),
        timestamp: Some(at),
        ..CoordinationOutputs::default()
    })
}

#[cfg(test)]
mod tests;

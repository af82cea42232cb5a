//! `EdgeCoordination`: leaders, proposals and one order of events, agreed on by all hosts of a cluster.

use std::time::Duration;

use kailash_core::{
    Error, ErrorKind, Kind, Result, Text, Value,
    exec::Timestamp,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Input, Inputs, NodeType, Output, Outputs, Setup, Spec},
};
use kailash_edge::coordination::{
    AppliedCommand, Consistency, Coordination, Coordinator,
    state::{Command, CommandResponse, Encoded, GROUP, Hlc},
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    events::{Given, clock},
    sdk_outputs,
};
use crate::{edge::unread_failure, operation, sdk::OutputForm};

/// Coordinates the hosts of a cluster: who leads a group, what a group has accepted, and in which order things happened.
///
/// It speaks for the cluster of the host that runs it; a host that was told of none is a cluster by itself. What no majority
/// of the members confirms is never a success.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct EdgeCoordination {
    /// Which form the outputs have: `own`, or `sdk` as the Kailash SDK for Python gives them.
    outputs: OutputForm,
}

const OPERATION: usize = 0;
const GROUP_NAME: usize = 1;
const NODE_ID: usize = 2;
const PROPOSAL: usize = 4;
const EVENTS: usize = 5;

/// How long somebody has led whom the SDK calls stable.
const SDK_STABLE: Duration = Duration::from_secs(5);
/// The names of the operations.
const OPERATIONS: &str = "elect_leader get_leader propose global_order";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    ElectLeader,
    GetLeader,
    Propose,
    GlobalOrder,
}

impl Operation {
    fn parse(name: &str) -> Result<Self> {
        Ok(match name {
            "elect_leader" => Self::ElectLeader,
            "get_leader" => Self::GetLeader,
            "propose" => Self::Propose,
            "global_order" => Self::GlobalOrder,
            other => return Err(operation::unknown("coordination.operation", other, OPERATIONS)),
        })
    }
}

impl NodeType for EdgeCoordination {
    fn spec() -> Spec {
        Spec::new("EdgeCoordination", "edge", "Agrees with the other hosts of the cluster on leaders, proposals and order.")
            .inputs([
                Input::required("operation", Kind::Text, "One of elect_leader, get_leader, propose and global_order."),
                Input::with_default(
                    "coordination_group",
                    Kind::Text,
                    "default",
                    "The group: each has a leader, proposals and an order of its own.",
                ),
                Input::optional(
                    "node_id",
                    Kind::Text,
                    "In whose name it stands or proposes; without it in that of the host.",
                ),
                Input::optional(
                    "peers",
                    Kind::List,
                    "Taken for compatibility: who takes part is the host's cluster, whatever is given here.",
                ),
                Input::optional("proposal", Kind::Any, "What is proposed; for propose."),
                Input::optional(
                    "events",
                    Kind::List,
                    "The events to be ordered; for global_order. A map may have `id`, under which it gets one place however \
                     often it is given, and `depends_on`, the ids of events that come before it.",
                ),
            ])
            .open_inputs()
            .outputs([
                Output::new("success", Kind::Bool, "Whether a majority of the members has confirmed it."),
                Output::new("leader", Kind::Text, "Who leads the group, null if nobody does."),
                Output::new("term", Kind::Int, "Counts the leaders of the group; 0 before the first."),
                Output::new("stable", Kind::Bool, "Whether somebody leads; for get_leader."),
                Output::new("accepted", Kind::Bool, "Whether the proposal was accepted; for propose."),
                Output::new("log_index", Kind::Int, "Where the proposal stands in the log of the cluster; for propose."),
                Output::new("error", Kind::Text, "Why it was no success."),
                Output::new(
                    "ordered_events",
                    Kind::List,
                    "The events in order: maps of id, position in the group, duplicate (whether it had that place before) and \
                     event; for global_order.",
                ),
                Output::new(
                    "logical_clock",
                    Kind::Map,
                    "The point in hybrid time, in order across the cluster: millis and logical; for global_order.",
                ),
                Output::new(
                    "causal_dependencies",
                    Kind::Map,
                    "The ids that each event comes after, by its id; for global_order.",
                ),
                Output::new("timestamp", Kind::Text, "When it was (RFC 3339)."),
            ])
            .effect(Effect::Idempotent)
            .requires::<Coordination>("coordination")
            .host_local()
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().set("outputs", "sdk")
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        operation::check_configured(setup, Operation::parse)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let coordination = cx.services.get::<Coordination>().cloned();
        let coordination =
            coordination.ok_or_else(|| Error::missing("coordination.absent", "there is no coordination"))?;
        let (ports, form) = (Self::spec().ports, self.outputs);
        Ok(Body::future(move |inputs, cx| {
            let (coordination, ports) = (coordination.clone(), ports.clone());
            async move { unread_failure::outcome(&ports, run(&coordination, form, inputs, &cx).await?, &cx) }
        }))
    }
}

/// The outputs by name, in the order of the spec.
#[derive(Default)]
struct Told {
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
    at: Option<Hlc>,
}

impl Told {
    /// Events with the points in hybrid time that the SDK gives them, and the clock as a number.
    fn in_sdk_form(mut self, host: &str) -> Self {
        if let (Some(ordered), Some(at)) = (&self.ordered_events, self.at) {
            self.ordered_events = Some(sdk_outputs::ordered_events(ordered, at, host));
            self.logical_clock = Some(at.millis.into());
        }
        self
    }

    fn outputs(self, now: Timestamp) -> Outputs {
        let at = self
            .at
            .map_or(now, |at| Timestamp::from_unix_millis(i64::try_from(at.millis).unwrap_or(i64::MAX)));
        let outputs = [
            Some(self.success.into()),
            self.leader,
            self.term.map(Into::into),
            self.stable.map(Into::into),
            self.accepted.map(Into::into),
            self.log_index.map(Into::into),
            self.error.map(Into::into),
            self.ordered_events,
            self.logical_clock,
            self.causal_dependencies,
            Some(at.to_string().into()),
        ];
        outputs.into_iter().collect()
    }
}

async fn run(
    coordination: &Coordination,
    form: OutputForm,
    mut inputs: Inputs,
    cx: &Context,
) -> Result<Outputs> {
    let operation = Operation::parse(&inputs.text(OPERATION)?)?;
    let group = inputs.text(GROUP_NAME)?;
    if group.is_empty() {
        return Err(Error::invalid("coordination.group", "a group has a name").at("coordination_group"));
    }
    let coordinator = &coordination.coordinator().await?.on_behalf_of(cx);
    let asked = match operation {
        Operation::ElectLeader => elect(coordinator, &group, operation::text(&mut inputs, NODE_ID)).await,
        Operation::GetLeader => leader(coordinator, &group, form, cx.clock().now()).await,
        Operation::Propose => {
            let proposal = inputs
                .take(PROPOSAL)
                .ok_or_else(|| operation::needs("coordination.input", "propose", "proposal"))?;
            let proposer = operation::text(&mut inputs, NODE_ID).unwrap_or_else(|| coordinator.host());
            propose(coordinator, group, proposer, &proposal, cx).await
        }
        Operation::GlobalOrder => {
            let events = inputs
                .take(EVENTS)
                .ok_or_else(|| operation::needs("coordination.input", "global_order", "events"))?;
            let events = Given::read(events.as_list().unwrap_or_default(), &cx.idempotency_key())?;
            let ordered = order(coordinator, group, &events).await;
            if form.is_sdk() { ordered.map(|told| told.in_sdk_form(&coordinator.host())) } else { ordered }
        }
    };
    let told = match asked {
        Ok(told) => told,
        // That the cluster cannot agree now is an answer; what could never be done is an error.
        Err(error) if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Timeout) => {
            let accepted = (operation == Operation::Propose).then_some(false);
            let stable = (operation == Operation::GetLeader).then_some(false);
            Told { accepted, stable, error: Some(error.to_string()), ..Told::default() }
        }
        Err(error) => return Err(error),
    };
    Ok(told.outputs(cx.clock().now()))
}

async fn elect(coordinator: &Coordinator, group: &str, candidate: Option<Text>) -> Result<Told> {
    let candidate = candidate.unwrap_or_else(|| coordinator.host());
    let held = coordinator.campaign(group, &candidate).await?;
    Ok(Told { success: true, leader: Some(held.holder.into()), term: Some(held.epoch), ..Told::default() })
}

async fn leader(coordinator: &Coordinator, group: &str, form: OutputForm, now: Timestamp) -> Result<Told> {
    let held = coordinator.holder(&format!("{GROUP}{group}"), Consistency::Linearizable).await?.value;
    let since = held
        .as_ref()
        .map(|held| Timestamp::from_unix_millis(i64::try_from(held.since.millis).unwrap_or(i64::MAX)));
    let stable = since.is_some_and(|since| !form.is_sdk() || now.saturating_since(since) > SDK_STABLE);
    let term = held.as_ref().map_or(0, |held| held.epoch);
    let leader = Some(held.map_or(Value::Null, |held| held.holder.into()));
    Ok(Told { success: true, leader, term: Some(term), stable: Some(stable), ..Told::default() })
}

async fn propose(
    coordinator: &Coordinator,
    group: Text,
    proposer: Text,
    proposal: &Value,
    cx: &Context,
) -> Result<Told> {
    let id = Some(cx.idempotency_key().into());
    let command = Command::Propose { group, id, proposer, proposal: Encoded::of(proposal)? };
    let AppliedCommand { answer, term, .. } = coordinator.propose(command).await?;
    let CommandResponse::Accepted { index, at, .. } = answer else {
        return Err(Error::internal("a proposal was answered with something else"));
    };
    let (log_index, term) = (Some(index), Some(term));
    Ok(Told { success: true, accepted: Some(true), log_index, term, at: Some(at), ..Told::default() })
}

async fn order(coordinator: &Coordinator, group: Text, events: &Given) -> Result<Told> {
    let command = Command::Order { group, events: events.proposed()? };
    let CommandResponse::Ordered { events: ordered, at } = coordinator.propose(command).await?.answer else {
        return Err(Error::internal("events were answered with something else"));
    };
    Ok(Told {
        success: true,
        ordered_events: Some(events.in_order(&ordered)),
        logical_clock: Some(clock(at)),
        causal_dependencies: Some(events.dependencies()),
        at: Some(at),
        ..Told::default()
    })
}

#[cfg(test)]
mod tests;

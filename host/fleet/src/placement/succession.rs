//! Starts and follows the succession by which a placed flow gets other nodes or links, or another name.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::join_all;
use kailash_core::{Error, ErrorKind, Result, RunId, Text, Value, Workflow};
use kailash_edge::{
    desired::Revised,
    orchestration::{ClusterView, FlowSpec, Succession},
};
use kailash_host_runs::flows::find_continued;
use kailash_runtime::FlowRuntime;
use tokio::time::{Instant, timeout};

use super::{
    PartStatus, PlacedFlow,
    client::ClusterClient,
    conflict,
    deploy::find_flow,
    protocol::{PartActivity, StreamRequest},
    status::reports_of,
};

/// How long a member may take to show that its release knows successions.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(3);

/// The interval at which the new parts are asked for failures.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long a deployment waits for its heir. The controller withdraws a succession without leaving a reason, so this
/// limit comes shortly before that of the controller, which remains for a host that dies meanwhile.
const HEIR_TIMEOUT: Duration = Succession::MAX_DURATION.saturating_sub(Duration::from_secs(5));

/// Returns the placed flow that `workflow` continues, with its name: that of the same name, or else of its former name.
pub(super) fn continued_flow<'v>(
    view: &'v ClusterView,
    workflow: &Workflow,
) -> Option<(&'v Text, &'v Revised<FlowSpec>)> {
    let name = workflow.name();
    find_continued(&view.flows, name, workflow.document().former_name(), |_, flow| {
        flow.value.document.get("former_name").and_then(Value::as_str) == Some(name)
    })
}

/// Refuses to write the record of the flow `name` while the controller moves a flow from or to that name.
pub(super) fn check_not_renaming(view: &ClusterView, name: &str) -> Result<()> {
    for (former_name, succession) in view.successions.iter().filter(|(_, succession)| succession.is_decided) {
        let new_name = succession.new_name.as_ref().unwrap_or(former_name);
        if former_name == name || new_name == name {
            let message = format!("the flow `{former_name}` is being renamed to `{new_name}`");
            return Err(Error::new(ErrorKind::Unavailable, "flow.away", message));
        }
    }
    Ok(())
}

/// Refuses a succession of `flow` that could not complete, before any of its parts stops.
pub(super) async fn check_can_begin(cluster: &ClusterClient, flow: &PlacedFlow) -> Result<()> {
    for part in flow.parts.iter().filter(|part| part.epoch > 0) {
        let obstacle = if part.status == PartStatus::Unreachable {
            "its host does not answer"
        } else if part.moving_to.is_some() {
            "a migration moves it"
        } else {
            continue;
        };
        let message = format!("the state of `{}` cannot be read now, because {obstacle}", part.name);
        let error = Error::new(ErrorKind::Unavailable, "flow.away", message);
        return Err(error.with_hint("deploy again when `kailash flow status` shows it running"));
    }

    let view = cluster.view();
    let hosts: Vec<&Text> = view.hosts.keys().filter(|host| view.is_available(host)).collect();
    let request = StreamRequest::KnowsSuccessions;
    let replies =
        join_all(hosts.iter().map(|host| cluster.peers.call::<()>(host, &request, RELEASE_TIMEOUT))).await;
    for (host, reply) in hosts.iter().zip(replies) {
        // A member that is down leaves the flow alone when it returns, if its release cannot read the record.
        if reply.is_err_and(|error| error.kind() != ErrorKind::Unavailable) {
            let message =
                format!("the release on `{host}` cannot change the nodes or links of a placed flow");
            return Err(conflict("flow.changed", message).with_hint("upgrade that host first"));
        }
    }
    Ok(())
}

/// Returns, for each part of `workflow` that continues a part of the `present` deployment, the name of that part.
pub(super) fn origins_of(present: &FlowSpec, workflow: &Workflow) -> BTreeMap<Text, Text> {
    let part_of = |node: &str| present.parts.iter().find(|(_, part)| part.nodes.iter().any(|id| id == node));
    let groups = FlowRuntime::cycle_groups(workflow);

    let mut origins = BTreeMap::new();
    for (index, node) in workflow.nodes().iter().enumerate() {
        let former_id = node.options.flow.as_ref().and_then(|options| options.former_id.as_deref());
        let origin = part_of(&node.id).or_else(|| part_of(former_id?));
        // A part has the name of its first node.
        if let Some((origin, _)) = origin.filter(|_| groups[index] == index) {
            origins.insert(node.id.clone(), origin.clone());
        }
    }
    origins
}

/// Waits until the deployment `heir` of `new_name` has replaced the flow `name`. Withdraws it if a part cannot inherit.
///
/// # Errors
/// Code `flow.unfit` if a part cannot inherit; `flow.changed` if the succession was withdrawn for another reason.
pub(super) async fn wait_for_heir(
    cluster: &ClusterClient,
    (name, new_name): (&Text, &Text),
    heir: RunId,
) -> Result<()> {
    let withdrawal = follow_succession(cluster, (name, new_name), heir).await?;

    let cause = match (cluster.view().flows.get(new_name), withdrawal) {
        (Some(flow), _) if flow.value.id == heir => return Ok(()),
        (_, Some(Withdrawal::Unfit(failure))) => {
            let message = format!("the new version cannot start, so the previous one stays: {failure}");
            return Err(failure.hint().into_iter().fold(conflict("flow.unfit", message), Error::with_hint));
        }
        (_, Some(Withdrawal::Overdue)) => {
            "the change did not complete within two minutes, so the previous version stays"
        }
        (Some(_), None) if new_name != name => "another flow has got the new name meanwhile",
        (_, None) => "another command or the cluster has withdrawn the change before it completed",
    };
    Err(conflict("flow.changed", cause).with_hint(format!("see `kailash flow status {name}`")))
}

/// Why a deployment withdraws its own succession.
enum Withdrawal {
    /// A new part has failed with this error.
    Unfit(Error),
    /// The new parts have not inherited in time, although none has failed.
    Overdue,
}

impl Withdrawal {
    /// Returns why a succession cannot go on after it has `waited`, if a new part has last reported `failure`.
    fn due(failure: Option<&Error>, waited: Duration) -> Option<Self> {
        let is_overdue = waited >= HEIR_TIMEOUT;
        match failure {
            Some(error) if is_overdue || error.kind() != ErrorKind::Unavailable => {
                Some(Self::Unfit(error.clone()))
            }
            None if is_overdue => Some(Self::Overdue),
            _ => None,
        }
    }
}

/// Waits until the succession of `heir` is over. Returns the reason if this wait has ended it.
async fn follow_succession(
    cluster: &ClusterClient,
    (name, new_name): (&Text, &Text),
    heir: RunId,
) -> Result<Option<Withdrawal>> {
    let is_waiting = |view: &ClusterView| {
        view.successions.get(name).is_some_and(|succession| succession.heir.value.id == heir)
    };
    let withdraw = |view: &ClusterView| {
        if !is_waiting(view) || check_not_renaming(view, name).is_err() {
            return Ok(((), None));
        }
        let present = FlowSpec::clone(&find_flow(view, name)?.value);
        Ok(((), Some(view.write_flow(name, present, None))))
    };
    let began = Instant::now();
    let mut failure = None;
    let mut withdrawal = None;

    cluster.fresh_view().await?;
    while timeout(POLL_INTERVAL, cluster.wait_for_view(|view| (!is_waiting(view)).then_some(())))
        .await
        .is_err()
    {
        for report in reports_of(cluster, new_name, heir).await {
            if let PartActivity::Failed(reported) = report.activity {
                failure = Some(Error::from(reported));
            }
        }

        if let Some(reason) = Withdrawal::due(failure.as_ref(), began.elapsed()) {
            let ((), revision) = cluster.update(withdraw).await?;
            if revision.is_some() {
                withdrawal = Some(reason);
            }
        }
    }
    Ok(withdrawal)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(100);

    #[test]
    fn slow_succession_is_withdrawn_only_at_its_limit() {
        assert!(Withdrawal::due(None, LONG).is_none());
        assert!(matches!(Withdrawal::due(None, HEIR_TIMEOUT), Some(Withdrawal::Overdue)));
    }

    #[test]
    fn lasting_failure_withdraws_at_once_and_a_passing_one_at_the_limit() {
        let lasting = conflict("flow.state", "the key differs");
        let passing = Error::new(ErrorKind::Unavailable, "flow.away", "the owner is down");

        assert!(matches!(Withdrawal::due(Some(&lasting), Duration::ZERO), Some(Withdrawal::Unfit(_))));
        assert!(Withdrawal::due(Some(&passing), LONG).is_none());
        assert!(matches!(Withdrawal::due(Some(&passing), HEIR_TIMEOUT), Some(Withdrawal::Unfit(_))));
    }
}

//! Keeps the runs of a workflow with `place` off the members of a cluster that break its hard rules.

use std::sync::Arc;

use futures_util::FutureExt;
use kailash_core::{Error, ErrorKind, Result, Retry, Workflow, workflow::PlaceRules};
use kailash_edge::{
    coordination::Coordinator,
    data::DataPeers,
    directory::HostProfile,
    placement::{Candidate, PlacementRequest, explain},
};
use kailash_host_base::config::RuntimeName;

/// What a member of a cluster checks the rules under `place` against.
pub struct RunHosts {
    executor: HostProfile,
    members: Arc<dyn DataPeers>,
}

impl RunHosts {
    /// Describes where the runs of a host with `profile` and `runtime` execute.
    pub fn new(profile: &HostProfile, runtime: RuntimeName, members: Arc<dyn DataPeers>) -> Self {
        let mut executor = HostProfile::default();
        match runtime {
            // Workers publish no profile, so they satisfy no hard rule.
            RuntimeName::Distributed => executor.id = format!("{} (workers)", profile.id).into(),
            _ => executor = profile.clone(),
        }
        Self { executor, members }
    }
}

/// Checks the rules under `place` before a run starts or resumes.
pub(super) struct PlaceCheck {
    /// `None` without a cluster.
    pub(super) hosts: Option<RunHosts>,
    /// The cluster, if every member stores the journals.
    pub(super) journal_cluster: Option<Coordinator>,
}

impl PlaceCheck {
    /// Checks that this host may execute every node of `workflow`. A host without a cluster may.
    ///
    /// # Errors
    /// Kind `Conflict`, code `place.rejected`.
    pub(super) fn check_executor(&self, workflow: &Workflow) -> Result<()> {
        let Some(hosts) = &self.hosts else { return Ok(()) };
        let hint = "send the request to a host that satisfies the rules of all nodes; `kailash place hosts` lists the hosts";
        check_rules(workflow, &mut |rules| {
            check_host(&hosts.executor, workflow, rules.clone()).map_err(|error| error.with_hint(hint))
        })
    }

    /// Checks that the journal of a new run of `workflow` reaches no member outside its zones.
    pub(super) fn check_journal_zones(&self, workflow: &Workflow) -> Result<()> {
        let (Some(hosts), Some(cluster)) = (&self.hosts, &self.journal_cluster) else { return Ok(()) };
        let hint = "every member stores the inputs and outputs of a run; set `journal.storage = \"host\"` to keep them in the zone";
        let unknown = || {
            let message = "a member that would store the journal has not published its zones";
            Error::new(ErrorKind::Unavailable, "place.unreachable", message).with_hint(hint)
        };
        check_rules(workflow, &mut |rules| {
            if rules.zones.is_empty() {
                return Ok(());
            }
            let view = hosts.members.view();
            let members = cluster.status().members;
            if view.hosts.is_empty() || members.iter().any(|member| !view.hosts.contains_key(&member.host)) {
                return Err(unknown());
            }
            let mut zones = PlaceRules::default();
            zones.zones.clone_from(&rules.zones);
            view.hosts.values().try_for_each(|member| {
                let profile = member.profile.as_ref().ok_or_else(unknown)?;
                check_host(&profile.value, workflow, zones.clone()).map_err(|error| {
                    let message = format!("the journals are in the cluster, and {}", error.message());
                    Error::new(error.kind(), "place.rejected", message)
                        .with_retry(Retry::Never)
                        .with_hint(hint)
                })
            })
        })
    }

    /// Keeps hosts outside the zones of `workflow` from joining a cluster that will store its journal.
    pub(super) async fn require_journal_zones(&self, workflow: &Workflow) -> Result<()> {
        let Some(cluster) = &self.journal_cluster else { return Ok(()) };
        let mut zones = Vec::new();
        check_rules(workflow, &mut |rules| {
            zones.extend_from_slice(&rules.zones);
            Ok(())
        })?;
        for zone in zones {
            cluster.require_zone(&zone).boxed().await?;
        }
        // A host may have joined meanwhile.
        self.check_journal_zones(workflow)
    }
}

/// Calls `check` for each entry under `place`, in nested workflows too.
fn check_rules(workflow: &Workflow, check: &mut dyn FnMut(&PlaceRules) -> Result<()>) -> Result<()> {
    for (node, rules) in workflow.document().place.iter().flatten() {
        check(rules).map_err(|error| error.at(format!("place.{node}")))?;
    }
    for node in workflow.nodes() {
        if let Some(scope) = node.config.scope() {
            check_rules(&scope.workflow, check).map_err(|error| error.at(format!("nodes.{}", node.id)))?;
        }
    }
    Ok(())
}

fn check_host(profile: &HostProfile, workflow: &Workflow, rules: PlaceRules) -> Result<()> {
    let mut host = Candidate::default();
    host.profile = profile.clone();
    // Maintenance is no rule of the workflow, and stops no other run either.
    host.profile.maintenance = false;
    let mut request = PlacementRequest::default();
    request.workload = workflow.name().clone();
    request.rules = rules;
    explain(&[host], &request).check(&profile.id).map_err(|error| error.with_retry(Retry::Never))
}

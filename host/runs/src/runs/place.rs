//! Keeps the runs of a workflow with `place` off the members of a cluster that break its hard rules.

use std::sync::Arc;

use futures_util::FutureExt;
use kailash_core::{Error, ErrorKind, Result, Retry, Text, Workflow, workflow::PlaceRules};
use kailash_edge::{
    coordination::Coordinator,
    data::DataPeers,
    directory::HostProfile,
    placement::{Candidate, PlacementRequest, explain},
};
use kailash_host_base::config::RuntimeName;
use kailash_runtime::Runtime;

/// What a member of a cluster checks the rules under `place` against.
pub struct RunHosts {
    profile: HostProfile,
    /// The runtime, if it sends nodes to workers.
    driver: Option<Arc<dyn Runtime>>,
    members: Arc<dyn DataPeers>,
}

impl RunHosts {
    /// Describes where the runs of a host with `profile` and `runtime` execute.
    pub fn new(
        profile: &HostProfile,
        name: RuntimeName,
        runtime: &Arc<dyn Runtime>,
        members: Arc<dyn DataPeers>,
    ) -> Self {
        let mut driver = None;
        if name == RuntimeName::Distributed {
            driver = Some(Arc::clone(runtime));
        }
        Self { profile: profile.clone(), driver, members }
    }

    /// Checks the part of each node's rules that falls to this host, if workers run the nodes in `remote`.
    fn check_driver(&self, workflow: &Workflow, remote: &[(u64, Text)]) -> Result<()> {
        for node in workflow.nodes() {
            if let Some(section) = &workflow.document().place {
                let rules = PlaceRules::of_node(section, &node.id);
                let is_remote = remote.contains(&(workflow.number(), node.id.clone()));
                let checked = if is_remote {
                    self.check_remote_node(workflow, &rules)
                } else {
                    check_host(&self.profile, workflow, rules)
                };
                checked.map_err(|error| error.at(format!("place.{}", node.id)))?;
            }
            if let Some(scope) = node.config.scope() {
                self.check_driver(&scope.workflow, remote)
                    .map_err(|error| error.at(format!("nodes.{}", node.id)))?;
            }
        }
        Ok(())
    }

    /// The runtime chooses the worker. But all data of the node passes through this host, so it must be in the zones.
    fn check_remote_node(&self, workflow: &Workflow, rules: &PlaceRules) -> Result<()> {
        let mut zones = PlaceRules::default();
        zones.zones.clone_from(&rules.zones);
        check_host(&self.profile, workflow, zones)?;

        // Workers announce no id and no resources, so none of them satisfies such a rule.
        let mut workers = HostProfile::default();
        workers.id = format!("{} (workers)", self.profile.id).into();
        let mut unannounced = PlaceRules::default();
        unannounced.hosts.clone_from(&rules.hosts);
        unannounced.resources.clone_from(&rules.resources);
        unannounced.gpu_types.clone_from(&rules.gpu_types);
        check_host(&workers, workflow, unannounced)
    }
}

/// Returns whether a host with `profile` satisfies the hard rules of all nodes of `workflow`, nested ones too.
pub fn satisfies_place(profile: &HostProfile, workflow: &Workflow) -> bool {
    check_rules(workflow, &mut |rules| check_host(profile, workflow, rules.clone())).is_ok()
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
        let checked = match &hosts.driver {
            // A workflow that cannot be planned is refused later, with all of its issues.
            Some(driver) => hosts.check_driver(workflow, &driver.remote_nodes(workflow).unwrap_or_default()),
            None => check_rules(workflow, &mut |rules| check_host(&hosts.profile, workflow, rules.clone())),
        };
        checked.map_err(|error| error.with_hint(hint))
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

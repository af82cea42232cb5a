//! Keeps the runs of a workflow with `place` off the members of a cluster that break its hard rules.

use kailash_core::{Result, Retry, Workflow};
use kailash_edge::{
    directory::HostProfile,
    placement::{Candidate, PlacementRequest, Placer},
};

use super::Runs;
use crate::host::config::RuntimeName;

/// Returns what executes the runs of the member with `profile`, as the rules see it.
pub(super) fn executor(profile: &HostProfile, runtime: RuntimeName) -> Candidate {
    let mut executor = Candidate::default();
    match runtime {
        // Workers publish no profile, so they satisfy no hard rule.
        RuntimeName::Distributed => executor.profile.id = format!("{} (workers)", profile.id).into(),
        _ => executor.profile = profile.clone(),
    }
    // Maintenance is no rule of the workflow, and stops no other run either.
    executor.profile.maintenance = false;
    executor
}

impl Runs {
    /// Checks that this host may execute every node of `workflow`. A host without a cluster may.
    ///
    /// # Errors
    /// Kind `Conflict`, code `place.rejected`.
    pub(in crate::host) fn check_place(&self, workflow: &Workflow) -> Result<()> {
        let (Some(executor), Some(section)) = (&self.0.executor, &workflow.document().place) else {
            return Ok(());
        };
        let placer = Placer::new(std::slice::from_ref(executor));
        let mut request = PlacementRequest::default();
        request.workload = workflow.name().clone();
        section.iter().try_for_each(|(node, rules)| {
            request.rules = rules.clone();
            placer.explain(&request).check(&executor.profile.id).map_err(|error| {
                let hint = "send the request to a host that satisfies the rules of all nodes; `kailash place hosts` lists the hosts";
                error.at(format!("place.{node}")).with_retry(Retry::Never).with_hint(hint)
            })
        })
    }
}

//! Collects the findings of a running host.

use kailash_core::Result;
use kailash_host_base::finding::Finding;

use super::Host;
use crate::{
    confinement,
    exposure::{findings, schedule_findings},
};

impl Host {
    /// Returns the current findings: runs that do not resume, unusable files and workflow risks first, then the exposures
    /// of the config. Blocks.
    ///
    /// # Errors
    /// As [`findings`].
    pub fn findings(&self) -> Result<Vec<Finding>> {
        let quarantined = self.runs.quarantined().into_iter().map(|run| {
            let message =
                format!("run {run} is quarantined: it was running during several consecutive host crashes");
            let hint = format!("`kailash runs resume {run}` or `kailash runs cancel {run}`");
            Finding::warning("run.quarantined", message, hint)
        });
        Ok(quarantined
            .chain(self.unresumable_runs())
            .chain(self.unusable.findings())
            .chain(schedule_findings(&self.config, &self.workflows))
            .chain(confinement::workflow_findings(&self.workflows))
            .chain(findings(&self.config, &self.keys, self.identity.tls.as_ref())?)
            .collect())
    }

    /// Returns one finding for all such runs, because one change of the host can strand thousands.
    fn unresumable_runs(&self) -> Option<Finding> {
        let (count, run, error) = self.runs.unresumable()?;
        let mut message = format!("run {run} is due, but cannot resume: {}", error.message());
        if count > 1 {
            message.push_str(&format!("; in all, {count} runs cannot"));
        }
        let hint = format!("remove the cause and restart the host, or use `kailash runs cancel {run}`");
        Some(Finding::warning("run.unresumable", message, hint))
    }
}

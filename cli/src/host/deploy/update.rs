//! The steps of `up`: start a version, apply the folder, and replace the cluster's token.
//!
//! A version is recorded only when all hosts run it. A step that fails returns to the record, and so does the token of
//! an `up` that follows an interrupted one.

use std::{io::Write, process::ExitCode, time::Duration};

use anyhow::{Context, Result, bail};

use super::{
    plan::Plan,
    secrets::{ClusterTokens, Secrets},
    shrink,
    target::Target,
    version::Version,
};
use crate::{
    everyday::apply::{self, folder::SetFolder},
    local::executor::block_on,
    terminal::{exit::report_error, term::err},
};

/// One run of `up`.
pub(super) struct Update<'u> {
    pub(super) plan: &'u Plan,
    pub(super) target: &'u dyn Target,
    /// The number of hosts before it.
    pub(super) existing: u16,
    pub(super) timeout: Duration,
}

impl Update<'_> {
    /// Returns the version that the hosts run, if there are any. Call this before the generated files change.
    pub(super) fn former(&self, secrets: &Secrets) -> Result<Option<Version>> {
        if self.existing == 0 {
            return Ok(None);
        }
        if let Some(recorded) = self.target.recorded()? {
            return Ok(Some(recorded));
        }

        // An earlier release has started the hosts, or the user has done so with the generated files.
        let files = self.target.unrecorded_files()?;
        let found = Version { has_run: !files.is_empty(), files, secrets: secrets.clone() };
        self.target.record(&found)?;
        Ok(Some(found))
    }

    /// Takes the hosts from `former` to `version`, and makes them run `set`.
    pub(super) fn run(
        &self,
        mut former: Option<Version>,
        mut version: Version,
        set: &SetFolder,
    ) -> Result<ExitCode> {
        let tokens = version.secrets.tokens.clone();
        match &mut former {
            Some(former) => {
                // A single host has no peer that could reject its new token.
                if self.plan.settings.replicas > 1 {
                    version.secrets.tokens = former.secrets.tokens.clone();
                }
                self.prepare(former, &version.secrets.key)?;
            }
            None => self.target.record(&version)?,
        }
        let former = former.filter(|former| former.has_run);

        version.has_run = true;
        if let Err(error) = self.switch(&version, former.is_none(), set) {
            return self.undo(&error, former.as_ref(), &version);
        }
        self.target.record(&version)?;

        self.replace_token(version, &tokens)
    }

    /// Removes the hosts that the plan lacks, while the former version still runs.
    fn prepare(&self, former: &mut Version, key: &str) -> Result<()> {
        // Even an `up` that fails replaces the key: the former one may have leaked, and its file is gone.
        let has_new_key = former.secrets.key != key;
        key.clone_into(&mut former.secrets.key);

        if self.existing > self.plan.settings.replicas {
            if has_new_key {
                self.target.start(former, self.existing, self.timeout)?;
            }
            shrink::remove_surplus(self.plan, self.target, &self.target.connect()?.client, self.timeout)?;
        }
        Ok(())
    }

    fn switch(&self, version: &Version, is_first: bool, set: &SetFolder) -> Result<()> {
        let replicas = self.plan.settings.replicas;
        self.target.start(version, replicas, self.timeout)?;
        if is_first {
            self.target.record(version)?;
        }

        let connection = self.target.connect()?;
        shrink::check_majority(&connection.client)?;
        if replicas > 1 {
            // After `down` or `kubectl scale`, members may vote that no longer run.
            shrink::remove_surplus(self.plan, self.target, &connection.client, self.timeout)?;
        }

        if block_on(apply::deliver(set, &connection.client, false))?? != ExitCode::SUCCESS {
            bail!(
                "the hosts do not run the folder\n  hint: `kailash deploy logs` has the errors of the nodes"
            );
        }
        Ok(())
    }

    fn replace_token(&self, mut version: Version, wanted: &ClusterTokens) -> Result<ExitCode> {
        if version.secrets.tokens != *wanted {
            writeln!(err(), "replacing the cluster's token: each host restarts up to three times")?;
        }
        while version.secrets.tokens != *wanted {
            let mut next = version.clone();
            next.secrets.tokens = version.secrets.tokens.towards(wanted);
            if let Err(error) = self.target.start(&next, self.plan.settings.replicas, self.timeout) {
                return self.undo(&error, Some(&version), &next);
            }
            self.target.record(&next)?;
            version = next;
        }

        self.target.remove_unused(&version)?;
        Ok(ExitCode::SUCCESS)
    }

    /// Reports why `failed` does not run, and returns to `former`.
    fn undo(&self, error: &anyhow::Error, former: Option<&Version>, failed: &Version) -> Result<ExitCode> {
        let code = report_error(error);
        // A host that is killed logs nothing, and its clients see only a broken connection.
        if let Ok(Some(host)) = self.target.host_out_of_memory() {
            writeln!(
                err(),
                "`{host}` was killed, most likely for exceeding its memory of {} MB\n  \
                 hint: raise `deploy.memory_mb` in `kailash.yaml`; a host must run for `--prune` to remove a flow",
                self.plan.settings.memory_mb
            )?;
        }
        let Some(former) = former.filter(|former| *former != failed) else { return Ok(code) };

        writeln!(err(), "returning to the former version")?;
        self.target
            .start(former, self.hosts_to_keep(), self.timeout)
            .context("the former version does not start either")?;
        writeln!(err(), "`up` has failed for the cause above, and the former version runs")?;
        Ok(ExitCode::FAILURE)
    }

    /// A new host stays if it has joined, or may have: the cluster counts on its vote.
    fn hosts_to_keep(&self) -> u16 {
        let replicas = self.plan.settings.replicas;
        if replicas <= self.existing {
            return replicas;
        }
        let joined = self.target.connect().and_then(|first| shrink::joined_hosts(self.plan, &first.client));
        joined.unwrap_or(replicas).clamp(self.existing, replicas)
    }
}

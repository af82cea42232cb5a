//! Replaces the program of a running device, at the order of its hub. The process keeps its id throughout.
//!
//! ```text
//! device: stage, stop ──exec──> the same program: trial of the staged one ─┬─ passed: commit ──exec──> new device
//!                                                                         └─ failed: record ──exec──> former device
//! ```
//! The first `exec` frees all locks and memory of the device. The program changes only after its trial, so a power
//! loss before that starts the former one.

use std::{
    env,
    io::Read,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
    sync::OnceLock,
};

use kailash_core::{Error, Result, Retry, Text, artifact::ArtifactHash};
use kailash_host::{
    lifecycle::Host,
    sets::devices::{ProgramInstaller, ProgramOrder},
};
use kailash_host_fleet::rollouts::{RolloutOptions, describe_failure};
use tokio::{runtime::Handle, sync::SetOnce};

use super::{
    formats,
    installation::{Installation, failure, hash_of},
    records::{UpgradeRecord, UpgradeRecords},
    trial,
};
use crate::{
    local::{executor::block_on, systemd},
    terminal::signals::StopSignals,
};

/// Tell the process that it runs a trial, and for which record.
const SET_VARIABLE: &str = "KAILASH_TRIAL_SET";
const DATA_VARIABLE: &str = "KAILASH_TRIAL_DATA";

/// A trial without a verdict is repeated. But the program may be what has reset the machine.
const MAX_TRIALS: u32 = 3;

/// Stages programs, and asks the command that runs the device to restart.
pub(crate) struct DeviceInstaller {
    program: PathBuf,
    data: PathBuf,
    own_hash: OnceLock<ArtifactHash>,
    /// The set whose program is staged.
    staged_for: SetOnce<Text>,
}

impl DeviceInstaller {
    pub(crate) fn new(data: &Path) -> Self {
        let program = env::current_exe().unwrap_or_default();
        Self { program, data: data.to_owned(), own_hash: OnceLock::new(), staged_for: SetOnce::new() }
    }

    /// Waits until a program is staged. Returns the command for [`replace_process`], once `host` has stopped.
    pub(crate) async fn restart_command(&self, host: &Host) -> Command {
        let mut command = same_command(&self.program);
        command.env(SET_VARIABLE, self.staged_for.wait().await.as_str()).env(DATA_VARIABLE, &self.data);
        let unserved = trial::unserved(host).await.unwrap_or_default();
        command.env(
            trial::EXEMPT_VARIABLE,
            String::from_iter(unserved.into_iter().map(|(rollout, _)| rollout + "\n")),
        );
        command
    }

    fn begin_trial(&self, set: &str, record: UpgradeRecord) -> Result<()> {
        UpgradeRecords::save(&self.data, set, UpgradeRecord { trials: record.trials + 1, ..record })?;
        tracing::info!(target: "kailash::cli::upgrade::device", set, "restarting to try another program");
        self.staged_for.set(set.into()).map_err(|_| failure("another program is already staged"))
    }

    fn record_of(&self, order: &ProgramOrder) -> Result<UpgradeRecord> {
        let is_same =
            |record: &UpgradeRecord| record.version == order.version && record.attempt == order.attempt;
        Ok(UpgradeRecords::load(&self.data, &order.set)?
            .filter(is_same)
            .unwrap_or_else(|| UpgradeRecord::of(order)))
    }
}

impl ProgramInstaller for DeviceInstaller {
    fn is_switching(&self) -> bool {
        trial::is_on_trial() || self.staged_for.initialized()
    }

    fn runs(&self, program: ArtifactHash) -> Result<bool> {
        // Not by its path, at which another program may be by now.
        let own = self.own_hash.get().map_or_else(|| hash_of(Path::new("/proc/self/exe")), |own| Ok(*own))?;
        Ok(*self.own_hash.get_or_init(|| own) == program)
    }

    fn check(&self, order: &ProgramOrder) -> Result<()> {
        match self.record_of(order)? {
            UpgradeRecord { failure: Some(cause), .. } => Err(failure(cause.as_str())),
            UpgradeRecord { trials: trials @ MAX_TRIALS.., .. } => {
                Err(failure(format!("the trial of the new program was interrupted {trials} times")))
            }
            _ => Installation::open(&self.program).map(drop),
        }
    }

    fn install(&self, order: &ProgramOrder, archive: &mut dyn Read) -> Result<()> {
        let installation = Installation::open(&self.program)?;
        let mut stage = || {
            installation.stage(archive)?;
            if hash_of(&installation.staged())? != order.program {
                return Err(Error::invalid(
                    "upgrade.archive",
                    "the archive holds another program than the set names",
                ));
            }
            formats::check(&formats::own(), &Handle::current().block_on(installation.staged_formats())?)?;
            self.begin_trial(&order.set, self.record_of(order)?)
        };
        stage().inspect_err(|_| installation.unstage())
    }

    fn take_back(&self, set: &str, version: &str, cause: &str) -> Result<()> {
        let record = UpgradeRecords::load(&self.data, set)?.filter(|record| record.version == version);
        let Some(mut record) = record else { return Ok(()) };
        if !record.program.map_or(Ok(false), |program| self.runs(program))? {
            return Ok(());
        }
        if !record.is_returning {
            record = UpgradeRecord { is_returning: true, trials: 0, failure: Some(cause.into()), ..record };
        } else if record.trials >= MAX_TRIALS {
            return Err(failure(format!(
                "{cause}; the former program has failed its trial, so the new one stays"
            )));
        }
        Installation::open(&self.program)?.stage_former()?;
        self.begin_trial(set, record)
    }
}

/// Runs the trial if this process was restarted for one, and then becomes the device again.
pub(crate) fn supervise_trial() -> Option<anyhow::Result<ExitCode>> {
    let set = env::var(SET_VARIABLE).ok()?;
    let data = PathBuf::from(env::var_os(DATA_VARIABLE)?);
    Some(block_on(try_and_restart(&data, &set)).flatten())
}

async fn try_and_restart(data: &Path, set: &str) -> anyhow::Result<ExitCode> {
    let mut signals = StopSignals::new()?;
    systemd::report_ready();
    let program = env::current_exe()?;
    // Whatever fails, the device must start again. It then finds a trial without a verdict.
    if let Ok(Some(mut record)) = UpgradeRecords::load(data, set) {
        let options = if record.is_returning { RolloutOptions::default() } else { record.options.clone() };
        let verdict = try_staged(&program, &options, &mut signals).await;
        if signals.has_received() {
            // An orderly shutdown says nothing about the program.
            record.trials = record.trials.saturating_sub(1);
            drop(UpgradeRecords::save(data, set, record));
            return Ok(ExitCode::SUCCESS);
        }

        // The former program repeats the trial, and does that only once it has reached the hub itself.
        let is_undecided = verdict.as_ref().is_err_and(|error| error.retry() == Retry::Now);
        if is_undecided && record.trials < MAX_TRIALS {
            return Err(replace_process(&mut same_command(&program)));
        }

        let runs_former = verdict.is_ok() == record.is_returning;
        if runs_former {
            record.program = None;
        }
        record.failure = record.failure.or(verdict.err().as_ref().map(describe_failure));
        drop(UpgradeRecords::save(data, set, record));
    }
    Err(replace_process(&mut same_command(&program)))
}

async fn try_staged(program: &Path, options: &RolloutOptions, signals: &mut StopSignals) -> Result<()> {
    let installation = Installation::open(program)?;
    let verdict = trial::run(&mut same_command(&installation.staged()).into(), options, signals).await;
    verdict.and_then(|()| installation.commit()).inspect_err(|_| installation.unstage())
}

/// Returns `program` with the arguments of this process.
fn same_command(program: &Path) -> Command {
    let mut arguments = env::args_os();
    let mut command = Command::new(program);
    command.arg0(arguments.next().unwrap_or_default()).args(arguments);
    command.env_remove(SET_VARIABLE).env_remove(DATA_VARIABLE);
    command
}

/// Returns only if it fails.
pub(crate) fn replace_process(command: &mut Command) -> anyhow::Error {
    systemd::notify("WATCHDOG=1");
    anyhow::Error::from(command.exec()).context("cannot restart the device")
}

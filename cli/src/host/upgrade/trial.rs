//! Runs a staged program as a child, to see whether it becomes ready. It reports that as it would to systemd.

use std::{io, time::Duration};

use kailash_core::{Result, Retry, Text};
use kailash_host::lifecycle::Host;
use kailash_host_fleet::rollouts::{RolloutOptions, describe_failure};
use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    net::UnixDatagram,
    process::{Child, Command},
    time::{sleep, timeout},
};

use super::installation::failure;
use crate::{local::systemd, terminal::signals::StopSignals};

/// Set for a program on trial. Releases must agree on it.
const VARIABLE: &str = "KAILASH_ON_TRIAL";
/// The rollouts, one a line, that the former program did not serve either.
pub(super) const EXEMPT_VARIABLE: &str = "KAILASH_TRIAL_EXEMPT";

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a program may take to stop, which is what systemd allows by default.
const STOP_TIMEOUT: Duration = Duration::from_secs(90);

/// Passes if `command` is ready by the deadline, and then runs for the observation. It has ended when this returns.
/// A failure that may have another cause than the program allows an immediate retry.
pub(super) async fn run(
    command: &mut Command,
    options: &RolloutOptions,
    signals: &mut StopSignals,
) -> Result<()> {
    let cannot_start = |error: io::Error| failure(format!("cannot start the new program: {error}"));
    let folder = tempfile::tempdir().map_err(cannot_start)?;
    let address = folder.path().join("notify");
    let socket = UnixDatagram::bind(&address).map_err(cannot_start)?;
    command.env("NOTIFY_SOCKET", address).env(VARIABLE, "1").env_remove("WATCHDOG_USEC");
    // In a group of its own, it does not get a Ctrl-C twice.
    let mut child = command.process_group(0).spawn().map_err(cannot_start)?;
    let verdict = tokio::select! {
        verdict = observe(socket, options) => verdict,
        status = child.wait() => Err(failure(format!("the new program has ended with {}", status.map_err(cannot_start)?))),
        _ = signals.next() => Err(failure("the trial of the new program was interrupted")),
    };
    verdict.and(stop(&mut child).await)
}

async fn observe(socket: UnixDatagram, options: &RolloutOptions) -> Result<()> {
    let mut obstacle = String::new();
    let readiness = async {
        let mut message = [0; 4096];
        loop {
            let len = socket.recv(&mut message).await?;
            match String::from_utf8_lossy(&message[..len]).split_once('=') {
                Some(("READY", _)) => return io::Result::Ok(()),
                Some(("STATUS", text)) => obstacle = format!(": {text}"),
                _ => {}
            }
        }
    };
    if !matches!(timeout(options.deadline(), readiness).await, Ok(Ok(()))) {
        let seconds = options.deadline().as_secs_f64();
        let error = failure(format!("the new program was not ready within {seconds} s{obstacle}"));
        // The hub may be what is down, or a sign-in page may hide it.
        return Err(error.with_retry(Retry::Now));
    }
    sleep(options.observation()).await;
    Ok(())
}

/// A clean stop also shows that the program has not hung since it was ready.
async fn stop(child: &mut Child) -> Result<()> {
    if let Some(id) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
        kill_process(id, Signal::TERM).unwrap_or_default();
    }
    match timeout(STOP_TIMEOUT, child.wait()).await {
        Ok(Ok(status)) if status.success() => Ok(()),
        Ok(Ok(status)) => Err(failure(format!("the new program has stopped with {status}"))),
        _ => {
            drop(child.kill().await);
            Err(failure("the new program does not stop"))
        }
    }
}

pub(crate) fn is_on_trial() -> bool {
    std::env::var_os(VARIABLE).is_some()
}

/// Returns when `host` is ready. On trial, a device must also reach its hub, or no later upgrade could repair it.
pub(crate) async fn until_ready(host: &Host) {
    if !is_on_trial() {
        return;
    }
    // An orphan would keep the data folder from the program that starts next.
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(Signal::TERM)).unwrap_or_default();
    while let Err(obstacle) = check(host).await {
        systemd::notify(&format!("STATUS={}", describe_failure(&obstacle)));
        sleep(CHECK_INTERVAL).await;
    }
}

async fn check(host: &Host) -> Result<()> {
    let Some(device) = &host.device else { return Ok(()) };
    let exempt = std::env::var(EXEMPT_VARIABLE).unwrap_or_default();
    match unserved(host).await?.into_iter().find(|(rollout, _)| exempt.lines().all(|line| line != rollout)) {
        Some((rollout, cause)) => Err(failure(format!("it does not serve `{rollout}`: {cause}"))),
        None => device.sync().await.map(drop),
    }
}

/// Returns each rollout that `host` should serve and does not, with the cause.
pub(super) async fn unserved(host: &Host) -> Result<Vec<(String, Text)>> {
    let unserved = host.rollouts.list().await?.into_iter().filter_map(|rollout| {
        let own = rollout.hosts.into_iter().find(|own| !own.ready)?;
        Some((format!("{}/{}", rollout.kind, rollout.name), own.error.unwrap_or("it has not started".into())))
    });
    Ok(unserved.collect())
}

//! Lets the commands and the start of a device take turns with its data folder.
//!
//! A host locks its logs one after the other, so two that start together could both fail.

use std::{
    fs::{File, TryLockError},
    io::Write,
    path::Path,
    time::{Duration, Instant},
};

use kailash_core::{Error, ErrorKind, Result, Retry};

use crate::terminal::term::err;

/// How long to wait for a process that holds the folder and has no socket, such as another command.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// The time after which the user learns why the command waits.
const NOTICE_DELAY: Duration = Duration::from_secs(1);

/// The right to start a host in a data folder. Once taken, it lasts until it is dropped.
pub(super) struct FolderTurn<'a> {
    data: &'a Path,
    folder: File,
    started: Instant,
    has_noted: bool,
}

impl<'a> FolderTurn<'a> {
    pub(super) fn new(data: &'a Path) -> Result<Self> {
        let folder = File::open(data).map_err(|error| Error::io(data, error))?;
        Ok(Self { data, folder, started: Instant::now(), has_noted: false })
    }

    /// Takes the turn unless another process has it. Where folders cannot be locked, the locks of the logs decide.
    pub(super) fn try_take(&self) -> bool {
        !matches!(self.folder.try_lock(), Err(TryLockError::WouldBlock))
    }

    /// Returns the delay before the next attempt, or fails when the time is up.
    pub(super) fn next_delay(&mut self) -> Result<Duration> {
        let data = self.data.display();
        if self.started.elapsed() > TIMEOUT {
            return Err(Error::new(
                ErrorKind::Conflict,
                "log.locked",
                format!("another process uses {data}"),
            )
            .with_retry(Retry::Never)
            .with_hint("wait for the other command; a running device serves many at once"));
        }
        if self.started.elapsed() > NOTICE_DELAY && !std::mem::replace(&mut self.has_noted, true) {
            drop(writeln!(err(), "waiting for the process that uses {data}"));
        }
        Ok(POLL_INTERVAL)
    }
}

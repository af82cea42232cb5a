//! What operators ask of a [`DeviceRollout`]: pause, resume and undo it, and skip or retry one device.

use kailash_core::{Result, exec::Timestamp};
use kailash_edge::desired::{RolloutState, UNDONE_ON_REQUEST};

use super::{DeviceRollout, conflict};

impl DeviceRollout {
    /// Gives the device `name` no further version, in later rollouts too, and no longer waits for it.
    pub fn skip(&mut self, name: &str) {
        self.skipped.insert(name.into());
        self.silent_canaries.remove(name);
        self.reconsider();
    }

    /// Includes the device `name` again, and lets it try a version that it has given up.
    pub fn retry(&mut self, name: &str, now: Timestamp) {
        self.skipped.remove(name);
        self.retries.insert(name.into(), self.next_attempt(now));
        self.reconsider();
    }

    /// Continues a halted rollout. Its next step halts it again if the other failures are still too many.
    fn reconsider(&mut self) {
        if self.state == RolloutState::Failed {
            self.state = RolloutState::InProgress;
            self.reason = None;
        }
    }

    /// Admits no further device.
    ///
    /// # Errors
    /// Code `rollout.state` after the end.
    pub fn pause(&mut self) -> Result<()> {
        if self.has_ended() {
            return Err(conflict("rollout.state", "the rollout has ended".into()));
        }
        self.state = RolloutState::Paused;
        Ok(())
    }

    /// Continues, and lets the devices that have failed try again.
    ///
    /// # Errors
    /// Code `rollout.state` after an undo.
    pub fn resume(&mut self, now: Timestamp) -> Result<()> {
        if self.state == RolloutState::RolledBack {
            return Err(conflict("rollout.state", "the rollout was taken back".into())
                .with_hint("apply the folder again"));
        }
        if self.has_ended() {
            self.attempt = self.next_attempt(now);
            self.retries.clear();
            self.admitted_at = now;
        }
        if self.state != RolloutState::Completed {
            self.state = RolloutState::InProgress;
        }
        self.reason = None;
        Ok(())
    }

    /// Returns all devices to the previous version.
    ///
    /// # Errors
    /// Code `rollout.no_previous` for a first version that has completed.
    pub fn undo(&mut self) -> Result<()> {
        if self.state == RolloutState::Completed && self.previous.is_none() {
            let message =
                format!("`{}` is the first version, so there is none to return to", self.candidate.version);
            return Err(
                conflict("rollout.no_previous", message).with_hint("remove the rollout to stop serving it")
            );
        }
        self.state = RolloutState::RolledBack;
        self.reason.get_or_insert(UNDONE_ON_REQUEST.into());
        Ok(())
    }
}

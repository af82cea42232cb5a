//! Tells one device from several that share its key, such as the copies of an SD card.
//!
//! A device that restarts, is restored or is replaced never goes back to its former process, nor to the log that it has
//! left. Copies take turns, so the hub sees such *returns* again and again.

use std::time::Duration;

use kailash_core::{Result, exec::Timestamp};
use kailash_host_base::config::HubRequests;
use serde::{Deserialize, Serialize};

use super::database::{HubConnection, HubDatabase, params, to_json};
use crate::uplink::LogPosition;

/// The hub follows this many processes and logs for each key.
const MAX_COPIES: usize = 64;

/// One upload that arrives after a restart causes two returns, so two prove nothing.
const RETURNS_OF_COPIES: usize = 3;
/// Copies that work in shifts return that often within this time.
const RETURN_MEMORY: Duration = Duration::from_secs(48 * 3600);

/// Who uploads with the key of a device. It is the column `senders`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct KeySenders {
    /// The processes in the order of their last upload.
    processes: Vec<u32>,
    /// The requests that the last process allows.
    pub(super) allowed: HubRequests,
    /// The times of the last returns.
    returns: Vec<Timestamp>,
}

/// What an upload shows of its sender.
#[derive(Clone, Copy)]
pub(super) struct SenderTrace {
    pub(super) process: Option<u32>,
    pub(super) allowed: HubRequests,
    /// Whether it adds records at one of the [`FormerPositions`]. That also shows copies that never run at the same time.
    pub(super) extends_former_log: bool,
    pub(super) at: Timestamp,
    pub(super) online_until: Timestamp,
}

impl KeySenders {
    pub(super) fn last_process(&self) -> Option<u32> {
        self.processes.last().copied()
    }

    /// Returns whether `trace` changes anything. The uploads of one running device do not, so they cause no write.
    pub(super) fn is_news(&self, trace: &SenderTrace) -> bool {
        trace.process != self.last_process() || trace.extends_former_log
    }

    /// Notes an upload. If it shows that the key is shared, returns until when that holds without a further sign.
    fn note(&mut self, trace: &SenderTrace) -> Option<Timestamp> {
        let mut is_return = trace.extends_former_log;
        if let Some(process) = trace.process {
            is_return |= self.last_process() != Some(process) && self.processes.contains(&process);
            self.processes.retain(|known| *known != process);
            push_bounded(&mut self.processes, process, MAX_COPIES);
        } else {
            self.processes.clear();
        }
        self.allowed = trace.allowed;
        if !is_return {
            return None;
        }

        self.returns.retain(|earlier| trace.at.saturating_since(*earlier) < RETURN_MEMORY);
        push_bounded(&mut self.returns, trace.at, RETURNS_OF_COPIES);
        if self.returns.len() < RETURNS_OF_COPIES {
            return None;
        }

        // Copies that take turns slowly must not look like one device between their turns.
        let round = trace.at.saturating_since(self.returns[0]);
        Some(trace.online_until.max(trace.at.after(2 * round)))
    }
}

/// Stores what `trace` shows. It is written at once, because the next upload may reach another process of the hub.
pub(super) async fn note_sender(database: &HubDatabase, device: i64, trace: SenderTrace) -> Result<()> {
    let mut transaction = database.write().await?;
    add_row(&mut transaction, device).await?;
    let sql = "SELECT senders, shared_until_ms FROM hub_health WHERE device = ?";
    let Some(row) = transaction.fetch_optional(sql, params![device]).await? else { return Ok(()) };

    let mut senders: KeySenders = row.json("senders").unwrap_or_default();
    let shared_until = senders.note(&trace).or(row.optional_time("shared_until_ms")?);
    let sql = "UPDATE hub_health SET senders = ?, shared_until_ms = ? WHERE device = ?";
    transaction.execute(sql, params![to_json(&senders)?, shared_until, device]).await?;

    // A change is for one process. An operator who reads that it will not happen must be able to rely on that.
    let sql = "UPDATE hub_requests SET is_dropped = 1 WHERE device = ? AND is_change = 1 AND process <> ? \
               AND status = 0 AND expires_ms > ?";
    transaction.execute(sql, params![device, trace.process.unwrap_or_default(), trace.at]).await?;
    transaction.commit().await
}

/// Forgets who has used the former key of `device`.
pub(super) async fn forget_senders(transaction: &mut HubConnection, device: i64) -> Result<()> {
    let sql = "UPDATE hub_health SET senders = '{}', shared_until_ms = 0 WHERE device = ?";
    transaction.execute(sql, params![device]).await.map(drop)
}

async fn add_row(transaction: &mut HubConnection, device: i64) -> Result<()> {
    let sql =
        "INSERT INTO hub_health (device) SELECT id FROM hub_devices WHERE id = ? ON CONFLICT DO NOTHING";
    transaction.execute(sql, params![device]).await.map(drop)
}

/// The positions that the hub has left for another log of the same key. It is the column `positions`.
///
/// The hub has all records up to each of them. A copy therefore continues at its own, and need not send its log again.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct FormerPositions(Vec<LogPosition>);

impl FormerPositions {
    pub(super) async fn load(database: &HubDatabase, device: i64) -> Result<Self> {
        let sql = "SELECT positions FROM hub_health WHERE device = ?";
        let row = database.read().await?.fetch_optional(sql, params![device]).await?;
        Ok(row.and_then(|row| row.json("positions").ok()).unwrap_or_default())
    }

    pub(super) async fn save(&self, transaction: &mut HubConnection, device: i64) -> Result<()> {
        add_row(transaction, device).await?;
        let sql = "UPDATE hub_health SET positions = ? WHERE device = ?";
        transaction.execute(sql, params![to_json(self)?, device]).await.map(drop)
    }

    pub(super) fn contains(&self, position: LogPosition) -> bool {
        self.0.contains(&position)
    }

    /// Returns the positions after a hub at `stored` has accepted the records between `from` and `end`.
    pub(super) fn after_batch(&self, stored: LogPosition, from: LogPosition, end: LogPosition) -> Self {
        let mut positions = self.0.clone();
        positions.retain(|position| ![stored, from, end].contains(position));
        if stored.last.is_some() && stored != from && stored != end {
            push_bounded(&mut positions, stored, MAX_COPIES);
        }
        Self(positions)
    }
}

fn push_bounded<T>(list: &mut Vec<T>, newest: T, max_len: usize) {
    list.push(newest);
    if list.len() > max_len {
        list.remove(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Notes an upload of each process, `step_s` apart. Returns for how many seconds the last one shows a shared key.
    fn shared_seconds(processes: &[u32], step_s: u64) -> Option<u64> {
        let mut senders = KeySenders::default();
        let mut at = Timestamp::from_unix_millis(0);
        let mut until = None;
        for process in processes {
            at = at.after(Duration::from_secs(step_s));
            until = senders.note(&SenderTrace {
                process: Some(*process),
                allowed: HubRequests::None,
                extends_former_log: false,
                at,
                online_until: at.after(Duration::from_secs(60)),
            });
        }
        Some(until?.saturating_since(at).as_secs())
    }

    #[test]
    fn restarts_and_a_late_upload_are_one_device() {
        assert_eq!(shared_seconds(&[1, 1, 1, 1, 2, 3, 4, 5], 1), None);
        assert_eq!(shared_seconds(&[1, 2, 1, 2], 1), None);
    }

    #[test]
    fn processes_that_take_turns_share_the_key_until_a_turn_is_overdue() {
        assert_eq!(shared_seconds(&[1, 2, 1, 2, 1], 1), Some(60));
        assert_eq!(shared_seconds(&[1, 2, 1, 2, 1], 1000), Some(4000));
        assert_eq!(shared_seconds(&[1, 2, 1, 3, 1, 4, 1], 1), Some(60), "one copy keeps crashing");
    }
}

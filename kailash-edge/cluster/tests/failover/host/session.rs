//! The stream of records from an owner to one standby, on both sides.

use kailash_cluster::orchestration::{Assignment, CopyState, MoveTarget, StandbyHealth};
use kailash_core::Text;

use super::HostTurn;
use crate::failover::{
    flow::PartCopy,
    network::{HostMessage, SessionMessage},
    scenario::{HostDefect, host_id, host_index},
};

const DISCONNECT_TIMEOUT: u64 = 300;
const STALL_TIMEOUT: u64 = 2_000;
const HEARTBEAT_INTERVAL: u64 = 500;
/// The backlog in records up to which a standby is close.
const CLOSE_BACKLOG: usize = 6;
/// The released records that an owner keeps. A standby that needs older ones is refilled from scratch.
const RETAINED_RECORDS: usize = 20;

/// The owner's side.
pub(super) struct OutboundSession {
    pub(super) standby: Text,
    /// The id of the connection, while there is one.
    id: Option<u64>,
    /// The number of records that the standby has synced, once it has accepted the connection.
    pub(super) synced: Option<usize>,
    pub(super) is_complete: bool,
    pub(super) is_ahead: bool,
    pub(super) is_disk_full: bool,
    pub(super) disconnected_at: Option<u64>,
    sent_at: u64,
    awaits_answer: bool,
}

/// The position of an owner, as its sessions need it.
pub(super) struct OwnerPosition<'a> {
    pub(super) part: usize,
    pub(super) epoch: u64,
    pub(super) copy: &'a PartCopy,
}

impl OutboundSession {
    pub(super) fn new(standby: Text, now: u64) -> Self {
        Self {
            standby,
            id: None,
            synced: None,
            is_complete: false,
            is_ahead: false,
            is_disk_full: false,
            disconnected_at: Some(now),
            sent_at: 0,
            awaits_answer: false,
        }
    }

    pub(super) fn is_close(&self, copy: &PartCopy) -> bool {
        self.synced.is_some_and(|synced| synced + CLOSE_BACKLOG >= copy.log.len())
    }

    /// `released` includes what earlier epochs may have released.
    pub(super) fn health(
        &self,
        is_awaited: bool,
        released: usize,
        copy: &PartCopy,
        now: u64,
    ) -> StandbyHealth {
        if self.is_ahead {
            StandbyHealth::Ahead
        } else if self.is_disk_full || self.disconnected_at.is_some_and(|at| now >= at + DISCONNECT_TIMEOUT) {
            StandbyHealth::Failed
        } else if is_awaited && self.synced.is_some_and(|synced| synced >= released) {
            StandbyHealth::Current
        } else if self.is_close(copy) {
            StandbyHealth::Close
        } else {
            StandbyHealth::Behind
        }
    }

    pub(super) fn receive(&mut self, session: u64, message: &SessionMessage, now: u64) {
        if self.id != Some(session) {
            return;
        }
        self.awaits_answer = false;
        match *message {
            SessionMessage::Synced { length, is_complete } => {
                self.synced = Some(length);
                self.is_complete = is_complete;
                self.disconnected_at = None;
                self.is_disk_full = false;
            }
            _ => {
                self.is_ahead = matches!(message, SessionMessage::Ahead);
                self.is_disk_full = matches!(message, SessionMessage::DiskFull);
                self.close(now);
            }
        }
    }

    /// Sends the next request. `limits` apply to a target that the owner does not wait for.
    pub(super) fn send(
        &mut self,
        owner: &OwnerPosition<'_>,
        limits: Option<&MoveTarget>,
        turn: &mut HostTurn<'_>,
    ) {
        let now = turn.env.now;
        let log = &owner.copy.log;
        let released = owner.copy.released;
        if self.awaits_answer {
            let timeout = if self.synced.is_some() { STALL_TIMEOUT } else { HEARTBEAT_INTERVAL };
            if now < self.sent_at + timeout {
                return;
            }
            self.close(self.sent_at);
        }
        let message = if let Some(synced) = self.synced {
            let batch = match limits {
                Some(target) if target.is_paused => 0,
                Some(target) if target.bytes_per_s.is_some() => 8,
                _ => 40,
            };
            let records = &log[synced..log.len().min(synced + batch)];
            if records.is_empty() && now < self.sent_at + HEARTBEAT_INTERVAL {
                return;
            }
            SessionMessage::Append { records: records.to_vec(), released }
        } else {
            self.id = Some(turn.env.next_id());
            SessionMessage::Open { epoch: owner.epoch, log: log.as_slice().into(), released }
        };
        self.sent_at = now;
        self.awaits_answer = true;
        let session = self.id.expect("a connection");
        let message = HostMessage::Session { from: turn.host, part: owner.part, session, message };
        turn.env.network.send(turn.host, host_index(&self.standby), message);
    }

    fn close(&mut self, at: u64) {
        self.id = None;
        self.synced = None;
        self.is_complete = false;
        self.disconnected_at.get_or_insert(at);
    }
}

/// The standby's side.
pub(super) struct InboundSession {
    id: u64,
    epoch: u64,
    /// The owner's end when the session started. The copy is complete from there.
    end: usize,
}

impl InboundSession {
    pub(super) fn is_valid(&self, assignment: &Assignment, host: &str) -> bool {
        assignment.epoch == self.epoch && assignment.standbys.contains_key(host)
    }
}

/// Handles a request of the owner `from` on a standby, and returns the answer.
pub(super) fn answer(
    inbound: &mut Option<InboundSession>,
    (from, id, request): (usize, u64, SessionMessage),
    assignment: &Assignment,
    copy: &mut PartCopy,
    turn: &mut HostTurn<'_>,
) -> SessionMessage {
    let end = match request {
        SessionMessage::Open { epoch, log, released } => {
            let session = InboundSession { id, epoch, end: log.len() };
            if assignment.owner != host_id(from) || !session.is_valid(assignment, &turn.id) {
                return SessionMessage::Closed;
            }
            if copy.released > log.len() && assignment.standbys[&turn.id] == CopyState::InSync {
                return SessionMessage::Ahead;
            }
            if turn.is_disk_full {
                return SessionMessage::DiskFull;
            }
            let common =
                copy.log.iter().zip(log.iter()).take_while(|(own, its)| own.epoch == its.epoch).count();
            if !copy.is_complete || common + RETAINED_RECORDS < released {
                if copy.is_complete {
                    turn.env.count("complete copies refilled");
                }
                *copy = PartCopy::default();
            } else if turn.env.has_defect(HostDefect::KeepsDivergentRecords) {
                copy.truncate(log.len());
            } else {
                if common < copy.log.len() {
                    turn.env.count("divergent tails truncated");
                }
                copy.truncate(common);
            }
            inbound.insert(session).end
        }
        SessionMessage::Append { records, released } => {
            let is_open =
                |session: &&InboundSession| session.id == id && session.is_valid(assignment, &turn.id);
            let Some(session) = inbound.as_ref().filter(is_open) else { return SessionMessage::Closed };
            if turn.is_disk_full {
                return SessionMessage::DiskFull;
            }
            copy.log.extend(records);
            copy.synced = copy.log.len();
            copy.released = copy.released.max(released.min(copy.synced));
            session.end
        }
        other => panic!("{other:?} is not a request"),
    };
    if copy.synced >= end {
        copy.is_complete = true;
        copy.is_damaged = false;
    }
    SessionMessage::Synced { length: copy.synced, is_complete: copy.is_complete }
}

//! The messages between hosts, and the links that a partition cuts.

use std::rc::Rc;

use kailash_core::exec::FencingToken;

use crate::failover::flow::LogRecord;

/// What an owner and a standby exchange. An owner has one request in flight per session.
#[derive(Debug)]
pub(crate) enum SessionMessage {
    /// Starts a session. The standby uses `log` only for its length and to find the common prefix.
    Open {
        epoch: u64,
        log: Rc<[LogRecord]>,
        released: usize,
    },
    Append {
        records: Vec<LogRecord>,
        released: usize,
    },
    Synced {
        length: usize,
        is_complete: bool,
    },
    /// The standby knows of released records beyond the owner's end.
    Ahead,
    DiskFull,
    Closed,
}

#[derive(Debug)]
pub(crate) enum HostMessage {
    Session {
        from: usize,
        part: usize,
        session: u64,
        message: SessionMessage,
    },
    /// Everything that the part before `part` has released.
    Input {
        part: usize,
        records: Rc<[LogRecord]>,
    },
    /// The store has granted or renewed the lease that was requested at `sent_at`.
    Lease {
        token: FencingToken,
        sent_at: u64,
    },
}

/// Links deliver in order, at the receiver's next turn, or lose a message.
pub(crate) struct SimNetwork {
    /// `None` while the host has no process.
    pub(crate) inboxes: Vec<Option<Vec<HostMessage>>>,
    /// The number of partitions that cut each direction.
    pub(crate) cuts: Vec<Vec<u32>>,
}

impl SimNetwork {
    pub(crate) fn new(hosts: usize) -> Self {
        Self { inboxes: (0..hosts).map(|_| None).collect(), cuts: vec![vec![0; hosts]; hosts] }
    }

    pub(crate) fn reaches(&self, from: usize, to: usize) -> bool {
        self.cuts[from][to] == 0
    }

    pub(crate) fn connects(&self, one: usize, other: usize) -> bool {
        self.reaches(one, other) && self.reaches(other, one)
    }

    pub(crate) fn send(&mut self, from: usize, to: usize, message: HostMessage) {
        if !self.reaches(from, to) {
            return;
        }
        let has_way_back = self.reaches(to, from);
        match (&mut self.inboxes[to], message) {
            (Some(inbox), message) => inbox.push(message),
            // The kernel of a host without a process resets the connection.
            (None, HostMessage::Session { part, session, .. }) if has_way_back => {
                let reset = HostMessage::Session { from: to, part, session, message: SessionMessage::Closed };
                if let Some(inbox) = &mut self.inboxes[from] {
                    inbox.push(reset);
                }
            }
            (None, _) => {}
        }
    }
}

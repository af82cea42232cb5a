//! One part in one process: its ownership machine and, while it leads, its nodes and sessions.

use std::{collections::BTreeMap, rc::Rc};

use kailash_cluster::{
    desired::Revised,
    orchestration::{Assignment, CopyState, LocalFacts, OwnershipMachine, OwnershipStep, ViewChange},
};
use kailash_core::Text;

use super::{
    HostTurn,
    session::{self, InboundSession, OutboundSession, OwnerPosition},
};
use crate::failover::{
    environment::WriteGate,
    flow::{COUNTER, LogRecord, PARTS, PartCopy, SINK, SOURCE, key_of, part_id},
    network::{HostMessage, SessionMessage},
    scenario::{HostDefect, host_id, host_index, items_at},
};

/// The interval at which an owner repeats its output, for a consumer that has moved or lost it.
const OUTPUT_INTERVAL: u64 = 400;

pub(crate) struct PartRunner {
    part: usize,
    machine: OwnershipMachine,
    gate: WriteGate,
    /// Whether the write in flight is a hand-over. Until it ends, the machine would claim the part again.
    is_handing_over: bool,
    /// Whether a migration keeps the nodes stopped.
    pub(super) is_stopped: bool,
    lead: Option<EpochRun>,
    inbound: Option<InboundSession>,
    input: Rc<[LogRecord]>,
}

/// An epoch that this process leads.
struct EpochRun {
    epoch: u64,
    version: u32,
    /// The length of the log at the start. Earlier epochs may have released all of it.
    inherited: usize,
    /// The state of the counter, once the nodes have started.
    counts: Option<BTreeMap<usize, usize>>,
    released: usize,
    output_at: u64,
    sessions: Vec<OutboundSession>,
}

impl PartRunner {
    pub(super) fn new(host: usize, part: usize) -> Self {
        Self {
            part,
            machine: OwnershipMachine::new(host_id(host)),
            gate: WriteGate::default(),
            is_handing_over: false,
            is_stopped: false,
            lead: None,
            inbound: None,
            input: Rc::new([]),
        }
    }

    pub(crate) fn epoch(&self) -> Option<u64> {
        self.lead.as_ref().map(|lead| lead.epoch)
    }

    /// Ends the epoch, as a part does that fails.
    pub(crate) fn resign(&mut self) {
        self.machine.resign();
        self.lead = None;
    }

    pub(super) fn session(&self, standby: &Text) -> Option<&OutboundSession> {
        self.lead.as_ref()?.session(standby)
    }

    pub(super) fn receive_input(&mut self, records: Rc<[LogRecord]>) {
        if records.len() > self.input.len() {
            self.input = records;
        }
    }

    pub(super) fn receive(
        &mut self,
        from: usize,
        session: u64,
        message: SessionMessage,
        copy: &mut PartCopy,
        turn: &mut HostTurn<'_>,
    ) {
        if !matches!(message, SessionMessage::Open { .. } | SessionMessage::Append { .. }) {
            for outbound in self.lead.iter_mut().flat_map(|lead| &mut lead.sessions) {
                outbound.receive(session, &message, turn.env.now);
            }
            return;
        }
        let message = match &turn.snapshot.parts[self.part] {
            Some(record) if self.lead.is_none() => {
                session::answer(&mut self.inbound, (from, session, message), &record.value, copy, turn)
            }
            _ => SessionMessage::Closed,
        };
        let answer = HostMessage::Session { from: turn.host, part: self.part, session, message };
        turn.env.network.send(turn.host, from, answer);
    }

    /// Syncs, releases, runs the nodes and streams their records.
    pub(super) fn move_data(&mut self, copy: &mut PartCopy, turn: &mut HostTurn<'_>) {
        let (Some(lead), Some(record)) = (&mut self.lead, &turn.snapshot.parts[self.part]) else { return };
        let assignment = &*record.value;
        let awaited = self.machine.awaited();
        if turn.env.rng.chance(70) {
            copy.synced = copy.log.len();
        }
        let synced_by = |standby| lead.session(standby).and_then(|session| session.synced);
        let replicated = match turn.env.scenario.defect {
            Some(HostDefect::ReleasesWithoutStandbys) => None,
            Some(HostDefect::IgnoresWritesInFlight) => assignment.in_sync().map(synced_by).min(),
            _ => awaited.iter().map(synced_by).min(),
        };
        let durable = replicated.unwrap_or(Some(copy.synced)).map(|length| length.min(copy.synced));
        if lead.counts.is_none() && durable == Some(copy.log.len()) {
            lead.counts = Some(copy.log.iter().map(|record| (key_of(record.item), record.count)).collect());
        }
        if let Some(durable) = durable.filter(|_| lead.counts.is_some()) {
            lead.release(self.part, durable, copy, turn);
        }
        if !(self.is_stopped || turn.is_draining || turn.is_disk_full || assignment.suspended.is_some()) {
            lead.run_nodes(self.part, &self.input, copy, turn);
        }
        let owner = OwnerPosition { part: self.part, epoch: lead.epoch, copy };
        for session in &mut lead.sessions {
            let target = assignment.target.as_ref();
            let limits = target.filter(|to| to.host == session.standby && !awaited.contains(&to.host));
            session.send(&owner, limits, turn);
        }
    }

    /// Asks the machine, and applies its step.
    pub(super) fn decide(&mut self, copy: &mut PartCopy, turn: &mut HostTurn<'_>) {
        let Some(record) = &turn.snapshot.parts[self.part] else { return };
        let assignment = &*record.value;
        let now = turn.env.now;
        self.is_handing_over = self.is_handing_over && !self.gate.is_open(record.revision, turn.env);
        if self.is_handing_over {
            return;
        }
        if self.lead.as_ref().is_some_and(|lead| lead.version != assignment.version) {
            turn.env.count("restarts for a new version");
            self.resign();
        }
        copy.is_complete |= assignment.epoch == 0 && assignment.owner == turn.id;
        let mut standbys = BTreeMap::new();
        if let Some(lead) = &mut self.lead {
            lead.follow(assignment, now);
            for session in &lead.sessions {
                if session.is_ahead && assignment.standbys[&session.standby] == CopyState::InSync {
                    turn.env.count("owners behind their standby");
                    copy.is_complete = false;
                }
                let is_awaited = self.machine.awaited().contains(&session.standby);
                let health = session.health(is_awaited, lead.released.max(lead.inherited), copy, now);
                standbys.insert(session.standby.clone(), health);
            }
        }
        let facts = LocalFacts {
            lease: turn.lease,
            leases: &turn.snapshot.view.leases,
            has_copy: copy.is_complete,
            is_draining: turn.is_draining,
            standbys: &standbys,
        };
        match self.machine.decide(assignment, record.revision, &facts) {
            OwnershipStep::Write(next) => {
                if next.owner == assignment.owner || !turn.env.has_defect(HostDefect::NeverTakesOver) {
                    self.write(record, next, turn);
                }
            }
            OwnershipStep::Lead(epoch) => {
                turn.env.log(format_args!("{} leads {} in epoch {epoch}", turn.id, PARTS[self.part]));
                turn.env.oracle.record_lead(self.part, epoch);
                self.inbound = None;
                self.lead = Some(EpochRun::new(assignment, copy.log.len(), now));
            }
            OwnershipStep::Resign => {
                turn.env.log(format_args!("{} resigns from {}", turn.id, PARTS[self.part]));
                self.lead = None;
            }
            OwnershipStep::Discard => {
                self.inbound = None;
                *copy = PartCopy::default();
            }
            OwnershipStep::StateLost => {
                turn.env.oracle.fail(format!("{} has lost the state of {}", turn.id, PARTS[self.part]));
            }
            OwnershipStep::Wait => {
                let running =
                    self.lead.as_ref().filter(|lead| lead.counts.is_some()).map(|lead| lead.version);
                if running.is_some() && assignment.running != running {
                    let mut next = assignment.clone();
                    next.running = running;
                    self.write(record, next, turn);
                }
            }
        }
    }

    /// Replaces `record`, unless another write is in flight. Returns whether the write was sent.
    pub(super) fn write(
        &mut self,
        record: &Revised<Assignment>,
        next: Assignment,
        turn: &mut HostTurn<'_>,
    ) -> bool {
        let may_write = self.gate.enter(record.revision, turn.env);
        if may_write {
            let id = part_id(self.part);
            let expected = Some(record.revision);
            turn.env.write(
                turn.host,
                &turn.snapshot.view,
                ViewChange::Part { id, expected, value: Some(next) },
            );
        }
        may_write
    }

    /// Gives the stopped part to `heir` once that has the whole log. A migration prefers its target from then on.
    pub(super) fn hand_over(
        &mut self,
        heir: &Text,
        is_migration: bool,
        copy: &PartCopy,
        turn: &mut HostTurn<'_>,
    ) {
        let Some(record) = &turn.snapshot.parts[self.part] else { return };
        let is_flushed = |session: &OutboundSession| {
            let has_all = copy.synced == copy.log.len() && session.synced == Some(copy.synced);
            session.is_complete && (has_all || turn.env.has_defect(HostDefect::CutsOverWithoutFlush))
        };
        if self.epoch() != Some(record.value.epoch) || !self.session(heir).is_some_and(is_flushed) {
            return;
        }
        let lease = turn.snapshot.view.leases.get(heir).copied();
        let previous = if is_migration { CopyState::InSync } else { CopyState::Failed };
        let mut next = record.value.next_epoch(heir, lease, previous);
        if is_migration {
            next.preferred = Some(heir.clone());
        }
        if self.write(record, next, turn) {
            turn.env.count(if is_migration { "cut-overs" } else { "hand-overs after SIGTERM" });
            self.resign();
            self.is_handing_over = true;
        }
    }

    /// Hands the part over after SIGTERM. Returns whether the process may exit.
    pub(super) fn drain(&mut self, copy: &PartCopy, turn: &mut HostTurn<'_>) -> bool {
        let snapshot = turn.snapshot;
        let record = snapshot.parts[self.part].as_ref().filter(|_| self.lead.is_some());
        let heir =
            record.and_then(|record| record.value.in_sync().find(|host| snapshot.view.is_available(host)));
        if let Some(heir) = heir {
            self.hand_over(heir, false, copy, turn);
        }
        heir.is_none() && !self.is_handing_over
    }
}

impl EpochRun {
    fn new(assignment: &Assignment, inherited: usize, now: u64) -> Self {
        let epoch = assignment.epoch;
        let version = assignment.version;
        let mut run =
            Self { epoch, version, inherited, counts: None, released: 0, output_at: 0, sessions: vec![] };
        run.follow(assignment, now);
        run
    }

    fn session(&self, standby: &Text) -> Option<&OutboundSession> {
        self.sessions.iter().find(|session| session.standby == *standby)
    }

    /// Keeps one session for each standby.
    fn follow(&mut self, assignment: &Assignment, now: u64) {
        self.sessions.retain(|session| assignment.standbys.contains_key(&session.standby));
        if self.sessions.len() < assignment.standbys.len() {
            for standby in assignment.standbys.keys() {
                if self.session(standby).is_none() {
                    self.sessions.push(OutboundSession::new(standby.clone(), now));
                }
            }
        }
    }

    fn release(&mut self, part: usize, durable: usize, copy: &mut PartCopy, turn: &mut HostTurn<'_>) {
        if durable > self.released {
            turn.env.oracle.record_release(part, self.epoch, &copy.log[..durable], self.released);
            turn.env.trace.hash_numbers(&[turn.env.now, self.epoch, durable as u64]);
            self.released = durable;
            copy.released = copy.released.max(durable);
        } else if turn.env.now < self.output_at + OUTPUT_INTERVAL {
            return;
        }
        self.output_at = turn.env.now;
        if let Some(Some(consumer)) = turn.snapshot.parts.get(part + 1) {
            let input = HostMessage::Input { part: part + 1, records: copy.log[..self.released].into() };
            turn.env.network.send(turn.host, host_index(&consumer.value.owner), input);
        }
    }

    /// Processes the items after the end of the log.
    fn run_nodes(&mut self, part: usize, input: &[LogRecord], copy: &mut PartCopy, turn: &mut HostTurn<'_>) {
        let Some(counts) = &mut self.counts else { return };
        let available = if part == SOURCE { items_at(turn.env.now) } else { input.len() };
        while copy.log.len() < available {
            let position = copy.log.len();
            let (item, count) = match part {
                COUNTER => {
                    let item = input[position].item;
                    let count = counts.entry(key_of(item)).or_default();
                    *count += 1;
                    turn.env.oracle.record_effect(position, item, *count);
                    (item, *count)
                }
                SINK => (input[position].item, input[position].count),
                _ => (position, 0),
            };
            copy.log.push(LogRecord { epoch: self.epoch, item, count });
        }
    }
}

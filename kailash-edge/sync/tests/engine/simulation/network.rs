//! Rounds over a network that loses, repeats, delays, reorders and corrupts encoded messages.

use std::collections::BTreeMap;

use bytes::Bytes;
use kailash_sync::{Batch, Pull};

use super::{
    faults::Fault,
    oracle::Knowledge,
    world::{HOSTS, Verdict, World},
};
use crate::site::without_field;

/// More messages than the rounds of any world need.
const MAX_MESSAGES: u64 = 50_000;

#[derive(Clone)]
struct Message {
    requester: usize,
    peer: usize,
    /// The number of the pull, which its batch repeats.
    request: u64,
    bytes: Bytes,
    /// For a batch, what its sender held. Only the oracle sees it.
    sender_knowledge: Option<Knowledge>,
    is_corrupted: bool,
}

#[derive(Default)]
pub(super) struct Network {
    /// By the tick of their arrival and their number.
    in_flight: BTreeMap<(u64, u64), Message>,
    sent: u64,
    /// The request whose batch continues the round, and the latest one that was answered, by requester and peer.
    awaited: BTreeMap<(usize, usize), u64>,
    answered: BTreeMap<(usize, usize), u64>,
    /// One bit for each host that gives its side, and the tick at which the partition ends.
    pub(super) partition: (u64, u64),
    is_last_interval: bool,
}

impl Network {
    pub(super) fn lose_replies_of(&mut self, peer: usize) {
        self.in_flight.retain(|_, message| message.peer != peer);
    }
}

impl World {
    pub(super) fn send_pull(&mut self, requester: usize, peer: usize) {
        let max_bytes = self.rng.choose(&[1, 1, 100, 400]).unwrap();
        let pull = self.hosts[requester].site.replica.pull(HOSTS[peer]).with_max_bytes(max_bytes);
        self.network.sent += 1;
        let request = self.network.sent;
        let bytes = pull.encode().unwrap();
        self.network.awaited.insert((requester, peer), request);
        self.send(Message { requester, peer, request, bytes, sender_knowledge: None, is_corrupted: false });
    }

    /// Makes all other hosts start a round with `host`.
    pub(super) fn notify_peers(&mut self, host: usize) {
        let mut peers: Vec<_> = (0..self.hosts.len()).filter(|peer| *peer != host).collect();
        self.rng.shuffle(&mut peers);
        peers.into_iter().for_each(|peer| self.send_pull(peer, host));
    }

    fn send(&mut self, mut message: Message) {
        let (side, until) = self.network.partition;
        if self.tick < until && (side >> message.requester ^ side >> message.peer) & 1 == 1 {
            return self.count("messages cut off by a partition", 1);
        }
        if self.strikes(Fault::Loss, 60) {
            return;
        }
        if self.strikes(Fault::Duplication, 60) {
            self.schedule(message.clone());
        }
        if self.strikes(Fault::Corruption, 20) {
            let mut bytes = message.bytes.to_vec();
            let position = self.rng.below(bytes.len() as u64) as usize;
            match self.rng.chance(80) {
                true => bytes[position] ^= self.rng.between(1, 255) as u8,
                false => bytes.truncate(position),
            }
            message.bytes = bytes.into();
            message.is_corrupted = true;
        }
        self.schedule(message);
    }

    fn schedule(&mut self, message: Message) {
        let max_delay = if self.strikes(Fault::LongDelay, 50) { 150 } else { 2 };
        self.network.sent += 1;
        self.network
            .in_flight
            .insert((self.tick + self.rng.between(0, max_delay), self.network.sent), message);
    }

    pub(super) fn deliver_until(&mut self, tick: u64) -> Verdict {
        while let Some(next) = self.network.in_flight.first_entry().filter(|next| next.key().0 <= tick) {
            let ((arrival, _), message) = next.remove_entry();
            self.tick = self.tick.max(arrival);
            if self.network.sent > MAX_MESSAGES {
                return Err("a round does not end".into());
            }
            self.deliver(&message)?;
        }
        Ok(())
    }

    /// Delivers the batches in flight, abandons their rounds, and ends the partition.
    pub(super) fn flush_network(&mut self) -> Verdict {
        self.network.awaited.clear();
        self.network.in_flight.retain(|_, message| message.sender_knowledge.is_some());
        self.deliver_until(u64::MAX)?;
        self.network.partition = (0, 0);
        self.network.is_last_interval = true;
        Ok(())
    }

    fn deliver(&mut self, message: &Message) -> Verdict {
        let bytes = message.bytes.clone();
        match (message.sender_knowledge, message.is_corrupted) {
            (None, false) => {
                let peer = &self.hosts[message.peer];
                let pull = Pull::decode(bytes).unwrap();
                let mut bytes = peer.site.replica.reply(&pull, peer.site.now()).unwrap();
                let sender_knowledge = Some(peer.known);
                self.count("batches of a copy", peer.site.replica.needs_copy(&pull).into());
                if self.is_outdated(message.peer) {
                    bytes = without_field(&bytes, "collects");
                    self.count("batches of an earlier release", 1);
                }
                self.send(Message { bytes, sender_knowledge, ..message.clone() });
                Ok(())
            }
            (Some(knowledge), false) => self.receive(message, Batch::decode(bytes).unwrap(), knowledge),
            (None, true) if Pull::decode(message.bytes.clone()).is_err() => Ok(()),
            (Some(_), true) if Batch::decode(message.bytes.clone()).is_err() => Ok(()),
            _ => Err("a corrupted message is accepted".into()),
        }
    }

    fn receive(&mut self, message: &Message, batch: Batch, sender: Knowledge) -> Verdict {
        let Message { requester, peer, request, .. } = *message;
        let is_last = batch.is_last();
        let deltas = batch.len();
        let answered = self.network.answered.entry((requester, peer)).or_default();
        let is_overtaken = request < *answered;
        *answered = request.max(*answered);
        self.count("batches out of order", is_overtaken.into());

        let site = &self.hosts[requester].site;
        let admitted = site.replica.admit(HOSTS[peer], batch, site.now());
        if admitted.as_ref().is_err_and(|error| error.code() == "sync.reply") {
            self.count("copies out of order", 1);
            if self.network.awaited.get(&(requester, peer)) == Some(&request) {
                self.send_pull(requester, peer);
            }
            return Ok(());
        }
        let head = site.replica.head();
        let Some(record) = admitted.map_err(|error| format!("a sound batch is refused: {error}"))? else {
            self.count("batches for an earlier session", 1);
            return Ok(());
        };
        let Some(applied) = self.commit(requester, record) else { return Ok(()) };
        let known = &mut self.hosts[requester].known;
        let before = *known;
        *known =
            known.union(if is_last { sender } else { Knowledge { possible: sender.possible, ..before } });
        if deltas > 0 || *known != before || self.hosts[requester].site.replica.head() != head {
            let to = HOSTS[requester];
            let from = HOSTS[peer];
            self.log(format!("{to} gets {deltas} from {from} (request {request}, last: {is_last})"));
            self.demote(requester, &applied);
            self.observe(requester)?;
        }
        if is_last {
            return Ok(());
        }
        self.count("batches in mid-round", 1);
        if self.strikes(Fault::RestoreInMidRound, 15) {
            let hosts = self.rng.choose(&[&[peer][..], &[requester], &[peer, requester]]).unwrap().to_vec();
            self.count("restores of both sides", (hosts.len() == 2).into());
            hosts.into_iter().try_for_each(|host| self.restore(host))?;
        }
        if self.network.awaited.get(&(requester, peer)) == Some(&request) {
            self.send_pull(requester, peer);
        }
        Ok(())
    }

    fn demote(&mut self, host: usize, applied: &kailash_sync::Applied) {
        let demotions = self.hosts[host].site.demotions(applied);
        if demotions.and_then(|record| self.commit(host, record)).is_some() {
            self.log(format!("{} demotes versions of {:?}", HOSTS[host], applied.conflicts));
            self.count("demotions", 1);
            if self.network.is_last_interval {
                self.count("demotions in the last interval", 1);
                self.notify_peers(host);
            }
        }
    }
}

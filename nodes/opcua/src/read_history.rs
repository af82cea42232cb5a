//! Remembers why reads of a server have failed as a whole, so that the cause is searched only once.

use std::{collections::HashMap, time::Duration};

use opcua_types::{NodeId, ReadValueId};
use tokio::time::Instant;

use crate::{batches::FIRST_LIMIT, wire::Sample};

/// A fault that passes in the middle of a search can look like a limit, so a limit is tested again.
const LIMIT_LIFETIME: Duration = Duration::from_secs(3600);
/// The pause for an attribute whose read costs a timeout or the connection.
const REST: Duration = Duration::from_secs(60);
/// The pause for a data type whose description costs that. It is longer, because each try costs it twice.
const TYPE_REST: Duration = Duration::from_secs(600);

/// A node id, its attribute, and the timeout of the read. What is too slow for one node may not be so for another.
type SuspectKey = (NodeId, u32, Duration);

#[derive(Default)]
pub(crate) struct ReadHistory {
    /// The most attributes in one request, and when that was found.
    limit: Option<(usize, Instant)>,
    suspects: HashMap<SuspectKey, Suspect>,
    /// When the request for a data type or an encoding has failed, by its id and the timeout.
    undescribed: HashMap<(NodeId, Duration), Instant>,
}

/// An attribute that has failed a request of its own. It is read alone until that succeeds.
pub(crate) struct Suspect {
    /// Says why, in place of a value.
    pub(crate) sample: Sample,
    /// The end of its pause, if its read costs a timeout or the connection.
    pub(crate) rests_until: Option<Instant>,
}

impl ReadHistory {
    pub(crate) fn limit(&self) -> usize {
        match self.limit {
            Some((limit, found_at)) if found_at.elapsed() < LIMIT_LIFETIME => limit,
            _ => FIRST_LIMIT,
        }
    }

    pub(crate) fn record_limit(&mut self, limit: usize) {
        if limit < self.limit() {
            self.limit = Some((limit, Instant::now()));
        }
    }

    pub(crate) fn suspect(&self, attribute: &ReadValueId, timeout: Duration) -> Option<&Suspect> {
        if self.suspects.is_empty() {
            return None;
        }
        self.suspects.get(&key(attribute, timeout))
    }

    /// Notes that a request with `attributes` has succeeded.
    pub(crate) fn record_success<'a>(
        &mut self,
        attributes: impl Iterator<Item = &'a ReadValueId>,
        timeout: Duration,
    ) {
        if !self.suspects.is_empty() {
            for attribute in attributes {
                self.suspects.remove(&key(attribute, timeout));
            }
        }
    }

    pub(crate) fn record_cause(
        &mut self,
        attribute: &ReadValueId,
        timeout: Duration,
        sample: Sample,
        needs_rest: bool,
    ) {
        let rests_until = if needs_rest { Some(Instant::now() + REST) } else { None };
        self.suspects.insert(key(attribute, timeout), Suspect { sample, rests_until });
    }

    pub(crate) fn is_undescribed(&self, id: &NodeId, timeout: Duration) -> bool {
        self.undescribed.get(&(id.clone(), timeout)).is_some_and(|failed_at| failed_at.elapsed() < TYPE_REST)
    }

    pub(crate) fn record_undescribed(&mut self, id: NodeId, timeout: Duration) {
        self.undescribed.retain(|_, failed_at| failed_at.elapsed() < TYPE_REST);
        self.undescribed.insert((id, timeout), Instant::now());
    }
}

fn key(attribute: &ReadValueId, timeout: Duration) -> SuspectKey {
    (attribute.node_id.clone(), attribute.attribute_id, timeout)
}

//! Remembers why reads of a server have failed as a whole, so that the cause is searched only once.

use std::{collections::HashMap, time::Duration};

use opcua_types::{NodeId, ReadValueId};
use tokio::time::Instant;

use crate::{batches::FIRST_LIMIT, wire::Sample};

/// A fault that passes in the middle of a search can look like a limit, so a limit is tested again.
const LIMIT_LIFETIME: Duration = Duration::from_secs(3600);
/// The pause for an attribute whose read costs a timeout or the connection.
const REST: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct ReadHistory {
    /// The most attributes in one request, and when that was found.
    limit: Option<(usize, Instant)>,
    suspects: HashMap<(NodeId, u32), Suspect>,
}

/// An attribute that has failed a request of its own. It is read alone until that succeeds.
pub(crate) struct Suspect {
    /// Says why, in place of a value.
    pub(crate) sample: Sample,
    pub(crate) retry_at: Instant,
}

impl ReadHistory {
    pub(crate) fn limit(&self) -> usize {
        match self.limit {
            Some((limit, found_at)) if found_at.elapsed() < LIMIT_LIFETIME => limit,
            _ => FIRST_LIMIT,
        }
    }

    pub(crate) fn suspect(&self, attribute: &ReadValueId) -> Option<&Suspect> {
        if self.suspects.is_empty() {
            return None;
        }
        self.suspects.get(&key(attribute))
    }

    /// Notes that a request with `attributes` has succeeded, after which the search has arrived at `limit`.
    pub(crate) fn record_success<'a>(
        &mut self,
        attributes: impl Iterator<Item = &'a ReadValueId>,
        limit: usize,
    ) {
        if limit < self.limit() {
            self.limit = Some((limit, Instant::now()));
        }
        if !self.suspects.is_empty() {
            for attribute in attributes {
                self.suspects.remove(&key(attribute));
            }
        }
    }

    pub(crate) fn record_cause(&mut self, attribute: &ReadValueId, sample: Sample, needs_rest: bool) {
        let rest = if needs_rest { REST } else { Duration::ZERO };
        self.suspects.insert(key(attribute), Suspect { sample, retry_at: Instant::now() + rest });
    }
}

fn key(attribute: &ReadValueId) -> (NodeId, u32) {
    (attribute.node_id.clone(), attribute.attribute_id)
}

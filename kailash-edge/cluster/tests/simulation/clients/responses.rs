//! Records responses in the history and passes them to the oracles.

use kailash_cluster::{
    coordination::{AppliedCommand, state},
    testing::linearizability::{MapResponse, VersionedEntry},
};
use kailash_core::{Error, ErrorKind, Result};

use super::{ClientPool, HostResponse, PendingRequest, RequestKind, SimClient};
use crate::{oracle::Violation, world::World};

impl ClientPool {
    /// Records the outcome of a request. `response` is `None` if it was lost or timed out.
    pub(super) fn record_response(
        &mut self,
        client: &mut SimClient,
        pending: PendingRequest,
        response: Option<Result<HostResponse>>,
        world: &mut World,
    ) -> Result<(), Violation> {
        let elapsed = world.now - pending.sent_at;
        let counter = match &response {
            Some(Ok(_)) => "operations answered",
            Some(Err(error)) if is_rejection(error) => "operations refused",
            Some(Err(error)) if error.code() == "request.settled" => {
                return Err(format!("an open request counts as settled: {error}"));
            }
            _ => "operations of unknown outcome",
        };
        world.coverage.add(counter, 1);
        let code =
            response.as_ref().map_or("lost", |response| response.as_ref().err().map_or("ok", Error::code));
        let number = client.number;
        let host = pending.host;
        let kind = &pending.kind;
        let stamp = self.stamps;
        world.trace.log(
            world.now,
            format_args!("client {number} at host {host} after {elapsed} ms: {code} {kind:?} ({stamp})"),
        );
        match (pending.kind, response) {
            (RequestKind::Map { history_index, key, write_id }, Some(response)) => {
                if let (Some(write_id), Ok(HostResponse::Applied(applied))) = (write_id, &response) {
                    world.writes.record_index(write_id, applied.index);
                }
                if let Some(response) = to_map_response(response)? {
                    match (write_id, &response) {
                        (Some(write_id), MapResponse::Refused) => world.writes.record_rejection(write_id),
                        (Some(write_id), _) => world.writes.record_ack(write_id),
                        (None, MapResponse::Found(Some(seen))) if key.starts_with('r') => {
                            client.last_version = seen.version;
                        }
                        _ => {}
                    }
                    let at = self.stamp();
                    self.history.complete(history_index, response, at);
                }
            }
            (
                RequestKind::Acquire { lease, holder },
                Some(Ok(HostResponse::Applied(AppliedCommand { answer, .. }))),
            ) => {
                let state::CommandResponse::Held(granted) = answer else {
                    return Err(format!("acquired: {answer:?}"));
                };
                world.leases.granted(&lease, &holder, granted.token, pending.sent_at)?;
                client.held_lease = Some((lease, granted.token));
            }
            (
                RequestKind::Renew { token },
                Some(Ok(HostResponse::Applied(AppliedCommand { answer, index, .. }))),
            ) => match answer {
                state::CommandResponse::Renewed(renewed) if renewed == [true] => {
                    world.leases.renewed(token, index, pending.sent_at);
                }
                // Sometimes the client keeps using the lost lease, which fencing must reject.
                _ if world.rng.chance(70) => client.held_lease = None,
                _ => {}
            },
            (
                RequestKind::Order { group, id },
                Some(Ok(HostResponse::Applied(AppliedCommand { answer, .. }))),
            ) => {
                let state::CommandResponse::Ordered { events, .. } = answer else {
                    return Err(format!("ordered: {answer:?}"));
                };
                let position = events.first().ok_or("no event was ordered")?.place;
                world.writes.record_position(&group, &id, position)?;
            }
            (RequestKind::Guarded, Some(Ok(_))) => world.coverage.add("writes under a lease", 1),
            (RequestKind::Guarded, Some(Err(error))) if error.code() == "lease.lost" => {
                world.coverage.add("writes refused by the fence", 1);
            }
            _ => {}
        }
        Ok(())
    }
}

/// Returns whether an error guarantees that nothing changed.
fn is_rejection(error: &Error) -> bool {
    error.kind() == ErrorKind::Conflict
}

/// Converts a response for the history. Returns `None` for an unknown outcome.
fn to_map_response(response: Result<HostResponse>) -> Result<Option<MapResponse>, Violation> {
    let applied = match response {
        Ok(HostResponse::Entry(entry)) => {
            let seen = entry.map(|entry| {
                let value = entry.value.value().map_err(|error| error.to_string())?;
                Ok::<_, Violation>(VersionedEntry { version: entry.version, value })
            });
            return Ok(Some(MapResponse::Found(seen.transpose()?)));
        }
        Ok(HostResponse::Applied(applied)) => applied,
        Err(error) if is_rejection(&error) => return Ok(Some(MapResponse::Refused)),
        Err(_) => return Ok(None),
    };
    match applied.answer {
        state::CommandResponse::Written { version, length, .. } => {
            Ok(Some(MapResponse::Written { version, length: Some(length).filter(|length| *length > 0) }))
        }
        state::CommandResponse::Deleted { existed } => Ok(Some(MapResponse::Deleted { existed })),
        other => Err(format!("unexpected response to a map write: {other:?}")),
    }
}

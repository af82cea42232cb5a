//! OpenAPI operations and schemas for the cluster routes.

use serde_json::{Value as Json, json};

use super::{
    data_schemas::unreadable,
    operation::{OperationBuilder, in_path, in_query, json_content, object, reference},
    schemas::{count, time},
};
use crate::host::keys::Scope;

/// The largest integer that every JSON parser represents exactly.
const MAX_SAFE_INTEGER: u64 = (1 << 53) - 1;

const STREAM_DESCRIPTION: &str = "\
A stream of server-sent events; the schema describes one event. An idle stream sends a comment every 15 s.";

const WRITE_DESCRIPTION: &str = "\
The host responds when a majority of the members has the write on disk. After 503 with the code `coordinate.no_quorum`, \
it is unknown whether the write will be applied.";

const READ_DESCRIPTION: &str = "\
A read includes every write that any member acknowledged before. With `stale_ok` it returns the local state of this host, \
which is available without a quorum.";

pub(super) fn paths() -> Json {
    let operation = |scope, id, summary| OperationBuilder::new(scope, id, "cluster", summary);
    let read = |id, summary| operation(Scope::Read, id, summary);
    let write = |id, summary| operation(Scope::Execute, id, summary);
    let manage = |id, summary| operation(Scope::Manage, id, summary);
    let stream = |schema| json!({ "text/event-stream": { "schema": reference(schema) } });
    let conflict = "The entry does not have the expected version, or the lease of the fence is not held.";
    json!({
        "/cluster": {
            "get": Json::from(
                read("getCluster", "Get the cluster status as this host sees it")
                    .description("Fields that only the leader has are requested from it. They are null if it does not respond within a second.")
                    .response(200, "The cluster status.", json_content("Cluster")),
            ),
        },
        "/cluster/events": {
            "get": Json::from(
                read("watchCluster", "Stream cluster events: changes of leader, quorum and membership")
                    .description(&format!("{STREAM_DESCRIPTION} The stream stays open while the host runs."))
                    .response(200, "The events.", stream("SentClusterEvent")),
            ),
        },
        "/cluster/step-down": {
            "post": Json::from(
                manage("stepDown", "Transfer leadership to another member")
                    .response(200, "Another member is the leader.", json_content("Cluster"))
                    .error_response(409, "No other voting member is reachable."),
            ),
        },
        "/cluster/members/{member}": {
            "delete": Json::from(
                manage("removeMember", "Remove a member permanently")
                    .parameters([in_path("member", "The host name or id of the member.", &json!({ "type": "string", "minLength": 1 }))])
                    .empty_response(204, "The member was removed.")
                    .error_response(404, "There is no such member.")
                    .error_response(409, "It is the only voting member."),
            ),
        },
        "/cluster/map": {
            "get": Json::from(
                read("listEntries", "List entries of the replicated map, ordered by key")
                    .description(READ_DESCRIPTION)
                    .parameters(list_parameters())
                    .response(200, "The entries.", json_content("Entries")),
            ),
        },
        "/cluster/map/{key}": {
            "get": Json::from(
                read("getEntry", "Get an entry of the replicated map")
                    .description(READ_DESCRIPTION)
                    .parameters([key(), stale_ok()])
                    .response(200, "The entry.", json_content("ReadEntry"))
                    .error_response(404, "There is no such entry."),
            ),
            "put": Json::from(
                write("putEntry", "Write an entry of the replicated map")
                    .description(WRITE_DESCRIPTION)
                    .parameters([key()])
                    .body(json!({ "application/json": {
                        "schema": reference("PutEntry"), "example": { "value": { "door": "open" }, "if_version": 3 },
                    }}))
                    .response(200, "The entry was written.", json_content("WrittenEntry"))
                    .error_response(409, conflict),
            ),
            "delete": Json::from(
                write("deleteEntry", "Delete an entry of the replicated map")
                    .description(WRITE_DESCRIPTION)
                    .parameters([key(), in_query("if_version", "The version that the entry must have.", &integer(1))])
                    .response(200, "The entry no longer exists.", json_content("DeletedEntry"))
                    .error_response(409, conflict),
            ),
        },
        "/cluster/leases": {
            "get": Json::from(
                read("listLeases", "List held leases, ordered by name")
                    .description(READ_DESCRIPTION)
                    .parameters(list_parameters())
                    .response(200, "The leases.", json_content("Leases")),
            ),
        },
        "/cluster/leases/{lease}": {
            "get": Json::from(
                read("getLease", "Get the holder of a lease")
                    .description(READ_DESCRIPTION)
                    .parameters([lease(), stale_ok()])
                    .response(200, "The lease and its holder.", json_content("ReadLease"))
                    .error_response(404, "The lease is not held."),
            ),
            "post": Json::from(
                write("acquireLease", "Acquire a free lease")
                    .description("A resource that the lease guards must reject tokens lower than the highest that it has seen.")
                    .parameters([lease()])
                    .body(json!({ "application/json": {
                        "schema": reference("AcquireLease"), "example": { "holder": "press-1", "ttl_s": 10 },
                    }}))
                    .response(200, "The lease was granted.", json_content("Lease"))
                    .error_response(409, "The lease is already held."),
            ),
            "put": Json::from(
                write("renewLease", "Renew a lease")
                    .parameters([lease()])
                    .body(json!({ "application/json": {
                        "schema": reference("RenewLease"), "example": { "token": 17, "ttl_s": 10 },
                    }}))
                    .response(200, "The time to live was restarted.", json_content("RenewedLease"))
                    .error_response(409, "The lease is no longer held with this token."),
            ),
            "delete": Json::from(
                write("releaseLease", "Release a lease")
                    .parameters([lease(), token_parameter()])
                    .response(200, "The lease is no longer held with this token.", json_content("ReleasedLease")),
            ),
        },
        "/cluster/watch": {
            "get": Json::from(
                read("watchChanges", "Stream every change of the replicated state, in order")
                    .description(&format!(
                        "{STREAM_DESCRIPTION} A client can resume on any member with the header `Last-Event-ID`. If the requested changes \
                         are no longer retained, the stream sends the event `error` with the code `watch.forgotten`; read the \
                         current state instead. The stream stays open while the host runs."
                    ))
                    .parameters([
                        in_query("from", "The first log index to stream. By default, only new changes are streamed.", &integer(0)),
                        in_query("prefix", "Only changes of entries, leases and groups whose names have this prefix.", &text()),
                        json!({
                            "name": "Last-Event-ID", "in": "header", "description": "The id of the last change that the client received.",
                            "schema": { "type": "string", "pattern": "^[0-9]{1,15}\\.[0-9]{1,15}$" },
                        }),
                    ])
                    .response(200, "The changes.", stream("SentChange")),
            ),
        },
    })
}

fn text() -> Json {
    json!({ "type": "string" })
}

fn integer(minimum: u64) -> Json {
    json!({ "type": "integer", "minimum": minimum, "maximum": MAX_SAFE_INTEGER })
}

fn name() -> Json {
    json!({ "type": "string", "minLength": 1, "maxLength": 512 })
}

fn key() -> Json {
    in_path("key", "The key of the entry. The prefix `state/` is reserved for EdgeStateMachine.", &name())
}

fn lease() -> Json {
    in_path(
        "lease",
        "The name of the lease. The prefixes `group/`, `owner/` and `lock/` are reserved for node types.",
        &name(),
    )
}

fn token_parameter() -> Json {
    let mut token = in_query("token", "The fencing token that the lease was granted with.", &integer(0));
    token["required"] = true.into();
    token
}

fn stale_ok() -> Json {
    in_query(
        "stale_ok",
        "Whether a stale read is acceptable.",
        &json!({ "type": "boolean", "default": false }),
    )
}

fn list_parameters() -> [Json; 4] {
    [
        in_query("prefix", "Only names with this prefix.", &text()),
        in_query("after", "Only names that sort after this one.", &text()),
        in_query(
            "limit",
            "The maximum number of results.",
            &json!({ "type": "integer", "minimum": 1, "maximum": 1000, "default": 100 }),
        ),
        stale_ok(),
    ]
}

fn ttl() -> Json {
    json!({
        "type": "number", "minimum": 0.001, "maximum": 31_536_000, "description": "Seconds until the lease expires unless it is renewed.",
    })
}

pub(super) fn schemas() -> Json {
    let mut schemas = response_schemas();
    if let (Json::Object(schemas), Json::Object(requests)) = (&mut schemas, request_schemas()) {
        schemas.extend(requests);
    }
    schemas
}

/// Returns the schemas of request bodies.
fn request_schemas() -> Json {
    let closed_object = |description: &str, properties: &Json, optional: &[&str]| {
        let mut schema = object(description, properties, optional);
        schema["additionalProperties"] = false.into();
        schema
    };
    json!({
        "PutEntry": closed_object("The new value of an entry and the conditions for writing it.", &json!({
            "value": { "description": "Any value." },
            "if_version": {
                "type": ["integer", "null"], "minimum": 0, "maximum": MAX_SAFE_INTEGER,
                "description": "The version that the entry must have; 0 if it must not exist.",
            },
            "ttl_s": {
                "type": ["number", "null"], "minimum": 0.001, "maximum": 31_536_000,
                "description": "Seconds until the entry expires, unless it is changed before.",
            },
            "fence": { "anyOf": [reference("Fence"), { "type": "null" }] },
        }), &["if_version", "ttl_s", "fence"]),
        "Fence": closed_object("A lease that must be held with this token.", &json!({
            "lease": name(), "token": integer(0),
        }), &[]),
        "AcquireLease": closed_object("The holder and time to live of a new grant.", &json!({
            "holder": { "type": "string", "minLength": 1, "maxLength": 512 }, "ttl_s": ttl(),
        }), &[]),
        "RenewLease": closed_object("The grant to renew and its new time to live.", &json!({ "token": integer(0), "ttl_s": ttl() }), &[]),
    })
}

/// Returns the schemas of responses.
fn response_schemas() -> Json {
    let index = || count("The log index after the last command that the read includes.");
    let stale = || json!({ "type": "boolean", "description": "Whether the data may be stale." });
    let nullable_count =
        |description: &str| json!({ "type": ["integer", "null"], "minimum": 0, "description": description });
    let id = || json!({ "type": "string", "pattern": "^[0-9a-f]{16}$" });
    let entry = json!({
        "key": text(),
        "value": { "description": "Any value. Always null for keys that start with `lifecycle/desired/`, which may hold secrets." },
        "version": count("The number of writes to the entry since it was created, from 1."),
        "created": count("The log index of the command that created the entry."),
        "modified": count("The log index of the command that last changed the entry."),
        "ttl_s": { "type": ["number", "null"], "description": "Seconds from the last change until the entry expires." },
    });
    let lease = json!({
        "lease": text(),
        "holder": text(),
        "token": count("The fencing token: higher than all earlier tokens of this lease."),
        "epoch": count("The number of successive holders of a leadership; 1 for other leases."),
        "since_ms": count("When the lease was granted, in milliseconds since 1970-01-01T00:00:00Z."),
    });
    let with_freshness = |base: &Json| {
        let mut properties = base.clone();
        properties["index"] = index();
        properties["stale"] = stale();
        properties
    };
    json!({
        "Cluster": object("The status of the cluster as one member sees it.", &json!({
            "cluster": { "type": ["string", "null"], "description": "The cluster id." },
            "member": id(),
            "role": { "enum": ["leader", "follower", "candidate", "learner", "stopped"] },
            "term": count("The current Raft term."),
            "leader": { "type": ["string", "null"], "description": "The member id of the leader." },
            "quorum": { "type": "boolean", "description": "Whether a majority is known to be reachable." },
            "last_log": nullable_count("The index of the last log entry."),
            "committed": nullable_count("The index of the last entry that a majority is known to have."),
            "applied": nullable_count("The index of the last applied entry."),
            "log_bytes": count("The size of the log on disk, in bytes."),
            "disk_full": { "type": "boolean", "description": "Whether the log is blocked because the disk is full." },
            "snapshot": { "anyOf": [object("The last snapshot.", &json!({
                "last": count("The index of the last entry in the snapshot."),
                "at_ms": count("The cluster time of that entry, in milliseconds since 1970-01-01T00:00:00Z."),
                "bytes": count("The size of the snapshot, in bytes."),
            }), &[]), { "type": "null" }] },
            "members": { "type": "array", "items": object("A member of the cluster.", &json!({
                "id": id(),
                "host": text(),
                "address": { "type": "string", "description": "The address at which peers reach the member; empty for a standalone host." },
                "voter": { "type": "boolean", "description": "Whether the member counts towards the majority." },
                "leader": { "type": "boolean" },
                "lifecycle": {
                    "enum": ["initialized", "warming", "active", "draining", "terminated", "gone"],
                    "description": "The lifecycle state of the member's host. `gone` means unreachable: silent for 5 s without having announced a shutdown.",
                },
                "lag": nullable_count("The number of entries by which the member is behind the leader's log."),
                "silent_ms": nullable_count("Milliseconds since the leader last received a message from the member."),
            }), &[]) },
        }), &[]),
        "Entry": object("An entry of the replicated map.", &entry, &[]),
        "ReadEntry": object("An entry of the replicated map, with the freshness of the read.", &with_freshness(&entry), &[]),
        "Entries": object("Entries of the replicated map.", &json!({
            "entries": { "type": "array", "items": reference("Entry") },
            "next": { "type": ["string", "null"], "description": "The value of `after` for the next page; null on the last page." },
            "index": index(), "stale": stale(), "unreadable": unreadable(),
        }), &["unreadable"]),
        "WrittenEntry": object("An entry that was written.", &json!({
            "key": text(), "version": count("The new version of the entry."), "index": count("The log index of the command."),
        }), &[]),
        "DeletedEntry": object("The result of deleting an entry.", &json!({
            "key": text(), "existed": { "type": "boolean" }, "index": count("The log index of the command."),
        }), &[]),
        "Lease": object("A lease that is held.", &lease, &[]),
        "ReadLease": object("A lease that is held, with the freshness of the read.", &with_freshness(&lease), &[]),
        "Leases": object("Leases that are held.", &json!({
            "leases": { "type": "array", "items": reference("Lease") }, "index": index(), "stale": stale(),
        }), &[]),
        "RenewedLease": object("A lease whose time to live was restarted.", &json!({ "lease": text(), "token": count("The fencing token.") }), &[]),
        "ReleasedLease": object("The result of releasing a lease.", &json!({
            "lease": text(), "released": { "type": "boolean", "description": "Whether the lease was held with that token." },
        }), &[]),
        "SentClusterEvent": object("A server-sent cluster event.", &json!({
            "event": { "enum": [
                "leader.changed", "quorum.lost", "quorum.regained", "peer.lost", "peer.back", "members.changed", "disk.full",
                "disk.has_room", "member.stopped",
                "lagged",
            ] },
            "data": { "type": "string", "contentMediaType": "application/json", "contentSchema": object("", &json!({
                "at": time("The time of the event."), "type": text(), "data": { "type": "object" },
                "missed": count("The number of dropped events; only for `lagged`."),
            }), &["at", "type", "data", "missed"]) },
        }), &[]),
        "SentChange": object("A server-sent event: a change of the replicated state.", &json!({
            "id": { "type": "string", "description": "The value for `Last-Event-ID`; absent for `error`." },
            "event": { "enum": [
                "entry.put", "entry.deleted", "lease.granted", "lease.freed", "proposal.accepted", "event.ordered", "error",
            ] },
            "data": { "type": "string", "contentMediaType": "application/json", "contentSchema": { "anyOf": [
                object("", &json!({
                    "index": count("The log index of the command."),
                    "at": object("The cluster time of the command.", &json!({
                        "millis": count("Milliseconds since 1970-01-01T00:00:00Z."), "logical": count("Orders changes within the same millisecond."),
                    }), &[]),
                    "type": text(), "data": { "type": "object" },
                }), &[]),
                reference("Problem"),
            ] } },
        }), &["id"]),
    })
}

//! OpenAPI schemas for edge data.

use kailash_edge::data::CollectionSpec;
use serde_json::{Value as Json, json};

use super::{
    operation::{list_of, nullable, object, reference},
    schemas::{count, time},
};

fn text(description: &str) -> Json {
    json!({ "type": "string", "description": description })
}

fn flag(description: &str) -> Json {
    json!({ "type": "boolean", "description": description })
}

fn by_host(description: &str, schema: &Json) -> Json {
    json!({ "type": "object", "description": description, "additionalProperties": schema })
}

/// Returns the schema of an object with the `common` properties and exactly one of `choices`.
fn one_of(description: &str, common: &Json, optional: &[&str], choices: &Json) -> Json {
    let variant = |(name, schema): (&String, &Json)| {
        let mut properties = common.clone();
        properties[name] = schema.clone();
        let mut variant = object("", &properties, optional);
        variant["additionalProperties"] = false.into();
        variant
    };
    let variants: Json = choices.as_object().into_iter().flatten().map(variant).collect();
    json!({ "description": description, "oneOf": variants })
}

/// Returns the schemas of definitions, replicas and transfers.
pub(super) fn collection_schemas() -> Json {
    let defaults = CollectionSpec::default();
    let hosts = |description: &str| list_of(description, &json!({ "type": "string" }));
    let failure = |description: &str| object(description, &json!({ "error": reference("Problem") }), &[]);
    json!({
        "CollectionName": {
            "type": "string", "pattern": "^[a-z0-9][a-z0-9._-]*$", "minLength": 1, "maxLength": 64, "examples": ["stock"],
        },
        "CollectionSpec": {
            "type": "object", "description": "The definition of a collection.", "additionalProperties": false,
            "properties": {
                "merge": {
                    "description": "How concurrent writes to an entry are merged. It cannot change.", "default": defaults.merge,
                    "enum": ["last_write", "counter", "set", "map", "register", "function"],
                },
                "function": nullable(text("For the type `function`: an expression over `values`, the concurrent values, oldest first.")),
                "conflict_resolution": {
                    "description": "Which value a conflict shows. The local host is the home of the collection.",
                    "enum": ["latest_wins", "local_wins", "remote_wins"], "default": defaults.conflict_resolution,
                },
                "strong": flag("Whether the entries are stored in the Raft group, so that writes need a majority and never conflict. It cannot change."),
                "replication_factor": {
                    "type": "integer", "minimum": 1, "maximum": 64, "default": defaults.replication_factor,
                    "description": "The number of replicas that are placed. Each host that writes has a replica too.",
                },
                "place": {
                    "type": "object",
                    "description": "Where replicas are placed, as in `DocumentPlaceRules`. The entries never leave the hosts that satisfy `hosts`, `zones`, `regions`, `capabilities` and `labels`.",
                },
                "sync_interval_ms": {
                    "type": "integer", "minimum": 10, "maximum": 3_600_000, "default": defaults.sync_interval_ms,
                    "description": "The longest time between two rounds with a peer. A change is sent at once.",
                },
                "model": { "description": "The definition of the edge model whose records the collection holds." },
            },
        },
        "Collections": object("The collections that a host knows.", &json!({
            "host": text("The id of the host."),
            "collections": list_of("The collections.", &reference("Collection")),
        }), &[]),
        "Collection": object("A collection as one host sees it.", &json!({
            "name": reference("CollectionName"),
            "spec": reference("CollectionSpec"),
            "home": text("The host that created it."),
            "replicas": hosts("The hosts that have a replica."),
            "leaving": hosts("The hosts that delete their replica once another has all their writes."),
            "generation": count("Counts the collections of this name in the cluster, from 1. It is 0 while only this host knows the collection."),
            "size": nullable(object("The size of this host's replica, or null if it has none.", &json!({
                "keys": count("The number of keys, including deleted ones."),
                "conflicts": count("The number of keys with a conflict."),
                "bytes": count("An estimate of its memory."),
            }), &[])),
            "peers": by_host("The other replicas, as this host's replica sees them.", &object("", &json!({
                "pending": nullable(count("The changes that the peer has not acknowledged. Null if it has not connected since this host started.")),
                "staleness_ms": nullable(count("This host has all that the peer had this long ago. Null before the first complete round.")),
                "clock_offset_ms": { "type": ["integer", "null"], "description": "How far the peer's clock is ahead." },
                "error": nullable(text("Why the last round failed.")),
            }), &[])),
            "problem": nullable(text("Why this host's replica is unusable, or cannot join the cluster's collection.")),
            "warning": text("Why no host may be able to store the entries."),
            "digest": nullable(text("On request: a hash of this host's replica, or null if it has none. Replicas with equal digests have converged.")),
        }), &["warning", "digest"]),
        "DataSync": object("The result of a sync.", &json!({
            "peers": by_host("The other replicas.", &json!({ "oneOf": [
                object("Each of the two hosts has the changes of the other.", &json!({
                    "received": count("The number of changes that this host fetched."),
                    "changed": count("How many of them were new."),
                    "conflicts": count("The number of conflicts that they brought."),
                }), &[]),
                failure("The exchange failed."),
            ]})),
        }), &[]),
        "WantedReplicas": {
            "type": "object", "additionalProperties": false, "required": ["hosts"],
            "properties": { "hosts": { "type": "array", "items": { "type": "string" }, "minItems": 1, "maxItems": 64 } },
        },
        "AddedReplicas": object("The result of a request for replicas.", &json!({
            "hosts": by_host("The hosts of the request. One without an `error` has all entries of this host.", &object("", &json!({
                "error": reference("Problem"),
            }), &["error"])),
        }), &[]),
    })
}

/// Returns the schemas of entries, writes and conflicts.
pub(super) fn entry_schemas() -> Json {
    let entry = json!({
        "key": text("The key."),
        "value": { "description": "The merged value. NaN and infinite numbers are null." },
        "version": count("It rises with each write that has seen the previous one. Concurrent writes may share a version."),
        "timestamp": time("The time of the write that is shown, or of the latest one if several are merged."),
        "host": text("The host of that write."),
        "has_conflict": flag("Whether other versions are kept as a conflict."),
    });
    let mut read = entry.clone();
    read["conflict"] = json!({ "anyOf": [reference("DataConflict"), { "type": "null" }] });
    read["replica"] = text("The host whose replica answered.");
    read["token"] = text("The token for the next causal access. Empty unless the read was causal.");
    let partial_changes = json!({
        "update": { "type": "object", "description": "Members of a map to set. The others are kept." },
        "add": { "type": "integer", "format": "int64", "description": "An amount to add to a counter." },
        "insert": list_of("Elements to insert into a set.", &json!({})),
        "remove": list_of("Elements to remove from a set.", &json!({})),
    });
    let mut changes = partial_changes.clone();
    changes["put"] = json!({ "description": "The new value." });
    changes["delete"] = json!({ "const": true });
    let key = json!({ "key": text("The key.") });
    let next = nullable(text(
        "The `after` of the next page, or null on the last. A page may be empty and still have one.",
    ));
    let version = count("The new version of the entry.");
    let token = text("The token with which a causal access on any host sees the result.");
    json!({
        "DataEntries": object("A page of entries.", &json!({
            "entries": list_of("The entries.", &object("", &entry, &[])), "next": next,
            "unreadable": unreadable(),
        }), &["unreadable"]),
        "ReadDataEntry": object("An entry with its conflict.", &read, &[]),
        "DataChange": one_of("A change of a part of an entry.", &json!({}), &[], &partial_changes),
        "DataWrites": {
            "type": "object", "additionalProperties": false, "required": ["writes"],
            "properties": { "writes": list_of("The writes, which are applied in order.", &one_of("A key and its change.", &key, &[], &changes)) },
        },
        "DataReplication": object("The other replicas, by whether they have the write.", &json!({
            "completed": count("The number of those that have stored it."),
            "pending": count("The number of those that are fetching it."),
            "failed": count("The number of those that are unreachable. They fetch it when they are back."),
        }), &[]),
        "WrittenDataEntry": object("The result of a write.", &json!({
            "key": text("The key."), "version": version, "token": token, "replication": reference("DataReplication"),
        }), &[]),
        "DataWriteResults": object("The results of writes.", &json!({
            "results": list_of("The results, in the order of the writes.", &one_of("The version or the refusal.", &key, &[], &json!({
                "version": version, "error": reference("Problem"),
            }))),
            "token": token,
            "replication": reference("DataReplication"),
        }), &[]),
        "DataConflicts": object("A page of conflicts.", &json!({
            "conflicts": list_of("The conflicts.", &reference("DataConflict")), "next": next, "unreadable": unreadable(),
        }), &["unreadable"]),
        "DataConflict": object("Versions of an entry that were written without knowing of each other.", &json!({
            "key": text("The key."),
            "id": text("A digest of the versions, which changes when one is added or replaced."),
            "fields": list_of("In a collection of the type `map`: the members that are in conflict.", &json!({ "type": "string" })),
            "versions": list_of("The last version of each host, oldest first.", &object("", &json!({
                "id": text("The name of the write. A host that was restored from a backup can have two versions."),
                "host": text("The host that wrote it."),
                "timestamp": time("Its time, by the clock of that host."),
                "is_clock_ahead": flag("Whether that time was too far in the future to count."),
                "is_deleted": flag("Whether it is a deletion."),
                "value": { "description": "The value of the entry if this version is kept. A large one shows as a reference, `$artifact`." },
                "is_shown": flag("Whether reads return this value."),
            }), &[])),
        }), &[]),
        "DataResolution": one_of("How a conflict is settled.", &json!({
            "id": nullable(text("The `id` of the conflict. With it, a version that has arrived since cannot be lost unseen.")),
        }), &["id"], &json!({
            "keep": text("The host or the id of the version to keep."),
            "value": { "description": "A new value." },
            "current": { "const": true, "description": "Keeps the value that reads return now." },
            "delete": { "const": true, "description": "Deletes the entry." },
        })),
    })
}

/// The member `unreadable` of a listing.
pub(super) fn unreadable() -> Json {
    json!({
        "type": "object", "description": "The entries that cannot be read, by name, if there are any.",
        "additionalProperties": object("The reason.", &json!({
            "kind": text("The kind of the error."), "code": text("Its code."), "message": text("Its message."),
            "hint": nullable(text("The way out.")),
        }), &[]),
    })
}

//! OpenAPI operations for edge data.

use kailash_edge::data::{AccessOptions, KeyRange, MAX_WRITES};
use serde_json::{Value as Json, json};

use super::operation::{OperationBuilder, in_path, in_query, json_content, reference};
use crate::{
    host::keys::Scope,
    http::data::{DEFAULT_PAGE_SIZE, DEFAULT_TRANSFER_MS, MAX_TIMEOUT_MS},
};

const NOT_FOUND: &str = "There is no such collection.";

const READ_DESCRIPTION: &str = "\
A host without a replica forwards the read. A host that the rules of the collection exclude responds with 403 and the code \
`data.zone`. If the guarantee cannot be met in time, the response is 503 with the code `data.behind`.";

const WRITE_DESCRIPTION: &str = "\
The host becomes a replica, and responds when the write is on its disk. It needs no other host for that, unless the \
collection is strong. A host that the rules of the collection exclude responds with 403 and the code `data.zone`.";

const IDEMPOTENCY_DESCRIPTION: &str = "\
A request with `add` that is repeated with the same key and writes counts once. A collection knows the last 1,024 \
such writes, and a strong entry its last 64.";

pub(super) fn paths() -> Json {
    let list = OperationBuilder::new(
        Scope::Read,
        "listCollections",
        "data",
        "List the collections that this host knows",
    )
    .response(200, "The collections, ordered by name.", json_content("Collections"));
    let digest = in_query(
        "digest",
        "Whether to add `digest`. It needs the scope `manage`, because the replica waits while it is computed.",
        &json!({ "type": "boolean", "default": false }),
    );
    let get = on_collection(
        Scope::Read,
        "getCollection",
        "Get the definition of a collection and the state of its replicas",
    )
    .parameters([digest])
    .response(200, "The collection as this host sees it.", json_content("Collection"));
    let define = OperationBuilder::new(
        Scope::Manage,
        "defineCollection",
        "data",
        "Create a collection, or replace its definition",
    )
    .description(
        "A field that is left out gets its default. Replacing a definition needs a majority of the cluster. \
         To lose no concurrent change, send the `ETag` of `GET` in `If-Match`, or `If-None-Match: *` for a new collection.",
    )
    .parameters([collection()])
    .body(body("CollectionSpec", &json!({ "merge": "counter", "replication_factor": 2 })))
    .response(200, "The collection has this definition.", json_content("Collection"))
    .error_response(404, "The collection was dropped at the same time.")
    .error_response(409, "The collection exists with another type.")
.error_response(412, "`If-Match` or `If-None-Match` does not hold.");
    let remove =
        on_collection(Scope::Manage, "dropCollection", "Delete a collection with its entries on all hosts")
            .empty_response(
                204,
                "The collection is deleted. A host that is offline follows when it is back.",
            );
    let list_entries =
        on_collection(Scope::Read, "listDataEntries", "List the entries of a collection, ordered by key")
            .description(READ_DESCRIPTION)
            .parameters(page_parameters())
            .parameters(read_parameters())
            .response(200, "A page of entries.", json_content("DataEntries"));
    let get_entry = on_collection(Scope::Read, "getDataEntry", "Get an entry of a collection")
        .description(READ_DESCRIPTION)
        .parameters(key_parameters())
        .parameters(read_parameters())
        .response(200, "The entry.", json_content("ReadDataEntry"))
        .error_response(404, "There is no such collection or entry.");
    let any_value =
        json!({ "application/json": { "schema": { "description": "Any value." }, "example": 40 } });
    let put = write_one("putDataEntry", "Set the value of an entry")
        .body(any_value)
        .error_response(413, "The request body or the value is too large.");
    let idempotency_key = json!({
        "name": "Idempotency-Key", "in": "header", "description": IDEMPOTENCY_DESCRIPTION, "schema": { "type": "string" },
    });
    let patch = write_one("changeDataEntry", "Change a part of an entry, which is created if necessary")
        .parameters([idempotency_key.clone()])
        .body(body("DataChange", &json!({ "add": -3 })))
        .error_response(413, "The request body or the resulting value is too large.");
    let batch = write("writeDataEntries", "Write several entries with one sync of the disk")
        .parameters([idempotency_key])
        .body(body(
            "DataWrites",
            &json!({ "writes": [{ "key": "bolt", "add": 5 }, { "key": "nut", "delete": true }] }),
        ))
        .response(
            200,
            "The result of each write. One that is refused does not stop the others.",
            json_content("DataWriteResults"),
        )
        .error_response(
            413,
            &format!("The request body is too large, or has more than {MAX_WRITES} writes."),
        );
    let conflicts =
        on_collection(Scope::Read, "listDataConflicts", "List the conflicts of a collection, ordered by key")
            .parameters(page_parameters())
            .response(200, "A page of conflicts.", json_content("DataConflicts"));
    let resolve = write_one("resolveDataConflict", "Settle the conflict of an entry")
        .body(body("DataResolution", &json!({ "keep": "edge-2", "id": "5f2c09a41be7" })))
        .error_response(404, "There is no such collection, or the entry has no conflict.")
        .error_response(
            409,
            "The conflict no longer has this `id`, or the collection cannot join the cluster's.",
        );
    let sync =
        on_collection(Scope::Execute, "syncCollection", "Exchange all changes with every other replica now")
            .description(
                "The host becomes a replica. Replicas also exchange their changes without this request.",
            )
            .parameters([timeout(DEFAULT_TRANSFER_MS.into())])
            .response(
                200,
                "The result for each other replica, which may be an error.",
                json_content("DataSync"),
            )
            .error_response(409, "The collection of this host cannot join the cluster's.");
    let replicate = on_collection(
        Scope::Manage,
        "replicateCollection",
        "Add replicas, and wait until they have the entries",
    )
    .parameters([timeout(DEFAULT_TRANSFER_MS.into())])
    .body(body("WantedReplicas", &json!({ "hosts": ["edge-2"] })))
    .response(200, "The result for each host, which may be an error.", json_content("AddedReplicas"));
    json!({
        "/data": { "get": Json::from(list) },
        "/data/{collection}": { "get": Json::from(get), "put": Json::from(define), "delete": Json::from(remove) },
        "/data/{collection}/entries": { "get": Json::from(list_entries), "post": Json::from(batch) },
        "/data/{collection}/entries/{key}": {
            "get": Json::from(get_entry), "put": Json::from(put), "patch": Json::from(patch),
            "delete": Json::from(write_one("deleteDataEntry", "Delete an entry of a collection")),
        },
        "/data/{collection}/conflicts": { "get": Json::from(conflicts) },
        "/data/{collection}/conflicts/{key}": { "post": Json::from(resolve) },
        "/data/{collection}/sync": { "post": Json::from(sync) },
        "/data/{collection}/replicas": { "post": Json::from(replicate) },
    })
}

fn on_collection(scope: Scope, id: &str, summary: &str) -> OperationBuilder {
    OperationBuilder::new(scope, id, "data", summary)
        .parameters([collection()])
        .error_response(404, NOT_FOUND)
}

fn write(id: &str, summary: &str) -> OperationBuilder {
    let wait = in_query(
        "wait_for_replicas",
        "The number of other replicas to wait for. If time runs out, the write still succeeds; see `replication`.",
        &json!({ "type": "integer", "minimum": 0, "maximum": u32::MAX, "default": 0 }),
    );
    on_collection(Scope::Execute, id, summary)
        .description(WRITE_DESCRIPTION)
        .parameters(access_parameters())
        .parameters([wait])
        .error_response(
            409,
            "Other writers kept changing a strong entry, or the collection cannot join the cluster's.",
        )
}

fn write_one(id: &str, summary: &str) -> OperationBuilder {
    write(id, summary).parameters(key_parameters()).response(
        200,
        "The write is durable.",
        json_content("WrittenDataEntry"),
    )
}

fn body(schema: &str, example: &Json) -> Json {
    json!({ "application/json": { "schema": reference(schema), "example": example } })
}

fn collection() -> Json {
    in_path("collection", "The name of the collection.", &reference("CollectionName"))
}

fn key_parameters() -> [Json; 2] {
    [
        in_path(
            "key",
            "The key of the entry: up to 1,024 bytes, percent-encoded. Slashes may stay as they are.",
            &json!({ "type": "string", "minLength": 1, "examples": ["bolt"] }),
        ),
        in_query(
            "key",
            "Replaces the key of the path. It is for the two keys that URL parsers remove from a path.",
            &json!({ "type": "string", "enum": [".", ".."] }),
        ),
    ]
}

fn page_parameters() -> [Json; 3] {
    let limit = json!({ "type": "integer", "minimum": 1, "maximum": KeyRange::MAX_LIMIT, "default": DEFAULT_PAGE_SIZE });
    [
        in_query("prefix", "Only keys with this prefix.", &json!({ "type": "string" })),
        in_query(
            "after",
            "Only keys that sort after this one: `next` of the previous page.",
            &json!({ "type": "string" }),
        ),
        in_query("limit", "The maximum number of results. A page with large values has fewer.", &limit),
    ]
}

fn access_parameters() -> [Json; 3] {
    [
        in_query(
            "consistency",
            "The guarantee. The default is `causal` with a `token`, `bounded_staleness` with `max_staleness_ms`, and else `eventual`.",
            &json!({ "type": "string", "enum": ["eventual", "causal", "bounded_staleness", "strong"] }),
        ),
        in_query(
            "token",
            "For `causal`: the `token` of the caller's last read or write of this collection, on any host.",
            &json!({ "type": "string" }),
        ),
        timeout(AccessOptions::default().timeout.as_millis()),
    ]
}

fn read_parameters() -> impl Iterator<Item = Json> {
    let default = AccessOptions::default().max_staleness.as_millis();
    access_parameters().into_iter().chain([in_query(
        "max_staleness_ms",
        "For `bounded_staleness`: the read has every write that was acknowledged longer ago than this.",
        &json!({ "type": "integer", "minimum": 0, "maximum": u32::MAX, "default": default }),
    )])
}

fn timeout(default_ms: u128) -> Json {
    in_query(
        "timeout_ms",
        "How long to wait for other hosts.",
        &json!({ "type": "integer", "minimum": 0, "maximum": MAX_TIMEOUT_MS, "default": default_ms }),
    )
}

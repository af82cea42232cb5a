//! OpenAPI operations of a hub, for its operators and for its devices.

use kailash_edge::data::KeyRange;
use serde_json::{Value as Json, json};

use super::operation::{OperationBuilder, in_path, in_query, json_content, reference};
use crate::host::{
    keys::Scope::{self, Manage, Read},
    uplink::{ENROL_PATH, HEALTH_PATH, MEDIA_TYPE, SYNC_PATH, UPLOAD_PATH},
};

const MASKED: &str = "Secrets that are recognised by their names are shown as `***`.";

pub(super) fn device_paths() -> Json {
    let label = json!({ "type": "array", "items": { "type": "string", "pattern": "=" } });
    let list = operation(Read, "listDevices", "List devices, ordered by name")
        .parameters([
            in_query("label", "A label that a device must have, as `KEY=VALUE`.", &label),
            in_query("after", "The `next` of the previous page.", &json!({ "type": "string" })),
            limit(10_000),
        ])
        .response(200, "A page of devices.", json_content("Devices"));
    let add = operation(Manage, "addDevice", "Create a device with a key, without enrolment")
        .body(json_content("NewDevice"))
        .response(201, "The key, which the hub cannot show again.", json_content("DeviceCredentials"))
        .error_response(409, "The device exists.");
    let code = operation(Manage, "createEnrolmentCode", "Create a one-time code with which a device enrols")
        .description("The device is created if necessary. For an existing one, enrolment replaces its key.")
        .body(json_content("WantedEnrolmentCode"))
        .response(201, "The code, which the hub cannot show again.", json_content("EnrolmentCode"));
    let device = |operation: OperationBuilder| operation.response(200, "The device.", json_content("Device"));
    let remove = on_device(Manage, "removeDevice", "Delete a device with its key, results and entries")
        .empty_response(204, "The device is deleted.");
    let kind = json!({ "enum": ["alert", "log", "sample"] });
    let events = on_device(Read, "listDeviceEvents", "List the alerts, log lines and samples of a device")
        .parameters([in_query("kind", "Only events of this kind.", &kind), before(), limit(10_000)])
        .response(200, "A page of events, newest first.", json_content("DeviceEvents"));
    json!({
        "/devices": { "get": Json::from(list), "post": Json::from(add) },
        "/devices/codes": { "post": Json::from(code) },
        "/devices/{name}": {
            "get": Json::from(device(on_device(Read, "getDevice", "Get a device"))),
            "patch": Json::from(
                device(on_device(Manage, "updateDevice", "Change the labels, the position or the expiry of a device"))
                    .body(json_content("DeviceUpdate"))
            ),
            "delete": Json::from(remove),
        },
        "/devices/{name}/revoke": {
            "post": Json::from(device(on_device(Manage, "revokeDevice", "Revoke the key of a device, and keep its results"))),
        },
        "/devices/{name}/results": { "get": results(on_device(Read, "listDeviceResults", "List the results of a device")) },
        "/devices/{name}/events": { "get": Json::from(events) },
    })
}

pub(super) fn entry_paths() -> Json {
    let text = json!({ "type": "string" });
    let range = |default: usize| {
        let mut size = limit(KeyRange::MAX_LIMIT);
        size["schema"]["default"] = default.into();
        [
            in_query("prefix", "Only keys that start with this, such as `settings/`.", &text),
            in_query("after", "The `next` of the previous page.", &text),
            size,
        ]
    };
    let list = on_device(Read, "listDeviceEntries", "List the pipelines, settings and state of a device")
        .description(MASKED)
        .parameters(range(100))
        .response(200, "A page of entries, ordered by key.", json_content("DeviceEntries"));
    let on_entry = |id, summary| {
        on_device(Manage, id, summary)
            .parameters([in_path("key", "The key of the entry, such as `settings/LIMIT`.", &text)])
            .error_response(404, "The host is not a hub, or there is no such device, entry or conflict.")
    };
    let put =
        on_entry("putDeviceEntry", "Set a setting or a state of a device, which gets it at its next sync")
            .body(json!({ "application/json": { "schema": { "description": "Any value." } } }))
            .response(200, "The entry.", json_content("DeviceEntry"));
    let delete = on_entry("deleteDeviceEntry", "Delete a setting or a state of a device")
        .empty_response(204, "The entry is deleted.");
    let conflicts =
        on_device(Read, "listDeviceConflicts", "List the entries that both hub and device have changed")
            .description(MASKED)
            .parameters(range(KeyRange::MAX_LIMIT))
            .response(200, "A page of conflicts, ordered by key.", json_content("DeviceConflicts"));
    let resolve = on_entry("resolveDeviceConflict", "Settle a conflict; `keep` is `hub` or `device`")
        .body(json_content("DataResolution"))
        .response(200, "The conflict is settled.", json_content("ResolvedDeviceEntry"))
        .error_response(409, "The conflict has changed since it was read.");
    json!({
        "/devices/{name}/entries": { "get": Json::from(list) },
        "/devices/{name}/entries/{key}": { "put": Json::from(put), "delete": Json::from(delete) },
        "/devices/{name}/conflicts": { "get": Json::from(conflicts) },
        "/devices/{name}/conflicts/{key}": { "post": Json::from(resolve) },
    })
}

pub(super) fn hub_paths() -> Json {
    let summary = operation(Read, "getHub", "Count the devices, results and pipelines of the hub").response(
        200,
        "The counts.",
        json_content("Hub"),
    );
    let backup = operation(Manage, "backUpHub", "Write a consistent copy of the hub's SQLite database")
        .response(200, "The file, on the hub's disk.", json_content("HubBackup"))
        .error_response(422, "The database is PostgreSQL, which has its own tools.");
    let list = operation(Read, "listHubPipelines", "List the pipelines of the hub").response(
        200,
        "The pipelines, ordered by name.",
        json_content("HubPipelines"),
    );
    let get = on_pipeline(Read, "getHubPipeline", "Get a pipeline with its versions and one document")
        .description(MASKED)
        .parameters([in_query(
            "version",
            "The version; the latest by default.",
            &reference("HubVersionNumber"),
        )])
        .response(200, "The pipeline.", json_content("HubPipelineDetails"));
    let put = on_pipeline(Manage, "putHubPipeline", "Add a draft version of a pipeline")
        .body(json_content("HubPipelineDraft"))
        .response(
            200,
            "The new version, or the latest if it has this content.",
            json_content("HubPipelineVersion"),
        )
        .error_response(409, "`base_version` is not the latest version.");
    let remove = on_pipeline(Manage, "removeHubPipeline", "Delete a pipeline from the hub and its devices")
        .empty_response(204, "The pipeline is deleted.");
    let test = on_pipeline(Manage, "testHubPipeline", "Run a version on the hub, with all its side effects")
        .optional_body(json_content("WantedHubTest"))
        .response(200, "The run has ended; see `passed`.", json_content("HubTestReport"));
    let change = |id, summary| {
        on_pipeline(Manage, id, summary).response(200, "The pipeline.", json_content("HubPipeline"))
    };
    let publish = change("publishHubPipeline", "Make a version the one that devices get")
        .optional_body(json_content("WantedHubPublication"))
        .error_response(409, "The version has not passed a test.");
    let rollback = change("rollBackHubPipeline", "Publish the previously published version again")
        .error_response(409, "No earlier version was published.");
    let assign = change("assignHubPipeline", "Choose the devices that get a pipeline")
        .body(json_content("HubAssignment"));
    json!({
        "/hub": { "get": Json::from(summary) },
        "/hub/backup": { "post": Json::from(backup) },
        "/hub/results": { "get": results(operation(Read, "listHubResults", "List the results of all devices")) },
        "/hub/pipelines": { "get": Json::from(list) },
        "/hub/pipelines/{name}": { "get": Json::from(get), "put": Json::from(put), "delete": Json::from(remove) },
        "/hub/pipelines/{name}/test": { "post": Json::from(test) },
        "/hub/pipelines/{name}/publish": { "post": Json::from(publish) },
        "/hub/pipelines/{name}/rollback": { "post": Json::from(rollback) },
        "/hub/pipelines/{name}/assignment": { "put": Json::from(assign) },
    })
}

pub(super) fn uplink_paths() -> Json {
    let health = for_devices("getHubHealth", "Check the link to the hub, and the key if one is sent")
        .response(200, "The hub is up.", json_content("Health"));
    let enrol = for_devices("enrolDevice", "Exchange a one-time code for a key")
        .body(json_content("Enrolment"))
        .response(200, "The device is enrolled.", json_content("DeviceCredentials"))
        .error_response(401, "The code is unknown, used or expired.")
        .error_response(413, "The request body is larger than 1 KiB.");
    let exchange = |id, summary, reply| {
        let message = json!({ MEDIA_TYPE: { "schema": { "type": "string", "format": "binary" } } });
        let operation = for_devices(id, summary)
            .description("The messages are those of the Rust module `kailash::host::uplink`.")
            .body(message.clone())
            .response(200, reply, message)
            .error_response(413, "The message is larger than 16 MiB, before or after decompression.");
        with_device_key(operation)
    };
    let store = for_devices("storeFlowmasonResult", "Store a result of a FlowMason device")
        .body(json_content("FlowmasonResult"))
        .response(201, "The result is stored.", json_content("FlowmasonReceipt"))
        .response(200, "The hub already has a result with this id.", json_content("FlowmasonReceipt"));
    let list =
        for_devices("listFlowmasonPipelines", "List the published pipelines that are assigned to the device")
            .response(200, "Their names.", json_content("FlowmasonPipelines"));
    let get = for_devices("getFlowmasonPipeline", "Get the published version of an assigned pipeline")
        .parameters([name("The name of the pipeline.")])
        .response(200, "The document.", json!({ "application/json": { "schema": { "type": "object" } } }))
        .error_response(404, "The host is not a hub, or the device has no such pipeline.");
    json!({
        HEALTH_PATH: { "get": Json::from(health) },
        ENROL_PATH: { "post": Json::from(enrol) },
        UPLOAD_PATH: { "post": exchange("uploadRecords", "Upload a batch of records", "The hub's position.") },
        SYNC_PATH: { "post": exchange("syncEntries", "Exchange changes of entries", "The hub's changes.") },
        "/api/v1/edge/results": { "post": with_device_key(store) },
        "/api/v1/edge/pipelines": { "get": with_device_key(list) },
        "/api/v1/edge/pipelines/{name}": { "get": with_device_key(get) },
    })
}

fn operation(scope: Scope, id: &str, summary: &str) -> OperationBuilder {
    OperationBuilder::new(scope, id, "hub", summary).error_response(404, "The host is not a hub.")
}

fn on_device(scope: Scope, id: &str, summary: &str) -> OperationBuilder {
    operation(scope, id, summary)
        .parameters([name("The name of the device.")])
        .error_response(404, "The host is not a hub, or there is no such device.")
}

fn on_pipeline(scope: Scope, id: &str, summary: &str) -> OperationBuilder {
    operation(scope, id, summary)
        .parameters([name("The name of the pipeline.")])
        .error_response(404, "The host is not a hub, or something that the request names does not exist.")
}

fn for_devices(id: &str, summary: &str) -> OperationBuilder {
    OperationBuilder::unauthenticated(id, "uplink", summary).error_response(404, "The host is not a hub.")
}

fn with_device_key(operation: OperationBuilder) -> Json {
    let mut operation = Json::from(operation);
    operation["security"] = json!([{ "device": [] }]);
    operation
}

fn results(operation: OperationBuilder) -> Json {
    let pipeline = in_query("pipeline", "Only results of this pipeline.", &json!({ "type": "string" }));
    let status = in_query("status", "Only results with this status.", &reference("HubResultStatus"));
    let operation = operation.parameters([pipeline, status, before(), limit(10_000)]);
    operation
        .response(200, "A page of results, in reverse order of arrival.", json_content("HubResults"))
        .into()
}

fn name(description: &str) -> Json {
    in_path("name", description, &json!({ "type": "string" }))
}

fn before() -> Json {
    in_query("before", "The `next` of the previous page.", &json!({ "type": "integer", "minimum": 0 }))
}

fn limit(maximum: usize) -> Json {
    let schema = json!({ "type": "integer", "minimum": 1, "maximum": maximum, "default": 100 });
    in_query("limit", "The size of the page.", &schema)
}

//! OpenAPI schemas of a hub.

use serde_json::{Value as Json, json};

use super::{
    data_schemas::unreadable,
    operation::{list_of, nullable, object, reference},
    schemas::{count, time},
};

fn text(description: &str) -> Json {
    json!({ "type": "string", "description": description })
}

fn flag(description: &str) -> Json {
    json!({ "type": "boolean", "description": description })
}

fn any(description: &str) -> Json {
    json!({ "description": description })
}

fn by_name(description: &str, kind: &str) -> Json {
    json!({ "type": "object", "description": description, "additionalProperties": { "type": kind } })
}

fn or_null(name: &str) -> Json {
    json!({ "anyOf": [reference(name), { "type": "null" }] })
}

/// Returns the schema of a request that rejects unknown members.
fn request(description: &str, properties: &Json, required: &[&str]) -> Json {
    json!({
        "type": "object", "description": description, "properties": properties, "required": required,
        "additionalProperties": false,
    })
}

/// Returns the schema of an object with the properties of `base` and those of `more`.
fn extended(description: &str, base: &Json, more: &Json, optional: &[&str]) -> Json {
    let properties = [base, more].into_iter().filter_map(Json::as_object).flat_map(Clone::clone);
    object(description, &Json::Object(properties.collect()), optional)
}

pub(super) fn device_schemas() -> Json {
    let name = text("The name of the device.");
    let location = or_null("DeviceLocation");
    let labels = by_name("The labels, by which pipelines are assigned.", "string");
    let key_days = nullable(count("The lifetime of the key from now on; 0 for no expiry."));
    let report = json!({
        "release": text("Its release of Kailash."),
        "clock": nullable(time("The time by its clock.")),
        "uptime_s": count("The time since its process started."),
        "sync_interval_s": count("The time between two syncs."),
        "pending_results": count("The results that remain in its outbox."),
        "dropped_results": count("The results that its full outbox has dropped."),
        "dead_letters": count("The records that the hub has rejected."),
        "pipelines": by_name("The version of each pipeline that it can run.", "string"),
    });
    let device = json!({
        "name": name, "labels": labels, "location": location,
        "status": { "enum": ["pending", "online", "offline", "expired", "revoked"] },
        "created_at": time("When it was added."),
        "expires_at": nullable(time("When its key expires.")),
        "last_contact": nullable(time("Its last contact, by the hub's clock.")),
        "clock_offset_ms": { "type": ["integer", "null"], "description": "How far its clock was ahead then." },
        "report": nullable(object("Its last report. FlowMason's devices send none.", &report, &[])),
        "results": count("The number of its results that the hub holds."),
        "lost_records": count("The records that it deleted before the hub had them."),
        "conflicts": count("The number of its entries with a conflict."),
        "assigned": by_name("The published version of each pipeline that is assigned to it.", "integer"),
    });
    let degrees = |limit: i32| json!({ "type": "number", "minimum": (-limit), "maximum": limit });
    json!({
        "DeviceLocation": request("A position in degrees.", &json!({
            "latitude": degrees(90), "longitude": degrees(180),
        }), &["latitude", "longitude"]),
        "Device": object("What the hub knows about a device.", &device, &[]),
        "Devices": object("A page of devices.", &json!({
            "devices": list_of("The devices.", &reference("Device")),
            "next": nullable(text("The `after` of the next page, or null on the last.")),
        }), &[]),
        "NewDevice": request("A device. Its key lasts `devices.key_days` by default.", &json!({
            "name": name, "labels": labels, "location": location, "expires_in_days": key_days,
        }), &["name"]),
        "DeviceUpdate": request("A change. `labels` replaces all labels, and absent members stay.", &json!({
            "labels": labels, "location": location, "expires_in_days": key_days,
        }), &[]),
        "WantedEnrolmentCode": request("A request for a code.", &json!({
            "name": name, "labels": labels, "location": location,
            "valid_s": nullable(count("The lifetime of the code: one hour by default, at most 30 days.")),
        }), &["name"]),
        "EnrolmentCode": object("A one-time code.", &json!({
            "device": name, "code": text("The code."), "expires_at": time("When it expires."),
        }), &[]),
        "Enrolment": object("A request for a key.", &json!({ "code": text("The one-time code.") }), &[]),
        "DeviceCredentials": object("The key of a device.", &json!({
            "device": name, "key": text("The key."), "expires_at": nullable(time("When it expires.")),
        }), &[]),
        "Hub": object("The counts of a hub.", &json!({
            "database": { "enum": ["sqlite", "postgres"] },
            "devices": count("All devices."), "online": count("Those with recent contact."),
            "revoked": count("Those whose key was revoked."), "results": count("The stored results."),
            "conflicts": count("The entries with a conflict."), "pipelines": count("All pipelines."),
        }), &[]),
        "HubBackup": object("A backup.", &json!({ "path": text("The file."), "bytes": count("Its size.") }), &[]),
    })
}

pub(super) fn history_schemas() -> Json {
    let sequence = count("Its position in the order of arrival.");
    let received_at = time("When it arrived, by the hub's clock.");
    let next = nullable(count("The `before` of the next page, or null on the last."));
    let result = json!({
        "sequence": sequence, "device": text("The name of the device."),
        "id": text("The id, which is unique for the device."), "run_id": text("The id of the run."),
        "pipeline": text("The name of the pipeline."), "version": text("Its version; empty if unknown."),
        "status": reference("HubResultStatus"),
        "ended_at": nullable(time("When the run ended, by the device's clock.")), "received_at": received_at,
        "duration_us": nullable(count("The duration of the run.")),
        "output": any("The output. Null if the run did not complete, or if the API key hides outputs."),
        "error": reference("HubResultError"), "metadata": any("The metadata of a FlowMason device."),
    });
    let event = json!({
        "sequence": sequence, "id": text("The id."), "kind": { "enum": ["alert", "log", "sample"] },
        "at": time("When it happened, by the device's clock."), "received_at": received_at,
        "content": any("The content. Null for a log line if the API key hides outputs."),
    });
    json!({
        "HubResultStatus": { "enum": ["completed", "failed", "cancelled"] },
        "HubResultError": object("Why a run did not complete.", &json!({
            "code": text("The error code."), "message": text("Empty if the API key hides outputs."),
            "stage": text("The stage that failed."),
        }), &["stage"]),
        "HubResults": object("A page of results.", &json!({
            "results": list_of("The results.", &object("", &result, &["error", "metadata"])), "next": next,
        }), &[]),
        "DeviceEvents": object("A page of events.", &json!({
            "events": list_of("The events.", &object("", &event, &[])), "next": next,
        }), &[]),
        "DeviceEntry": object("An entry that the hub shares with a device.", &json!({
            "key": text("The key."), "value": any("The value."), "version": count("It rises with each write."),
            "timestamp": time("The time of the write."), "host": text("`hub` or `device`."),
            "has_conflict": flag("Whether another version is kept as a conflict."),
        }), &[]),
        "DeviceEntries": object("A page of entries.", &json!({
            "entries": list_of("The entries.", &reference("DeviceEntry")),
            "next": nullable(text("The `after` of the next page, which may be empty, or null on the last.")),
            "unreadable": unreadable(),
        }), &["unreadable"]),
        "DeviceConflicts": object("The conflicts of a device.", &json!({
            "conflicts": list_of("The conflicts.", &reference("DataConflict")),
            "next": nullable(text("The `after` of the next page, which may be empty, or null on the last.")),
            "unreadable": unreadable(),
        }), &["unreadable"]),
        "ResolvedDeviceEntry": object("The entry, or null if it is deleted.", &json!({ "entry": or_null("DeviceEntry") }), &[]),
        "FlowmasonResult": object("A result. `NaN` and `Infinity` are stored as null.", &json!({
            "id": text("The id, which stays the same if the request is repeated."), "run_id": text("The id of the run."),
            "pipeline_name": text("The name of the pipeline."), "created_at": text("A time; UTC if it has no zone."),
            "output": any("The output."), "metadata": any("Facts about the run, such as `duration_ms`."),
        }), &["run_id", "created_at", "output", "metadata"]),
        "FlowmasonReceipt": object("The result is durable.", &json!({
            "id": text("Its id."), "duplicate": flag("Whether the hub had it before."),
        }), &[]),
        "FlowmasonPipelines": object("The pipelines of a device.", &json!({
            "pipelines": list_of("Their names.", &json!({ "type": "string" })),
        }), &[]),
    })
}

pub(super) fn pipeline_schemas() -> Json {
    let version = reference("HubVersionNumber");
    let latest = or_null("HubVersionNumber");
    let document = json!({ "type": "object", "description": "A FlowMason pipeline or a workflow document." });
    let includes = by_name("The pipelines that it extends, calls or composes.", "object");
    let summary = json!({
        "name": text("The name."), "latest": version, "assignment": reference("HubAssignment"),
        "published": nullable(count("The version that devices get.")),
        "previous": nullable(count("The version that a rollback would publish.")),
        "updated_at": time("The time of its last change."),
    });
    let test = json!({
        "run_id": reference("RunId"), "status": reference("RunStatus"), "at": time("When the run ended."),
        "error": reference("HubResultError"),
    });
    json!({
        "HubVersionNumber": { "type": "integer", "minimum": 1 },
        "HubAssignment": request("The devices that get a pipeline. Set one member, or none for no device.", &json!({
            "all": flag("All devices, including later ones."),
            "devices": list_of("The devices with these names.", &json!({ "type": "string" })),
            "labels": by_name("The devices that have all of these labels.", "string"),
        }), &[]),
        "HubPipeline": object("The state of a pipeline.", &summary, &[]),
        "HubPipelines": object("The pipelines of a hub.", &json!({
            "pipelines": list_of("The pipelines.", &reference("HubPipeline")),
        }), &[]),
        "HubPipelineDetails": extended("A pipeline with the content of one version.", &summary, &json!({
            "versions": list_of("The stored versions, newest first.", &reference("HubPipelineVersion")),
            "version": version, "document": document, "includes": includes,
        }), &[]),
        "HubPipelineVersion": object("One version of a pipeline.", &json!({
            "version": version, "hash": text("A hash of the document and its includes."),
            "created_at": time("When it was stored."), "has_passed": flag("Whether it can be published."),
            "last_test": nullable(object("The last test run.", &test, &["error"])),
        }), &[]),
        "HubPipelineDraft": request("A new version.", &json!({
            "document": document, "includes": includes,
            "base_version": nullable(count("The version that was edited, which must be the latest; 0 for a new pipeline.")),
        }), &["document"]),
        "WantedHubTest": request("A test run, by default of the latest version with its `sample_input`.", &json!({
            "version": latest, "inputs": { "type": ["object", "null"] },
            "device": nullable(text("The device whose settings it reads; by default the first that has them.")),
        }), &[]),
        "HubTestReport": extended("A test run.", &test, &json!({
            "version": version, "passed": flag("Whether the run completed."), "output": any("Its output."),
            "device": text("The device whose settings it had."),
        }), &["error", "device"]),
        "WantedHubPublication": request("The version to publish; the latest by default.", &json!({ "version": latest }), &[]),
    })
}

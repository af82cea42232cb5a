//! OpenAPI operations and schemas for schedules.

use serde_json::{Value as Json, json};

use super::{
    data_schemas::unreadable,
    operation::{OperationBuilder, in_path, json_content, list_of, nullable, object, reference},
    schemas::{count, time},
};
use crate::host::keys::Scope;

const READ_ONLY: &str = "The schedule comes from the config.";

pub(super) fn paths() -> Json {
    let named = |scope, id, summary| {
        let name =
            in_path("schedule", "The name of the schedule.", &json!({ "type": "string", "minLength": 1 }));
        OperationBuilder::new(scope, id, "schedules", summary)
            .parameters([name])
            .error_response(404, "There is no such schedule.")
    };
    let change = |id, summary| named(Scope::Execute, id, summary).error_response(409, READ_ONLY);
    let with_schedule = |operation: OperationBuilder| {
        Json::from(operation.response(200, "The schedule.", json_content("Schedule")))
    };
    let list = OperationBuilder::new(
        Scope::Read,
        "listSchedules",
        "schedules",
        "List the stored schedules and those of the config",
    )
    .response(200, "The schedules, by name.", json_content("Schedules"));
    let put = change("putSchedule", "Create or replace a schedule")
        .description("Its runs have the rights and limits of the caller's key. Without the scope `manage`, a key changes only its own schedules. An unchanged definition keeps its progress.")
        .body(json!({ "application/json": {
            "schema": reference("ScheduleDefinition"), "example": { "workflow": "report", "cron": "30 6 * * *" },
        }}))
        .response(201, "The schedule is new.", json_content("Schedule"))
        .error_response(404, "There is no such workflow or function.");
    let remove = change("deleteSchedule", "Delete a schedule; an open run continues")
        .empty_response(204, "It is deleted.");
    json!({
        "/schedules": { "get": Json::from(list) },
        "/schedules/{schedule}": {
            "get": with_schedule(named(Scope::Read, "getSchedule", "Get a schedule")),
            "put": with_schedule(put), "delete": Json::from(remove),
        },
        "/schedules/{schedule}/pause": { "post": with_schedule(change("pauseSchedule", "Pause a schedule; an open run continues")) },
        "/schedules/{schedule}/resume": { "post": with_schedule(change("resumeSchedule", "Resume a schedule")) },
    })
}

pub(super) fn schemas() -> Json {
    let text = |description: &str| json!({ "type": "string", "description": description });
    let definition = json!({
        "workflow": nullable(text("The registered workflow, whose newest version runs.")),
        "function": nullable(text("The deployed function.")),
        "input": { "description": "The inputs of the workflow, or the input of the function; at most 64 KiB. Shown only to the key that set it, and with the scope `manage`." },
        "at": nullable(time("The time of the only run.")),
        "every_s": { "type": ["number", "null"], "minimum": 0.1, "description": "The seconds between the starts of runs. The first run starts at once." },
        "cron": nullable(text("A cron pattern; with six fields, the first is the second.")),
        "timezone": nullable(text("The IANA time zone of `cron`; UTC by default.")),
        "max_runs": { "type": ["integer", "null"], "minimum": 1, "description": "The number of successful runs after which the schedule ends." },
        "retry": {
            "type": ["object", "null"], "additionalProperties": false,
            "description": "How a failed run is retried. Without it: five attempts, with delays that double from 1 s.",
            "properties": {
                "max_attempts": { "type": "integer", "minimum": 1, "maximum": 1000 },
                "delay_ms": count("The delay before the second attempt."), "max_delay_ms": count("The longest delay."),
                "backoff": { "enum": ["fixed", "exponential"] }, "jitter": { "enum": ["none", "equal", "full"] },
            },
        },
    });
    let mut status = json!({
        "name": text("The name."),
        "source": { "description": "A schedule of the config is read-only, and has no counts.", "enum": ["config", "stored"] },
        "state": { "description": "`completed` and `failed` are final.", "enum": ["waiting", "running", "paused", "completed", "failed"] },
        "key": nullable(text("The id of the API key that set it.")),
        "next_run": nullable(time("When the next run or retry is due.")),
        "running_on": nullable(text("The host that has an open run.")),
        "last_run": nullable(time("When the last run started.")),
        "last_run_id": nullable(text("The id of the last run that the host accepted.")),
        "run_count": nullable(count("The successful runs.")),
        "failures": nullable(count("The failed runs since the last success.")),
        "last_error": nullable(object("The error of the last run.", &json!({ "code": text("A stable code."), "message": text("The reason.") }), &[])),
    });
    for (name, schema) in definition.as_object().into_iter().flatten() {
        status[name] = schema.clone();
    }
    json!({
        "ScheduleDefinition": {
            "description": "Needs one of `workflow` and `function`, and one of `at`, `every_s` and `cron`.",
            "type": "object", "additionalProperties": false, "properties": definition,
        },
        "Schedule": object("A schedule with its progress.", &status, &[]),
        "Schedules": object("The schedules.", &json!({ "schedules": list_of("By name.", &reference("Schedule")), "unreadable": unreadable() }), &["unreadable"]),
    })
}

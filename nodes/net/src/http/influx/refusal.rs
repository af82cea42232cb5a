//! Decides from the response to a write whether some points are at fault, or the server.
//!
//! The status alone does not show it. A point beyond the retention gets 400, 403, 422 or 500, depending on the release, and
//! 400 also stands for a missing organisation. In doubt the server is at fault, because a flow then loses nothing.

use kailash_core::Value;

use crate::http::response::BufferedResponse;

const MAX_REASON_CHARS: usize = 300;

/// Faults of the server, whatever the status. QuestDB reports those of its disk with the same opening words as a bad line.
const SERVER_FAULTS: [&str; 6] = [
    "errno",
    "no space left",
    "too many open files",
    "out of memory",
    "cache-max-memory-size",
    "new database would exceed",
];

/// Faults of a point, whatever the status. InfluxDB 1 and 2 end each with the number of dropped points.
const POINT_FAULTS: [&str; 5] =
    ["type conflict", "beyond retention", "outside retention", "outside of the retention", "dropped="];

/// Faults of a point if the status is 400 or 422, whose reason quotes a line or the name of a field.
const QUOTING_FAULTS: [&str; 3] = ["unable to parse '", "schema conflict", "cast error"];

/// Faults of a point if the status is 400. With 500, a partial write is one that too few replicas have taken.
const LINE_FAULTS: [&str; 3] = ["partial write", "line protocol", "parsing failed"];

/// What a refused write is due to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RefusalCause {
    Points,
    /// The server, the login or the config, which all points share.
    Server,
    /// A bad request, with a reason that is not known here.
    Unclear,
}

/// Returns the server's explanation of `response`, or an empty text.
fn reason_of(response: &BufferedResponse) -> String {
    if let Some(body) = Value::detect_json(&response.body) {
        let reason = ["error", "message"].into_iter().find_map(|key| body.get(key)?.as_str());
        return reason.unwrap_or_default().to_owned();
    }

    // A web page comes from a proxy, and says nothing about the points.
    let text = String::from_utf8_lossy(&response.body);
    if text.trim_start().starts_with('<') {
        return String::new();
    }
    text.trim().replace(char::is_control, " ")
}

/// Returns the status of `response` and the start of its reason, as the message of an error.
pub(super) fn describe(response: &BufferedResponse) -> String {
    let reason = reason_of(response);
    if reason.is_empty() {
        return format!("InfluxDB returned {}", response.status);
    }
    format!("InfluxDB returned {}: {reason:.MAX_REASON_CHARS$}", response.status)
}

/// Returns what a `response` other than 2xx is due to.
pub(super) fn cause_of(response: &BufferedResponse) -> RefusalCause {
    let reason = reason_of(response).to_lowercase();
    let mentions = |phrases: &[&str]| phrases.iter().any(|phrase| reason.contains(phrase));

    match response.status.as_u16() {
        // These come first, because the quoted data may hold any words, as a field named `errno` does.
        400 | 422 if mentions(&POINT_FAULTS) || mentions(&QUOTING_FAULTS) => RefusalCause::Points,
        _ if mentions(&SERVER_FAULTS) => RefusalCause::Server,
        413 | 422 => RefusalCause::Points,
        403 | 409 | 500 if mentions(&POINT_FAULTS) => RefusalCause::Points,
        400 if mentions(&LINE_FAULTS) => RefusalCause::Points,
        400 if !reason.is_empty() => RefusalCause::Unclear,
        _ => RefusalCause::Server,
    }
}

/// Returns whether the `response` to a write without points finds no fault but their absence.
pub(super) fn shows_a_valid_request(response: &BufferedResponse) -> bool {
    let reason = reason_of(response);
    response.status.is_success() || reason.contains("requires points") || reason.contains("write was empty")
}

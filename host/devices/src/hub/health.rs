//! Judges the health of a device by what the hub has stored.

use kailash_core::{Result, exec::Timestamp};

use super::{
    DeviceHealth, DeviceProblem, DeviceStatus, HealthStatus, ProblemKind,
    contacts::{StoredReport, online_until},
    database::SqlRow,
};
use crate::uplink::FlowReports;

/// Selects the devices for which [`device_health`] finds a problem. Its parameter is the time.
pub(super) const IS_SICK: &str = "is_revoked = 0 AND (has_problem = 1 OR shared_until_ms > ?)";

const KEY_SHARED: &str =
    "two devices or more use the same key, as after cloning a card; enrol each with its own code";

/// Reads the health from a row with the columns of `hub_health`. `report` came with the device's last upload.
pub(super) fn device_health(
    row: &SqlRow,
    status: DeviceStatus,
    report: Option<&StoredReport>,
    now: Timestamp,
) -> Result<DeviceHealth> {
    let mut health = DeviceHealth::default();
    // Damaged reports must not hide the device. Its next restart or change replaces them.
    if let Ok(Some(FlowReports { flows, omitted })) = row.json("flows") {
        health.flows = flows;
        health.omitted_flows = omitted;
        health.reported_at = Some(row.time("flows_ms")?);

        if let Some(StoredReport { report, flows_confirmed: Some((digest, at)), .. }) = report
            && i64::from(*digest) == row.integer("flows_digest")?
        {
            health.reported_at = Some(*at);
            health.is_current =
                status == DeviceStatus::Online && online_until(*at, report.sync_interval_s) > now;
        }
    }

    // A revoked device can never report that it has recovered.
    if status == DeviceStatus::Revoked {
        return Ok(health);
    }

    if row.time("shared_until_ms")? > now {
        health.problems.push(DeviceProblem {
            kind: ProblemKind::KeyShared,
            flow: None,
            message: KEY_SHARED.to_owned(),
        });
    }
    add_flow_problems(&mut health);

    if !health.problems.is_empty() {
        health.status = HealthStatus::Sick;
    } else if health.is_current {
        health.status = HealthStatus::Ok;
    }
    Ok(health)
}

fn add_flow_problems(health: &mut DeviceHealth) {
    // The time comes first, because a long line is cut at its end.
    let age = match health.reported_at {
        Some(at) if !health.is_current => {
            format!("as last reported at {}, ", Timestamp::from_unix_millis(at.unix_millis() / 1000 * 1000))
        }
        _ => String::new(),
    };

    for flow in &health.flows {
        let mut add = |kind, message: String| {
            health.problems.push(DeviceProblem {
                kind,
                flow: Some(flow.name.clone()),
                message: format!("{age}{message}"),
            });
        };
        if let Some(failure) = flow.failure() {
            add(ProblemKind::FlowFailed, failure);
        }
        if flow.dead_letters > 0 {
            let noun = if flow.dead_letters == 1 { "dead letter" } else { "dead letters" };
            add(ProblemKind::DeadLetters, format!("flow `{}` has {} {noun}", flow.name, flow.dead_letters));
        }
    }
}

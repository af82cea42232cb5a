//! Starts the clock of a flow's test after the times in its items.
//!
//! A node that reads the time of its items refuses one from the future. Nodes before it may rename or convert the field,
//! so every value counts that could be a time. The clock only has to be late enough.

use jiff::{civil, tz::TimeZone};
use kailash_core::{Value, Workflow, exec::Timestamp, reading::as_number, time_text::ParsedTime};

use super::flow_test::TimedItems;

/// A clock that starts later could leave the calendar during a test.
const LAST_YEAR: i16 = 9000;

/// A local time counts as UTC here, and no zone is further from that.
const DAY_SECONDS: i64 = 86_400;

/// Returns the first 1 January after all times in the items of `sources`, if the clock needs to start then.
///
/// A clock that starts at `default` suits a workflow in which no node has the setting `time`, and sources whose first
/// items are not ahead of it. A later item from the future may be just what the test is about.
pub(crate) fn start_after_items(
    workflow: &Workflow,
    sources: &[&TimedItems],
    default: Timestamp,
) -> Option<Timestamp> {
    let reads_times = workflow.document().nodes.iter().any(|node| node.config.get("time").is_some());
    let begins_ahead = |items: &&TimedItems| {
        let Some((at, item)) = items.first() else { return false };
        latest_second(item) > Some(default.after(*at).unix_millis() / 1000)
    };
    if !reads_times || !sources.iter().any(begins_ahead) {
        return None;
    }

    let latest = sources.iter().copied().flatten().filter_map(|(_, item)| latest_second(item)).max()?;
    let year = TimeZone::UTC.to_datetime(jiff::Timestamp::from_second(latest + DAY_SECONDS).ok()?).year();
    let start = TimeZone::UTC.to_timestamp(civil::date(year.min(LAST_YEAR) + 1, 1, 1).into()).ok()?;
    Some(Timestamp::from_unix_micros(start.as_microsecond()))
}

/// Returns the latest time that `value` may state, in seconds since 1970.
fn latest_second(value: &Value) -> Option<i64> {
    if let Some(fields) = value.as_map() {
        return fields.iter().filter_map(|(_, field)| latest_second(field)).max();
    }
    if let Some(elements) = value.as_list() {
        return elements.iter().filter_map(latest_second).max();
    }
    if let Some(time) = value.as_str().and_then(|text| ParsedTime::detect(text.trim())) {
        return Some(time.in_zone(&TimeZone::UTC)?.as_second());
    }

    // As in the nodes, the size of a number tells whether it counts seconds or a smaller unit.
    let number = as_number(value)?.as_f64()?;
    let mut seconds = [1.0, 1e3, 1e6, 1e9].into_iter().map(|per_second| number / per_second);
    seconds.find(|seconds| *seconds < 1e11).map(|seconds| seconds as i64)
}

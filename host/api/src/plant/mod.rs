//! Handlers for what the people at a machine see: the history, the alarm list and the panels.

mod alarms;
mod history;
mod panel_events;
mod panels;

pub use alarms::{AlarmEventList, AlarmList};
use kailash_core::Text;

use crate::{caller::Caller, route::Topic};

pub(crate) const TOPIC: Topic = Topic {
    name: "plant",
    description: "The history, the alarms of the plant, and panels.",
    routes: &[history::routes, alarms::routes, panels::routes],
};

/// Returns the name under which an acknowledgement or a press is recorded.
fn person(caller: &Caller) -> Text {
    match &caller.key {
        Some(key) => key.name.as_str().into(),
        None => caller.connection.address().to_string().into(),
    }
}

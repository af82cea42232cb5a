//! Node types for the people at a machine: the history, the events of alarms, and panels.

mod alarm_events;
mod alarm_publisher;
mod history;
mod history_query;
mod history_stage;
#[cfg(test)]
mod history_stage_tests;
mod panel;
mod query_range;
mod samples;
mod series_order;
#[cfg(test)]
mod tests;
mod time_field;
mod widgets;

use std::{path::Path, sync::Arc};

use kailash_core::{Error, Registry, Result, Services, ServicesBuilder, exec::SystemClock, node::Context};
use kailash_edge::plant::{
    alarms::Alarms,
    history::{History, HistorySettings},
    panels::Panels,
};
use kailash_nodes_kit::alarm_list::AlarmList;
pub use query_range::QueryRange;

/// The name of the node type whose states hold the samples that are not sealed yet.
pub const HISTORY_TYPE: &str = "History";

/// The folder of the history outside a host, beside the other files of the nodes.
pub const LOCAL_HISTORY: &str = "kailash-history";

pub(crate) fn register(registry: &mut Registry) -> Result<()> {
    registry.register_replaceable::<alarm_events::AlarmEvents>()?;
    registry.register_replaceable::<history::HistorySink>()?;
    registry.register_replaceable::<history_query::HistoryQuery>()?;
    registry.register_replaceable::<panel::PanelNode>()
}

/// Adds the history of a program that is no host, in a folder below `base`.
///
/// # Errors
/// Fails if `services` has a history already.
pub fn add_services(services: ServicesBuilder, base: &Path) -> Result<ServicesBuilder> {
    let folder = base.join(LOCAL_HISTORY);
    services.with(History::new(folder, HistorySettings::default(), Arc::new(SystemClock::default())))
}

/// What a host keeps for the people at its machines.
#[derive(Clone)]
pub struct Plant {
    /// The history.
    pub history: History,
    /// The alarm list.
    pub alarms: Alarms,
    /// The panels.
    pub panels: Panels,
}

impl Plant {
    /// Returns `services` in which the nodes use this plant.
    #[must_use]
    pub fn overlay(&self, services: &Services) -> Services {
        let list = AlarmList(Arc::new(alarm_publisher::Publisher(self.alarms.clone())));
        services
            .overlaid(self.history.clone())
            .overlaid(self.alarms.clone())
            .overlaid(self.panels.clone())
            .overlaid(list)
    }
}

/// Warns that a node does nothing, because only a host has its `service`.
fn warn_of_missing_host(service: &str, cx: &Context) {
    cx.warn("plant.host", 1, || {
        Error::invalid("plant.host", format!("this node emits nothing, because only a host has {service}"))
            .with_hint("start `kailash serve`, and send the flow to it with `kailash apply`")
    });
}

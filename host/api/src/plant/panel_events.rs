//! The stream that keeps an open panel current.
//!
//! It is computed from the present state whenever the connection has room. So a slow viewer skips values, and never
//! holds up a flow or another viewer.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use axum::response::sse::Event as SseEvent;
use futures_util::{Stream, stream};
use kailash_core::{Result, Text, exec::Timestamp};
use kailash_edge::plant::{
    NamePattern,
    alarms::Alarm,
    history::LiveValue,
    panels::{Panel, ResolvedWidget, WidgetItem},
};
use kailash_host_base::keys::Scope;
use kailash_nodes::plant::Plant;
use kailash_runtime::task;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

use crate::{
    caller::Caller,
    events::{returns_stream, sent_event_schema},
    openapi::Operation,
};

/// The shortest time between two looks at the values. It bounds what a viewer costs.
const MIN_INTERVAL: Duration = Duration::from_millis(40);
/// The longest time between two updates, by which a page notices a lost connection.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// The shortest time between two searches for new keys, which read the names of all series.
const LAYOUT_INTERVAL: Duration = Duration::from_millis(500);

/// The most alarms in an update. The most urgent come first.
const MAX_ALARMS: usize = 500;

const DESCRIPTION: &str = "\
A `layout` comes first, and again when a new key appears. The `update` after it has all values and alarms, and later ones \
have what has changed. An update comes at least once a second. The stream ends when the flow stops.";

pub(super) fn returns_events(mut api: Operation) -> Operation {
    let data = [api.response_schema::<PanelLayout>(), api.response_schema::<PanelUpdate>()];
    returns_stream(api, "SentPanelEvent", sent_event_schema(&json!(["layout", "update"]), &data))
        .description(DESCRIPTION)
}

/// What a panel consists of.
#[derive(Serialize, JsonSchema)]
struct PanelLayout {
    /// The name.
    name: Text,
    /// The heading.
    title: Text,
    /// The flow that has it.
    flow: Text,
    /// Whether the caller may press controls, and acknowledge alarms.
    may_operate: bool,
    /// Whether the caller's key reaches only panels, so that a browser may keep it.
    is_panel_key: bool,
    /// The age at which a press is no longer written to a machine, in seconds.
    expire_s: f64,
    /// The widgets.
    widgets: Vec<ResolvedWidget>,
}

/// What has changed on a panel.
#[derive(Serialize, JsonSchema)]
struct PanelUpdate {
    /// The time of the host.
    now: Timestamp,
    /// The new values, by series.
    values: BTreeMap<Text, LiveValue>,
    /// The first 500 alarms, if the list has changed.
    alarms: Option<Vec<Alarm>>,
}

/// One viewer of a panel.
struct Viewer {
    plant: Plant,
    panel: Arc<Panel>,
    caller: Caller,
    layout: PanelLayout,
    /// The series of the layout.
    series: BTreeSet<Text>,
    /// The number of all series when the layout was made, and that time.
    layout_basis: Option<(usize, Instant)>,
    /// The mark of the history and the alarms that the viewer has. `None` after a layout.
    sent: Option<(u64, Vec<Alarm>)>,
    sent_at: Instant,
    looked_at: Instant,
    history_changes: watch::Receiver<()>,
    alarm_changes: watch::Receiver<()>,
}

pub(super) fn stream(
    plant: Plant,
    panel: Arc<Panel>,
    caller: &Caller,
) -> impl Stream<Item = Result<SseEvent, axum::BoxError>> + use<> {
    let spec = &panel.spec;
    let layout = PanelLayout {
        name: spec.name.clone(),
        title: spec.title.clone(),
        flow: spec.flow.clone(),
        may_operate: caller.allows(Scope::Execute),
        is_panel_key: caller.has_panel_list(),
        expire_s: spec.expire.as_secs_f64(),
        widgets: Vec::new(),
    };
    let viewer = Viewer {
        history_changes: plant.history.watch(),
        alarm_changes: plant.alarms.watch(),
        plant,
        panel,
        caller: caller.clone(),
        layout,
        series: BTreeSet::new(),
        layout_basis: None,
        sent: None,
        sent_at: Instant::now(),
        looked_at: Instant::now(),
    };

    stream::unfold(viewer, async |mut viewer| Some((viewer.next().await.transpose()?, viewer)))
}

impl Viewer {
    /// Returns the next event, or `None` when the panel has closed.
    async fn next(&mut self) -> Result<Option<SseEvent>, axum::BoxError> {
        loop {
            let mut may_have_alarms = true;
            if self.sent.is_some() {
                sleep_until(self.looked_at + MIN_INTERVAL).await;
                tokio::select! {
                    biased;
                    () = self.panel.closed() => return Ok(None),
                    _ = self.alarm_changes.changed() => {}
                    () = sleep_until(self.sent_at + HEARTBEAT) => {}
                    _ = self.history_changes.changed() => may_have_alarms = false,
                }
            }
            self.looked_at = Instant::now();

            if self.renew_layout().await? {
                self.sent = None;
                return Ok(Some(SseEvent::default().event("layout").json_data(&self.layout)?));
            }
            if let Some(update) = self.update(may_have_alarms) {
                self.sent_at = Instant::now();
                return Ok(Some(SseEvent::default().event("update").json_data(update)?));
            }
        }
    }

    /// Looks for new keys if there are new series. Returns whether the viewer needs the layout.
    async fn renew_layout(&mut self) -> Result<bool> {
        let (count, _) = self.plant.history.progress();
        if self.layout_basis.is_some_and(|(known, at)| known == count || at.elapsed() < LAYOUT_INTERVAL) {
            return Ok(false);
        }

        let history = self.plant.history.clone();
        let panel = Arc::clone(&self.panel);
        let (count, widgets) = task::blocking(move || {
            let listed = history.list(&NamePattern::parse("*")?)?.series;
            let names: Vec<Text> = listed.into_iter().map(|series| series.name).collect();
            Result::<_>::Ok((names.len(), panel.resolve(&names)))
        })
        .await?;

        let is_first = self.layout_basis.replace((count, Instant::now())).is_none();
        let is_same =
            |(new, old): (&ResolvedWidget, &ResolvedWidget)| new.items == old.items && new.more == old.more;
        if !is_first && widgets.iter().zip(&self.layout.widgets).all(is_same) {
            return Ok(false);
        }

        let items = widgets.iter().flat_map(|widget| &widget.items);
        self.series = items.flat_map(WidgetItem::all_series).cloned().collect();
        self.layout.widgets = widgets;
        Ok(true)
    }

    /// Returns what has changed, unless that is nothing and no heartbeat is due.
    fn update(&mut self, may_have_alarms: bool) -> Option<PanelUpdate> {
        let history = &self.plant.history;
        let (_, mark) = history.progress();
        let (earlier_mark, earlier_alarms) = self.sent.take().unzip();
        let values: BTreeMap<_, _> = history.live_values(&self.series, earlier_mark).into_iter().collect();

        let mut changed_alarms = None;
        if may_have_alarms {
            let listed = self.plant.alarms.list().into_iter().filter(|alarm| {
                self.panel.shows_alarms_of(&alarm.flow) && self.caller.can_see_workflow(&alarm.flow)
            });
            changed_alarms = Some(listed.take(MAX_ALARMS).collect())
                .filter(|alarms| Some(alarms) != earlier_alarms.as_ref());
        }
        self.sent = Some((mark, changed_alarms.clone().or(earlier_alarms).unwrap_or_default()));

        if values.is_empty() && changed_alarms.is_none() && self.sent_at.elapsed() < HEARTBEAT {
            return None;
        }
        Some(PanelUpdate { now: Timestamp::from_unix_micros(history.now()), values, alarms: changed_alarms })
    }
}

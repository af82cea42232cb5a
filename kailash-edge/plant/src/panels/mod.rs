//! The panels of the flows that run on a host.
//!
//! A panel has no inputs. It shows series of the history, so its values survive restarts and need no links that could
//! form cycles. Its node only emits the presses.

mod press;
mod queue;
#[cfg(test)]
mod tests;
mod widget;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Result, Retry, Text, Value, exec::Timestamp, locks::MutexExt, reading::Quality,
};
use tokio::sync::watch;

use self::queue::PressQueue;
pub use self::{
    press::{Press, PressRequest},
    queue::{Receipt, TakenPresses},
    widget::{LampColor, ResolvedWidget, Widget, WidgetItem, WidgetKind},
};
use crate::history::History;

/// How old the last time of the host that a sender has seen may be. A page hears that time each second.
const MAX_REQUEST_AGE: Duration = Duration::from_secs(5);

/// What a document says about a panel.
#[derive(Clone, Debug)]
pub struct PanelSpec {
    /// The name in its address.
    pub name: Text,
    /// The heading.
    pub title: Text,
    /// The flow that has it.
    pub flow: Text,
    /// Its node in that flow.
    pub node: Text,
    /// The age at which a press is no longer written to a machine.
    pub expire: Duration,
    /// What it shows.
    pub widgets: Vec<Widget>,
}

/// A panel whose node runs, or has run.
pub struct Panel {
    /// What the document says.
    pub spec: PanelSpec,
    presses: PressQueue,
    is_closed: watch::Sender<bool>,
}

impl Panel {
    /// Returns the widgets with those of the `series` that they show.
    #[must_use]
    pub fn resolve(&self, series: &[Text]) -> Vec<ResolvedWidget> {
        self.spec.widgets.iter().map(|widget| widget.resolve(series)).collect()
    }

    /// Returns whether the panel shows the series `name`.
    #[must_use]
    pub fn shows_series(&self, name: &str) -> bool {
        self.spec.widgets.iter().any(|widget| widget.shows(name))
    }

    /// Returns whether the panel lists the alarms of `flow`.
    #[must_use]
    pub fn shows_alarms_of(&self, flow: &str) -> bool {
        let mut lists = self.spec.widgets.iter().filter(|widget| widget.kind == WidgetKind::Alarms);
        lists.any(|list| match &list.names[..] {
            [] => self.spec.flow == flow,
            flows => flows.iter().any(|pattern| pattern.key_of(flow).is_some()),
        })
    }

    /// Returns whether the panel shows the pictures of `node`.
    #[must_use]
    pub fn shows_camera(&self, node: &str) -> bool {
        self.spec.widgets.iter().any(|widget| widget.camera.as_deref() == Some(node))
    }

    /// Returns the number that a press of the field `name` would send for the typed `text`. `widget` is as in a press.
    ///
    /// # Errors
    /// Those of a press with that text as its value.
    pub fn read_number(&self, name: &str, widget: Option<usize>, text: Text) -> Result<Value> {
        let (control, _) = press::find_control(&self.spec.widgets, name, widget)?;
        press::check_value(control, name, &text.into())
    }

    /// Checks a press, and waits until the flow has stored it. Returns it, and whether it had been stored before.
    ///
    /// # Errors
    /// Code `press.in_doubt` if the press may count. After any other error it does not.
    pub async fn press(&self, request: &PressRequest, by: Text, history: &History) -> Result<(Press, bool)> {
        let (press, series) = request.check(&self.spec.widgets, by)?;

        // What has changed since the first request must not turn a press that counts into a refusal.
        if !self.presses.has_taken(&press)? {
            check_age(request.seen, Timestamp::from_unix_micros(history.now()))?;
            check_machine(&press, &series, history)?;
        }

        let is_repeat = self.presses.send(press.clone()).await?;
        Ok((press, is_repeat))
    }

    /// Waits until the node of the panel has stopped.
    pub async fn closed(&self) {
        self.is_closed.subscribe().wait_for(|is_closed| *is_closed).await.ok();
    }
}

fn check_age(seen: Option<Timestamp>, now: Timestamp) -> Result<()> {
    match seen {
        Some(seen) if now.saturating_since(seen).max(seen.saturating_since(now)) > MAX_REQUEST_AGE => {
            Err(queue::expired("its request was held up"))
        }
        _ => Ok(()),
    }
}

/// Refuses a press for a key that no machine has reported, and for a machine that is known to be away.
fn check_machine(press: &Press, series: &Text, history: &History) -> Result<()> {
    match history.live_values([series], None).first() {
        None if press.key.is_some() => Err(press::unknown_control(&press.name)),
        Some((_, reported)) if reported.quality == Quality::Bad => {
            let message = format!("the press was not sent, because the reading of `{series}` is bad");
            Err(Error::new(ErrorKind::Conflict, "press.unreachable", message).with_retry(Retry::Never))
        }
        _ => Ok(()),
    }
}

/// A handle to the panels of a host.
#[derive(Clone, Default)]
pub struct Panels(Arc<Mutex<BTreeMap<Text, Arc<Panel>>>>);

impl Panels {
    /// Opens a panel until the result is dropped. `taken` has the id and the content of its last presses, the oldest first.
    ///
    /// # Errors
    /// Code `panel.taken` if another node has a panel of that name.
    pub fn open(&self, spec: PanelSpec, taken: Vec<(Text, Text)>) -> Result<OpenPanel> {
        let mut panels = self.0.locked();
        if let Some(Panel { spec: other, .. }) = panels.get(&spec.name).map(Arc::as_ref)
            && (other.flow != spec.flow || other.node != spec.node)
        {
            let message = format!(
                "the node `{}` of the flow `{}` has the panel `{}`",
                other.node, other.flow, spec.name
            );
            let error = Error::new(ErrorKind::Conflict, "panel.taken", message).with_retry(Retry::Never);
            return Err(error.with_hint("give this panel another `name`"));
        }

        let name = spec.name.clone();
        let panel =
            Arc::new(Panel { spec, presses: PressQueue::new(taken), is_closed: watch::Sender::new(false) });
        panels.insert(name, Arc::clone(&panel));
        Ok(OpenPanel { panels: self.clone(), panel })
    }

    /// Returns the panel `name`.
    ///
    /// # Errors
    /// Code `panel.unknown`.
    pub fn get(&self, name: &str) -> Result<Arc<Panel>> {
        self.0.locked().get(name).cloned().ok_or_else(|| {
            Error::missing("panel.unknown", format!("no running flow has the panel `{name}`"))
                .with_hint("`kailash status` shows whether its flow runs")
        })
    }

    /// Returns all panels, by name.
    #[must_use]
    pub fn all(&self) -> Vec<Arc<Panel>> {
        self.0.locked().values().cloned().collect()
    }
}

/// The side of a panel that its node has.
pub struct OpenPanel {
    panels: Panels,
    panel: Arc<Panel>,
}

impl OpenPanel {
    /// Waits until a press may be waiting.
    pub async fn wait_for_press(&self) {
        self.panel.presses.wait().await;
    }

    /// Takes the presses that wait.
    #[must_use]
    pub fn take_presses(&self) -> TakenPresses {
        self.panel.presses.take()
    }
}

impl Drop for OpenPanel {
    fn drop(&mut self) {
        // A new version of the node may have opened its panel already.
        self.panels.0.locked().retain(|_, panel| !Arc::ptr_eq(panel, &self.panel));
        self.panel.is_closed.send_replace(true);
    }
}

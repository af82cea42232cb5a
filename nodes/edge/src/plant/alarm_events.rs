//! `AlarmEvents`: emits what happens in the host's alarm list, and the alarms that wait too long for a person.

use std::{collections::HashSet, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Error, Kind, Result, Text, Value,
    exec::Timestamp,
    node::{
        Body, BuildContext, Context, Emit, Inputs, Item, NodeType, Progress, Role, Setup, Source, Spec,
        StageState,
    },
    ports, to_value,
};
use kailash_edge::plant::{
    NamePattern,
    alarms::{Alarm, AlarmEvent, Alarms},
};
use kailash_nodes_kit::{pull::within_pull, seconds::Seconds};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::{sync::watch, time::timeout};

use super::warn_of_missing_host;

/// The state entry with the number of the last event that was emitted.
const POSITION_KEY: &str = "event";
/// The start of the entries for the alarms that have escalated. The id and the count of the alarm follow.
const ESCALATED_PREFIX: &str = "escalated/";

/// How often the node looks for what only time brings about.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Emits the events of the host's alarm list, and escalates the alarms that are not acknowledged in time.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct AlarmEvents {
    /// The flows whose alarms count: a name, or one with a `*`. Defaults to this flow.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    flows: Option<String>,
    /// The time after which an alarm that is still raised, and neither acknowledged nor shelved, leaves by `escalated`.
    #[serde(default)]
    escalate_after: Option<Seconds>,
}

ports! {
    outputs Out {
        EVENTS: new(
            Kind::List,
            "Each change of an alarm: the alarm, with `event` (such as `raised` or `acknowledged`), `time` and `by`.",
        ).streaming(),
        ESCALATED: new(Kind::List, "Each alarm that has waited for `escalate_after`, once.").streaming(),
    }
}

impl NodeType for AlarmEvents {
    fn spec() -> Spec {
        let summary =
            "Emits the events of the host's alarm list, and the alarms that are not acknowledged in time.";
        Spec::new("AlarmEvents", "stream", summary).ports(Out).host_local()
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        self.flow_pattern().map(drop)
    }

    fn is_endless(&self) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let alarms = cx.services.get::<Alarms>().cloned();
        let flows = self.flow_pattern()?;
        let escalate_after = self.escalate_after.map(Seconds::duration);

        Ok(Body::source(move |_: Inputs, cx: &Context| {
            if alarms.is_none() {
                warn_of_missing_host("an alarm list", cx);
            }
            Ok(Box::new(EventSource {
                list: alarms.clone().map(|alarms| (alarms.watch(), alarms)),
                flows: flows.clone(),
                own_flow: cx.flow_name().unwrap_or_default(),
                escalate_after,
                // Alarms of this very start may be raised before the first pull.
                opened_at: cx.clock().now(),
                state: StageState::default(),
            }) as Box<dyn Source>)
        }))
    }
}

impl AlarmEvents {
    fn flow_pattern(&self) -> Result<Option<NamePattern>> {
        self.flows.as_deref().map(NamePattern::parse).transpose().map_err(|error| error.at("flows"))
    }
}

struct EventSource {
    list: Option<(watch::Receiver<()>, Alarms)>,
    flows: Option<NamePattern>,
    own_flow: Text,
    escalate_after: Option<Duration>,
    opened_at: Timestamp,
    state: StageState,
}

impl EventSource {
    fn concerns(&self, alarm: &Alarm) -> bool {
        match &self.flows {
            Some(pattern) => pattern.key_of(&alarm.flow).is_some(),
            None => alarm.flow == self.own_flow,
        }
    }

    /// Returns the events that follow the position, and moves it past them. A new node starts at the present.
    fn take_events(&mut self, alarms: &Alarms, cx: &Context) -> Result<Vec<Item>> {
        let stored = self.state.get(POSITION_KEY).and_then(Value::as_u64);
        let (mut events, last) = alarms.events_after(stored.unwrap_or(0));
        match stored {
            Some(position) if position == last => return Ok(Vec::new()),
            // The list was lost, or the flow has moved to another host.
            Some(position) if position > last => events = alarms.events_after(0).0,
            Some(position) => {
                let missed = events.first().map_or(0, |first| first.number - position - 1);
                cx.warn("alarm.missed", missed, || {
                    Error::invalid(
                        "alarm.missed",
                        "the list no longer has some events from while this flow was stopped",
                    )
                });
            }
            None => {}
        }
        if stored.is_none_or(|position| position > last) {
            let start = Timestamp::from_unix_millis(self.opened_at.unix_millis() - 1000);
            events.retain(|event| event.time >= start);
        }

        self.state.set(POSITION_KEY, last);
        events
            .into_iter()
            .filter(|event| self.concerns(&event.alarm))
            .map(|event| event_item(&event))
            .collect()
    }

    /// Returns the alarms that escalate now, and records them.
    fn take_escalated(&mut self, alarms: &Alarms, now: Timestamp) -> Result<Vec<Item>> {
        let Some(patience) = self.escalate_after else { return Ok(Vec::new()) };

        let mut items = Vec::new();
        let mut listed = HashSet::new();
        for alarm in alarms.list() {
            let key = Text::from(format!("{ESCALATED_PREFIX}{}/{}", alarm.id, alarm.count));
            // After the clock was set back, an early call for help is better than none.
            let waited = now.saturating_since(alarm.raised).max(alarm.raised.saturating_since(now));
            if self.concerns(&alarm)
                && alarm.needs_attention()
                && waited >= patience
                && self.state.get(&key).is_none()
            {
                self.state.set(key.clone(), true);
                items.push(to_value(&alarm)?.into());
            }
            listed.insert(key);
        }

        let stored = self.state.iter().map(|(key, _)| key).filter(|key| key.starts_with(ESCALATED_PREFIX));
        let over: Vec<Text> = stored.filter(|key| !listed.contains(*key)).cloned().collect();
        for key in over {
            self.state.remove(&key);
        }
        Ok(items)
    }
}

fn event_item(event: &AlarmEvent) -> Result<Item> {
    let mut fields = to_value(&event.alarm)?.into_map().unwrap_or_default();
    fields.insert("event", to_value(&event.event)?);
    fields.insert("time", event.time.to_string());
    fields.insert("by", event.by.clone());
    Ok(fields.into())
}

#[async_trait]
impl Source for EventSource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let Some((changes, alarms)) = &mut self.list else {
            within_pull(out, std::future::pending::<()>()).await;
            return Ok(Progress::More);
        };
        let alarms = alarms.clone();
        within_pull(out, timeout(CHECK_INTERVAL, changes.changed())).await;

        let events = self.take_events(&alarms, cx)?;
        let escalated = self.take_escalated(&alarms, cx.clock().now())?;
        if events.is_empty() && escalated.is_empty() {
            return Ok(Progress::More);
        }

        // The position must not pass an event that a crash could still undo. The host reports a list that cannot be
        // stored, and alarms must reach people even then.
        alarms.flush().await.ok();
        out.emit(Out::EVENTS, events).await?;
        out.emit(Out::ESCALATED, escalated).await?;
        Ok(Progress::More)
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

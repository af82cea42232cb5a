//! Gives the alarms of a keyed node a text and a severity, and keeps the list of the host in line with its states.

use std::{collections::HashMap, sync::Arc};

use jiff::tz::TimeZone;
use kailash_core::{
    Error, Result, Text, Value,
    data_warnings::{self, reporting},
    exec::Timestamp,
    expr::Template,
    node::{BuildContext, Context, Item, Setup, StageState},
    reading::read_time,
    secrets::{MASK, is_sensitive_name, mask_data},
    validate::Issue,
};
use kailash_nodes_kit::{
    alarm_list::{AlarmList, AlarmReporter, RaisedAlarm, ReplicaNames, SEVERITIES},
    field::ITEM,
};
use serde::{Deserialize, Serialize};

use super::{AddedFields, Emitted, Key, KeyReader, KeyedLogic, KeyedSettings, decode, encode};

/// The state entry with the [`Publication`].
const PUBLICATION_KEY: &str = "publication";

/// The longest text of an alarm, in characters.
const MAX_TEXT_CHARS: usize = 500;

/// The parameters `text` and `severity` of a node.
pub(crate) struct Wording {
    /// The two templates as they are written.
    sources: [Text; 2],
    text: Template,
    severity: Template,
}

impl Wording {
    /// Returns `None` for a node that does not publish its alarms.
    pub(crate) fn new(text: Option<&str>, severity: Option<&str>) -> Result<Option<Self>> {
        let Some(text) = text else {
            return match severity {
                Some(_) => Err(Error::invalid("config.invalid", "`severity` needs `text`").at("severity")),
                None => Ok(None),
            };
        };

        let severity = severity.unwrap_or(SEVERITIES[0]);
        if !severity.contains('{') && !SEVERITIES.contains(&severity) {
            return Err(unknown_severity("config.invalid", severity).at("severity"));
        }
        Ok(Some(Self {
            sources: [text.into(), severity.into()],
            text: Template::compile(text).map_err(|error| error.at("text"))?,
            severity: Template::compile(severity).map_err(|error| error.at("severity"))?,
        }))
    }

    /// Reports the unknown names in the templates.
    pub(crate) fn warn(&self, setup: &mut Setup<'_>) {
        setup.issues.extend(
            self.text.warnings("text").chain(self.severity.warnings("severity")).map(Issue::in_config),
        );
    }

    /// Returns the text and the severity of a raised `item`. A mistake in them must not hide the alarm, so it only warns.
    fn render(&self, item: &Value) -> (Text, &'static str) {
        let mut variables = item.as_map().cloned().unwrap_or_default();
        variables.insert(ITEM, item.clone());
        let variables = Arc::new(variables);
        let warn = |error: Error| {
            let message = format!("an alarm lacks its text or its severity: {}", error.message());
            data_warnings::record("alarm.wording", || Error::invalid("alarm.wording", message));
        };

        let text = match self.text.render(Arc::clone(&variables)) {
            Ok(text) => text.chars().take(MAX_TEXT_CHARS).collect::<String>().into(),
            Err(error) => {
                warn(error);
                self.sources[0].clone()
            }
        };

        let severity = self.severity.render(variables).and_then(|name| {
            let known = SEVERITIES.into_iter().find(|known| known.eq_ignore_ascii_case(name.trim()));
            known.ok_or_else(|| unknown_severity("alarm.wording", &name))
        });
        let severity = severity.unwrap_or_else(|error| {
            warn(error);
            SEVERITIES[SEVERITIES.len() - 1]
        });
        (text, severity)
    }
}

fn unknown_severity(code: &'static str, name: &str) -> Error {
    Error::invalid(code, format!("the severities are {}, not `{name}`", SEVERITIES.join(", ")))
}

/// How a node has last published its alarms, so that a new version finds them and can reword them.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Publication {
    names: ReplicaNames,
    templates: [Text; 2],
}

/// Publishes the alarms of a node. Each stage has its own clone.
#[derive(Clone)]
pub(crate) struct Listing {
    wording: Arc<Wording>,
    added: AddedFields,
    /// Whether `key` reads a field that a tap would mask.
    has_secret_key: bool,
    list: Option<AlarmList>,
    /// Set from the start of the stage, in a flow of a host.
    reporter: Option<Arc<dyn AlarmReporter>>,
    /// The raised rules of each key, as they were last reported.
    reported: HashMap<Key, Vec<Option<Text>>>,
    has_unflushed: bool,
    /// New names or templates. The state gets them only after the list has stored them, or else a crash would leave
    /// the list with old ones that the node no longer knows.
    unsaved: Option<Publication>,
}

impl Listing {
    pub(crate) fn new(
        wording: Wording,
        added: AddedFields,
        settings: &KeyedSettings,
        cx: &BuildContext<'_>,
    ) -> Self {
        let mut names = settings.keys.iter().flat_map(KeyReader::expressions).flat_map(|expression| {
            expression.source().split(|character: char| !character.is_alphanumeric() && character != '_')
        });

        Self {
            wording: Arc::new(wording),
            added,
            has_secret_key: names.any(is_sensitive_name),
            list: cx.services.get().cloned(),
            reporter: None,
            reported: HashMap::new(),
            has_unflushed: false,
            unsaved: None,
        }
    }

    /// Returns whether a person has acknowledged or shelved the alarm of `key`.
    pub(super) fn is_silenced(&self, key: &Key) -> bool {
        let reporter = self.reporter.as_ref().filter(|_| self.reported.contains_key(key));
        reporter.is_some_and(|reporter| reporter.is_silenced(&key.to_value()))
    }

    /// Reports all `states`, so that the list loses whatever a crash or a change of the flow has outdated.
    pub(super) fn report_all<'s, L: KeyedLogic>(
        &mut self,
        logic: &L,
        states: impl Iterator<Item = (&'s Key, &'s L::State)>,
        times_of: impl Fn(&Key) -> Emitted,
        saved: &StageState,
        cx: &Context,
    ) {
        let is_reworded = self.connect(saved, cx);

        self.reported.clear();
        reporting(cx, || {
            let mut raised = Vec::new();
            for (key, state) in states {
                let rules = logic.raised_rules(state);
                for rule in &rules {
                    let alarm = self.describe(logic, key, state, rule.as_ref(), &times_of(key));
                    raised.push(RaisedAlarm { is_reworded, ..alarm });
                }
                if !rules.is_empty() {
                    self.reported.insert(key.clone(), rules);
                }
            }
            self.report(None, raised);
        });
    }

    /// Reports the `state` of `key` if its alarms have changed.
    pub(super) fn report_key<L: KeyedLogic>(
        &mut self,
        logic: &L,
        key: &Key,
        state: Option<&L::State>,
        out: &Emitted,
    ) {
        let rules = state.map(|state| logic.raised_rules(state)).unwrap_or_default();
        if self.reporter.is_none() || rules == self.reported.get(key).map_or(&[][..], Vec::as_slice) {
            return;
        }

        let raised = rules
            .iter()
            .filter_map(|rule| Some(self.describe(logic, key, state?, rule.as_ref(), out)))
            .collect();
        self.report(Some(&key.to_value()), raised);
        if rules.is_empty() {
            self.reported.remove(key);
        } else {
            self.reported.insert(key.clone(), rules);
        }
    }

    /// Adds `text` and `severity` to the `raised` items.
    pub(super) fn add_wording(&self, raised: &mut [Item], cx: &Context) {
        reporting(cx, || {
            for item in raised.iter_mut() {
                let (text, severity) = self.render(&item.value);
                item.value = self
                    .added
                    .add(item.value.clone(), [("text", text.into()), ("severity", severity.into())]);
            }
        });

        if self.reporter.is_none() && cx.flow_start().is_some() {
            cx.warn("alarm.unlisted", raised.len() as u64, || {
                Error::invalid(
                    "alarm.unlisted",
                    "an alarm is in no list, because its node does not run in a host",
                )
                .with_hint("send the flow to a host with `kailash apply`")
            });
        }
    }

    /// Returns whether [`Listing::flush`] is due even if no item comes.
    pub(super) fn is_flush_due(&self) -> bool {
        self.unsaved.is_some()
    }

    /// Waits until the list has stored what the next checkpoint of `saved` will.
    pub(super) async fn flush(&mut self, saved: &mut StageState) {
        let Some(reporter) = &self.reporter else { return };
        if self.has_unflushed {
            // The host reports a list that cannot be stored. The alarms must reach people even then.
            reporter.flush().await.ok();
            self.has_unflushed = false;
        }

        if let Some(Ok(publication)) = self.unsaved.take().as_ref().map(encode) {
            saved.set(PUBLICATION_KEY, publication);
        }
    }

    /// Connects to the list under the present names of the node. Returns whether its templates have changed.
    fn connect(&mut self, saved: &StageState, cx: &Context) -> bool {
        let (Some(AlarmList(list)), Some(flow)) = (&self.list, cx.flow_name()) else { return false };
        let replica = cx.unit().path.pop().map(|step| step.node).unwrap_or_default();
        let present =
            Publication { names: ReplicaNames { flow, replica }, templates: self.wording.sources.clone() };
        let former = self.unsaved.clone().or_else(|| saved.get(PUBLICATION_KEY).and_then(decode));

        let former_names = former.as_ref().map(|former| former.names.clone());
        self.reporter = Some(list.reporter(present.names.clone(), former_names).into());

        let is_reworded = former.as_ref().is_some_and(|former| former.templates != present.templates);
        if former.as_ref() != Some(&present) {
            self.unsaved = Some(present);
        }
        is_reworded
    }

    /// Returns the text and the severity of a raised `item`, which show no more of it than a tap would.
    fn render(&self, item: &Value) -> (Text, &'static str) {
        let mut shown = mask_data(item);
        if self.has_secret_key {
            shown = self.added.add(shown, [("key", MASK.into())]);
        }
        self.wording.render(&shown)
    }

    fn describe<L: KeyedLogic>(
        &self,
        logic: &L,
        key: &Key,
        state: &L::State,
        rule: Option<&Text>,
        out: &Emitted,
    ) -> RaisedAlarm {
        let item = logic.raised_item(state, key, rule, out);
        let (text, severity) = self.render(&item);
        let since = Timestamp::from_unix_micros(
            read_time(&item[self.added.name("since").as_str()], &TimeZone::UTC).unwrap_or_default(),
        );

        let key = key.to_value();
        let shown_key = if self.has_secret_key { MASK.into() } else { mask_data(&key) };
        RaisedAlarm { key, shown_key, is_reworded: false, rule: rule.cloned(), text, severity, since }
    }

    fn report(&mut self, key: Option<&Value>, raised: Vec<RaisedAlarm>) {
        let Some(reporter) = &self.reporter else { return };
        self.has_unflushed = true;
        if let Err(error) = reporter.report(key, raised) {
            data_warnings::record("alarm.unlisted", || error);
        }
    }
}

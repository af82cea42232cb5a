//! Tests of what a panel shows, and of the way of a press.

use std::{sync::Arc, time::Duration};

use kailash_core::{Value, exec::ManualClock, from_value, value};
use tempfile::TempDir;

use super::*;
use crate::{
    NamePattern,
    history::{HistorySettings, Sample, SampleValue},
};

fn widget(kind: WidgetKind, name: &str) -> Widget {
    Widget {
        kind,
        names: vec![NamePattern::parse(name).unwrap()],
        reports: None,
        has_expected_range: kind == WidgetKind::Chart,
        label: None,
        unit: None,
        decimals: None,
        min: Some(20.into()),
        max: Some(260.into()),
        step: Some(0.1),
        span_s: 0.0,
        ahead_s: 0.0,
        stale_s: None,
        color: LampColor::Green,
        confirm: true,
        sends: true.into(),
        camera: None,
    }
}

/// A panel with the set points of a machine that answers and of one that does not.
struct Fixture {
    open: OpenPanel,
    history: History,
    _folder: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let history =
            History::new(folder.path().to_owned(), HistorySettings::default(), Arc::<ManualClock>::default());
        let sample = |value| Sample { time: 0, value, is_uncertain: false };
        let samples =
            [("a.set".into(), sample(SampleValue::Number(1.0))), ("b.set".into(), sample(SampleValue::Gap))];
        history.recorder(None, 1).unwrap().record(&samples, None);

        let spec = PanelSpec {
            name: "ovens".into(),
            title: "Ovens".into(),
            flow: "ovens".into(),
            node: "panel".into(),
            expire: Duration::from_secs(5),
            widgets: vec![widget(WidgetKind::Number, "*.set"), widget(WidgetKind::Chart, "heat.*")],
        };
        Self { open: Panels::default().open(spec, Vec::new()).unwrap(), history, _folder: folder }
    }

    /// Sends a press that is in order apart from these `fields`.
    async fn press(&self, fields: Value) -> Result<bool> {
        let mut request =
            value!({"id": "1", "name": "a.set", "value": 180.3, "confirmed": true}).into_map().unwrap();
        for (name, value) in fields.as_map().unwrap() {
            request.insert(name.clone(), value.clone());
        }

        let request = from_value(&request.into()).unwrap();
        Ok(self.open.panel.press(&request, "ada".into(), &self.history).await?.1)
    }

    /// Does what the node does, and returns the number of new presses.
    async fn take(&self) -> usize {
        self.open.wait_for_press().await;
        let taken = self.open.take_presses();
        taken.receipts.into_iter().for_each(Receipt::confirm);
        taken.new.len()
    }
}

#[tokio::test]
async fn repeated_press_counts_once_even_if_it_is_late_by_then() {
    let fixture = Fixture::new();

    let (first, count) = tokio::join!(fixture.press(value!({})), fixture.take());
    assert_eq!((first.unwrap(), count), (false, 1));

    let (second, count) =
        tokio::join!(fixture.press(value!({"seen": "2001-01-01T00:00:00Z"})), fixture.take());
    assert_eq!((second.unwrap(), count), (true, 0));

    assert_eq!(fixture.press(value!({"value": 200})).await.unwrap_err().code(), "press.id");
}

#[tokio::test(start_paused = true)]
async fn press_that_the_flow_does_not_take_expires_for_good() {
    let fixture = Fixture::new();

    assert_eq!(fixture.press(value!({})).await.unwrap_err().code(), "press.expired");
    assert_eq!(fixture.take().await, 0);
}

#[tokio::test]
async fn press_beyond_the_declaration_is_refused() {
    let fixture = Fixture::new();

    for (fields, code) in [
        (value!({"value": 260.1}), "press.range"),
        (value!({"value": 180.05}), "press.range"),
        (value!({"value": "260,1"}), "press.range"),
        (value!({"value": "hot"}), "press.range"),
        (value!({"value": "180.000"}), "number.ambiguous"),
        (value!({"value": true}), "press.range"),
        (value!({"confirmed": false}), "press.unconfirmed"),
        (value!({"name": "heat.a"}), "press.control"),
        (value!({"name": "unheard.set"}), "press.control"),
        (value!({"widget": 1}), "press.control"),
        (value!({"name": "b.set"}), "press.unreachable"),
        (value!({"seen": "1970-01-01T00:00:06Z"}), "press.expired"),
        (value!({"id": ""}), "press.id"),
    ] {
        assert_eq!(fixture.press(fields.clone()).await.unwrap_err().code(), code, "{fields}");
    }
}

#[tokio::test]
async fn press_sends_the_number_that_its_text_was_read_as() {
    let fixture = Fixture::new();
    let read = fixture.open.panel.read_number("a.set", None, "21,5".into()).unwrap();
    assert_eq!(read, value!(21.5));

    let take = async {
        fixture.open.wait_for_press().await;
        let taken = fixture.open.take_presses();
        taken.receipts.into_iter().for_each(Receipt::confirm);
        taken.new
    };
    let (pressed, sent) = tokio::join!(fixture.press(value!({"value": "21,5"})), take);
    pressed.unwrap();
    assert_eq!(sent[0].value, read);
}

#[test]
fn large_whole_number_is_checked_with_all_its_digits() {
    let mut field = widget(WidgetKind::Number, "order");
    field.min = Some(1.into());
    field.max = Some(Value::Int(9_007_199_254_740_995));
    field.step = Some(2.0);
    let check = |text: &str| press::check_value(&field, "order", &text.into());

    assert_eq!(check("9007199254740993").unwrap().to_string(), "9007199254740993");
    assert!(check("9007199254740994").unwrap_err().message().contains("steps of 2"));
    assert!(check("9007199254740996").unwrap_err().message().contains("to 9007199254740995"));
}

#[test]
fn expected_range_belongs_to_its_series_and_is_no_key() {
    let panel = &Fixture::new().open.panel;
    let chart = panel.resolve(&["heat.a".into(), "heat.a.low".into(), "secret".into()]).remove(1);

    assert_eq!(chart.items.len(), 1);
    assert_eq!(chart.items[0].all_series().collect::<Vec<_>>(), ["heat.a", "heat.a.low"]);
    assert!(panel.shows_series("heat.a.low"));
    assert!(!panel.shows_series("secret"));
}

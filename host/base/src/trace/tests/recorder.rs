//! A test subscriber that records spans.

use std::{
    collections::BTreeMap,
    fmt::Debug,
    sync::{Arc, Mutex},
    time::Instant,
};

use tracing::{
    Event, Metadata, Subscriber,
    field::{Field, Visit},
    level_filters::LevelFilter,
    span::{Attributes, Id, Record},
};

/// The recorded data of one span.
#[derive(Clone, Debug)]
pub(super) struct RecordedSpan {
    pub(super) name: &'static str,
    pub(super) target: String,
    pub(super) parent: Option<usize>,
    pub(super) fields: BTreeMap<&'static str, String>,
    pub(super) started: Instant,
    pub(super) ended: Option<Instant>,
}

impl RecordedSpan {
    pub(super) fn field(&self, name: &str) -> Option<&str> {
        self.fields.get(name).map(String::as_str)
    }
}

/// Records every span at `level` and above.
#[derive(Clone)]
pub(super) struct SpanRecorder {
    spans: Arc<Mutex<Vec<RecordedSpan>>>,
    level: LevelFilter,
}

impl SpanRecorder {
    pub(super) fn new(level: LevelFilter) -> Self {
        Self { spans: Arc::default(), level }
    }

    pub(super) fn spans(&self) -> Vec<RecordedSpan> {
        self.spans.lock().unwrap().clone()
    }

    /// Returns the spans whose field `name` equals `value`, in start order.
    pub(super) fn with_field(&self, name: &str, value: &str) -> Vec<RecordedSpan> {
        self.spans().into_iter().filter(|span| span.field(name) == Some(value)).collect()
    }
}

/// Ids count from 1.
fn position(id: &Id) -> usize {
    usize::try_from(id.into_u64()).unwrap() - 1
}

impl Subscriber for SpanRecorder {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= self.level
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.level)
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        let mut recorded = RecordedSpan {
            name: span.metadata().name(),
            target: span.metadata().target().to_owned(),
            parent: span.parent().map(position),
            fields: BTreeMap::new(),
            started: Instant::now(),
            ended: None,
        };
        span.record(&mut FieldVisitor(&mut recorded.fields));
        let mut spans = self.spans.lock().unwrap();
        spans.push(recorded);
        Id::from_u64(spans.len() as u64)
    }

    fn record(&self, span: &Id, values: &Record<'_>) {
        values.record(&mut FieldVisitor(&mut self.spans.lock().unwrap()[position(span)].fields));
    }

    fn try_close(&self, id: Id) -> bool {
        let mut spans = self.spans.lock().unwrap();
        let span = &mut spans[position(&id)];
        assert!(span.ended.is_none(), "a span closes only once: {span:?}");
        span.ended = Some(Instant::now());
        true
    }

    fn clone_span(&self, _: &Id) -> Id {
        panic!("a span has one owner")
    }

    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn event(&self, _: &Event<'_>) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

struct FieldVisitor<'f>(&'f mut BTreeMap<&'static str, String>);

impl Visit for FieldVisitor<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name(), value.to_owned());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.0.insert(field.name(), format!("{value:?}"));
    }
}

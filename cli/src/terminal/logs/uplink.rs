//! Passes the warnings and errors of a device's log on to its hub.

use std::{
    fmt,
    sync::{Arc, Mutex},
};

use kailash_core::{Map, Value, locks::MutexExt, secrets::mask_known, value};
use kailash_host_devices::device::Device;
use tracing::{Event, Level, Metadata, Subscriber, field::Field};
use tracing_subscriber::{Layer, field::Visit, layer::Context};

/// The most lines that wait for the device to open.
const MAX_EARLY_LINES: usize = 100;

const MAX_FIELD_CHARS: usize = 2000;

/// That the hub cannot be reached is no news to it, and would cost a write at each break of the link.
const UPLINK_TARGET: &str = "kailash::host::device::sync";

/// A layer that forwards lines to a device. Clones share it.
#[derive(Clone, Default)]
pub(super) struct UplinkLayer(Arc<Mutex<LineTarget>>);

enum LineTarget {
    /// The host is starting, and reports damaged files.
    Early(Vec<Value>),
    Device(Device),
    None,
}

impl Default for LineTarget {
    fn default() -> Self {
        Self::Early(Vec::new())
    }
}

impl UplinkLayer {
    pub(super) fn is_wanted(metadata: &Metadata<'_>) -> bool {
        let target = metadata.target();
        metadata.is_event()
            && *metadata.level() <= Level::WARN
            && target.starts_with("kailash")
            && target != UPLINK_TARGET
    }

    /// Forwards the lines so far and all later ones to `device`, or discards them.
    pub(super) fn connect(&self, device: Option<&Device>) {
        let target = device.cloned().map_or(LineTarget::None, LineTarget::Device);
        let earlier = std::mem::replace(&mut *self.0.locked(), target);
        if let (LineTarget::Early(lines), Some(device)) = (earlier, device) {
            lines.into_iter().for_each(|line| device.forward_log(line));
        }
    }
}

impl<S: Subscriber> Layer<S> for UplinkLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = LineFields(Map::new());
        event.record(&mut fields);
        let metadata = event.metadata();
        let message = fields.0.remove("message").unwrap_or(Value::Null);
        let level = metadata.level().as_str().to_ascii_lowercase();
        let line =
            value!({"level": level, "target": (metadata.target()), "message": message, "fields": (fields.0)});
        match &mut *self.0.locked() {
            LineTarget::Early(lines) if lines.len() < MAX_EARLY_LINES => lines.push(line),
            LineTarget::Device(device) => device.forward_log(line),
            LineTarget::Early(_) | LineTarget::None => {}
        }
    }
}

struct LineFields(Map);

impl Visit for LineFields {
    fn record_str(&mut self, field: &Field, text: &str) {
        self.0.insert(field.name(), mask_known(text).chars().take(MAX_FIELD_CHARS).collect::<String>());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}

//! Formats the fields of log lines and spans as text. They may quote items and secrets, so each is escaped and masked.

use std::fmt::{self, Write};

use kailash_core::secrets::mask_known;
use tracing::field::{Field, Visit};
use tracing_subscriber::{
    field::{RecordFields, VisitOutput},
    fmt::{
        FormatFields,
        format::{DefaultVisitor, Writer},
    },
};

/// The default format. No field can start a line of its own, or steer a terminal.
pub(super) struct LogFields {
    /// Whether to leave out the fields that only steer the export of spans, and to round durations.
    pub(super) is_brief: bool,
}

impl<'w> FormatFields<'w> for LogFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut visitor = FieldVisitor { inner: DefaultVisitor::new(writer, true), is_brief: self.is_brief };
        fields.record(&mut visitor);
        visitor.inner.finish()
    }
}

struct FieldVisitor<'w> {
    inner: DefaultVisitor<'w>,
    is_brief: bool,
}

impl Visit for FieldVisitor<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let text = format!("{value:?}");
        self.inner.record_debug(field, &OneLine(&mask_known(&text)));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "message" {
            self.record_debug(field, &format_args!("{value}"));
        } else if !(self.is_brief && field.name().starts_with("otel.")) {
            self.record_debug(field, &value);
        }
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        match field.name() {
            "duration_ms" if self.is_brief => self.inner.record_debug(field, &format_args!("{value:.3}")),
            _ => self.inner.record_f64(field, value),
        }
    }

    fn record_error(&mut self, field: &Field, value: &(dyn std::error::Error + 'static)) {
        let causes: Vec<String> =
            std::iter::successors(Some(value), |error| error.source()).map(ToString::to_string).collect();
        self.record_debug(field, &format_args!("{}", causes.join(": ")));
    }
}

/// A text with its control characters written as escapes, such as `\n`.
struct OneLine<'t>(&'t str);

impl fmt::Debug for OneLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for character in self.0.chars() {
            if character.is_control() && character != '\t' {
                write!(f, "{}", character.escape_default())?;
            } else {
                f.write_char(character)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use kailash_core::locks::MutexExt;

    use super::*;

    #[derive(Clone, Default)]
    struct SharedLog(Arc<Mutex<Vec<u8>>>);

    impl std::io::Write for SharedLog {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.locked().write(bytes)
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn no_field_starts_a_line_steers_the_terminal_or_shows_a_secret() {
        kailash_core::secrets::register("env:LOGGED", "logged-secret");
        let log = SharedLog::default();
        let writer = log.clone();
        let format = tracing_subscriber::fmt().with_ansi(false).fmt_fields(LogFields { is_brief: false });

        let item = "door\x1b[2J\r\nINFO logged-secret";
        tracing::subscriber::with_default(format.with_writer(move || writer.clone()).finish(), || {
            tracing::warn!(target: "kailash::cli::logs", shown = %item, text = item, "got {item}");
        });

        let line = String::from_utf8(log.0.locked().clone()).unwrap();
        assert!(!line.trim_end().contains(char::is_control), "{line}");
        assert_eq!(line.matches("INFO ***").count(), 3, "{line}");
    }
}

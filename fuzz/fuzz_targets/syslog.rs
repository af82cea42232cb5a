//! Fuzzes the parser of syslog: it never changes the text of a message, and each time that it returns is valid.

#![no_main]

#[path = "../../nodes/site/src/frames/syslog/mod.rs"]
mod syslog;

use jiff::ZonedDateTime;
use kailash_core::Value;
use libfuzzer_sys::fuzz_target;

/// Headers whose end is certain, so that all of the text after them is the message.
const HEADERS: [&str; 2] = ["<14>Mar  2 08:00:00 hall probe[7]: ", "<14>1 - hall probe 7 - - \u{feff}"];

fn field<'f>(fields: &'f Value, name: &str) -> Option<&'f str> {
    fields.get(name).expect("a message has all fields").as_str()
}

fuzz_target!(|input: &[u8]| {
    let text = String::from_utf8_lossy(input);
    let now = ZonedDateTime::default();
    let line = text.trim_end_matches(['\0', '\r', '\n']);

    let fields = syslog::parse(&text, &now);
    let message = field(&fields, "message").expect("the message is text");
    let header = line.strip_suffix(message).expect("the message is the end of the text");
    for name in ["host", "app", "process", "message_id"] {
        assert!(field(&fields, name).is_none_or(|value| header.contains(value)), "{name}");
    }
    if let Some(time) = field(&fields, "time") {
        assert!(time.parse::<jiff::Timestamp>().is_ok(), "{time}");
    }

    for header in HEADERS {
        let fields = syslog::parse(&format!("{header}{text}"), &now);
        assert_eq!(field(&fields, "message"), Some(line));
    }
});

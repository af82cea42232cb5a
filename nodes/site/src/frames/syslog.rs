//! Parses syslog messages of RFC 5424 and RFC 3164, and those of devices that follow neither.

use jiff::tz::TimeZone;
use kailash_core::{Map, Value, exec::Timestamp, value};
use syslog_loose::{
    IncompleteDate, ProcId, Protocol, SyslogFacility, SyslogSeverity, Variant, decompose_pri,
};

/// Returns the fields of a message that arrived at `now`. Those that it lacks are null.
pub(super) fn parse(text: &str, now: Timestamp) -> Value {
    // RFC 3164 omits the year, which matters around its turn.
    let year_of = |(month, ..): IncompleteDate| {
        let today = TimeZone::UTC
            .to_datetime(jiff::Timestamp::from_microsecond(now.unix_micros()).unwrap_or_default());
        i32::from(today.year()) + (i32::from(today.month()) - month.cast_signed()) / 11
    };
    let mut message = syslog_loose::parse_message_with_year(text, year_of, Variant::Either);
    // A device without a clock sends only the priority before its text.
    if message.severity.is_none()
        && let Some((priority, rest)) = text.strip_prefix('<').and_then(|rest| rest.split_once('>'))
        && let Ok(priority) = priority.parse()
    {
        (message.facility, message.severity) = decompose_pri(priority);
        message.msg = rest;
    }
    let elements = message.structured_data.iter().map(|element| {
        let parameters: Map = element.params().map(|(name, value)| ((*name).into(), value.into())).collect();
        (element.id.into(), parameters.into())
    });
    let process = message.procid.map(|process| match process {
        ProcId::PID(number) => number.to_string(),
        ProcId::Name(name) => name.to_owned(),
    });
    let text = match message.protocol {
        Protocol::RFC5424(_) => message.msg.trim_start_matches('\u{feff}'),
        Protocol::RFC3164 => message.msg,
    };
    value!({
        "facility": (message.facility.map(SyslogFacility::as_str)),
        "severity": (message.severity.map(SyslogSeverity::as_str)),
        "time": (message.timestamp.map(|time| time.to_rfc3339())),
        "host": (message.hostname),
        "app": (message.appname),
        "process": process,
        "message_id": (message.msgid),
        "data": (elements.collect::<Map>()),
        "message": (text.trim_end_matches(['\0', '\r', '\n'])),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The start of 2026.
    fn new_year() -> Timestamp {
        Timestamp::from_unix_millis(1_767_225_600_000)
    }

    #[test]
    fn message_of_december_that_arrives_in_january_is_of_the_year_before() {
        let time = fields("<11>Dec 31 23:59:59 gate door: open", &["time"]).to_json().unwrap();
        assert!(time.starts_with("[\"2025-12-31T23:59:59"), "{time}");
    }

    fn fields(text: &str, names: &[&str]) -> Value {
        let message = parse(text, new_year());
        names.iter().map(|name| message.get(name).unwrap().clone()).collect()
    }

    #[test]
    fn messages_of_both_standards_and_of_devices_without_a_clock_are_read() {
        let modern =
            "<165>1 2026-03-02T08:00:00.5+01:00 press7 plc 12 ID4 [meta a=\"x\\\"y\"] \u{feff}stopped";
        assert_eq!(
            parse(modern, new_year()),
            value!({
                "facility": "local4", "severity": "notice", "time": "2026-03-02T08:00:00.500+01:00", "host": "press7",
                "app": "plc", "process": "12", "message_id": "ID4", "data": {"meta": {"a": "x\"y"}}, "message": "stopped",
            })
        );
        for (text, expected) in [
            ("<11>Mar  2 08:00:00 gate door[7]: open\n", value!(["err", "gate", "door", "open"])),
            ("<14>1 - esp fan - - - on", value!(["info", "esp", "fan", "on"])),
            ("<12>low battery", value!(["warning", null, null, "low battery"])),
            ("just text", value!([null, null, null, "just text"])),
        ] {
            assert_eq!(fields(text, &["severity", "host", "app", "message"]), expected, "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_a_message(text in r#"(<[0-9]{1,4}>)?(1 |Feb 30 |Mar  2 )?([0-9:]{8} )?[ \[\]"\\=a0-9ü:-]{0,40}"#) {
            prop_assert!(parse(&text, new_year()).get("message").is_some());
        }
    }
}

//! Tests the parser with the forms of real senders.

use proptest::prelude::*;

use super::*;

fn fields_at(now: &str, text: &str, names: &[&str]) -> Value {
    let message = parse(text, &now.parse().unwrap());
    names.iter().map(|name| message.get(name).unwrap().clone()).collect()
}

fn fields(text: &str, names: &[&str]) -> Value {
    fields_at("2026-03-02T09:00:00[UTC]", text, names)
}

#[test]
fn message_of_rfc_5424_has_all_fields() {
    let text = "<165>1 2026-03-02T08:00:00.5+01:00 press7 plc 12 ID4 [meta a=\"x\\\"y\"] \u{feff}stopped\n";
    assert_eq!(
        parse(text, &ZonedDateTime::default()),
        value!({
            "facility": "local4", "severity": "notice", "time": "2026-03-02T08:00:00.500+01:00", "host": "press7",
            "app": "plc", "process": "12", "message_id": "ID4", "data": {"meta": {"a": "x\"y"}}, "message": "stopped",
        })
    );
}

#[test]
fn message_keeps_everything_after_the_header() {
    let headers = [
        "<14>Mar  2 08:00:00 hall probe[7]: ",
        "<14>Mar  2 08:00:00 probe: ",
        "<14>1 2026-03-02T08:00:00Z hall probe - - - ",
        "<14>1 - hall probe - - [a b=\"c\"] ",
    ];
    let messages =
        ["-18.5 C", "- item", "-", ": x", "  indented ", "[UFW BLOCK] in", "[a b=\"c\"] x", "door: open", ""];
    for header in headers {
        for message in messages {
            assert_eq!(
                fields(&format!("{header}{message}"), &["app", "message"]),
                value!(["probe", message])
            );
        }
    }
}

#[test]
fn message_without_a_tag_keeps_its_start() {
    for message in [
        r#"{"door": "north", "open": true}"#,
        "door=north open=true",
        "user admin logged in from 10.0.0.7",
        "CEF:0|Vendor|Product|1.0|100|blocked|5|src=10.0.0.7",
        "-18.5 C",
        "12:30 is the next break",
        "[12.5] link is up",
        "http://10.0.0.7/status is down",
        "1,2026/03/02 08:00:00,0017,TRAFFIC",
    ] {
        let text = format!("<134>Mar  2 08:00:00 gate {message}");
        assert_eq!(fields(&text, &["host", "app", "message"]), value!(["gate", null, message]));
    }
}

#[test]
fn host_and_tag_are_each_optional() {
    for (rest, expected) in [
        ("kernel: link is down", value!([null, "kernel", null, "link is down"])),
        ("udhcpc[81]: lease: 60", value!([null, "udhcpc", "81", "lease: 60"])),
        ("gate postfix/smtpd[81]:x", value!(["gate", "postfix/smtpd", "81", "x"])),
        ("gate door[81] open", value!(["gate", "door", "81", "open"])),
        ("PLC door: open", value!(["PLC", "door", null, "open"])),
        ("4711 door: open", value!(["4711", "door", null, "open"])),
        ("- door: open", value!([null, "door", null, "open"])),
        ("10.0.0.7 door is open", value!(["10.0.0.7", null, null, "door is open"])),
        ("2001:db8::7 door: open", value!(["2001:db8::7", "door", null, "open"])),
        ("wall : %ASA-6-302013: built", value!(["wall", "%ASA-6-302013", null, "built"])),
        (r#"{"door": "north"}"#, value!([null, null, null, r#"{"door": "north"}"#])),
        ("door=north state: open", value!([null, null, null, "door=north state: open"])),
        ("-18 C", value!([null, null, null, "-18 C"])),
        ("restarted", value!([null, null, null, "restarted"])),
    ] {
        assert_eq!(
            fields(&format!("<30>Mar  2 08:00:00 {rest}"), &["host", "app", "process", "message"]),
            expected
        );
    }
}

#[test]
fn time_in_any_form_shifts_no_other_field() {
    for (time, expected) in [
        ("Mar  2 08:00:00", Some("2026-03-02T08:00:00+00:00")),
        (" Mar 02 08:00:00.250", Some("2026-03-02T08:00:00.250+00:00")),
        ("Mar 2 08:00:00.000250:", Some("2026-03-02T08:00:00.000250+00:00")),
        ("Mar  2 08:00:00:250", Some("2026-03-02T08:00:00.250+00:00")),
        ("Mar  2 08:00:00 2025", Some("2025-03-02T08:00:00+00:00")),
        ("Mar  2 2025 08:00:00", Some("2025-03-02T08:00:00+00:00")),
        ("2025 Mar  2 08:00:00", Some("2025-03-02T08:00:00+00:00")),
        ("Mar  2 08:00:00 CET", Some("2026-03-02T08:00:00+01:00")),
        ("Sun Mar  2 08:00:00 EST 2025", Some("2025-03-02T08:00:00-05:00")),
        ("Mar  2 08:00:00 2025 GMT+2", Some("2025-03-02T08:00:00+02:00")),
        ("Mar  2 08:00:00 +0530", Some("2026-03-02T08:00:00+05:30")),
        ("Mar  2 08:00:00-03:30", Some("2026-03-02T08:00:00-03:30")),
        ("2026-03-02T08:00:00.1234567891Z", Some("2026-03-02T08:00:00.123456789+00:00")),
        ("2026-03-02 08:00:00", Some("2026-03-02T08:00:00+00:00")),
        ("Mar  2 08:00:00 CST", None),
        ("Feb 30 08:00:00", None),
    ] {
        assert_eq!(
            fields(&format!("<14>{time} hall gate[7]: open"), &["time", "host", "app", "message"]),
            value!([expected, "hall", "gate", "open"]),
            "{time}"
        );
    }
}

#[test]
fn missing_year_and_zone_are_those_of_the_receiver() {
    for (now, time, expected) in [
        ("2026-01-01T00:00:00[UTC]", "Dec 31 23:59:59", "2025-12-31T23:59:59+00:00"),
        ("2025-12-31T23:59:59[UTC]", "Jan  1 00:00:01", "2026-01-01T00:00:01+00:00"),
        ("2026-07-01T09:00:00[Europe/Berlin]", "Jul  1 08:00:00", "2026-07-01T08:00:00+02:00"),
        ("2026-01-05T09:00:00[America/Chicago]", "Jan  5 08:00:00 CST", "2026-01-05T08:00:00-06:00"),
    ] {
        assert_eq!(fields_at(now, &format!("<11>{time} gate door: open"), &["time"]), value!([expected]));
    }
}

#[test]
fn counters_and_host_may_precede_the_time() {
    for (header, host, data) in [
        ("17: *Mar  2 08:00:00.250", None, value!({"meta": {"sequenceId": "17"}})),
        (
            "17: core: 000018: Mar  2 08:00:00.250 UTC",
            Some("core"),
            value!({"meta": {"sequenceId": ["17", "000018"]}}),
        ),
        (": 2026 Mar  2 08:00:00.250 UTC", None, value!({})),
    ] {
        assert_eq!(
            fields(
                &format!("<189>{header}: %LINK-3-UPDOWN: port 1"),
                &["time", "host", "app", "data", "message"]
            ),
            value!(["2026-03-02T08:00:00.250+00:00", host, "%LINK-3-UPDOWN", data, "port 1"])
        );
    }
}

#[test]
fn text_without_a_header_is_the_message() {
    for message in [
        "low battery",
        "date=2026-03-02 time=08:00:00 devname=\"wall\" level=\"notice\"",
        "system,info,account user admin logged in",
        "2026-03-02 08:00:00 INFO started",
        "2026-03-02 08:00:00,250 INFO main: started",
        "backup: Mar  2 08:00:00 was the last one",
        "3 doors of hall 2 are open",
        "- 18.5 C in the store",
    ] {
        assert_eq!(fields(&format!("<12>{message}"), &["severity", "message"]), value!(["warning", message]));
        assert_eq!(fields(message, &["severity", "message"]), value!([null, message]));
    }
}

#[test]
fn data_keeps_every_value_or_stays_in_the_message() {
    for (rest, data, message) in [
        (r#"[f path="D:\new\a.csv"] done"#, value!({"f": {"path": r"D:\new\a.csv"}}), "done"),
        (r#"[f a="\\n\]\"" b="" c="]"]"#, value!({"f": {"a": "\\n]\"", "b": "", "c": "]"}}), ""),
        (r#"[o ip="1" ip="2"][p][o ip="3"] x"#, value!({"o": {"ip": ["1", "2", "3"]}, "p": {}}), "x"),
        (r#"[o ip="1"][f a=1] x"#, value!({"o": {"ip": "1"}}), "[f a=1] x"),
        (r#"[f path="D:\"] x"#, value!({}), r#"[f path="D:\"] x"#),
        ("-18.5 C", value!({}), "-18.5 C"),
    ] {
        assert_eq!(
            fields(&format!("<14>1 - pc copy - - {rest}"), &["data", "message"]),
            value!([data, message])
        );
    }
}

proptest! {
    #[test]
    fn message_is_the_end_of_any_text(text in r#"(<[0-9]{1,4}>)?(1 - |7: |Feb 30 |Mar  2 )?([0-9]{2}:00:00)?[ \[\]"\\=a0-9ü:.+-]{0,40}"#) {
        let fields = parse(&text, &ZonedDateTime::default());
        prop_assert!(text.ends_with(fields.get("message").unwrap().as_str().unwrap()));
    }
}

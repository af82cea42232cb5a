//! Tests of what an operator does at a panel. A file plays the machine, and another takes the presses.

use std::{fs::File, io::Write};

use jiff::{SignedDuration, Timestamp};
use kailash_test_support::{host::HostProcess, wait::block_until};
use serde_json::{Value, json};

use crate::page::{
    appearance::{assert_readable, assert_readable_on},
    browser::Browser,
    host::start_host,
    menu::shown_menu,
};

const MARKUP: &str = "<img src=x onerror=hacked=1>";

/// Only the power grows stale while a test runs.
const OVENS: &str = r#"
format: "2.0"
name: ovens
nodes:
  line: {type: JSONLinesReader, config: {file_path: readings.jsonl, follow: true}}
  history: {type: History, from: line}
  hot:
    type: Alarm
    from: line
    config: {key: name, when: "name.endswith('.temperature') and value > 240", text: "{{ name }} is too hot", severity: critical}
  panel:
    type: Panel
    config:
      title: "TITLE"
      show:
        - {alarms: true}
        - {gauge: "*.temperature", unit: °C, min: 0, max: 300, stale: 1h}
        - {value: "*.power", unit: kW, decimals: 1, stale: 2s}
        - {lamp: "*.door", label: Door open, color: amber, stale: 1h}
        - {chart: "*.temperature", unit: °C, span: 7d}
        - {timeline: "*.state", span: 8h, stale: 1h}
        - {number: "*.setpoint", min: 20, max: 260, step: 5, unit: °C, confirm: true, stale: 1h}
        - {number: "*.order", min: 0, max: 9223372036854775807, confirm: true, stale: 1h}
        - {switch: "*.fan", stale: 1h}
        - {table: ["*.temperature", "*.setpoint"], stale: 1h}
  write:
    type: JSONLinesWriter
    from: panel
    config: {file_path: presses.jsonl, append: true, columns: [name, value]}
"#;

/// The hours of history with which the oven starts.
const HOURS: i64 = 144;

/// The number of points in the chart's first line.
const DRAWN_POINTS: &str =
    "document.querySelector('.measured path').getAttribute('d').split(/[ML]/).length - 1";

const SET: &str = "[aria-label='Set oven1 setpoint']";
const FAN: &str = "[aria-label='oven1 fan']";

/// Starts a host whose oven has six days of temperatures, and a present value of everything.
fn start_oven(title: &str) -> HostProcess {
    let host = start_host(&[], &[]);
    host.folder.write("ovens.yaml", OVENS.replace("TITLE", title));
    host.folder.write("readings.jsonl", "");

    for hours in (1..=HOURS).rev() {
        let time = Timestamp::now() - SignedDuration::from_hours(hours);
        append(&host, "oven1.temperature", &json!(170 + hours % 24), time, "good");
    }
    report(&host, "oven1.temperature", &json!(181));
    report(&host, "oven1.door", &json!(true));
    report(&host, "oven1.state", &json!("baking"));
    report(&host, "oven1.setpoint", &json!(180));
    report(&host, "oven1.fan", &json!(false));

    host.ok("flow deploy ovens.yaml");
    host
}

fn append(host: &HostProcess, name: &str, value: &Value, time: Timestamp, quality: &str) {
    let reading = json!({"name": name, "value": value, "time": time.to_string(), "quality": quality});
    let mut file = File::options().append(true).open(host.folder.path("readings.jsonl")).unwrap();
    file.write_all(format!("{reading}\n").as_bytes()).unwrap();
}

/// Lets the machine report a good value now.
fn report(host: &HostProcess, name: &str, value: &Value) {
    append(host, name, value, Timestamp::now(), "good");
}

/// Opens the panel, and waits for the last value that the oven has reported at its start.
fn open_panel(host: &HostProcess) -> Browser {
    let mut browser = Browser::start();
    browser.open(&host.url_of("panel/ovens"));
    wait_for_value(&mut browser, "oven1.fan", "good", "Off");
    browser
}

/// Waits until the first widget with the series `name` is in `state` and shows `text`.
fn wait_for_value(browser: &mut Browser, name: &str, state: &str, text: &str) {
    let figure = format!("document.querySelector({})", json!(format!("[data-series='{name}']")));
    let text = json!(text);
    browser
        .wait_until(&format!("{figure}.dataset.state === '{state}' && {figure}.innerText.includes({text})"));
}

fn wait_for_attribute(browser: &mut Browser, selector: &str, attribute: &str, value: &str) {
    let element = format!("document.querySelector({})", json!(selector));
    browser.wait_until(&format!("{element}.getAttribute('{attribute}') === '{value}'"));
}

/// The browser logs each request that the host refuses.
fn assert_only_refusals(browser: &mut Browser) {
    let log = browser.take_errors();
    assert!(log.iter().all(|line| line.contains("status of 422")), "{log:?}");
}

/// Waits until the flow has written `count` presses, and returns all that it has written.
fn wait_for_presses(host: &HostProcess, count: usize) -> Vec<Value> {
    let written = || std::fs::read_to_string(host.folder.path("presses.jsonl")).unwrap_or_default();
    block_until("the presses", || written().matches('\n').count() >= count);
    written().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn live_values_and_a_chart_of_the_week_are_readable_at_three_widths() {
    let host = start_oven("Oven line");
    let mut browser = open_panel(&host);
    assert_eq!(browser.text("h1"), "Oven line");
    assert_eq!(browser.js("document.querySelectorAll('nav').length"), 0);
    browser.wait_until(&format!("{DRAWN_POINTS} >= {HOURS}"));

    report(&host, "oven1.temperature", &json!(205.5));
    wait_for_value(&mut browser, "oven1.temperature", "good", "205.5");
    assert!(browser.text("[data-kind=chart] .legend").contains("205.5"));
    browser.wait_until("document.querySelector('.lamp.lit')");

    // Half of the week has half of the samples.
    browser.click("[data-kind=chart] [aria-label='Zoom in']");
    browser.wait_until(&format!("{DRAWN_POINTS} > 80 && {DRAWN_POINTS} < 90"));
    browser.click("[data-kind=chart] .drawing");
    browser.wait_until("document.querySelector('.readout').innerText.includes('oven1')");
    browser.press("ArrowLeft", 37);
    browser.wait_for_text("Not live: the chart ends at");
    browser.press("End", 35);
    wait_for_attribute(&mut browser, "[data-kind=chart] [aria-label=Live]", "aria-pressed", "true");

    report(&host, "oven2.temperature", &json!(250));
    browser.wait_for_text("oven2.temperature is too hot");
    for dark in [false, true] {
        let devices = [("phone", 390, 844, dark), ("tablet", 1024, 768, dark), ("wall", 1920, 1080, dark)];
        assert_readable_on(&mut browser, "panel", &devices);
    }
    assert_eq!(browser.take_errors(), [""; 0]);
}

#[test]
fn old_value_never_looks_current_and_the_chart_survives_a_kill() {
    let mut host = start_oven("Oven line");
    let mut browser = open_panel(&host);
    report(&host, "oven1.power", &json!(12));
    wait_for_value(&mut browser, "oven1.power", "stale", "Stale");

    wait_for_attribute(&mut browser, SET, "aria-disabled", "false");
    append(&host, "oven1.setpoint", &Value::Null, Timestamp::now(), "bad");
    wait_for_value(&mut browser, "oven1.setpoint", "bad", "Bad");
    wait_for_attribute(&mut browser, SET, "aria-disabled", "true");
    assert_eq!(browser.take_errors(), [""; 0]);

    // A paused host keeps its connections open, as a broken network does.
    host.pause();
    browser.wait_for_text("No connection");
    wait_for_value(&mut browser, "oven1.temperature", "offline", "Not live");
    wait_for_attribute(&mut browser, FAN, "aria-disabled", "true");
    assert_readable(&mut browser, "panel-offline");

    // The restart kills the paused process.
    host.restart();
    wait_for_value(&mut browser, "oven1.temperature", "good", "181");
    wait_for_attribute(&mut browser, FAN, "aria-disabled", "false");
    assert_eq!(browser.text("#warning"), "");

    // After a reload, the points can only come from the new process.
    browser.reload();
    browser.wait_until(&format!("{DRAWN_POINTS} >= {HOURS}"));
    let log = browser.take_errors();
    assert!(log.iter().all(|line| line.contains("net::ERR_") || line.contains("status of 404")), "{log:?}");
}

#[test]
fn alarm_is_acknowledged_at_the_panel_and_shelved_by_the_engineer() {
    let host = start_oven("Oven line");
    let mut browser = open_panel(&host);
    browser.wait_for_text("No alarms");
    report(&host, "oven1.temperature", &json!(250));
    browser.wait_for_text("1 new alarm");

    browser.click("[aria-label='Acknowledge oven1.temperature is too hot']");
    browser.wait_for_text("still active · acknowledged");
    assert!(!browser.text("#standing").contains("alarm"));

    browser.open(&host.url_of("#/alarms"));
    assert_eq!(shown_menu(&mut browser)[2], "Plant: Panels, Alarms, History");
    browser.click("[aria-label='Shelve oven1.temperature is too hot']");
    browser.click(".question button");
    browser.wait_for_text("shelved until");
    browser.wait_until(
        "/shelved.*acknowledged.*raised/s.test(document.querySelector('#alarm-events').innerText)",
    );
    assert_readable(&mut browser, "alarms");

    browser.click("nav a[href='#/history']");
    browser.click("a[href='#/history/oven1.temperature']");
    browser.wait_until(&format!("{DRAWN_POINTS} > 0"));
    assert_readable(&mut browser, "history");
    assert_eq!(browser.take_errors(), [""; 0]);
}

#[test]
fn controls_send_checked_values_and_show_what_the_machine_reports() {
    const FIELD: &str = "[aria-label='New value of oven1 setpoint']";
    let host = start_oven("Oven line");
    let mut browser = open_panel(&host);
    browser.enter(FIELD, "900");
    browser.click(SET);
    browser.wait_for_text("Not sent: oven1.setpoint takes a number from 20 to 260, not 900");
    assert_only_refusals(&mut browser);

    // A new oven changes the layout in the middle of the typing.
    browser.js(&format!("document.querySelector({}).value = ''", json!(FIELD)));
    browser.enter(FIELD, "21");
    report(&host, "oven0.setpoint", &json!(100));
    wait_for_value(&mut browser, "oven0.setpoint", "good", "100");
    browser.call("Input.insertText", &json!({"text": "5"}));

    browser.click(SET);
    browser.wait_for_text("Set oven1 setpoint to 215 °C?");
    browser.click(".question [autofocus]");
    browser.click(SET);
    browser.click(".question .first");
    assert_eq!(wait_for_presses(&host, 1), [json!({"name": "oven1.setpoint", "value": 215})]);
    wait_for_value(&mut browser, "oven1.setpoint", "good", "180");
    report(&host, "oven1.setpoint", &json!(215));
    browser.wait_for_text("Confirmed by the machine");

    browser.click(FAN);
    browser.wait_for_text("Sent, waiting for the machine");
    assert_eq!(wait_for_presses(&host, 2)[1..], [json!({"name": "oven1.fan", "value": true})]);
    wait_for_attribute(&mut browser, FAN, "aria-checked", "false");
    report(&host, "oven1.fan", &json!(true));
    wait_for_attribute(&mut browser, FAN, "aria-checked", "true");
    assert_eq!(browser.take_errors(), [""; 0]);
}

#[test]
fn typed_number_is_confirmed_and_sent_as_the_host_reads_it() {
    const FIELD: &str = "[aria-label='New value of oven1 order']";
    const SEND: &str = "[aria-label='Set oven1 order']";
    const LARGE: i64 = (1 << 53) + 1;
    let host = start_oven("Oven line");
    let mut browser = open_panel(&host);
    report(&host, "oven1.order", &json!(LARGE));
    wait_for_value(&mut browser, "oven1.order", "good", "9007199254740993");

    browser.enter(FIELD, "1.200");
    browser.click(SEND);
    browser.wait_for_text("Not sent: 1.200 has two readings: write 1200 or 1.2");

    browser.js(&format!("document.querySelector({}).value = ''", json!(FIELD)));
    browser.enter(FIELD, "21,5");
    wait_for_attribute(&mut browser, SEND, "aria-disabled", "false");
    browser.click(SEND);
    browser.wait_for_text("Set oven1 order to 21.5?");
    browser.click(".question .first");
    browser.wait_for_text("Sent, waiting for the machine");
    assert_eq!(wait_for_presses(&host, 1)[0]["value"], 21.5);

    wait_for_attribute(&mut browser, SEND, "aria-disabled", "false");
    browser.click("[aria-label='Raise oven1 order']");
    browser.click(SEND);
    browser.wait_for_text("Set oven1 order to 9007199254740994?");
    browser.click(".question .first");
    assert_eq!(wait_for_presses(&host, 2)[1]["value"], LARGE + 1);
    assert_only_refusals(&mut browser);
}

#[test]
fn unknown_word_is_neither_on_nor_off() {
    let host = start_oven("Oven line");
    let mut browser = open_panel(&host);

    report(&host, "oven1.door", &json!("STOPPED"));
    wait_for_value(&mut browser, "oven1.door", "good", "STOPPED");
    assert_eq!(browser.js("document.querySelectorAll('.lamp.lit').length"), 0);
    report(&host, "oven1.door", &json!("no"));
    wait_for_value(&mut browser, "oven1.door", "good", "Off");
    report(&host, "oven1.door", &json!("YES"));
    browser.wait_until("document.querySelector('.lamp.lit')");

    report(&host, "oven1.fan", &json!("RUNNING"));
    wait_for_value(&mut browser, "oven1.fan", "good", "RUNNING");
    browser.click(FAN);
    browser.wait_for_text("Switch oven1 fan on or off?");
    browser.click(".question button:nth-child(2)");
    assert_eq!(wait_for_presses(&host, 1), [json!({"name": "oven1.fan", "value": false})]);
    assert_eq!(browser.take_errors(), [""; 0]);
}

#[test]
fn only_the_key_of_a_panel_stays_on_the_tablet() {
    let host = start_oven("Oven line");
    let engineer = host.add_key("engineer", "read");
    let added = host
        .folder
        .kailash(&["keys", "--data", "data", "add", "tablet", "--panel", "ovens", "--scopes", "read"]);
    assert_eq!(added.code, 0, "{added:?}");
    let tablet = added.out.trim();

    let mut browser = Browser::start();
    browser.open(&host.url_of("panel/ovens"));
    browser.enter("#key-input", tablet);
    browser.press("Enter", 13);
    browser.wait_for_text("View only");
    wait_for_value(&mut browser, "oven1.fan", "good", "Off");
    wait_for_attribute(&mut browser, FAN, "aria-disabled", "true");

    // A restart of the tablet loses the storage of the tab.
    browser.js("sessionStorage.clear()");
    browser.reload();
    wait_for_value(&mut browser, "oven1.fan", "good", "Off");
    assert_eq!(browser.js("location.href"), json!(host.url_of("panel/ovens")));
    assert_eq!(browser.call("Network.getCookies", &json!({}))["cookies"], json!([]));

    browser.reload_with("#sign-out");
    browser.enter("#key-input", &engineer);
    browser.press("Enter", 13);
    wait_for_value(&mut browser, "oven1.fan", "good", "Off");
    assert_eq!(browser.js("localStorage.length"), 0);
    let log = browser.take_errors();
    assert!(log.iter().all(|line| line.contains("status of 401")), "{log:?}");
}

#[test]
fn hostile_text_on_a_panel_is_shown_as_text() {
    let host = start_oven(MARKUP);
    let mut browser = open_panel(&host);
    report(&host, "oven1.state", &json!(MARKUP));
    report(&host, &format!("{MARKUP}.temperature"), &json!(250));

    wait_for_value(&mut browser, "oven1.state", "good", MARKUP);
    browser.wait_for_text(&format!("{MARKUP}.temperature is too hot"));
    browser.wait_until(&format!(
        "document.querySelector('[data-kind=chart] .legend').innerText.includes('{MARKUP}')"
    ));
    assert_eq!(browser.text("h1"), MARKUP);
    assert_readable(&mut browser, "panel-hostile");
    assert_eq!(browser.js("typeof hacked"), "undefined");
    assert_eq!(browser.take_errors(), [""; 0]);
}

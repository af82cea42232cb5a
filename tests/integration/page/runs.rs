//! Tests that start, show, signal, cancel and list runs in the web UI.

use serde_json::json;

use crate::page::{
    browser::Browser,
    execute,
    host::start_host,
    open_workflow, press_execute,
    workflows::{APPROVAL, ORDERS, REPORT, SEARCH, WEATHER},
};

#[test]
fn run_started_from_the_page_shows_its_outputs_and_timeline() {
    let host = start_host(&[REPORT, SEARCH], &[]);
    let mut browser = Browser::start();
    browser.open(&host.url_of(""));
    browser.wait_for_text("No matching runs.");
    browser.click("nav a[href='#/workflows']");
    browser.wait_until("document.querySelectorAll('.card').length === 2");
    assert!(browser.text(".card").contains("6 nodes"));
    browser.click(".card");
    browser.wait_until("document.querySelector('.node')");
    assert!(browser.text("h1").contains("daily-report"));
    browser.click("form summary");
    // The form has no fields for connected inputs; values are entered by name.
    assert_eq!(
        browser.js("[...document.querySelectorAll('label')].some((l) => l.innerText === 'input_data')"),
        false
    );
    browser.click("fieldset:has(legend:first-child) .plain");
    browser.screenshot("workflow");
    press_execute(&mut browser, "completed");
    browser.wait_for_text("Outputs");
    let outputs = browser.text(".tree");
    assert!(outputs.contains("alert: true") && outputs.contains("total: 72"), "{outputs}");
    let times = browser.text(".timeline");
    for node in ["readings", "scale", "pause", "check", "large", "small"] {
        assert!(times.contains(node), "{times}");
    }
    assert!(times.contains("skipped") && times.contains("ms"), "{times}");
    assert!(browser.text("main").contains("daily-report version 1"));
    browser.screenshot("run");
    // After a reload the events are lost, and the timeline uses the times in the journal.
    browser.reload();
    browser.wait_for_text("From the journal");
    let times = browser.text(".timeline");
    assert!(times.contains("pause") && times.contains("µs"), "{times}");
    assert_eq!(browser.take_errors(), [""; 0]);
}

#[test]
fn inputs_are_sent_verbatim_and_errors_appear_next_to_their_field() {
    let host = start_host(&[REPORT], &[]);
    let mut browser = Browser::start();
    open_workflow(&mut browser, &host, "daily-report");
    browser.click("form summary");
    let field = |name: &str| {
        format!(
            "#' + [...document.querySelectorAll('label')].find((l) => l.innerText === '{name}').htmlFor + '"
        )
    };
    let id = browser.js(&format!("'{}'", field("seconds")));
    let seconds = id.as_str().unwrap().to_owned();
    browser.enter(&seconds, "soon");
    browser.click("#execute button[type=submit]");
    browser.wait_for_text("invalid JSON: put strings in quotes");
    assert_eq!(browser.js("document.activeElement.getAttribute('aria-invalid')"), "true");
    browser.js("document.activeElement.value = ''");
    // A value that the host rejects.
    browser.enter(&seconds, "\"soon\"");
    browser.click("#execute button[type=submit]");
    browser.wait_for_text("seconds expects number");
    let error_is_at_field =
        format!("document.querySelector('{seconds}').closest('.field').innerText.includes('expects number')");
    assert_eq!(browser.js(&error_is_at_field), true);
    assert_eq!(browser.js("document.activeElement.getAttribute('aria-invalid')"), "true");
    browser.screenshot("refused");
    browser.js("document.activeElement.value = '0.01'");
    // An integer that a JavaScript number cannot represent, under a custom input name.
    let legends = "[...document.querySelectorAll('fieldset')].find((f) => f.querySelector('legend').innerText === 'scale')";
    browser.js(&format!("{legends}.querySelector('.plain').click()"));
    browser.call("Input.insertText", &json!({"text": "note"}));
    browser.js(&format!("{legends}.querySelector('.pair textarea').focus()"));
    browser.call("Input.insertText", &json!({"text": "9007199254740993"}));
    press_execute(&mut browser, "completed");
    browser.wait_for_text("9007199254740993");
    let log = browser.take_errors();
    assert!(log.iter().all(|line| line.contains("422") || line.contains("400")), "{log:?}");
}

#[test]
fn failed_run_shows_its_error_and_hint() {
    let host = start_host(&[ORDERS], &[]);
    let mut browser = Browser::start();
    open_workflow(&mut browser, &host, "import-orders");
    press_execute(&mut browser, "failed");
    browser.wait_for_text("Errors");
    let text = browser.text(".problem");
    assert!(text.contains("is a directory") && text.contains("io.is_directory"), "{text}");
    assert!(text.contains("list the directory with DirectoryReader"), "{text}");
    assert!(browser.text(".timeline").contains("failed"));
    browser.screenshot("failed");
    assert_eq!(browser.take_errors(), [""; 0]);
}

#[test]
fn suspended_run_can_be_signalled_or_cancelled() {
    let host = start_host(&[APPROVAL], &[]);
    let mut browser = Browser::start();
    open_workflow(&mut browser, &host, "approval");
    press_execute(&mut browser, "suspended");
    browser.wait_for_text("Waiting for approved.");
    browser.screenshot("waits");
    browser.enter("#value", "\"Ada\"");
    browser.click("form.pair button");
    browser.wait_until("document.querySelector('#status').innerText === 'completed'");
    browser.wait_for_text("approved by Ada");
    open_workflow(&mut browser, &host, "approval");
    press_execute(&mut browser, "suspended");
    browser.confirm("[aria-label='Cancel the run']");
    browser.wait_until("document.querySelector('#status').innerText === 'cancelled'");
    browser.wait_until("!document.querySelector('[aria-label^=Cancel]')");
    assert_eq!(browser.take_errors(), [""; 0]);
}

#[test]
fn run_list_filters_pages_and_updates() {
    let host = start_host(&[ORDERS, SEARCH], &[]);
    let mut browser = Browser::start();
    browser.open(&host.url_of("#/runs"));
    browser.wait_for_text("No matching runs.");
    for _ in 0..3 {
        execute(&mut browser, "import-orders", "{}");
    }
    // The list updates from events, without a reload.
    browser.wait_until("document.querySelectorAll('.runs tbody tr').length === 3");
    browser.js(
        "Promise.all(Array.from({ length: 52 }, () => fetch('/workflows/threshold-search/execute', { method: 'POST',
            headers: { 'content-type': 'application/json' }, body: '{}' }).then((response) => response.text())))",
    );
    browser.wait_until(
        "document.querySelectorAll('.runs tbody tr').length === 50 && document.querySelector('#older')",
    );
    browser.screenshot("runs");
    browser.click("#older");
    browser.wait_until("document.querySelectorAll('.runs tbody tr').length === 5");
    browser.open(&host.url_of("#/runs?status=failed"));
    browser.wait_until("document.querySelectorAll('.runs tbody tr').length === 3");
    browser.wait_until(
        "[...document.querySelectorAll('.runs tbody tr')].every((row) => row.innerText.includes('failed'))",
    );
    browser.open(&host.url_of("#/runs?workflow=ORDER&error=directory&hours=1"));
    browser.wait_until("document.querySelector('#by-error').value && document.querySelectorAll('.runs tbody tr').length === 3");
    browser.open(&host.url_of("#/runs?status=failed"));
    browser.wait_until("document.querySelector('#by-status').value === 'failed'");
    browser.enter("#by-workflow", "threshold-search");
    browser.press("Enter", 13);
    browser.wait_for_text("No matching runs.");
    assert_eq!(browser.js("location.hash"), "#/runs?status=failed&workflow=threshold-search");
    browser.click("nav a[href='#/runs']");
    browser.wait_until("document.querySelectorAll('.runs tbody tr').length === 50");
    // The whole row links to its run.
    browser.click(".runs tbody tr td:last-child");
    browser.wait_until("document.querySelector('#status').innerText === 'completed'");
    let log = browser.take_errors();
    assert!(log.iter().all(|line| line.contains("422")), "{log:?}");
}

#[test]
fn declared_inputs_become_form_fields() {
    let host = start_host(&[WEATHER], &[]);
    let mut browser = Browser::start();
    open_workflow(&mut browser, &host, "weather");
    let labels =
        browser.js("[...document.querySelectorAll('#execute label')].map((l) => l.innerText).join()");
    assert_eq!(labels, "city,days,unit");
    let field = |name: &str| {
        format!(
            "document.getElementById([...document.querySelectorAll('label')].find((l) => l.innerText === '{name}').htmlFor)"
        )
    };
    browser.click("#execute button[type=submit]");
    browser.wait_for_text("required input city has no value");
    let city = field("city");
    assert_eq!(browser.js(&format!("{city}.getAttribute('aria-invalid')")), "true");
    browser.screenshot("declared");
    browser.js(&format!("{city}.value = 'Graz'"));
    let choices = format!("[...{}.options].map((o) => o.innerText).join()", field("unit"));
    assert_eq!(browser.js(&choices), "default: \"C\",C,F");
    browser.js(&format!("{}.value = '\"F\"'", field("unit")));
    press_execute(&mut browser, "completed");
    browser.wait_for_text("Graz in F for 1");
    let log = browser.take_errors();
    assert!(log.iter().all(|line| line.contains("422")), "{log:?}");
}

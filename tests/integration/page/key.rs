//! Tests of how the web UI prompts for, stores and clears the API key.

use serde_json::json;

use crate::page::{
    browser::Browser,
    host::start_host,
    open_workflow,
    workflows::{APPROVAL, REPORT},
};

#[test]
fn key_is_prompted_for_and_stored_only_for_the_tab() {
    let host = start_host(&[REPORT], &["http.require_key=true"]);
    let key = host.add_key("page", "read,execute");
    let mut browser = Browser::start();
    browser.open(&host.url_of("#/workflows"));
    browser.wait_until("document.querySelector('dialog').open");
    assert!(browser.text("#key-why").contains("This host requires an API key"));
    browser.screenshot("key");
    browser.enter("#key-input", "kls_0000000000000000_wrong");
    browser.press("Enter", 13);
    browser.wait_until("document.querySelector('#key-why').innerText.includes('rejected the key')");
    browser.wait_until("document.querySelector('dialog').open && document.activeElement.id === 'key-input'");
    browser.enter("#key-input", &key);
    browser.press("Enter", 13);
    browser.wait_until("document.querySelector('.card')");
    browser.wait_until("document.querySelector('#stream').innerText === 'live'");
    assert_eq!(browser.js("document.querySelector('dialog').open"), false);
    assert_eq!(browser.js("document.querySelector('#key-input').value"), "");
    // The key is in session storage and nowhere else.
    assert_eq!(browser.js("Object.values(sessionStorage)"), json!([key]));
    assert_eq!(browser.js("localStorage.length"), 0);
    assert_eq!(browser.call("Network.getCookies", &json!({}))["cookies"], json!([]));
    assert_eq!(browser.js(&format!("document.documentElement.outerHTML.includes('{key}')")), false);
    open_workflow(&mut browser, &host, "daily-report");
    browser.reload();
    browser.wait_until("document.querySelector('.node')");
    assert_eq!(browser.js("document.querySelector('dialog').open"), false);
    browser.reload_with("#forget");
    browser.wait_until("document.querySelector('dialog').open");
    assert_eq!(browser.js("sessionStorage.length"), 0);
    browser.click("#key-not");
    browser.wait_for_text("this route requires an API key");
    browser.wait_until("document.querySelector('#stream').innerText === 'refused'");
    let log = browser.take_errors();
    assert!(log.iter().all(|line| line.contains("status of 401")), "{log:?}");
}

#[test]
fn missing_scope_is_shown() {
    let host = start_host(&[APPROVAL], &["http.require_key=true"]);
    let key = host.add_key("page", "read");
    let mut browser = Browser::start();
    browser.open(&host.url_of("#/workflows/approval"));
    browser.enter("#key-input", &key);
    browser.press("Enter", 13);
    browser.click("#execute button[type=submit]");
    browser.wait_for_text("the API key lacks the scope execute");
}

#[test]
fn home_page_shows_the_security_findings() {
    let host = start_host(&[REPORT], &["audit.enabled=false"]);
    let mut browser = Browser::start();
    browser.open(&host.url_of(""));
    browser.wait_until("document.querySelector('#open')");
    let findings = browser.text("#open");
    assert!(findings.contains("without an API key") && findings.contains("audit.enabled"), "{findings}");
    browser.screenshot("open");
}

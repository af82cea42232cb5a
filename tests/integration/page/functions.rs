//! Tests of the views of functions, rollouts and schedules.

use std::process::Command;

use kailash_test_support::host::HostProcess;
use serde_json::json;

use crate::page::{
    appearance::{assert_readable, record_sample, wait_for_plot},
    browser::Browser,
    flows::{start_cluster, wait_for_api},
};

const MARKUP: &str = "<img src=x onerror=hacked=1>";
const FAHRENHEIT: &str = "def handler(celsius):\n    return celsius * 9 / 5 + 32\n";

/// Runs the command line against `host`, in a folder that has `code` as `convert.py`.
fn kailash(host: &HostProcess, code: &str, arguments: &str) {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("convert.py"), code).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_kailash"));
    command.current_dir(folder.path()).args(arguments.split(' ')).args(["--url", &host.url_of("")]);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{arguments}: {output:?}");
}

/// Waits until the hosts in the picture, in sorted order, have these roles and texts.
fn wait_for_hosts(browser: &mut Browser, expected: &str) {
    browser.wait_until(&format!(
        "[...document.querySelectorAll('.members li')]
            .map((host) => `${{host.className}} ${{host.querySelector('.serves').innerText}}`).sort().join() === '{expected}'"
    ));
}

#[test]
fn canary_and_rollback_are_drawn_host_by_host() {
    let hosts = start_cluster();
    let host = &hosts[0];
    let mut browser = Browser::start();
    browser.open(&host.url_of(""));
    wait_for_api(&mut browser, "/fleet", "body.hosts?.filter((host) => host.healthy).length === 3");
    browser.open(&host.url_of("#/functions"));
    browser.wait_for_text("No function is deployed yet");

    kailash(host, FAHRENHEIT, "fn deploy convert.py --version 1.0 --env TOKEN=hunter2");
    kailash(host, "", "fn invoke convert [25]");
    browser.wait_until("document.querySelector('[data-column=Calls]')?.innerText === '1'");
    assert_eq!(browser.text("[data-column=Hosts]"), "3");
    assert_readable(&mut browser, "functions");
    browser.open(&host.url_of("#/rollouts"));
    browser.wait_for_text("1 call ·");
    browser.wait_for_text("completed (unproven)");
    browser.click("nav a[href='#/functions']");

    kailash(host, FAHRENHEIT, "fn deploy convert.py --version 2.0 --strategy canary --observe 100 --no-wait");
    record_sample(&mut browser, "function_calls", &json!({ "function": "convert" }));
    browser.click("a[href='#/functions/convert']");
    wait_for_hosts(&mut browser, "new serves 2.0,old serves 1.0,old serves 1.0");
    browser.wait_for_text("2.0 is staged");
    let text = browser.text("main");
    assert!(
        text.contains("2.0 (new) on 1 of 3") && text.contains("TOKEN") && !text.contains("hunter2"),
        "{text}"
    );
    browser.enter("#input", "[100]");
    browser.click("[aria-label='Call the function']");
    browser.wait_until("document.querySelector('#result').innerText.includes('212')");
    wait_for_plot(&mut browser, "convert");
    assert_readable(&mut browser, "function");

    kailash(host, "", "rollout undo function/convert");
    wait_for_api(&mut browser, "/rollouts/function/convert", "body.state === 'rolled_back'");
    kailash(host, &format!("raise ValueError('{MARKUP}')"), "fn deploy convert.py --version 3.0 --no-wait");
    browser.click("nav a[href='#/rollouts']");
    browser.wait_for_text(MARKUP);
    browser.wait_for_text("rolled back");
    wait_for_hosts(&mut browser, "old serves 1.0,old serves 1.0,old serves 1.0");
    assert_readable(&mut browser, "rollouts");

    let schedule = json!({ "function": "convert", "input": [25], "cron": "0 6 1 1 *" }).to_string();
    let put = json!({ "method": "PUT", "headers": { "content-type": "application/json" }, "body": schedule });
    assert_eq!(browser.js(&format!("fetch('/schedules/yearly', {put}).then(({{ status }}) => status)")), 201);
    browser.open(&host.url_of("#/schedules"));
    browser.wait_for_text("0 6 1 1 * UTC");
    assert_readable(&mut browser, "schedules");
    browser.click("nav a[href='#/hosts']");
    browser.confirm("[aria-label='Drain edge-2']");
    browser.wait_for_text("draining");
    assert_readable(&mut browser, "hosts");
    assert_eq!(browser.take_errors(), [""; 0]);
}

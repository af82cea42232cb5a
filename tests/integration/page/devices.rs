//! Tests of the view of a hub's devices: their state, results and conflicts.

use std::sync::Arc;

use kailash::host::{
    Host,
    config::Layers,
    uplink::{FailingNode, FlowReport, SetPhase, SetReport},
};
use kailash_host_base::service::HostPurpose;
use kailash_host_devices::device::FlowHealthSource;
use kailash_test_support::host::HostProcess;
use serde_json::{Value, json};

use crate::page::{appearance::assert_readable, browser::Browser, host::start_host};

const MARKUP: &str = "<img src=x onerror=hacked=1>";

/// Sends a request to the host of the open page, with a device key if there is one.
fn send(browser: &mut Browser, method: &str, path: &str, key: Option<&str>, body: &Value) -> Value {
    let mut headers = json!({ "content-type": "application/json" });
    if let Some(key) = key {
        headers["x-api-key"] = key.into();
    }
    let options = json!({ "method": method, "headers": headers, "body": body.to_string() });
    browser.js(&format!("fetch('{path}', {options}).then((response) => response.json())"))
}

fn add_device(browser: &mut Browser, name: &str, site: &str) -> String {
    let added = send(browser, "POST", "/devices", None, &json!({ "name": name, "labels": { "site": site } }));
    added["key"].as_str().unwrap().to_owned()
}

struct FailingFlow;

impl FlowHealthSource for FailingFlow {
    fn flow_reports(&self) -> Option<Vec<FlowReport>> {
        Some(vec![FlowReport {
            name: "doors".into(),
            status: "running".into(),
            failing_nodes: vec![FailingNode { node: "read".into(), cause: MARKUP.into() }],
            dead_letters: 3,
            ..FlowReport::default()
        }])
    }
}

/// Starts a device that writes a setting, reports a failed set and a failing flow, and syncs once.
fn write_on_device(hub: &HostProcess, key: &str) {
    let data = tempfile::tempdir().unwrap();
    let settings = [
        format!("host.data={}", data.path().display()),
        format!("edge.cloud_url={}", hub.url),
        format!("edge.api_key={key}"),
        "edge.auto_sync=false".to_owned(),
    ];
    let config = Layers::new().settings(settings.iter().map(String::as_str)).unwrap().config().unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let host = Host::start_for(HostPurpose::Run, config, kailash::catalog()).await.unwrap();
        let device = host.device.as_ref().unwrap();
        device.set_shared("settings/GREETING", Some(MARKUP.into())).await.unwrap();
        let failed =
            SetReport { phase: SetPhase::Failed, detail: Some(MARKUP.into()), ..SetReport::default() };
        device.report_sets(|reports| drop(reports.insert("cold".into(), failed)));
        let flows: Arc<dyn FlowHealthSource> = Arc::new(FailingFlow);
        device.report_flows(&flows);
        device.sync().await.unwrap();
        host.stop().await;
    });
}

#[test]
fn devices_are_shown_with_their_results_as_text_and_a_conflict_is_settled() {
    let hub = start_host(&[], &["devices.keep_days=90"]);
    let mut browser = Browser::start();
    browser.open(&hub.url_of(""));
    browser.click("nav a[href='#/devices']");
    browser.wait_for_text("No device is enrolled yet");
    let van = add_device(&mut browser, "van", MARKUP);
    let shop = add_device(&mut browser, "shop", "north");
    for number in 0..21 {
        let result = json!({ "id": number.to_string(), "pipeline_name": MARKUP, "output": [number, MARKUP] });
        send(&mut browser, "POST", "/api/v1/edge/results", Some(&van), &result);
    }
    send(&mut browser, "PUT", "/devices/shop/entries/settings/GREETING", None, &json!("hello"));
    write_on_device(&hub, &shop);

    let column = |name: &str| {
        format!("[...document.querySelectorAll('[data-column={name}]')].map((cell) => cell.innerText).join()")
    };
    browser.wait_until(&format!("{} === '0,21' && {} === '1,0'", column("Results"), column("Conflicts")));
    assert_eq!(browser.js(&column("State")), "online\nsick,online");
    assert_eq!(browser.js(&column("Pending")), "0,unknown");
    assert_eq!(browser.js(&column("Labels")), format!("site=north,site={MARKUP}"));
    assert!(browser.js(&column("Sets")).to_string().contains("failed"));
    browser.wait_for_text(&format!("is failing: {MARKUP}"));
    assert_readable(&mut browser, "devices");

    browser.click("a[href='#/devices/van']");
    browser.wait_for_text(&format!("[20,\"{MARKUP}\"]"));
    browser.wait_for_text("No events.");
    assert_readable(&mut browser, "device");
    browser.click("#results .actions a");
    browser.wait_until(&format!("{} === '[0,\"{MARKUP}\"]'", column("Output")));

    browser.js("location.hash = '#/devices/shop'");
    browser.wait_until(&format!("{} === '{MARKUP}'", column("Detail")));
    browser.wait_for_text("has 3 dead letters");
    assert_readable(&mut browser, "sick-device");
    browser.click("#conflicts button[aria-label$='from the device']");
    browser.wait_for_text("No conflicts.");
    let entries = browser.js("fetch('/devices/shop/entries').then((response) => response.json())");
    assert_eq!(entries["entries"][0]["value"], MARKUP);
    assert_eq!(browser.take_errors(), [""; 0]);
}

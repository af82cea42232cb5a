//! Tests of the view of flows: where nodes run, and moving one to another host.

use kailash_test_support::{free_address, host::HostProcess};
use serde_json::{Value, json};

use crate::page::{appearance::assert_readable, browser::Browser, host::start_host};

const COUNTER: (&str, &str) = (
    "counter.yaml",
    r#"
format: "1.0"
name: counter
nodes:
  clock: { type: Timer, config: { every: 0.02 } }
  count: { type: Counter }
  log: { type: JSONLinesLog, config: { folder: counts } }
connections:
  - { from: clock.ticks, to: count.data, stream: durable }
  - { from: count.counts, to: log.data, stream: durable }
"#,
);

const COUNT_HAS_A_RATE: &str = "parseFloat(document.querySelector('[data-node=count] .note').innerText) > 0";

/// Starts edge-1, edge-2 and edge-3 as a cluster.
pub(crate) fn start_cluster() -> [HostProcess; 3] {
    let first = free_address();
    [1, 2, 3].map(|number| {
        let [listen, join] = match number {
            1 => [format!("cluster.listen={first}"), "cluster.bootstrap_wait_ms=0".to_owned()],
            _ => [format!("cluster.listen={}", free_address()), format!(r#"cluster.join=["{first}"]"#)],
        };
        let id = format!("identity.id=edge-{number}");
        start_host(
            &[COUNTER],
            &[&id, &listen, &join, "placement.rebalance=false", "placement.report_cpu=false"],
        )
    })
}

/// Polls `path` until `condition`, an expression over the response `body`, holds.
pub(crate) fn wait_for_api(browser: &mut Browser, path: &str, condition: &str) {
    browser.js(&format!(
        "(async () => {{
            for (;;) {{
                const body = await (await fetch('{path}')).json();
                if ({condition}) return;
                await new Promise((done) => setTimeout(done, 50));
            }}
        }})()"
    ));
}

fn deploy(browser: &mut Browser, request: &Value) {
    let flow = browser.js(&format!(
        "fetch('/flows/counter', {{ method: 'PUT', headers: {{ 'content-type': 'application/json' }},
            body: JSON.stringify({request}) }}).then((response) => response.json())"
    ));
    assert_eq!(flow["name"], "counter", "{flow}");
}

fn wait_for_count_on(browser: &mut Browser, host: &str) {
    let part = format!("document.querySelector('[data-host={host}] [data-part=count]')");
    browser.wait_until(&format!("{part}.querySelector('.badge').innerText === 'running'"));
    browser.wait_until(COUNT_HAS_A_RATE);
}

fn move_count_to(browser: &mut Browser, host: &str) {
    browser.wait_until(&format!("document.querySelector('[data-part=count] option[value={host}]')"));
    browser.js(&format!(
        "(() => {{
            const menu = document.querySelector('[data-part=count] select');
            menu.value = '{host}';
            menu.dispatchEvent(new Event('change'));
        }})()"
    ));
    browser.click("[data-part=count] button");
}

#[test]
fn node_of_a_placed_flow_moves_with_a_click() {
    let hosts = start_cluster();
    let mut browser = Browser::start();
    browser.open(&hosts[0].url_of(""));
    wait_for_api(&mut browser, "/cluster", "body.members?.filter((member) => member.voter).length === 3");
    wait_for_api(&mut browser, "/hosts", "body.hosts?.filter((host) => !host.unavailable).length === 3");
    deploy(
        &mut browser,
        &json!({ "place": { "count": { "prefer": ["edge-1"], "hosts": ["edge-1", "edge-2"] } } }),
    );
    // Requests may fail while the cluster forms.
    browser.take_errors();
    browser.click("nav a[href='#/flows']");
    browser.wait_for_text("placed on edge-1");
    browser.click(".card");
    wait_for_count_on(&mut browser, "edge-1");
    assert_eq!(browser.js("document.activeElement.innerText"), "counter", "the heading has the focus");
    browser.wait_until(
        "document.querySelector('[data-host=edge-2] [data-standby=count]').innerText.includes('in sync')",
    );

    move_count_to(&mut browser, "edge-3");
    browser.wait_until("document.querySelector('[role=alert]').innerText.includes('place.rejected')");
    let log = browser.take_errors();
    assert!(log.len() == 1 && log[0].contains("status of 409"), "{log:?}");

    move_count_to(&mut browser, "edge-2");
    wait_for_count_on(&mut browser, "edge-2");
    browser.wait_until("document.querySelector('#migrations .badge').innerText === 'completed'");
    let migration = browser.text("#migrations li");
    assert!(
        migration.contains("counter/count from edge-1 to edge-2") && migration.contains("paused "),
        "{migration}"
    );
    assert_eq!(browser.js("document.querySelector('[role=alert]')"), Value::Null);
    assert_eq!(browser.js("document.activeElement.ariaLabel"), "Move count", "the focus follows the node");
    assert_readable(&mut browser, "placed-flow");
    assert_eq!(browser.take_errors(), [""; 0]);

    let key = hosts[0].add_key("page", "read");
    browser.js(&format!("sessionStorage.setItem('kailash.key', '{key}')"));
    browser.reload();
    wait_for_count_on(&mut browser, "edge-2");
    assert_eq!(browser.js("document.querySelectorAll('.move').length"), 0, "a reader cannot move nodes");
}

#[test]
fn view_is_loaded_on_demand_and_shows_a_flow_of_one_host() {
    let host = start_host(&[COUNTER], &[]);
    let mut browser = Browser::start();
    browser.open(&host.url_of("#/workflows"));
    browser.wait_until("document.querySelector('.card')");
    let loaded =
        "performance.getEntriesByType('resource').filter(({ name }) => name.includes('/page/flows.')).length";
    assert_eq!(browser.js(loaded), 0);
    browser.click("nav a[href='#/flows']");
    browser.wait_for_text("No flow is deployed yet");
    assert_eq!(browser.js(loaded), 1);
    deploy(&mut browser, &json!({}));
    browser.click(".card");
    browser.wait_until(COUNT_HAS_A_RATE);
    browser.click("[data-node=count]");
    browser.wait_until("document.querySelector('#items code').innerText.includes('count')");
    assert_eq!(browser.js("location.hash"), "#/flows/counter?node=count");
    assert_eq!(browser.js("document.querySelectorAll('.move').length"), 0);

    // In the background, the tab closes its tap and its events.
    let set_hidden = |is_hidden: bool| {
        format!(
            "Object.defineProperty(document, 'hidden', {{ value: {is_hidden}, configurable: true }});
             document.dispatchEvent(new Event('visibilitychange'))"
        )
    };
    browser.js("performance.clearResourceTimings()");
    browser.js(&set_hidden(true));
    browser.wait_until("performance.getEntriesByType('resource').filter(({ name }) => /\\/(tap|events)/.test(name)).length === 2");
    browser.js("document.querySelector('#items').replaceChildren()");
    browser.js(&set_hidden(false));
    browser.wait_until("document.querySelector('#items code')");
    assert_eq!(browser.take_errors(), [""; 0]);

    browser.js("location.hash = `#/flows/${encodeURIComponent('<img src=x>')}`");
    browser.wait_for_text("there is no flow <img src=x>");
    assert_eq!(browser.text("h1"), "<img src=x>");
    assert_eq!(browser.js("document.images.length"), 0);
}

const ALARM: &str = r#"
format: "2.0"
name: ovens
nodes:
  read: { type: JSONLinesReader, config: { file_path: in.jsonl, follow: true } }
  hot: { type: Alarm, from: read, config: { key: oven, when: celsius > 200 } }
"#;

#[test]
fn selected_node_shows_its_keys_and_earlier_items_and_takes_a_test_item() {
    let host = start_host(&[], &[]);
    host.folder.write("in.jsonl", "{\"oven\": \"north\", \"celsius\": 210}\n");
    host.folder.write("ovens.yaml", ALARM);
    host.ok("flow deploy ovens.yaml");
    host.wait_for("flow keys ovens hot", "north");
    let mut browser = Browser::start();

    browser.open(&host.url_of("#/flows/ovens?node=hot"));
    browser.wait_until("document.querySelector('#keys').innerText.includes('north')");
    browser.wait_until("document.querySelector('#items').innerText.includes('north')");

    browser.click("#inject summary");
    browser.enter("#test-item", r#"{"oven": "south", "celsius": 230}"#);
    browser.click("#inject button");
    browser.wait_until("document.querySelector('#keys').innerText.includes('south')");
    assert_eq!(browser.js("document.querySelector('#inject .problem')"), Value::Null);
    assert_readable(&mut browser, "flow-keys");

    browser.confirm("#keys button");
    browser.wait_until("!document.querySelector('#keys').innerText.includes('north')");
    assert_eq!(browser.take_errors(), [""; 0]);
}

//! Tests of the view of edge data: replicas, their lag, and settling a conflict.

use kailash_test_support::free_address;
use serde_json::{Value, json};

use crate::page::{
    appearance::{assert_readable, record_sample, wait_for_plot},
    browser::Browser,
    flows::wait_for_api,
    host::start_host,
};

/// A key that is markup, and that a path must encode.
const KEY: &str = "<img src=x>/bolt m8?";

/// Sends a request to the host of the open page, and returns the response.
fn send(browser: &mut Browser, method: &str, path: &str, body: &Value) -> Value {
    browser.js(&format!(
        "fetch({path}, {{ method: '{method}', headers: {{ 'content-type': 'application/json' }},
            body: JSON.stringify({body}) }}).then((response) => response.json())",
        path = json!(path),
    ))
}

fn put_price(browser: &mut Browser, cents: u32) {
    let writes = json!({ "writes": [{ "key": KEY, "put": { "name": "Bolt", "cents": cents } }] });
    let written = send(browser, "POST", "/data/products/entries", &writes);
    assert_eq!(written["results"][0]["version"], 1, "{written}");
}

#[test]
fn conflict_is_shown_side_by_side_and_settled_with_a_click() {
    let first = free_address();
    let shop_listen = format!("cluster.listen={first}");
    let van_listen = format!("cluster.listen={}", free_address());
    let join = format!(r#"cluster.join=["{first}"]"#);
    let shop_settings = ["identity.id=shop", &shop_listen, "cluster.bootstrap_wait_ms=0"];
    let van_settings = ["identity.id=van", &van_listen, &join];
    let mut shop = start_host(&[], &shop_settings);
    let mut van = start_host(&[], &van_settings);
    let mut browser = Browser::start();
    browser.open(&shop.url_of(""));
    wait_for_api(
        &mut browser,
        "/hosts",
        "body.hosts?.filter((host) => host.member && !host.unavailable).length === 2",
    );
    let loaded =
        "performance.getEntriesByType('resource').filter(({ name }) => name.includes('/page/data.')).length";
    assert_eq!(browser.js(loaded), 0);
    browser.open(&shop.url_of("#/data"));
    browser.wait_for_text("No collection is defined yet");
    assert_eq!(browser.js(loaded), 1);
    send(&mut browser, "PUT", "/data/products", &json!({}));
    browser.wait_until("document.querySelector('.card').innerText.includes('shop, van')");
    browser.open(&van.url_of(""));
    wait_for_api(&mut browser, "/data/products", "body.peers?.shop?.staleness_ms != null");

    // Each host writes while the other is down.
    shop.kill_and_wait();
    put_price(&mut browser, 18);
    van.kill_and_wait();
    shop.restart();
    browser.open(&shop.url_of("#/data/products"));
    put_price(&mut browser, 25);
    browser.wait_until("document.querySelector('[data-peer=van] .fault')");
    record_sample(&mut browser, "data_pending", &json!({ "collection": "products" }));
    browser.reload();
    van.restart();

    browser.wait_until("document.querySelectorAll('.version').length === 2");
    browser.wait_until("document.querySelector('[data-peer=van] .badge').innerText === 'in sync'");
    // Requests fail while a host is down.
    browser.take_errors();
    assert_eq!(
        (browser.text(".conflict h3"), browser.js("document.images.length")),
        (KEY.to_owned(), json!(0))
    );
    let marked = "[...document.querySelectorAll('.version')].map((version) =>
        [version.dataset.host, ...[...version.querySelectorAll('.differs')].map((line) => line.innerText)])";
    assert_eq!(browser.js(marked), json!([["van", "cents: 18"], ["shop", "cents: 25"]]));
    assert_eq!(browser.text(".version[data-host=shop] .badge"), "shown");
    wait_for_plot(&mut browser, "products");
    assert_readable(&mut browser, "data");
    let metrics = browser.js("fetch('/metrics').then((response) => response.text())");
    for series in [
        r#"kailash_data_conflicts{collection="products"} 1"#,
        r#"kailash_data_peer_up{collection="products",peer="van"} 1"#,
        r#"kailash_data_pending_changes{collection="products",peer="van"} "#,
        r#"kailash_data_staleness_seconds{collection="products",peer="van"} "#,
    ] {
        assert!(metrics.as_str().unwrap().contains(series), "{series} in {metrics}");
    }

    browser.click(".version[data-host=van] button");
    browser.wait_for_text("No conflicts");
    browser.enter("#entry-key", "nut");
    browser.enter("#entry-value", "7");
    browser.click("#entries .pair button");
    browser.wait_until("document.querySelectorAll('#entries tbody tr').length === 2");
    assert_eq!(browser.take_errors(), [""; 0]);
    browser.open(&van.url_of(""));
    wait_for_api(
        &mut browser,
        "/data/products/entries",
        "body.entries[0].value.cents === 18 && !body.entries[0].has_conflict",
    );
}

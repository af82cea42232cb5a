//! Whole tasks of an operator in the web UI: find a fault, repair the document, deploy it, and repeat the work.

use kailash_test_support::{host::HostProcess, wait::Wait};
use serde_json::json;

use crate::page::{appearance::assert_readable, browser::Browser, host::start_host, press_execute};

/// Its first three items fail, and no fourth comes.
const PRESS: &str = r#"format: "2.0"
name: press
nodes:
  clock: { type: Timer, config: { every: 0.05 } }
  first: { type: Filter, from: clock, config: { field: tick, operator: "<=", value: 3 } }
  # Strokes a minute; <img src=x onerror=hacked=1>
  rate: { type: Expression, from: first, config: { expression: "{'strokes': 60 // (item.tick * 0)}" } }
  log: { type: JSONLinesLog, from: rate, config: { folder: rates } }
"#;

const ORDER: &str = r#"format: "2.0"
description: Books an order
inputs: { pieces: { type: integer, default: 0, to: price.pieces } }
nodes:
  book: { type: AuditLog, config: { action: order } }
  price: { type: PythonCode, after: book, config: { code: "print('<b>dividing')\nresult = 120 // pieces" } }
"#;

/// Without the alerts about the load of the machine that runs the test.
fn quiet_host() -> HostProcess {
    start_host(&[], &["monitor.interval_s=0"])
}

/// Replaces `old` in the editor by typing `new` over it.
fn retype(browser: &mut Browser, old: &str, new: &str) {
    browser.js(&format!(
        "(() => {{
            const editor = document.querySelector('.CodeMirror').CodeMirror;
            const start = editor.getValue().indexOf({});
            editor.setSelection(editor.posFromIndex(start), editor.posFromIndex(start + {}));
            editor.focus();
        }})()",
        json!(old),
        old.len()
    ));
    browser.call("Input.insertText", &json!({ "text": new }));
    browser.wait_until(&format!(
        "document.querySelector('.CodeMirror').CodeMirror.getValue().includes({})",
        json!(new)
    ));
}

fn wait_until_valid(browser: &mut Browser) {
    browser.wait_until("document.querySelector('#issues .badge').innerText === 'valid'");
}

fn review(browser: &mut Browser) {
    browser.click("[aria-label='Review the changes']");
}

#[test]
fn failing_node_is_found_and_repaired_and_its_dead_letters_are_sent_again() {
    let host = quiet_host();
    let mut browser = Browser::start();
    browser.open(&host.url_of(""));
    browser.wait_for_text("Nothing is wrong");
    std::fs::write(host.folder.path("press.yaml"), PRESS).unwrap();
    host.ok("flow deploy press.yaml");
    browser.wait_for_text("press has 3 dead letters");
    assert_eq!(browser.text("#failing"), "1 failing flow");
    assert_readable(&mut browser, "problems");

    browser.click(".problems a");
    browser.wait_until("document.querySelector('.node.bad').dataset.node === 'rate'");
    browser.wait_until("document.querySelector('#node').innerText.includes('unable to calculate 60 // 0')");
    browser.wait_until("document.querySelectorAll('.letters tbody tr').length === 3");
    assert_readable(&mut browser, "failing-flow");

    browser.click("#edit");
    wait_until_valid(&mut browser);
    retype(&mut browser, "(item.tick * 0)", "(item.tick");
    browser.wait_until("document.querySelector('.issue').innerText.includes('line 7') && document.querySelector('.has-error')");
    assert_readable(&mut browser, "editor");
    retype(&mut browser, "(item.tick", "item.tick|unknown");
    browser.wait_until("document.querySelector('.issue')?.innerText.includes('unknown')");
    assert_ne!(browser.text("#issues .badge"), "valid", "an unknown filter is an error, as for `validate`");
    retype(&mut browser, "item.tick|unknown", "item.tick");
    wait_until_valid(&mut browser);
    browser.click("[aria-label='Try the document']");
    browser.wait_for_text("Faked: log.");
    browser.click("[data-node=rate]");
    browser.wait_for_text("strokes: 30");
    assert_eq!(
        std::fs::read_dir(host.folder.path("rates"))
            .into_iter()
            .flatten()
            .flatten()
            .map(|file| file.metadata().unwrap().len())
            .sum::<u64>(),
        0
    );
    review(&mut browser);
    browser.wait_until("document.querySelectorAll('.difference ins, .difference del').length === 2");
    assert_readable(&mut browser, "review");
    browser.click("#deploy");

    browser.click("[aria-label='Send all again in press']");
    browser.wait_until("document.querySelector('.letters').hidden && !document.querySelector('.node.bad')");
    let logged = || std::fs::read_to_string(host.folder.path("rates/00000001.jsonl")).unwrap_or_default();
    Wait::new("the three items").blocking(|| (logged().lines().count() == 3).then_some(()));
    browser.click("#edit");
    browser.wait_for_text("# Strokes a minute; <img");
    retype(&mut browser, "  log: {", "  total: { type: Counter, from: rate }\n  log: {");
    wait_until_valid(&mut browser);
    review(&mut browser);
    browser.wait_until(r"/total\s+new/.test(document.querySelector('#plan')?.innerText)");
    assert_readable(&mut browser, "plan");
    browser.click("#deploy");
    host.wait_for("flow status press", "total");
    browser.click("nav a[href='#/']");
    // On a slow machine, the failures have lasted long enough for an alert about their rate.
    browser.wait_until(
        "/Nothing is wrong|1 thing to look at\\s+alert\\s+error_rate/.test(document.body.innerText)",
    );
    assert_eq!((browser.js("typeof hacked"), browser.take_errors()), (json!("undefined"), vec![]));
}

#[test]
fn failed_run_of_a_set_is_inspected_repaired_and_retried() {
    let host = quiet_host();
    std::fs::create_dir(host.folder.path("shop")).unwrap();
    std::fs::write(host.folder.path("shop/order.yaml"), ORDER).unwrap();
    std::fs::write(
        host.folder.path("shop/kailash.yaml"),
        "schedules: { yearly: { workflow: order, cron: 0 0 1 1 * } }",
    )
    .unwrap();
    host.ok("apply shop");
    let mut browser = Browser::start();
    browser.open(&host.url_of("#/schedules"));
    browser.click("[aria-label='Run now yearly']");
    browser.wait_for_text("<b>dividing");
    assert!(browser.text("#node").contains("pieces: 0"));
    assert_readable(&mut browser, "failed-run");
    let failed = browser.js("location.href").as_str().unwrap().to_owned();

    browser.click("#alerting");
    browser.wait_for_text("workflow order failed in node price");
    assert_readable(&mut browser, "alerts");
    browser.click("[aria-label^=Acknowledge]");
    browser.wait_until("!document.querySelector('#alerting')");

    browser.open(&host.url_of("#/edit/order"));
    wait_until_valid(&mut browser);
    retype(&mut browser, "// pieces", "// (pieces or 1)");
    review(&mut browser);
    browser.wait_for_text("rollout of the set shop");
    browser.click("#deploy");
    browser.wait_for_text("Books an order");
    browser.wait_until("document.querySelector('#version').value === '2'");
    browser.open(&failed);
    browser.click("[aria-label^=Retry]");
    browser.wait_until("document.querySelector('#status').innerText === 'completed'");
    browser.wait_until("document.querySelector('[data-node=book] .note').innerText === 'reused'");
    assert_eq!(std::fs::read_to_string(host.folder.path("audit.jsonl")).unwrap().lines().count(), 1);
    assert_eq!(browser.take_errors(), [""; 0]);
}

#[test]
fn new_workflow_gets_a_node_from_the_catalog_and_a_mask_is_not_deployed() {
    let host = quiet_host();
    let mut browser = Browser::start();
    browser.open(&host.url_of("#/workflows"));
    browser.click("#new");
    wait_until_valid(&mut browser);
    browser.enter("#search", "expr");
    browser.click("[data-type=Expression]");
    browser.wait_until("document.querySelector('[data-node=expression].bad')");
    retype(&mut browser, "\"\"", "item | upper");
    wait_until_valid(&mut browser);
    review(&mut browser);
    browser.click("#deploy");
    press_execute(&mut browser, "completed");
    browser.wait_for_text("HELLO");

    let secret =
        "format: '2.0'\nnodes: { note: { type: AuditLog, config: { action: 'https://ada:hush@shop' } } }";
    std::fs::write(host.folder.path("secret.yaml"), secret).unwrap();
    host.ok("workflow deploy secret.yaml");
    browser.open(&host.url_of("#/edit/secret"));
    browser.wait_for_text("ada:***@shop");
    retype(&mut browser, "name: secret", "name: copy");
    review(&mut browser);
    browser.wait_until("document.querySelector('.problem').innerText.includes('instead of a secret')");
    browser.open(&host.url_of("#/devices"));
    browser.wait_for_text("This host is no hub");
    let log = browser.take_errors();
    assert!(log.iter().all(|line| line.contains("status of 404")), "{log:?}");
}

//! Tests of sub-flows and state machines in the view of a flow, and of the page that answers a run.

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpListener,
};

use crate::{
    page::{appearance::assert_readable, browser::Browser, host::start_host},
    repository,
};

const ASK: &str = r#"
format: "2.0"
name: ask
nodes:
  link: { type: SignalLink, config: { signal_name: go, question: "Release batch 17?", answers: [Release, Scrap], expires: 8h } }
  tell: { type: HTTPRequest, from: { page: link }, config: { url: "http://CHAT/", headers: { x-link: "{{ page }}" } } }
  wait: { type: SignalWait, from: tell.response, config: { signal_name: go } }
"#;

/// Returns a flow with the machine of the batch recipe in each of two instances.
fn halls() -> String {
    let recipe = repository::read("examples/recipes/batch.yaml");
    let rows = recipe.lines().filter_map(|line| line.trim().strip_prefix("- "));
    let rows = rows.collect::<Vec<_>>().join(", ");
    format!(
        r#"{{format: "2.0", name: halls, nodes: {{
          read: {{type: JSONLinesReader, config: {{file_path: in.jsonl, follow: true}}}},
          halls: {{type: Subflow, from: read, config: {{each: [east, west], document: {{
            vars: {{hold_for: 3m, fill_within: 5m}}, inputs: {{items: {{to: steps.data}}}},
            nodes: {{steps: {{type: StateMachine, config: {{key: mixer, transitions: [{rows}]}}}}}} }} }} }} }} }}"#
    )
}

#[test]
fn subflow_opens_down_to_a_machine_with_the_counts_of_its_states() {
    let host = start_host(&[("halls.yaml", &halls())], &[]);
    let items = [(1, "start"), (2, "start"), (3, "start"), (3, "level")];
    let line = |(mixer, what)| format!("{{\"mixer\": {mixer}, \"topic\": \"/{what}\", \"payload\": 95}}\n");
    host.folder.write("in.jsonl", items.map(line).concat());
    host.ok("flow deploy flows/halls.yaml");
    let mut browser = Browser::start();
    let press = |browser: &mut Browser, node: &str| {
        let selector = format!("[data-node='{node}']");
        browser.wait_until(&format!("document.querySelector(\"{selector}\")"));
        browser.click(&selector);
    };

    browser.open(&host.url_of("#/flows/halls"));
    browser.wait_for_text("2 nodes");
    for node in ["halls", "halls:east", "halls:east:steps"] {
        press(&mut browser, node);
    }
    browser.wait_until("document.querySelector('[data-state=fill] .count').textContent === '2 keys'");
    browser.wait_until("document.querySelector('[data-state=heat] .count').textContent === '1 key'");
    assert_eq!(browser.js("document.querySelectorAll('.machine .transition').length"), 7);
    assert_readable(&mut browser, "machine");

    browser.click("#open-subflows button");
    browser.wait_until("document.querySelectorAll('.node').length === 2");
    assert_eq!(browser.take_errors(), Vec::<String>::new());
}

#[test]
fn button_of_a_link_answers_the_run() {
    let chat = TcpListener::bind("127.0.0.1:0").unwrap();
    let host =
        start_host(&[("ask.yaml", &ASK.replace("CHAT", &chat.local_addr().unwrap().to_string()))], &[]);
    host.send_blocking("POST /workflows/ask/execute", "", r#"{"mode": "async"}"#);

    let (mut request, _) = chat.accept().unwrap();
    let head: Vec<String> =
        BufReader::new(&request).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let link = head.iter().find_map(|line| line.strip_prefix("x-link: ")).unwrap();
    request.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").unwrap();

    let mut browser = Browser::start();
    browser.open(link);
    assert_readable(&mut browser, "answer");
    browser.click("button:last-child");

    host.wait_for("runs list", "completed");
    browser.open(&host.url_of(""));
    browser.open(link);
    browser.wait_for_text("This question is closed");
}

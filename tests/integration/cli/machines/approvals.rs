//! A person answers a run by a link.

use std::path::Path;

use axum::{Router, routing::post};
use kailash_test_support::{host::HostProcess, http_client};
use reqwest::Method;
use serde_json::json;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use crate::cli::{site, support::Folder};

const PUBLIC_URL: &str = "https://gateway.example";
const SETTINGS: [&str; 2] = ["--set", "http.public_url=https://gateway.example"];

/// Asks twice for the same signal, with the question in markup.
const ASK_TWICE: &str = r#"
format: "2.0"
name: ask
nodes:
  link: { type: SignalLink, config: { signal_name: go, question: "<b>Go?</b>", answers: ["Yes", "No & never"], expires: EXPIRES } }
  tell: { type: HTTPRequest, from: { page: link }, config: { url: "CHAT", method: POST, body: "{{ page }}" } }
  first: { type: SignalWait, from: tell.response, config: { signal_name: go } }
  second: { type: SignalWait, from: first.signal_data, config: { signal_name: go } }
"#;

/// Starts a chat service that repeats each message in its response. Returns its URL and its messages.
async fn chat() -> (String, UnboundedReceiver<String>) {
    let (sender, messages) = unbounded_channel();
    let repeat = move |message: String| async move {
        sender.send(message.clone()).unwrap();
        message
    };

    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    tokio::spawn(async { axum::serve(listener, Router::new().route("/", post(repeat))).await });
    (url, messages)
}

/// A link without the address of its host.
struct Link(String);

impl Link {
    fn within(message: &str) -> Self {
        let path = message.split_once(PUBLIC_URL).unwrap().1;
        Self(path.split([' ', '"', '\r', '\n']).next().unwrap().to_owned())
    }

    fn run(&self) -> &str {
        self.0.split(['/', '?']).nth(2).unwrap()
    }

    /// Sends a request without an API key, and returns the status and the page.
    async fn send(&self, host: &HostProcess, method: Method, more: &str) -> (u16, String) {
        let url = host.url_of(&format!("{}{more}", self.0.trim_start_matches('/')));
        let response = http_client::new().request(method, url).send().await.unwrap();
        (response.status().as_u16(), response.text().await.unwrap())
    }

    async fn open(&self, host: &HostProcess) -> (u16, String) {
        self.send(host, Method::GET, "").await
    }

    async fn answer(&self, host: &HostProcess, answer: &str) -> u16 {
        self.send(host, Method::POST, &format!("&answer={answer}")).await.0
    }
}

/// Starts a host with a run that has sent its link, and waits for the answer.
async fn asked(expires: &str) -> (HostProcess, Link) {
    let (url, mut messages) = chat().await;
    let host = site::with_workflow(&ASK_TWICE.replace("CHAT", &url).replace("EXPIRES", expires), &SETTINGS);

    host.post("/workflows/ask/execute", &json!({"mode": "async"})).await;
    let link = Link::within(&host.wait("the link is sent").some(async || messages.try_recv().ok()).await);
    host.wait_for(&format!("runs show {} --json", link.run()), "suspended");
    (host, link)
}

fn holds(folder: &Path, text: &str) -> bool {
    folder.read_dir().unwrap().map(|entry| entry.unwrap().path()).any(|path| {
        if path.is_dir() {
            return holds(&path, text);
        }
        std::fs::read(&path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text))
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn link_answers_one_wait_once_without_a_key() {
    let (host, link) = asked("1h").await;
    host.add_key("operator", "read,manage");

    let (status, page) = link.send(&host, Method::GET, "&answer=Yes&utm_source=mail").await;
    assert_eq!(status, 200);
    assert!(page.contains("<h1>&lt;b&gt;Go?&lt;/b&gt;</h1>"), "{page}");
    assert!(page.contains("answer=No%20%26%20never"), "{page}");
    assert_eq!(link.answer(&host, "Perhaps").await, 403);

    let mut statuses = <[u16; 2]>::from(tokio::join!(link.answer(&host, "Yes"), link.answer(&host, "Yes")));
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 410]);
    assert_eq!(link.open(&host).await.0, 410);
    assert!(holds(&host.folder.path(""), r#""route":"answer","target":"go: Yes""#));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_message_has_a_link_that_works() {
    let (host, link) = asked("1h").await;
    let signature = link.0.rsplit('.').next().unwrap();
    let nodes = host.get(&format!("/runs/{}/nodes", link.run())).await.to_string();

    assert!(!nodes.contains(signature));
    assert!(!holds(&host.folder.path(""), signature));
    assert!(!host.log().contains(signature));
    assert_eq!(Link::within(&nodes).answer(&host, "Yes").await, 403);
    assert_eq!(Link(Link::within(&nodes).0.replace("unsigned-link.", "")).answer(&host, "Yes").await, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn link_expires() {
    let (host, link) = asked("1ms").await;

    assert!(link.open(&host).await.1.contains("has expired"));
    assert_eq!(link.answer(&host, "Yes").await, 410);
}

#[test]
fn link_whose_answer_has_no_single_wait_is_reported() {
    let codes = |from: &str, to: &str| {
        let document = ASK_TWICE.replace("CHAT", PUBLIC_URL).replace("EXPIRES", "1h").replace(from, to);
        Folder::with("ask.yaml", document).kailash(&["validate", "ask.yaml", "--json"]).codes()
    };

    assert_eq!(codes("from: first.signal_data", "from: tell.response"), ["answer.ambiguous"]);
    assert_eq!(codes("go, question", "goo, question"), ["answer.unawaited"]);
    assert!(codes("name: ask", "name: ordered").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn link_answers_none_of_the_waits_that_a_loop_has_at_once() {
    let (url, mut messages) = chat().await;
    let wait = "{ nodes: { wait: { type: SignalWait, config: { signal_name: go } } } }";
    let asking = ASK_TWICE.split_once("  first:").unwrap().0.replace("CHAT", &url).replace("EXPIRES", "1h");
    let each = format!(
        "items: [1, 2], item: wait.data, output: wait.signal_data, max_concurrency: 2, workflow: {wait}"
    );
    let document = format!("{asking}  each: {{ type: ForEach, config: {{ {each} }} }}\n");
    let host = site::with_workflow(&document, &SETTINGS);

    host.post("/workflows/ask/execute", &json!({"mode": "async"})).await;
    let link = Link::within(&host.wait("the link is sent").some(async || messages.try_recv().ok()).await);
    host.wait_for(&format!("runs show {} --json", link.run()), "suspended");

    assert_eq!(link.answer(&host, "Yes").await, 409);
}

mod needs_aiosmtpd {
    use kailash_test_support::{free_address, site::python_server};
    use serde_json::Value;

    use super::{super::recipe, *};

    #[tokio::test(flavor = "multi_thread")]
    async fn approval_recipe_takes_the_answer_after_a_kill() {
        let address = free_address();
        let mut server = python_server("smtp", &[&address]);
        let folder = recipe("approval");
        let host = site::start(&folder, &SETTINGS);
        host.ok(&format!("workflow deploy flow.yaml --var server=smtp://{address}"));

        host.post("/workflows/approval/execute", &json!({"mode": "async", "inputs": {"batch": 17}})).await;
        let mail: Value = serde_json::from_str(&server.expect_line("mail ")).unwrap();
        let link = Link::within(mail["text"].as_str().unwrap());
        let show = format!("runs show {} --json", link.run());
        host.wait_for(&show, "suspended");

        let host = site::restarted(host, &SETTINGS);
        assert!(link.open(&host).await.1.contains("Release batch 17?"));
        assert_eq!(link.answer(&host, "Scrap").await, 200);

        host.wait_for(&show, "completed");
        assert_eq!(host.get(&format!("/runs/{}", link.run())).await["outputs"]["answer"], "Scrap");
    }
}

//! A run moves between two of its nodes, and each side effect happens once.

use serde_json::{Value as Json, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    sync::{Mutex, mpsc},
    time::{Duration, sleep},
};

use super::MoveScenario;

/// An HTTP server that responds only when the test lets it.
struct GatedServer {
    url: String,
    requests: Mutex<mpsc::UnboundedReceiver<(String, TcpStream)>>,
}

impl GatedServer {
    async fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (sender, requests) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let mut stream = BufReader::new(stream);
                let mut head = String::new();
                while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.unwrap() > 0 {}
                sender.send((head, stream.into_inner())).unwrap();
            }
        });
        Self { url, requests: Mutex::new(requests) }
    }

    /// Asserts that the next request is that of `step`, and returns its connection.
    async fn receive(&self, step: &str) -> TcpStream {
        let next =
            tokio::time::timeout(super::WAIT_TIMEOUT, async { self.requests.lock().await.recv().await });
        let (head, stream) = next.await.unwrap().unwrap();
        assert!(head.starts_with(&format!("POST /{step} ")), "expected `{step}`: {head}");
        stream
    }
}

async fn respond(mut stream: TcpStream) {
    let response = "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-type: application/json\r\ncontent-length: 2\r\n\r\n{}";
    stream.write_all(response.as_bytes()).await.unwrap();
}

fn two_effects(url: &str) -> Json {
    let step = |name: &str| json!({"type": "HTTPRequest", "config": {"url": format!("{url}/{name}"), "method": "POST"}});
    let between = json!({"type": "Expression", "config": {"expression": "{'accept': 'application/json'}"}});
    json!({
        "name": "acting",
        "nodes": {"first": step("first"), "between": between, "second": step("second")},
        "connections": [
            {"from": "first.status_code", "to": "between.item"},
            {"from": "between.result", "to": "second.headers"},
        ],
    })
}

impl MoveScenario {
    async fn start_waiting_run(&self) -> String {
        let node = json!({"type": "SignalWait", "config": {"signal_name": "go"}});
        let request = json!({"workflow": {"name": "waiting", "nodes": {"n": node}}});
        let (status, body) = self.post(0, "/execute", &request).await;
        assert_eq!((status, &body["status"]), (202, &json!("suspended")), "{body}");
        body["run_id"].as_str().unwrap().to_owned()
    }

    /// Returns the host that a plan finds the run on.
    async fn owner(&self, run: &str) -> Json {
        let plan = json!({"target": "edge-3", "workloads": [format!("run:{run}")], "execute": false});
        let (status, plan) = self.post(0, "/migrations", &plan).await;
        assert_eq!(status, 201, "{plan}");
        plan["source"].clone()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_moves_without_repeating_an_effect_and_its_caller_gets_the_result() {
    let scenario = MoveScenario::new(&["journal.storage=cluster"]).await;
    let server = GatedServer::new().await;
    let request = json!({"workflow": two_effects(&server.url)});
    let move_midway = async {
        let first = server.receive("first").await;
        let run = scenario.get(0, "/runs").await["runs"][0]["run_id"].as_str().unwrap().to_owned();
        let migration = scenario.migrate(&format!("run:{run}"), json!({})).await;
        let is_cutting_over =
            async || (scenario.get(0, &migration).await["phase"] == "cutover").then_some(());
        scenario.wait_for("the cut-over", is_cutting_over).await;
        // Nothing shows that the run was asked to suspend. Until its node has finished, the cut-over must wait.
        sleep(Duration::from_secs(2)).await;
        assert_eq!(scenario.get(0, &migration).await["phase"], "cutover");
        respond(first).await;
        let second = server.receive("second").await;
        assert!(scenario.complete(&migration).await["moved"][0]["pause_ms"].is_number());
        assert_eq!(scenario.owner(&run).await, "edge-2");
        respond(second).await;
    };
    let ((status, result), ()) = tokio::join!(scenario.post(0, "/execute", &request), move_midway);
    assert_eq!((status, &result["outputs"]["second"]["status_code"]), (200, &json!(200)), "{result}");
    assert!(server.requests.lock().await.is_empty(), "no request was repeated");

    let run = scenario.start_waiting_run().await;
    let migration = scenario.migrate(&format!("run:{run}"), json!({})).await;
    scenario.complete(&migration).await;
    assert_eq!(scenario.owner(&run).await, "edge-2");
    scenario.roll_back(&migration).await;
    assert_eq!(scenario.owner(&run).await, "edge-1");
    let (status, body) =
        scenario.post(2, &format!("/runs/{run}/signal"), &json!({"name": "go", "value": 7})).await;
    assert_eq!(status, 204, "{body}");
    let ended =
        async || Some(scenario.get(0, &format!("/runs/{run}")).await).filter(|run| run["ended"].is_string());
    assert_eq!(scenario.wait_for("the end of the run", ended).await["outputs"]["n"]["signal_data"], 7);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_with_a_local_journal_is_refused() {
    let scenario = MoveScenario::new(&[]).await;
    let run = scenario.start_waiting_run().await;
    let request = json!({"source": "edge-1", "target": "edge-2", "workloads": [format!("run:{run}")]});
    let (status, problem) = scenario.post(0, "/migrations", &request).await;
    assert!((400..500).contains(&status) && problem.to_string().contains("`journal.storage`"), "{problem}");
}

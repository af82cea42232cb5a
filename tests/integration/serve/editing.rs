//! What an editor needs from a host: the text of a workflow, and trial runs.

use kailash_test_support::host::HostProcess;
use reqwest::Method;
use serde_json::{Value as Json, json};

use crate::cli::{site, support::Folder};

const BOOKING: &str = r#"
format: "2.0"
name: booking
inputs: { pieces: { type: integer, to: price.pieces } }
nodes:
  # Twelve euros a piece.
  price: { type: Expression, config: { expression: "pieces * 12" } }
  book: { type: AuditLog, from: { details: price }, config: { action: sold } }
  save: { type: JSONWriter, from: price, config: { file_path: price.json } }
"#;

async fn request(site: &HostProcess, method: Method, path: &str, body: Option<Json>) -> Json {
    site.send(method, path, body.as_ref()).await.1
}

#[tokio::test]
async fn text_is_kept_while_it_means_the_newest_version_and_has_no_secret() {
    let site = site::restarted(site::with_workflow(BOOKING, &[]), &[]);
    let source = async || request(&site, Method::GET, "/workflows/booking/source", None).await;
    assert_eq!(source().await["text"], BOOKING);

    let other = json!({ "format": "1.0", "nodes": { "n": { "type": "Expression", "config": { "expression": "1" } } } });
    request(&site, Method::PUT, "/workflows/booking", Some(other)).await;
    assert_eq!(source().await["original"], false);

    site.folder
        .write("w.yaml", BOOKING.replace("action: sold", "action: sold, actor: 'https://ada:hush@shop'"));
    site.ok("workflow deploy w.yaml");
    let masked = source().await["text"].as_str().unwrap().to_owned();
    assert!(
        masked.contains("ada:***@")
            && !site.folder.path("kailash-data/workflows/booking/source.yaml").exists(),
        "{masked}"
    );
    site.folder.write("w.yaml", masked);
    assert!(site.expect(2, "workflow deploy w.yaml").err.contains("config.masked"));

    site.folder.write("w.yaml", BOOKING);
    site.ok("workflow deploy w.yaml");
    site.ok("workflow remove booking");
    assert!(!site.folder.path("kailash-data/workflows/booking").exists());
}

#[tokio::test]
async fn document_with_a_literal_header_opens_with_its_mask() {
    let call = "  call: { type: HTTPRequest, config: { url: 'http://127.0.0.1:9', headers: { Authorization: hush } } }\n";
    let site = site::with_workflow(&format!("{BOOKING}{call}"), &[]);

    let source = request(&site, Method::GET, "/workflows/booking/source", None).await;
    let text = source["text"].as_str().unwrap();
    assert!(text.contains("***"), "{text}");
    assert!(!text.contains("hush"), "{text}");
}

#[tokio::test]
async fn trial_fakes_every_side_effect_that_is_not_asked_for() {
    let site = site::start(&Folder::new(), &[]);
    let trial = async |body: Json| request(&site, Method::POST, "/trial", Some(body)).await;
    let written = || ["audit.jsonl", "price.json"].map(|file| site.folder.path(file).exists());

    let report = trial(json!({ "document": BOOKING, "inputs": { "pieces": 2 } })).await;
    assert_eq!(
        (&report["errors"], &report["nodes"][1]["inputs"]["details"]),
        (&json!([]), &json!(24)),
        "{report}"
    );
    assert_eq!(written(), [false, false]);
    trial(json!({ "document": BOOKING, "inputs": { "pieces": 2 }, "real": ["save"] })).await;
    assert_eq!(written(), [false, true]);

    let flow = "format: '2.0'\nnodes:\n  source: { type: MQTTSubscribe, config: { broker: 'mqtt://127.0.0.1:1', topics: a } }\n  \
                share: { type: Expression, from: source, config: { expression: 12 // item.payload } }";
    let report =
        trial(json!({ "document": flow, "items": { "source": [{ "payload": 4 }, { "payload": 0 }] } })).await;
    assert_eq!(
        (&report["nodes"][1]["outputs"]["result"], &report["errors"][0]["code"]),
        (&json!([3]), &json!("expression.eval")),
        "{report}"
    );
    assert_eq!(site.ok("runs list"), "");

    let greedy = "format: '2.0'\nnodes:\n  clock: { type: Timer, config: { every: 1 } }\n  \
                  read: { type: FileReader, from: clock, config: { file_path: '{{ tick * 0 }}.raw' } }";
    site.folder.write("0.raw", vec![0; 8 << 20]);
    let report = trial(json!({ "document": greedy, "until_s": 100 })).await;
    assert_eq!(report["errors"][0]["code"], "trial.size", "{report}");
}

#[tokio::test]
async fn updated_flow_keeps_its_parameters() {
    let flow = "format: '1.0'\nname: three\nnodes:\n  clock: { type: Timer, config: { every: 0.01, count: 3 } }\n  \
                log: { type: JSONLinesLog }\nconnections: [{ from: clock.ticks, to: log.data, stream: true }]";
    let site = site::start(&Folder::with("w.yaml", flow), &[]);
    site.ok("flow deploy w.yaml --param log.folder=chosen");
    site.ok("flow wait three");
    site.folder.write("w.yaml", flow.replace("count: 3", "count: 2"));
    site.ok("workflow deploy w.yaml");
    assert_eq!(request(&site, Method::POST, "/flows/three/update", None).await["version"], 2);
    site.ok("flow wait three");
    assert_eq!(site.folder.logged("chosen").len(), 5);
}

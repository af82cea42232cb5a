//! Secrets from the environment reach their server and nothing else.

use serde_json::{Value, json};

use crate::pipelines::{
    service::MockService,
    stages::{folder, get, output, pipeline, set, stage},
    support::CommandOutput,
};

fn run(stages: &[Value]) -> CommandOutput {
    let folder = folder(&pipeline(stages), &[]);
    let mut command = folder.command(&["run", "main.pipeline.json", "--json", "--allow-env", "SHOP_TOKEN"]);
    command.envs([
        ("SHOP_TOKEN", "hunter2"),
        ("SHOP", "hunter3"),
        ("NO_PROXY", "127.0.0.1"),
        ("RUST_LOG", "info"),
    ]);
    let ran = CommandOutput::from_output(command.output().unwrap());
    // The answer has the outputs of all nodes, as the journal has.
    assert!(!ran.out.contains("hunter") && !ran.err.contains("hunter"), "{ran:?}");
    ran
}

#[test]
fn secret_from_an_earlier_stage_is_sent_and_masked() {
    let shop = MockService::start();
    let ran = run(&[
        set("copy", &[], "{{env.SHOP_TOKEN}}"),
        stage("log", "logger", &["copy"], json!({"message": "sending {{upstream.copy.value}}"})),
        get("call", &["log"], &format!("{}/bot{{{{upstream.copy.value}}}}", shop.url)),
    ]);
    assert_eq!(shop.paths(), ["/bothunter2"]);
    assert_eq!(output(&ran)["url"], format!("{}/bot***", shop.url));
    assert!(ran.err.contains("sending ***"), "{ran:?}");
}

#[test]
fn secret_passes_through_a_loop_and_a_return() {
    let shop = MockService::start();
    let ran = run(&[
        stage("each", "foreach", &[], json!({"items": [{"token": "{{env.SHOP}}"}], "loop_stages": ["call"]})),
        get("call", &["each"], &format!("{}/{{{{context.item.token}}}}", shop.url)),
        stage("end", "return", &["each"], json!({"return_value": "{{upstream.each.current_item}}"})),
    ]);
    assert_eq!(shop.paths(), ["/hunter3"]);
    assert_eq!(output(&ran), json!({"token": "***"}));
}

#[test]
fn secret_is_not_sent_to_an_origin_from_data() {
    let other = MockService::start();
    for headers in
        [json!({"X-Shop": "{{env.SHOP_TOKEN}}"}), json!({"Cookie": "{{env.SHOP}}"}), json!({"Cookie": "a"})]
    {
        let request = json!({"url": "{{upstream.base.value}}/orders", "headers": headers});
        let ran =
            run(&[set("base", &[], other.url.as_str()), stage("call", "http_request", &["base"], request)]);
        assert_eq!(ran.json()["errors"][0]["code"], "http.auth.origin", "{ran:?}");
    }
    assert!(other.paths().is_empty());
}

//! Tests of single components, without a workflow.

use kailash_core::{Map, value};
use kailash_nodes_kit::testing::context;

use super::*;
use crate::{
    component::{PipelineDialect, StageSetup},
    lookup::find_component,
    secrets::StageSecrets,
};

/// On each line a Studio component and its settings, with the record of FlowMason 1.0.24, or null for a failure.
const RECORDED: &str = include_str!("recorded.jsonl");

/// A stage to prepare and run.
struct StageCase {
    dialect: PipelineDialect,
    inputs: Map,
    llm_settings: Map,
    services: Services,
}

impl StageCase {
    fn studio() -> Self {
        let services = Services::default();
        Self { dialect: PipelineDialect::Studio, inputs: Map::new(), llm_settings: Map::new(), services }
    }

    fn edge(inputs: Value) -> Self {
        Self { dialect: PipelineDialect::Edge, inputs: inputs.into_map().unwrap(), ..Self::studio() }
    }

    fn prepare(&self, name: &str, settings: &Map) -> Result<Arc<dyn Component>> {
        let setup = StageSetup { literal: settings, written: settings, llm_settings: &self.llm_settings };
        (find_component(name, self.dialect)?.prepare)(&setup)
    }

    async fn run(&self, name: &str, settings: Value) -> Result<Value> {
        let settings = settings.into_map().unwrap();
        let work = self.prepare(name, &settings)?.work(&self.services)?;
        let secrets = StageSecrets::new([value!("hunter2")].into_iter());
        let call = ComponentCall { settings, inputs: self.inputs.clone(), secrets };
        match work {
            ComponentWork::Inline(work) | ComponentWork::Compute(work) => work(call, &context(1)),
            ComponentWork::Future(work) => work(call, context(1)).await,
        }
    }
}

#[tokio::test]
async fn studio_components_return_flowmasons_records() {
    for line in RECORDED.lines() {
        let case = Value::from_json(line).unwrap();
        let [name, settings, expected] = case.as_list().unwrap() else { panic!("not a triple: {line}") };
        let record = StageCase::studio().run(name.as_str().unwrap(), settings.clone()).await;
        assert_eq!(record.unwrap_or_default().to_json().unwrap(), expected.to_json().unwrap(), "{line}");
    }
}

#[tokio::test]
async fn logger_passes_a_value_through() {
    let settings = value!({"message": "a", "level": "ERROR", "passthrough": [1]});
    let record = StageCase::studio().run("logger", settings).await.unwrap();
    assert_eq!(record.get("passthrough"), Some(&value!([1])));
    assert_eq!(record.get("log_id").and_then(Value::as_str).map(str::len), Some(8));
}

#[tokio::test]
async fn edge_components_read_their_inputs() {
    let stage = StageCase::edge(value!({"items": [{"c": 9}, {"c": 1}, 7], "limit": 5}));
    for (name, settings, expected) in [
        ("filter", value!({"condition": "item['c'] > limit"}), value!([{"c": 9}])),
        (
            "json_transform",
            value!({"mapping": {"a.b": "items.0.c", "a.c": "x"}}),
            value!({"a": {"b": 9, "c": null}}),
        ),
        ("logger", value!({"message": " {{limit}} {{x}}"}), value!({"logged": " 5 {{x}}"})),
        (
            "variable_set",
            value!({"variables": {"a": "{{limit}}", "b": ["{{limit}}"]}}),
            value!({"a": "5", "b": ["{{limit}}"]}),
        ),
        (
            "schema_validate",
            value!({"schema": {"required": ["limit"]}}),
            value!({"valid": true, "data": (stage.inputs.clone())}),
        ),
    ] {
        assert_eq!(stage.run(name, settings).await.unwrap(), expected, "{name}");
    }
    let clash = stage.run("json_transform", value!({"mapping": {"a": "limit", "a.b": "limit"}})).await;
    assert_eq!(clash.unwrap_err().code(), "pipeline.setting");
}

#[test]
fn filter_with_code_is_refused_when_it_is_prepared() {
    let settings = value!({"condition": "().__class__.__base__.__subclasses__()"}).into_map().unwrap();
    for stage in [StageCase::studio(), StageCase::edge(Map::new().into())] {
        assert_eq!(
            stage.prepare("filter", &settings).map(drop).unwrap_err().code(),
            "pipeline.condition.code"
        );
    }
}

#[test]
fn omitted_component_names_its_replacement() {
    let error = StageCase::studio().prepare("embedder", &Map::new()).map(drop).unwrap_err();
    assert!(error.hint().unwrap().contains("`Embedding`"), "{error}");
}

#[cfg(feature = "http")]
mod with_server {
    use kailash_nodes_ai::llm::{LanguageModelSettings, LanguageModels};
    use serde_json::json;
    use wiremock::{Mock, MockServer, ResponseTemplate, matchers::any};

    use super::*;

    async fn server(response: ResponseTemplate) -> MockServer {
        let server = MockServer::start().await;
        Mock::given(any()).respond_with(response).mount(&server).await;
        server
    }

    /// Starts a model that always gives `answer`, and returns a stage that asks it.
    async fn model(answer: &str) -> (MockServer, StageCase) {
        let body = json!({
            "model": "m", "response": answer, "message": {"role": "assistant", "content": answer},
            "done": true, "done_reason": "stop", "prompt_eval_count": 3, "eval_count": 2,
        });
        let server = server(ResponseTemplate::new(200).set_body_json(body)).await;
        let models = LanguageModels::default();
        let mut settings = LanguageModelSettings::default();
        settings.base_url = Some(server.uri());
        models.configure(settings).unwrap();
        (
            server,
            StageCase { services: Services::builder().with(models).unwrap().build(), ..StageCase::studio() },
        )
    }

    #[tokio::test]
    async fn http_request_sends_json_and_reports_an_error_status() {
        let server = server(ResponseTemplate::new(404).set_body_string("[1]")).await;
        let settings = value!({
            "url": (format!("{}/a", server.uri())), "method": "post",
            "params": {"q": "a&b"}, "headers": {"X-Source": "north"}, "body": "{\"n\": 1}",
        });
        let record = StageCase::studio().run("http_request", settings).await.unwrap();
        let fields = ["status_code", "success", "body"].map(|name| record.get(name).cloned().unwrap());
        assert_eq!(fields, [value!(404), value!(false), value!([1])]);
        let sent = &server.received_requests().await.unwrap()[0];
        assert_eq!((sent.url.query(), sent.body.as_slice()), (Some("q=a%26b"), br#"{"n":1}"#.as_slice()));
        assert_eq!(sent.headers["x-source"], "north");

        for (name, value) in [("body", value!([1])), ("params", value!({"n": 1})), ("timeout", value!(0.5))] {
            let settings = value!({"url": (server.uri()), name: value});
            let error = StageCase::studio().run("http_request", settings).await.unwrap_err();
            assert_eq!(error.code(), "pipeline.setting", "{name}");
        }
    }

    #[tokio::test]
    async fn secret_does_not_follow_a_redirect_to_another_origin() {
        let other = server(ResponseTemplate::new(200)).await;
        let shop = server(ResponseTemplate::new(307).insert_header("location", other.uri().as_str())).await;
        let settings = value!({"url": (shop.uri()), "headers": {"X-Shop": "a hunter2", "X-Source": "north"}});
        StageCase::studio().run("http_request", settings).await.unwrap();
        for body in [value!({"note": "hunter2"}), value!({"client_secret": "s"})] {
            let settings = value!({"url": (shop.uri()), "method": "PUT", "body": body});
            let error = StageCase::studio().run("http_request", settings).await.unwrap_err();
            assert_eq!(error.code(), "http.auth.origin");
        }
        let received = other.received_requests().await.unwrap();
        assert_eq!(received.len(), 1);
        assert!(received[0].headers.contains_key("x-source") && !received[0].headers.contains_key("x-shop"));
    }

    #[tokio::test]
    async fn synthesizer_is_the_combiner() {
        let (_server, stage) =
            model("```json\n{\"synthesized\": \"ab\", \"key_themes\": [\"x\"]}\n```").await;
        let expected = value!({"synthesized": "ab", "sources_used": 2, "strategy_applied": "integrate", "key_themes": ["x"]});
        for name in ["combiner", "synthesizer"] {
            assert_eq!(stage.run(name, value!({"inputs": ["a", "b"]})).await.unwrap(), expected);
        }
    }

    #[tokio::test]
    async fn prose_is_an_answer_only_where_no_json_is_requested() {
        let (_server, stage) = model("fine").await;
        let settings = value!({
            "content": "a", "feedback": "b", "candidates": ["a", "b"], "inputs": ["a", "b"], "text": "a", "message": "a",
        });
        for (name, field) in [("summarizer", "summary"), ("rewriter", "rewritten"), ("chat", "response")] {
            let record = stage.run(name, settings.clone()).await.unwrap();
            assert_eq!(record.get(field), Some(&value!("fine")), "{name}");
        }
        for name in ["critic", "improver", "selector", "combiner", "analyzer"] {
            let error = stage.run(name, settings.clone()).await.unwrap_err();
            assert_eq!(error.code(), "pipeline.answer", "{name}");
        }
    }

    #[tokio::test]
    async fn verdict_and_choice_come_from_the_answer_or_the_stage_fails() {
        for (name, answer, expected) in [
            ("critic", r#"{"overall_rating": "Poor"}"#, Some(value!(false))),
            ("critic", r#"{"review": {"passes_threshold": "true"}}"#, Some(value!(true))),
            ("critic", r#"{"passes_threshold": true} No: {"passes_threshold": false}"#, None),
            ("critic", r#"{"passes_threshold": true} No: {"passes_threshold": fal"#, None),
            ("critic", r#"{"passes_threshold": true, "score": "high"}"#, None),
            ("critic", r#"{"passes_threshold": false, "score": 2}"#, None),
            ("critic", "{}", None),
            ("selector", r#"{"selected_index": "1"}"#, Some(value!("b"))),
            ("selector", r#"{"selected_index": 2}"#, None),
        ] {
            let (_server, stage) = model(answer).await;
            let field = if name == "critic" { "passes_threshold" } else { "selected" };
            let outcome = stage.run(name, value!({"content": "a", "candidates": ["a", "b"]})).await;
            let actual = outcome.as_ref().map(|record| record.get(field).cloned().unwrap());
            assert_eq!(actual.map_err(|error| error.code()), expected.ok_or("pipeline.answer"), "{answer}");
        }
    }

    #[tokio::test]
    async fn generator_uses_the_default_model_for_a_cloud_provider() {
        let (server, mut stage) = model("hi").await;
        let llm_settings =
            value!({"provider": "anthropic", "model": "large", "temperature": 0.25, "max_tokens": 9});
        stage.llm_settings = llm_settings.into_map().unwrap();
        let record = stage.run("generator", value!({"prompt": "a", "max_tokens": "5"})).await.unwrap();
        assert_eq!(
            record,
            value!({"content": "hi", "tokens_used": 5, "finish_reason": "stop", "model": "m"})
        );
        let sent: serde_json::Value = server.received_requests().await.unwrap()[0].body_json().unwrap();
        assert_ne!(sent["model"], "large");
        assert_eq!(
            (&sent["options"]["temperature"], &sent["options"]["num_predict"]),
            (&json!(0.25), &json!(5))
        );
    }
}

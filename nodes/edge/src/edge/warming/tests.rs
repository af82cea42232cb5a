//! Tests of `EdgeWarming` nodes that share one host's usage history.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{ErrorKind, Result, Services, Value, testing::NodeTest, value};
use kailash_edge::warming::{Warm, WarmReport, Warming};

use super::EdgeWarming;

struct IdleHost;

#[async_trait]
impl Warm for IdleHost {
    async fn warm(&self, _: &str) -> Result<WarmReport> {
        Ok(WarmReport { what: "nothing".to_owned(), took: Duration::ZERO })
    }
}

struct WarmingFixture(Services);

impl WarmingFixture {
    fn new() -> Self {
        Self(Services::builder().with(Warming::temporary().unwrap()).unwrap().build())
    }

    /// Runs a separate node, as another workflow would.
    async fn run(&self, inputs: Value) -> Result<Value> {
        NodeTest::new::<EdgeWarming>(value!({}), &self.0).unwrap().run(inputs).await.map(Value::from)
    }

    async fn expect_outputs<const N: usize>(&self, inputs: Value, names: [&str; N]) -> [Value; N] {
        let outputs = self.run(inputs.clone()).await.unwrap_or_else(|error| panic!("{inputs:?}: {error}"));
        assert_eq!(outputs.get("status"), Some(&value!("success")), "{outputs:?}");
        names.map(|name| outputs.get(name).unwrap_or_else(|| panic!("no {name} in {outputs:?}")).clone())
    }
}

fn usage() -> Value {
    value!({
        "operation": "record_usage", "edge_node": "report", "user_id": "ada", "location": [52.5, 13.4],
        "response_time": 0.5, "resource_usage": {"memory": 2}
    })
}

#[tokio::test]
async fn predictions_use_records_from_other_nodes() {
    let fixture = WarmingFixture::new();
    let recorded = fixture.expect_outputs(usage(), ["pattern_recorded", "patterns_total"]).await;
    assert_eq!(recorded, [value!(true), value!(1)]);
    let request = value!({"operation": "predict", "confidence_threshold": 0, "location": [52.4, 13.1]});
    let [predictions, count] = fixture.expect_outputs(request, ["predictions", "prediction_count"]).await;
    assert_eq!(count, value!(1));
    let prediction = &predictions.as_list().unwrap()[0];
    for (name, expected) in [("edge_node", value!("report")), ("strategy", value!("hybrid"))] {
        assert_eq!(prediction.get(name), Some(&expected), "{prediction:?}");
    }
    assert!(
        prediction.get("confidence").and_then(Value::as_f64).unwrap() < 0.1,
        "a single use is not a pattern"
    );
    assert_eq!(
        prediction.get("resources_needed").and_then(|needed| needed.get("memory")),
        Some(&value!(2.0))
    );
    let general = value!({"operation": "predict", "confidence_threshold": 0});
    assert_eq!(fixture.expect_outputs(general, ["prediction_count"]).await, [value!(1)]);
    let evaluate = || value!({"operation": "evaluate", "edge_node": "report", "was_used": false});
    let [edge, used, counted] =
        fixture.expect_outputs(evaluate(), ["edge_node", "was_used", "evaluation_recorded"]).await;
    assert_eq!((edge, used, counted), (value!("report"), value!(false), value!(true)));
    assert_eq!(
        fixture.expect_outputs(evaluate(), ["evaluation_recorded"]).await,
        [value!(false)],
        "a prediction is evaluated once"
    );
    let [metrics] = fixture.expect_outputs(value!({"operation": "get_metrics"}), ["metrics"]).await;
    assert_eq!(metrics.get("patterns_total"), Some(&value!(1)));
    assert_eq!(metrics["model"]["active"], value!("shipped"));
}

#[tokio::test]
async fn automatic_warming_without_a_host_reports_an_error() {
    let fixture = WarmingFixture::new();

    let outputs = fixture.run(value!({"operation": "start_auto"})).await.unwrap();

    assert_eq!(outputs["status"], value!("error"));
    assert_eq!(outputs["auto_warming_active"], value!(false));
    assert!(outputs["error"].to_string().contains("not a host"), "{outputs}");
    assert!(!fixture.0.get::<Warming>().unwrap().is_auto());
}

#[tokio::test]
async fn refusal_fails_a_node_with_fail_on_error() {
    let fixture = WarmingFixture::new();
    let node = NodeTest::new::<EdgeWarming>(value!({"fail_on_error": true}), &fixture.0).unwrap();

    let error = node.run(value!({"operation": "warm_nodes", "nodes_to_warm": ["report"]})).await.unwrap_err();

    assert_eq!(error.code(), "edge.failed");
    assert!(error.message().contains("cannot warm `report`"), "{error}");
    node.run(usage()).await.unwrap();
}

#[tokio::test]
async fn automatic_warming_starts_and_stops() {
    let fixture = WarmingFixture::new();
    fixture.0.get::<Warming>().unwrap().serve(Arc::new(IdleHost));
    let start = value!({"operation": "start_auto", "confidence_threshold": 0.7, "max_prewarmed_nodes": 10});
    assert_eq!(fixture.expect_outputs(start, ["auto_warming_active"]).await, [value!(true)]);
    assert!(fixture.0.get::<Warming>().unwrap().is_auto());
    assert_eq!(
        fixture.expect_outputs(value!({"operation": "stop_auto"}), ["auto_warming_active"]).await,
        [value!(false)]
    );
}

#[tokio::test]
async fn warming_without_a_host_reports_an_error() {
    let fixture = WarmingFixture::new();
    fixture.run(usage()).await.unwrap();
    let requests = [
        value!({"operation": "warm_nodes", "nodes_to_warm": ["report"]}),
        value!({"operation": "predict", "auto_execute": true, "confidence_threshold": 0}),
        value!({"operation": "warm_nodes", "auto_execute": true, "confidence_threshold": 0}),
    ];
    for request in requests {
        let outputs = fixture.run(request).await.unwrap();
        assert_eq!(
            (outputs.get("status"), outputs.get("warmed_count")),
            (Some(&value!("error")), Some(&value!(0)))
        );
        assert!(outputs.get("error").and_then(Value::as_str).unwrap().contains("not a host"), "{outputs:?}");
    }
}

#[tokio::test]
async fn invalid_input_is_rejected_with_a_hint() {
    let fixture = WarmingFixture::new();
    let usage_with = |name: &str, value: Value| {
        let mut inputs = usage().into_map().unwrap();
        inputs.insert(name, value);
        Value::from(inputs)
    };
    let cases = [
        (value!({"operation": "steal"}), "warming.operation"),
        (value!({"operation": "record_usage"}), "warming.input"),
        (value!({"operation": "warm_nodes"}), "warming.input"),
        (value!({"operation": "warm_nodes", "nodes_to_warm": [1]}), "warming.names"),
        (value!({"operation": "evaluate", "edge_node": "report"}), "warming.input"),
        (value!({"operation": "predict", "strategy": "magic"}), "warming.strategy"),
        (value!({"operation": "predict", "max_nodes": (-1)}), "warming.count"),
        (value!({"operation": "start_auto", "confidence_threshold": 1.5}), "warming.confidence"),
        (value!({"operation": "start_auto", "prediction_horizon": 0}), "config.seconds"),
        (usage_with("edge_node", value!("")), "warming.name"),
        (usage_with("location", value!([1])), "warming.location"),
        (usage_with("location", value!([91, 0])), "warming.location"),
        (usage_with("response_time", value!(f64::NAN)), "warming.response_time"),
        (usage_with("resource_usage", value!({"cpu": "much"})), "warming.amount"),
    ];
    for (inputs, code) in cases {
        let error = fixture.run(inputs.clone()).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, code), "{inputs:?}");
        assert!(error.hint().is_some(), "{inputs:?}");
    }
}

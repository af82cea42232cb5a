//! Tests of `EdgeData` on one host, with the default services. `host/api/src/tests/serve/edge_data_node.rs` has three hosts.

mod actions;
mod default_collections;
mod inputs;

use kailash_core::{Result, Services, Value, testing::NodeTest};
use kailash_edge::{
    coordination::Coordination,
    data::{DataHost, DataService},
    directory::HostProfile,
};
use serde_json::{Value as Json, json};

use super::EdgeData;

struct DataFixture(Services);

impl DataFixture {
    fn new() -> Self {
        Self(crate::add_services(Services::builder(), crate::EdgeServices::default()).unwrap().build())
    }

    /// Creates a fixture whose host `local` has the settings that `adjust` makes.
    async fn with_host(adjust: impl FnOnce(&mut DataHost)) -> Self {
        let fixture = Self::new();
        let mut profile = HostProfile::default();
        profile.id = "local".into();
        let mut host = DataHost::new(profile, Coordination::temporary());
        adjust(&mut host);
        fixture.service().attach(host).await.unwrap();
        fixture
    }

    fn service(&self) -> &DataService {
        self.0.get::<DataService>().unwrap()
    }

    fn collection_names(&self) -> Vec<String> {
        self.service().collections().iter().map(|collection| collection.name.to_string()).collect()
    }

    /// Runs a node without a config. Null stands for an absent input.
    async fn try_run(&self, mut inputs: Json) -> Result<Json> {
        inputs.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        let node = NodeTest::new::<EdgeData>(json!({}).into(), &self.0).unwrap();
        Ok(serde_json::to_value(Value::from(node.run(inputs.into()).await?)).unwrap())
    }

    /// Returns the outputs of an action that must succeed.
    async fn run(&self, inputs: Json) -> Json {
        let outputs = self.try_run(inputs.clone()).await.unwrap_or_else(|error| panic!("{inputs}: {error}"));
        assert_eq!(outputs["success"], true, "{inputs}: {outputs}");
        outputs
    }

    /// Returns the outputs of an action that must report a failure with `code`.
    async fn refused(&self, inputs: Json, code: &str) -> Json {
        let outputs = self.try_run(inputs.clone()).await.unwrap_or_else(|error| panic!("{inputs}: {error}"));
        assert_outputs(&outputs, &json!({"success": false, "code": code}));
        outputs
    }

    /// Writes `data` under `key`, with additional inputs.
    async fn write(&self, key: &str, data: Json, extra: Json) -> Json {
        self.run(merged(json!({"action": "write", "key": key, "data": data}), extra)).await
    }
}

fn merged(mut base: Json, extra: Json) -> Json {
    let Json::Object(extra) = extra else { panic!("{extra} is not a map") };
    base.as_object_mut().unwrap().extend(extra);
    base
}

/// Compares the outputs that `expected` names. Null stands for an absent one.
#[track_caller]
fn assert_outputs(outputs: &Json, expected: &Json) {
    for (name, value) in expected.as_object().unwrap() {
        assert_eq!(&outputs[name], value, "`{name}` in {outputs}");
    }
}

#[track_caller]
fn assert_mentions(text: &Json, part: &str) {
    assert!(text.as_str().is_some_and(|text| text.contains(part)), "{text} lacks {part}");
}

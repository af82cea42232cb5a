//! Tests of how `MQTTSubscribe` continues at the next start of a flow that keeps its state.

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::{
    Error,
    node::{Emit, Item, LocalDevice, Source, StageState},
};
use kailash_nodes_kit::testing::context;

use super::{peer::scripted_peer, *};

/// Stands for a flow with a durable link, through all its starts.
#[derive(Clone, Default)]
struct DurableFlow {
    device: Option<&'static str>,
    is_trial: bool,
    committed: StageState,
    items: Vec<Item>,
    failures: Vec<Error>,
    losses: Vec<Error>,
}

#[async_trait]
impl Emit for DurableFlow {
    async fn emit(&mut self, _: usize, items: Vec<Item>) -> Result<()> {
        self.items.extend(items);
        Ok(())
    }

    async fn leave_out(&mut self, _: Item, error: Error) -> Result<()> {
        self.failures.push(error);
        Ok(())
    }

    fn report_loss(&mut self, error: &Error) {
        self.losses.push(error.clone());
    }

    fn keeps_state(&self) -> bool {
        !self.is_trial
    }

    fn is_trial(&self) -> bool {
        self.is_trial
    }

    fn commit(&mut self, state: &mut StageState) -> Result<()> {
        self.committed = state.clone();
        Ok(())
    }
}

impl DurableFlow {
    fn open(&self, config: &Value) -> Box<dyn Source> {
        let mut services = Services::default();
        if let Some(device) = self.device {
            services = services.overlaid(LocalDevice(device.into()));
        }

        let node = NodeTest::new::<MqttSubscribe>(config.clone(), &services).unwrap();
        let mut source = node.source(&context(1)).unwrap();
        *source.state().unwrap() = self.committed.clone();
        source
    }

    /// Returns a source that has subscribed.
    async fn start(&mut self, config: &Value) -> Box<dyn Source> {
        let mut source = self.open(config);
        source.pull(&context(1), self).await.unwrap();
        source
    }

    /// Pulls until `last` has arrived, and returns the items since the previous call.
    async fn receive(&mut self, source: &mut Box<dyn Source>, last: &str) -> Vec<Item> {
        while !payloads_of(&self.items).contains(&last) {
            source.pull(&context(1), self).await.unwrap();
        }
        std::mem::take(&mut self.items)
    }

    async fn stop(&mut self, mut source: Box<dyn Source>) {
        source.finish(&context(1)).await.unwrap();
        self.committed = source.state().unwrap().clone();
    }

    /// Starts the source, and stops it when it has subscribed.
    async fn subscribe(&mut self, config: &Value) {
        let source = self.start(config).await;
        self.stop(source).await;
    }

    fn client_id(&self) -> &str {
        self.committed.get("session").unwrap().get("client_id").unwrap().as_str().unwrap()
    }

    fn loss_codes(&self) -> Vec<&str> {
        self.losses.iter().map(Error::code).collect()
    }
}

fn payloads_of(items: &[Item]) -> Vec<&str> {
    items.iter().filter_map(|item| item.value.get("payload")?.as_str()).collect()
}

#[tokio::test]
async fn refused_session_is_reported_and_messages_still_arrive() {
    let session_expiry_of_zero: &[u8] = &[0x20, 8, 0, 0, 5, 0x11, 0, 0, 0, 0];
    let suback_and_message: &[u8] = &[0x90, 4, 0, 1, 0, 1, 0x30, 5, 0, 1, b't', 0, b'7'];
    let broker = scripted_peer(vec![vec![session_expiry_of_zero, suback_and_message]]).await;
    let mut flow = DurableFlow::default();

    let mut source = flow.start(&value!({"broker": broker, "topics": "t"})).await;
    flow.receive(&mut source, "7").await;

    assert_eq!(flow.loss_codes(), ["mqtt.session_refused"]);
}

mod needs_mosquitto {
    use super::*;

    const VERSIONS: [&str; 2] = ["5", "3.1.1"];

    fn subscriber(broker: &TestBroker, version: &str, settings: Value) -> Value {
        let mut config = value!({"protocol_version": version, "topics": "t/+"}).into_map().unwrap();
        config.extend(settings.into_map().unwrap());
        with_broker(broker, config.into())
    }

    async fn send(broker: &TestBroker, topic: &str, payloads: &[&str]) {
        let messages: Vec<Value> = payloads.iter().copied().map(Value::from).collect();
        publish(broker, value!({}), value!({"topic": topic, "messages": messages})).await.unwrap();
    }

    async fn retain(broker: &TestBroker, topic: &str, payload: &str, qos: u8) {
        let inputs = value!({"topic": topic, "payload": payload});
        publish(broker, value!({"retain": true, "qos": qos}), inputs).await.unwrap();
    }

    #[tokio::test]
    async fn messages_wait_for_the_next_start() {
        for version in VERSIONS {
            let broker = TestBroker::start().await;
            let config = subscriber(&broker, version, value!({}));
            let mut flow = DurableFlow::default();
            let mut source = flow.start(&config).await;
            send(&broker, "t/1", &["before"]).await;
            flow.receive(&mut source, "before").await;
            flow.stop(source).await;

            send(&broker, "t/1", &["a", "b"]).await;
            let mut source = flow.start(&config).await;

            assert_eq!(payloads_of(&flow.receive(&mut source, "b").await), ["a", "b"], "{version}");
            assert!(flow.losses.is_empty(), "{version}: {:?}", flow.losses);
        }
    }

    #[tokio::test]
    async fn client_id_is_committed_before_the_broker_is_reached() {
        let mut broker = TestBroker::start().await;
        let config = subscriber(&broker, "5", value!({"timeout_s": 0.1}));
        let mut flow = DurableFlow::default();
        broker.kill().await;
        flow.open(&config).pull(&context(1), &mut flow).await.unwrap_err();
        let client_id = flow.client_id().to_owned();

        broker.restart().await;
        flow.subscribe(&subscriber(&broker, "5", value!({}))).await;

        broker.wait_for_log(&format!("Sending SUBACK to {client_id}")).await;
        assert!(flow.losses.is_empty(), "{:?}", flow.losses);
    }

    #[tokio::test]
    async fn copy_of_a_device_leaves_the_session_to_the_original() {
        let broker = TestBroker::start().await;
        let config = subscriber(&broker, "5", value!({}));
        let mut original = DurableFlow { device: Some("van-1"), ..DurableFlow::default() };
        original.subscribe(&config).await;
        send(&broker, "t/1", &["waiting"]).await;

        let mut copy = DurableFlow { device: Some("van-2"), ..original.clone() };
        copy.open(&config).release(&context(1)).await.unwrap();
        copy.subscribe(&config).await;

        assert_ne!(copy.client_id(), original.client_id());
        let mut source = original.start(&config).await;
        assert_eq!(payloads_of(&original.receive(&mut source, "waiting").await), ["waiting"]);
    }

    #[tokio::test]
    async fn run_leaves_the_session_of_its_client_id_to_the_flow() {
        for version in VERSIONS {
            let broker = TestBroker::start().await;
            let config = subscriber(&broker, version, value!({"client_id": "hall"}));
            let mut flow = DurableFlow::default();
            flow.subscribe(&config).await;
            send(&broker, "t/1", &["waiting"]).await;

            let brief = subscriber(&broker, version, value!({"client_id": "hall", "duration_s": 0.01}));
            let run = node::<MqttSubscribe>(&broker, brief).unwrap();
            run.run(value!({})).await.unwrap();
            run.stream(value!({}), vec![]).await.unwrap();

            let mut source = flow.start(&config).await;
            send(&broker, "t/1", &["end"]).await;
            assert_eq!(payloads_of(&flow.receive(&mut source, "end").await), ["waiting", "end"], "{version}");
        }
    }

    #[tokio::test]
    async fn trial_takes_nothing_from_the_session_of_its_client_id() {
        for settings in [value!({"client_id": "hall"}), value!({"client_id": "hall", "persistent": true})] {
            let broker = TestBroker::start().await;
            let config = subscriber(&broker, "5", settings.clone());
            let mut flow = DurableFlow::default();
            flow.subscribe(&config).await;
            send(&broker, "t/1", &["waiting"]).await;

            let mut trial = DurableFlow { is_trial: true, ..DurableFlow::default() };
            let mut source = trial.start(&config).await;
            send(&broker, "t/1", &["end"]).await;
            assert_eq!(payloads_of(&trial.receive(&mut source, "end").await), ["end"], "{settings:?}");

            let mut source = flow.start(&config).await;
            assert_eq!(
                payloads_of(&flow.receive(&mut source, "end").await),
                ["waiting", "end"],
                "{settings:?}"
            );
        }
    }

    #[tokio::test]
    async fn session_that_another_client_keeps_taking_over_is_reported() {
        let broker = TestBroker::start().await;
        // This version gives no reason for closing a connection.
        let config = subscriber(&broker, "3.1.1", value!({}));
        let mut flow = DurableFlow::default();
        let mut source = flow.start(&config).await;

        let _twin = flow.clone().start(&config).await;
        while flow.losses.is_empty() {
            source.pull(&context(1), &mut flow).await.unwrap();
        }

        assert_eq!(flow.loss_codes(), ["mqtt.client_id"]);
    }

    #[tokio::test]
    async fn retained_message_is_emitted_only_if_it_is_new() {
        for version in VERSIONS {
            let broker = TestBroker::start().await;
            let config = subscriber(&broker, version, value!({}));
            let mut flow = DurableFlow::default();
            retain(&broker, "t/1", "stored", 1).await;
            let mut source = flow.start(&config).await;
            retain(&broker, "t/2", "5", 1).await;
            retain(&broker, "t/2", "5", 1).await;
            send(&broker, "t/end", &["end"]).await;
            let first = flow.receive(&mut source, "end").await;
            assert_eq!(payloads_of(&first), ["stored", "5", "5", "end"], "{version}");
            flow.stop(source).await;

            // The session does not keep the first, and the broker sends the second twice.
            retain(&broker, "t/3", "missed", 0).await;
            retain(&broker, "t/4", "queued", 1).await;
            let mut source = flow.start(&config).await;
            send(&broker, "t/end", &["end"]).await;

            let second = flow.receive(&mut source, "end").await;
            assert_eq!(payloads_of(&second), ["queued", "missed", "end"], "{version}");
        }
    }

    #[tokio::test]
    async fn flow_can_ask_for_the_retained_state_at_each_start() {
        for version in VERSIONS {
            let broker = TestBroker::start().await;
            let config = subscriber(&broker, version, value!({"skip_retained": false}));
            let mut flow = DurableFlow::default();
            retain(&broker, "t/1", "state", 1).await;

            for _ in 0..2 {
                let mut source = flow.start(&config).await;
                let items = flow.receive(&mut source, "state").await;
                assert!(items[0].prior_wait() < Duration::from_secs(60), "{version}");
                flow.stop(source).await;
            }
        }
    }

    #[tokio::test]
    async fn retained_message_may_have_any_age() {
        let broker = TestBroker::start().await;
        let mut flow = DurableFlow::default();
        retain(&broker, "t/1", "open", 1).await;

        let mut source = flow.start(&subscriber(&broker, "5", value!({}))).await;

        assert!(flow.receive(&mut source, "open").await[0].prior_wait() > Duration::from_secs(365 * 86_400));
    }

    #[tokio::test]
    async fn whole_backlog_has_waited_since_the_stop_and_later_messages_have_not() {
        const HOUR: Duration = Duration::from_secs(3600);

        for (version, qos) in [("5", 1), ("3.1.1", 1), ("5", 2)] {
            let broker = TestBroker::start().await;
            let config = subscriber(&broker, version, value!({"qos": qos}));
            let mut flow = DurableFlow::default();
            flow.subscribe(&config).await;
            let stopped_at = flow.committed.get("complete_until").unwrap().as_i64().unwrap();
            flow.committed.set("complete_until", stopped_at - 3_600_000_000);

            let mut backlog = vec![value!("old"); 600];
            backlog.push(value!("last"));
            publish(&broker, value!({"qos": qos}), value!({"topic": "t/1", "messages": backlog}))
                .await
                .unwrap();
            let mut source = flow.start(&config).await;
            let items = flow.receive(&mut source, "last").await;

            assert_eq!(items.len(), 601, "{version}");
            for item in items {
                assert!((HOUR..2 * HOUR).contains(&item.prior_wait()), "{version}: {item:?}");
            }

            // The source needs a round trip to learn that the backlog has ended.
            let mut attempts = 0;
            loop {
                send(&broker, "t/1", &["new"]).await;
                if flow.receive(&mut source, "new").await[0].prior_wait() < HOUR {
                    break;
                }
                attempts += 1;
                assert!(attempts < 100, "{version}: new messages still count as old");
            }
        }
    }

    #[tokio::test]
    async fn removed_topic_is_no_longer_delivered() {
        for version in VERSIONS {
            let broker = TestBroker::start().await;
            let mut flow = DurableFlow::default();
            flow.subscribe(&subscriber(&broker, version, value!({"topics": ["a/#", "b", "c"]}))).await;
            send(&broker, "a/1", &["queued"]).await;
            send(&broker, "a/kept", &["kept"]).await;

            let config = subscriber(&broker, version, value!({"topics": ["a/kept", "c"]}));
            flow.subscribe(&config).await;
            let mut source = flow.start(&config).await;
            send(&broker, "a/1", &["later"]).await;
            send(&broker, "b", &["later"]).await;
            send(&broker, "c", &["end"]).await;

            assert_eq!(payloads_of(&flow.receive(&mut source, "end").await), ["kept", "end"], "{version}");
        }
    }

    #[tokio::test]
    async fn released_session_is_gone_and_a_start_reports_its_loss() {
        for version in VERSIONS {
            let broker = TestBroker::start().await;
            let config = subscriber(&broker, version, value!({}));
            let mut flow = DurableFlow::default();
            flow.subscribe(&config).await;

            flow.open(&config).release(&context(1)).await.unwrap();
            flow.subscribe(&config).await;

            assert_eq!(flow.loss_codes(), ["mqtt.session_lost"], "{version}");
        }
    }

    #[tokio::test]
    async fn session_that_the_config_asks_for_outlives_its_flow() {
        let broker = TestBroker::start().await;
        let config = subscriber(&broker, "5", value!({"client_id": "hall", "persistent": true}));
        let mut flow = DurableFlow::default();
        flow.subscribe(&config).await;
        send(&broker, "t/1", &["waiting"]).await;

        flow.open(&config).release(&context(1)).await.unwrap();

        let mut successor = DurableFlow::default();
        let mut source = successor.start(&config).await;
        assert_eq!(payloads_of(&successor.receive(&mut source, "waiting").await), ["waiting"]);
    }

    #[tokio::test]
    async fn session_ends_with_its_source_or_when_the_config_declines_it() {
        for settings in [value!({"duration_s": 0.01}), value!({"persistent": false})] {
            let broker = TestBroker::start().await;
            let config = subscriber(&broker, "5", value!({}));
            let mut flow = DurableFlow::default();
            flow.subscribe(&config).await;

            flow.clone().subscribe(&subscriber(&broker, "5", settings.clone())).await;
            flow.subscribe(&config).await;

            assert_eq!(flow.loss_codes(), ["mqtt.session_lost"], "{settings:?}");
        }
    }

    #[tokio::test]
    async fn oversized_message_fails_alone() {
        for version in VERSIONS {
            let broker = TestBroker::start().await;
            let mut flow = DurableFlow::default();
            let mut source = flow.start(&subscriber(&broker, version, value!({}))).await;

            let inputs = value!({"topic": "t/1", "messages": [("x".repeat(1_500_000)), "short"]});
            publish(&broker, value!({"max_payload_bytes": 2_000_000}), inputs).await.unwrap();

            assert_eq!(payloads_of(&flow.receive(&mut source, "short").await), ["short"], "{version}");
            assert_eq!(
                flow.failures.iter().map(Error::code).collect::<Vec<_>>(),
                ["mqtt.too_large"],
                "{version}"
            );
        }
    }
}

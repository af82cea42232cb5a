//! Tests both nodes against Redis, with restarts of either side.

mod needs_redis {
    use std::future::{pending, ready};

    use async_trait::async_trait;
    use base64::{Engine, prelude::BASE64_STANDARD};
    use kailash_core::{
        Map, Registry, Result, Services, Value,
        node::{BoxFuture, Emit, Item, LocalDevice, Source, StageState},
        testing::NodeTest,
        value,
    };
    use kailash_nodes_kit::testing::{FlowOutput, flow_context};
    use kailash_test_support::{redis::RedisServer, wait::Wait};

    fn node(type_name: &str, redis: &RedisServer, config: &Value) -> NodeTest {
        node_with(type_name, redis, config, &Services::default())
    }

    fn node_with(type_name: &str, redis: &RedisServer, config: &Value, services: &Services) -> NodeTest {
        let mut registry = Registry::new();
        crate::redis_queue::register(&mut registry).unwrap();
        let mut config: Map = config.as_map().unwrap().clone();
        config.extend([("url".into(), redis.url().into()), ("key".into(), "camera".into())]);
        NodeTest::from_registry(&registry, type_name, config.into(), services, &[]).unwrap()
    }

    /// Opens a reader at a checkpoint.
    fn open(reader: &NodeTest, state: &StageState) -> Box<dyn Source> {
        let mut source = reader.source(&flow_context()).unwrap();
        *source.state().unwrap() = state.clone();
        source
    }

    /// Pulls until `count` entries have come, or four times.
    async fn pull(source: &mut dyn Source, count: usize) -> FlowOutput {
        let mut out = FlowOutput::default();
        for _ in 0..4 {
            if out.items.len() + out.failed.len() < count {
                source.pull(&flow_context(), &mut out).await.unwrap();
            }
        }
        out
    }

    fn payloads(out: &FlowOutput) -> Value {
        out.items.iter().map(|item| item.get("payload").unwrap().clone()).collect()
    }

    #[tokio::test]
    async fn entry_comes_again_until_its_checkpoint_is_stored() {
        let redis = RedisServer::on_tcp("");
        let write =
            async |data| node("RedisWriter", &redis, &value!({})).run(value!({"data": data})).await.unwrap();
        write(value!([{"n": 1, "text": "a"}, "b"])).await;
        let reader = node("RedisReader", &redis, &value!({"format": "auto"}));
        let mut state = StageState::default();
        for _ in 0..2 {
            let mut source = open(&reader, &StageState::default());
            assert_eq!(
                payloads(&pull(&mut *source, 2).await),
                value!([{"n": 1, "text": "a"}, {"data": "b"}])
            );
            state = source.state().unwrap().clone();
        }
        write(value!([{"n": 3}])).await;
        assert_eq!(payloads(&pull(&mut *open(&reader, &state), 1).await), value!([{"n": 3}]));
        let pending: (u64, redis::Value, redis::Value, redis::Value) =
            redis.query("XPENDING camera test/node");
        assert_eq!(pending.0, 1, "only the last entry is not acknowledged");
    }

    #[tokio::test]
    async fn entries_of_a_dead_member_are_taken_over_and_a_bad_one_fails_alone() {
        let redis = RedisServer::on_tcp("");
        for command in [
            "XADD camera 1-1 v trimmed",
            "XADD camera 2-1 v {bad",
            "XADD camera 3-1 v 2",
            "XGROUP CREATE camera kailash 0",
            "XREADGROUP GROUP kailash dead STREAMS camera >",
            // The dead member has held them for ten minutes, however quickly this test runs.
            "XCLAIM camera kailash dead 0 1-1 2-1 3-1 IDLE 600000",
            "XDEL camera 1-1",
        ] {
            redis.query::<redis::Value>(command);
        }
        let reader =
            node("RedisReader", &redis, &value!({"group": "kailash", "format": "json", "claim_after": "9m"}));
        let out = pull(&mut *open(&reader, &StageState::default()), 3).await;
        assert_eq!((payloads(&out), out.failed.len()), (value!([{"v": 2}]), 2));
    }

    #[tokio::test]
    async fn element_of_a_list_survives_a_crash_of_the_reader_and_of_redis() {
        let mut redis = RedisServer::on_tcp("--appendonly yes --appendfsync always");
        let list = value!({"kind": "list"});
        node("RedisWriter", &redis, &value!({"kind": "list", "max_length": 2}))
            .run(value!({"data": ["a", "b", "c"]}))
            .await
            .unwrap();
        let reader = node("RedisReader", &redis, &list);
        let mut source = open(&reader, &StageState::default());
        assert_eq!(payloads(&pull(&mut *source, 2).await), value!(["b", "c"]));
        redis.kill();
        let lost = source.pull(&flow_context(), &mut FlowOutput::default()).await.unwrap_err();
        assert_eq!(lost.code(), "server.unreachable");
        redis.restart(true);
        redis.query::<u64>("RPUSH camera d");
        assert_eq!(
            payloads(&pull(&mut *open(&reader, &StageState::default()), 3).await),
            value!(["b", "c", "d"])
        );
        let as_stream = node("RedisWriter", &redis, &value!({}));
        redis.query::<u64>("RPUSH camera e");
        assert_eq!(as_stream.run(value!({"data": [1]})).await.unwrap_err().code(), "redis.kind");
    }

    /// The output of a source that has never had a checkpoint.
    #[derive(Default)]
    struct NewOutput(FlowOutput);

    #[async_trait]
    impl Emit for NewOutput {
        async fn emit(&mut self, port: usize, items: Vec<Item>) -> Result<()> {
            self.0.emit(port, items).await
        }

        fn is_before_first_checkpoint(&self) -> bool {
            true
        }
    }

    /// Returns a server on which `member` of the group `kailash` has read the first of two entries.
    fn server_with_shared_group(member: &str) -> RedisServer {
        let redis = RedisServer::on_tcp("");
        for command in [
            "XADD camera 1-1 v first",
            "XGROUP CREATE camera kailash 0",
            &format!("XREADGROUP GROUP kailash {member} NOACK STREAMS camera >"),
            "XADD camera 2-1 v second",
        ] {
            redis.query::<redis::Value>(command);
        }
        redis
    }

    #[tokio::test]
    async fn reader_gets_the_entries_that_another_has_read() {
        let redis = server_with_shared_group("other");
        let mut source = open(&node("RedisReader", &redis, &value!({})), &StageState::default());

        assert_eq!(payloads(&pull(&mut *source, 2).await), value!([{"v": "first"}, {"v": "second"}]));
    }

    fn reader_on(device: &str, redis: &RedisServer) -> NodeTest {
        node_with(
            "RedisReader",
            redis,
            &value!({}),
            &Services::default().overlaid(LocalDevice(device.into())),
        )
    }

    #[tokio::test]
    async fn each_device_gets_every_entry_and_a_copy_continues_where_it_was_made() {
        let redis = RedisServer::on_tcp("");
        redis.query::<String>("XADD camera 1-1 v first");
        let mut original = open(&reader_on("van-1", &redis), &StageState::default());
        assert_eq!(payloads(&pull(&mut *original, 1).await), value!([{"v": "first"}]));
        original.finish(&flow_context()).await.unwrap();
        let card = original.state().unwrap().clone();
        redis.query::<String>("XADD camera 2-1 v second");

        for device in ["van-1", "van-2"] {
            let mut source = open(&reader_on(device, &redis), &card);
            assert_eq!(payloads(&pull(&mut *source, 1).await), value!([{"v": "second"}]), "{device}");
            source.finish(&flow_context()).await.unwrap();
        }

        let mut other = open(&reader_on("van-3", &redis), &StageState::default());
        assert_eq!(payloads(&pull(&mut *other, 2).await), value!([{"v": "first"}, {"v": "second"}]));
    }

    #[tokio::test]
    async fn new_reader_does_not_take_the_place_of_one_with_its_name() {
        let redis = server_with_shared_group("node");
        let mut source = open(&node("RedisReader", &redis, &value!({})), &StageState::default());

        let mut out = NewOutput::default();
        for _ in 0..2 {
            source.pull(&flow_context(), &mut out).await.unwrap();
        }

        assert_eq!(payloads(&out.0), value!([{"v": "first"}, {"v": "second"}]));
    }

    #[tokio::test]
    async fn reader_of_an_earlier_release_stays_in_its_group() {
        let redis = server_with_shared_group("node");
        let reader = node("RedisReader", &redis, &value!({}));
        let mut source = open(&reader, &StageState::default());
        assert_eq!(payloads(&pull(&mut *source, 1).await), value!([{"v": "second"}]));

        redis.query::<u64>("XGROUP DELCONSUMER camera kailash node");
        redis.query::<String>("XADD camera 3-1 v third");
        let mut source = open(&reader, source.state().unwrap());
        assert_eq!(payloads(&pull(&mut *source, 1).await), value!([{"v": "third"}]));
    }

    #[tokio::test]
    async fn elements_that_an_earlier_release_has_taken_are_not_lost() {
        let redis = RedisServer::on_tcp("");
        redis.query::<u64>("RPUSH camera:taken:kailash:node a");
        redis.query::<u64>("RPUSH camera b");
        let mut source =
            open(&node("RedisReader", &redis, &value!({"kind": "list"})), &StageState::default());

        assert_eq!(payloads(&pull(&mut *source, 2).await), value!(["a", "b"]));
    }

    #[tokio::test]
    async fn nothing_comes_again_after_a_stop() {
        for kind in ["stream", "list"] {
            let redis = RedisServer::on_tcp("");
            let config = value!({"kind": kind});
            node("RedisWriter", &redis, &config).run(value!({"data": ["a", "b"]})).await.unwrap();
            let reader = node("RedisReader", &redis, &config);
            let mut source = open(&reader, &StageState::default());
            assert_eq!(pull(&mut *source, 2).await.items.len(), 2, "{kind}");

            source.finish(&flow_context()).await.unwrap();

            node("RedisWriter", &redis, &config).run(value!({"data": ["c"]})).await.unwrap();
            let out = pull(&mut *open(&reader, &StageState::default()), 1).await;
            assert_eq!(out.items.len(), 1, "{kind}");
        }
    }

    #[tokio::test]
    async fn list_is_emptied_although_the_server_is_full() {
        let redis = RedisServer::on_tcp("");
        let mut source =
            open(&node("RedisReader", &redis, &value!({"kind": "list"})), &StageState::default());
        let mut idle = IdleOutput { out: FlowOutput::default(), is_interrupted: false };
        source.pull(&flow_context(), &mut idle).await.unwrap();

        redis.query::<u64>("RPUSH camera a b c");
        redis.query::<()>("CONFIG SET maxmemory 1");
        for _ in 0..2 {
            source.pull(&flow_context(), &mut idle).await.unwrap();
        }

        assert_eq!(payloads(&idle.out), value!(["a", "b", "c"]));
        assert_eq!(redis.query::<u64>("DBSIZE"), 0);
    }

    #[tokio::test]
    async fn only_new_skips_nothing_after_the_stream_was_lost() {
        let config = value!({"only_new": true});
        for is_durable in [true, false] {
            let redis = RedisServer::on_tcp("");
            redis.query::<String>("XADD camera 1-1 v old");
            let reader = node("RedisReader", &redis, &config);
            let mut source = open(&reader, &StageState::default());
            source.pull(&flow_context(), &mut FlowOutput::default()).await.unwrap();

            redis.query::<()>("FLUSHALL");
            redis.query::<String>("XADD camera 1-1 v new");
            let mut source = if is_durable {
                open(&node("RedisReader", &redis, &config), source.state().unwrap())
            } else {
                open(&reader, &StageState::default())
            };

            assert_eq!(payloads(&pull(&mut *source, 1).await), value!([{"v": "new"}]), "{is_durable}");
        }
    }

    #[tokio::test]
    async fn only_new_repeats_nothing_after_the_group_was_destroyed() {
        let redis = RedisServer::on_tcp("");
        redis.query::<String>("XADD camera * v old");
        let reader = node("RedisReader", &redis, &value!({"only_new": true}));
        let mut source = open(&reader, &StageState::default());
        source.pull(&flow_context(), &mut FlowOutput::default()).await.unwrap();

        for value in ["first", "second"] {
            redis.query::<u64>("XGROUP DESTROY camera test/node");
            redis.query::<String>(&format!("XADD camera * v {value}"));
            source = open(&reader, &source.state().unwrap().clone());

            assert_eq!(payloads(&pull(&mut *source, 1).await), value!([{"v": value}]));
        }
    }

    #[tokio::test]
    async fn reader_needs_no_right_to_create_a_group_that_exists() {
        let redis = RedisServer::on_tcp("");
        redis.query::<()>("ACL SETUSER reader on >s3cret-4711 ~camera +xreadgroup +xack +xautoclaim");
        redis.query::<String>("XADD camera * v 1");
        let password = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&password, "s3cret-4711").unwrap();
        let password = format!("file:{}", password.path().display());
        let reader = node(
            "RedisReader",
            &redis,
            &value!({"username": "reader", "password": password, "only_new": true}),
        );

        let mut source = open(&reader, &StageState::default());
        let missing = source.pull(&flow_context(), &mut FlowOutput::default()).await.unwrap_err();
        assert!(missing.hint().unwrap_or_default().contains("XGROUP CREATE"), "{missing}");

        redis.query::<()>("XGROUP CREATE camera test/node 0");
        let out = pull(&mut *open(&reader, &StageState::default()), 1).await;
        assert_eq!(payloads(&out), value!([{"v": "1"}]));
    }

    /// The output of a flow whose last pull had no items.
    struct IdleOutput {
        out: FlowOutput,
        is_interrupted: bool,
    }

    #[async_trait]
    impl Emit for IdleOutput {
        async fn emit(&mut self, port: usize, items: Vec<Item>) -> Result<()> {
            self.out.emit(port, items).await
        }

        fn interruption(&self) -> Option<BoxFuture<'static, ()>> {
            Some(if self.is_interrupted { Box::pin(ready(())) } else { Box::pin(pending()) })
        }
    }

    /// Returns a reader of a `kind` of key whose pull was interrupted while it slept.
    async fn sleeping_reader(redis: &RedisServer, kind: &str) -> Box<dyn Source> {
        let mut source = open(&node("RedisReader", redis, &value!({"kind": kind})), &StageState::default());
        let mut out = IdleOutput { out: FlowOutput::default(), is_interrupted: true };
        for _ in 0..3 {
            source.pull(&flow_context(), &mut out).await.unwrap();
        }

        let is_blocked = async || redis.query::<String>("INFO clients").contains("blocked_clients:1");
        Wait::new("the reader waits at the server").until(is_blocked).await;
        source
    }

    #[tokio::test]
    async fn entry_that_ends_an_interrupted_sleep_reaches_the_same_reader_or_the_next() {
        for (kind, restarts) in [("stream", false), ("stream", true), ("list", false), ("list", true)] {
            let redis = RedisServer::on_tcp("");
            let config = value!({"kind": kind});
            let mut source = sleeping_reader(&redis, kind).await;

            node("RedisWriter", &redis, &config).run(value!({"data": ["a"]})).await.unwrap();
            if restarts {
                source = open(&node("RedisReader", &redis, &config), &StageState::default());
            }

            assert_eq!(pull(&mut *source, 1).await.items.len(), 1, "{kind}, {restarts}");
        }
    }

    #[tokio::test]
    async fn frames_pass_in_all_four_layouts_of_edgeflow() {
        // The id 1, a time, `{"n": 0}`, and `payload 0`.
        let frame = BASE64_STANDARD.decode("AAAAAUHaUkgAAAAAAAAACHsibiI6IDB9cGF5bG9hZCAw").unwrap();
        let control = RedisServer::on_tcp("");
        let data = RedisServer::on_tcp("");
        for (kind, is_dual) in [("stream", false), ("stream", true), ("list", false), ("list", true)] {
            control.query::<()>("FLUSHALL");
            let content: &[u8] = if is_dual { b"1" } else { &frame };
            let push = match kind {
                "stream" => redis::cmd("XADD")
                    .arg(&["camera", "*", if is_dual { "frame_id" } else { "data" }])
                    .arg(content)
                    .clone(),
                _ => redis::cmd("RPUSH").arg("camera").arg(content).clone(),
            };
            push.exec(&mut control.connection()).unwrap();
            redis::cmd("SET").arg("camera:data:1").arg(&frame).exec(&mut data.connection()).unwrap();
            let config = value!({"kind": kind, "edgeflow": true, "data_url": (is_dual.then(|| data.url()))});
            let jpeg = Value::bytes(b"\xff\xd8".to_vec());
            node("RedisWriter", &control, &config).run(value!({"data": [(jpeg.clone())]})).await.unwrap();
            let out =
                pull(&mut *open(&node("RedisReader", &control, &config), &StageState::default()), 2).await;
            assert_eq!(out.items, [Value::bytes(b"payload 0".to_vec()), jpeg], "{kind} {is_dual}");
        }
        let config = value!({"kind": "list", "edgeflow": true, "data_url": (data.url()), "consumer": "late"});
        control.query::<u64>("RPUSH camera 7");
        let expired =
            pull(&mut *open(&node("RedisReader", &control, &config), &StageState::default()), 1).await;
        assert_eq!(expired.failed[0].1, "redis.entry");
    }
}

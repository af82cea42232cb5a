//! Every node type that has a peer shows that the peer has frozen, is gone and is back, although no item passes.

use std::{
    any::Any,
    collections::{BTreeMap, BTreeSet},
    net::TcpStream,
    os::unix::process::CommandExt,
    process::Command,
    sync::Mutex,
    time::Duration,
};

use kailash_test_support::{
    free_address,
    host::{HostProcess, SERVE},
    postgres::TestServer,
    process::{ChildProcess, KillOnDrop},
    redis::RedisServer,
    site::{SerialCable, mosquitto, python_server},
    wait::{Wait, block_until},
};
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};

use crate::cli::support::Folder;

/// The time within which a node must notice a frozen peer, where it has a setting for that.
const KEEP_ALIVE_S: u64 = 4;

/// The types whose protocol has no question that a peer must answer. To them, a frozen peer is only a quiet one.
const WITHOUT_PINGS: [&str; 4] = ["SerialReader", "SerialWriter", "SocketReader", "SocketWriter"];

/// A relay to a server. Dropping it ends its connections, and its address then refuses new ones.
struct NetworkCable(KillOnDrop);

impl NetworkCable {
    fn plug_in(near: &str, server: &str) -> Self {
        let (host, port) = near.split_once(':').unwrap();
        // A frozen relay with a full backlog would stop accepting connections, which is easier to notice.
        let ends =
            [format!("TCP-LISTEN:{port},bind={host},fork,reuseaddr,backlog=1024"), format!("TCP:{server}")];
        let socat = KillOnDrop(Command::new("socat").args(ends).process_group(0).spawn().unwrap());
        block_until("socat listens", || TcpStream::connect(near).is_ok());
        Self(socat)
    }

    /// Sends `signal` to the relay. After `STOP`, its connections stay open and new ones succeed, but nothing passes.
    fn signal(&self, signal: Signal) {
        kill_process_group(Pid::from_child(&self.0.0), signal).unwrap();
    }
}

impl Drop for NetworkCable {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
    }
}

/// The servers, and one node of each type that talks to them.
struct Site {
    folder: Folder,
    /// Each node has the name of its type.
    nodes: BTreeMap<&'static str, Value>,
    /// The address of each server by the address that the nodes use.
    routes: BTreeMap<String, String>,
    servers: Vec<Box<dyn Any>>,
}

impl Site {
    /// Keeps `server` running, and returns the address by which nodes reach it.
    fn serve(&mut self, server: impl Any, address: &str) -> String {
        block_until("the server listens", || TcpStream::connect(address).is_ok());
        self.servers.push(Box::new(server));

        let near = free_address();
        self.routes.insert(near.clone(), address.to_owned());
        near
    }

    fn source(&mut self, name: &'static str, config: Value) {
        let mut node = json!({"type": name});
        node["config"] = config;
        self.nodes.insert(name, node);
    }

    /// Adds a node whose `input` is linked to a source that never emits.
    fn sink(&mut self, name: &'static str, input: &str, config: Value) {
        self.source(name, config);
        self.nodes.get_mut(name).unwrap()["from"] = json!({input: "silent"});
    }

    /// Connects all nodes to their peers until the result is dropped.
    fn plug_in(&self) -> (Vec<NetworkCable>, [SerialCable; 2]) {
        let network: Vec<_> =
            self.routes.iter().map(|(near, server)| NetworkCable::plug_in(near, server)).collect();
        (network, ["scale", "printer"].map(|name| SerialCable::plug_in(&self.folder.path(name))))
    }

    fn document(&self) -> String {
        let mut nodes = json!({"silent": {"type": "JSONLinesReader", "config": {"file_path": "empty.jsonl", "follow": true}}});
        for (name, node) in &self.nodes {
            nodes[name] = node.clone();
            // A node without links would be a setup step.
            if node.get("from").is_none() {
                let consumer = json!({"type": "Expression", "from": name, "stream": "realtime", "config": {"expression": "1"}});
                nodes[format!("after{name}")] = consumer;
            }
        }
        json!({"format": "2.0", "name": "site", "nodes": nodes}).to_string()
    }

    fn add_brokers(&mut self) {
        let (broker, address) = mosquitto();
        let broker = format!("mqtt://{}", self.serve(broker, &address));
        self.source(
            "MQTTSubscribe",
            json!({"broker": broker, "topics": ["doors"], "keep_alive_s": KEEP_ALIVE_S}),
        );
        self.sink(
            "MQTTPublish",
            "payload",
            json!({"broker": broker, "topic": "doors", "keep_alive_s": KEEP_ALIVE_S}),
        );

        let redis = RedisServer::on_tcp("");
        let address = redis.url().replace("redis://", "");
        let url = format!("redis://{}", self.serve(redis, &address));
        self.source("RedisReader", json!({"url": url, "key": "orders"}));
        self.sink("RedisWriter", "data", json!({"url": url, "key": "orders"}));
    }

    fn add_databases(&mut self) {
        let postgres = TestServer::start();
        let url = postgres.address("postgres");
        let address = format!("127.0.0.1:{}", postgres.port);
        let url = url.replace(&address, &self.serve(postgres, &address));
        self.folder.write("postgres.url", url);
        let url = format!("file:{}", self.folder.path("postgres.url").display());
        self.sink("SQLDatabase", "parameters", json!({"connection_string": url, "query": "SELECT 1"}));
        self.sink(
            "SQLBulkUpsert",
            "rows",
            json!({"connection_string": url, "table": "t", "key_columns": ["a"]}),
        );

        let address = free_address();
        let config = format!(
            "reporting-enabled = false\nbind-address = '{}'\n[http]\nbind-address = '{address}'\n[meta]\ndir = 'meta'\n\
             [data]\ndir = 'data'\nwal-dir = 'wal'\n[monitor]\nstore-enabled = false\n",
            free_address()
        );
        self.folder.write("influx/conf", config);
        let mut command = Command::new("influxd");
        command.args(["-config", "conf"]).current_dir(self.folder.path("influx"));
        let influx = ChildProcess::start(command.env("INFLUXDB_REPORTING_DISABLED", "true"));
        let url = format!("http://{}", self.serve(influx, &address));
        self.sink("InfluxDBWriter", "data", json!({"url": url, "database": "plant", "measurement": "meter"}));
    }

    fn add_machines(&mut self) {
        let address = free_address();
        let meter = self.serve(python_server("modbus", &["tcp", &address]), &address);
        let registers = json!([{"name": "setpoint", "address": 10, "table": "holding", "type": "int16"}]);
        self.source("ModbusRead", json!({"address": meter, "registers": registers, "every": 1}));
        self.sink("ModbusWrite", "values", json!({"address": meter, "registers": registers}));

        let plc_address = free_address();
        let plc = self.serve(python_server("s7", &[&plc_address]), &plc_address);
        let variables = json!([{"name": "setpoint", "address": "DB1.DBD20", "type": "Real"}]);
        self.source("S7Read", json!({"address": plc, "variables": variables, "every": 1}));
        self.sink("S7Write", "values", json!({"address": plc, "variables": variables}));

        // Any server that stays silent serves as the other end of a plain socket.
        let socket = self.serve((), &address);
        self.source("SocketReader", json!({"connect": socket}));
        self.sink("SocketWriter", "message", json!({"address": socket}));

        self.folder.write("scale/.keep", "");
        self.folder.write("printer/.keep", "");
        self.source("SerialReader", json!({"device": self.folder.path("scale/near")}));
        self.sink("SerialWriter", "message", json!({"device": self.folder.path("printer/near")}));
    }

    fn add_web_socket(&mut self) {
        use axum::extract::ws::WebSocketUpgrade;

        let runtime = tokio::runtime::Runtime::new().unwrap();
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let listen = async |upgrade: WebSocketUpgrade| {
            upgrade.on_upgrade(async |mut socket| while let Some(Ok(_)) = socket.recv().await {})
        };
        let service = axum::Router::new().route("/feed", axum::routing::get(listen));
        runtime.spawn(async move { axum::serve(listener, service).await });

        let url = format!("ws://{}/feed", self.serve(runtime, &address));
        self.source("WebSocket", json!({"url": url, "listen_only": true, "heartbeat_s": KEEP_ALIVE_S}));
    }

    #[cfg(feature = "opcua")]
    fn add_opcua(&mut self) {
        let address = free_address();
        let address = format!("opc.tcp://{}", self.serve(python_server("opcua", &[&address]), &address));
        let mut config = json!({"address": address, "security": "none", "namespace": "urn:example:oven",
            "variables": {"setpoint": "s=Setpoint"}, "timeout": KEEP_ALIVE_S});
        self.sink("OPCUAWrite", "values", config.clone());
        config["every"] = json!(1);
        self.source("OPCUARead", config);
    }

    #[cfg(feature = "vision")]
    fn add_cameras(&mut self) {
        let video = format!("{}/examples/data/vision/bunny_320x180_mjpeg.avi", env!("CARGO_MANIFEST_DIR"));
        let address = free_address();
        let nodes = json!({
            "video": {"type": "VideoReader", "config": {"file_path": video, "repeat": 0, "fps": 2}},
            "show": {"type": "Gateway", "from": {"door": "video"}, "stream": "realtime",
                "config": {"listen": address, "streams": ["door"]}},
        });
        self.folder.write("camera.json", json!({"format": "2.0", "nodes": nodes}).to_string());
        let camera = ChildProcess::start(&mut self.folder.command(&["flow", "run", "camera.json"]));
        let url = format!("http://{}/streams/door/video", self.serve(camera, &address));
        self.source("MJPEGCamera", json!({"url": url, "timeout_s": KEEP_ALIVE_S}));

        let address = free_address();
        let publish = "-nostdin -loglevel error -re -f lavfi -i testsrc=size=64x48:rate=5 -g 1 -f rtsp -rtsp_transport tcp";
        let config = format!(
            "rtspAddress: {address}\nrtspTransports: [tcp]\nrtmp: no\nhls: no\nwebrtc: no\nsrt: no\npaths: {{ door: {{}} }}\n"
        );
        self.folder.write("rtsp.yml", config);
        // This program is in `TARGET/debug/deps`.
        let program =
            std::env::current_exe().unwrap().ancestors().nth(3).unwrap().join("mediamtx/bin/mediamtx");
        let server = ChildProcess::start(Command::new(program).arg(self.folder.path("rtsp.yml")));
        let url = format!("rtsp://{}/door", self.serve(server, &address));
        let mut publisher = Command::new("ffmpeg");
        publisher.args(publish.split(' ')).arg(format!("rtsp://{address}/door"));
        self.servers.push(Box::new(ChildProcess::start(&mut publisher)));
        self.source("VideoReader", json!({"url": url, "timeout_s": KEEP_ALIVE_S}));
    }

    /// Returns the cluster, because clients learn the address of a broker from it and would bypass a relay.
    #[cfg(feature = "kafka")]
    fn add_kafka(
        &mut self,
    ) -> rdkafka::mocking::MockCluster<'static, rdkafka::producer::DefaultProducerContext> {
        let cluster = rdkafka::mocking::MockCluster::new(1).unwrap();
        cluster.create_topic("orders", 1, 1).unwrap();
        let brokers = cluster.bootstrap_servers();
        self.source(
            "KafkaConsumer",
            json!({"brokers": brokers, "topics": ["orders"], "group_id": "billing"}),
        );
        self.sink("StreamPublisher", "value", json!({"brokers": brokers, "topic": "orders"}));
        cluster
    }
}

#[derive(Clone, Copy, Debug)]
enum PeerState {
    Answering,
    Frozen,
    Gone,
}

/// Waits until every node of `site` reports that it is connected, or is not and is failing for a reason, as fits `peers`.
fn wait_for_all(host: &HostProcess, site: &Site, peers: PeerState) {
    let agrees = |node: &Value| {
        let connected = match peers {
            PeerState::Answering => true,
            PeerState::Frozen => WITHOUT_PINGS.contains(&node["node"].as_str().unwrap()),
            PeerState::Gone => false,
        };
        let is_explained = node["health"] == "failing" && node["connection"]["reason"].is_string();
        node["connection"]["connected"] == connected && is_explained != connected
    };
    let last_seen = Mutex::new(Value::Null);
    let others = || {
        let flow = host.json("flow status site");
        let nodes = flow["nodes"].as_array().unwrap().clone();
        assert!(!nodes.is_empty(), "{flow}");
        let has_peer = |node: &Value| site.nodes.contains_key(node["node"].as_str().unwrap());
        nodes.into_iter().filter(|node| has_peer(node) && !agrees(node)).collect::<Vec<_>>()
    };

    // A loss shows within ten seconds, and the rest is for a busy machine. A return also waits for a backoff.
    let seconds = if matches!(peers, PeerState::Answering) { 60 } else { 25 };
    Wait::new(&format!("all nodes show that their peer is {peers:?}"))
        .within(Duration::from_secs(seconds))
        .every_ms(500)
        .logs(|| format!("{}\n{}", host.log(), last_seen.lock().unwrap()))
        .blocking(|| {
            let others = others();
            *last_seen.lock().unwrap() = json!(others);
            others.is_empty().then_some(())
        });
}

#[test]
fn every_type_with_a_peer_reports_its_freeze_its_loss_and_its_return() {
    let folder = Folder::with("empty.jsonl", "");
    let mut site = Site { folder, nodes: BTreeMap::new(), routes: BTreeMap::new(), servers: Vec::new() };
    site.add_brokers();
    site.add_databases();
    site.add_machines();
    site.add_web_socket();
    #[cfg(feature = "opcua")]
    site.add_opcua();
    #[cfg(feature = "vision")]
    site.add_cameras();
    #[cfg(feature = "kafka")]
    let kafka = site.add_kafka();

    let registry = kailash::catalog();
    let with_peer =
        registry.types().into_iter().map(|registered| registered.spec()).filter(|spec| spec.has_peer);
    let tested: BTreeSet<&str> = site.nodes.keys().copied().collect();
    assert_eq!(
        with_peer.map(|spec| spec.name).collect::<BTreeSet<_>>(),
        tested,
        "each needs a node in this test"
    );

    let cables = site.plug_in();
    site.folder.write("site.json", site.document());
    let host = HostProcess::serve(&site.folder, &site.folder.command(&SERVE));
    host.ok("flow deploy site.json");
    wait_for_all(&host, &site, PeerState::Answering);

    for cable in &cables.0 {
        cable.signal(Signal::STOP);
    }
    #[cfg(feature = "kafka")]
    kafka.broker_round_trip_time(1, Duration::from_secs(600)).unwrap();
    wait_for_all(&host, &site, PeerState::Frozen);

    for cable in &cables.0 {
        cable.signal(Signal::CONT);
    }
    #[cfg(feature = "kafka")]
    {
        // The mock keeps the delay of the answers that it owes, until their connections end.
        kafka.broker_round_trip_time(1, Duration::ZERO).unwrap();
        kafka.broker_down(1).unwrap();
        kafka.broker_up(1).unwrap();
    }
    wait_for_all(&host, &site, PeerState::Answering);

    drop(cables);
    #[cfg(feature = "kafka")]
    kafka.broker_down(1).unwrap();
    wait_for_all(&host, &site, PeerState::Gone);

    let _cables = site.plug_in();
    #[cfg(feature = "kafka")]
    kafka.broker_up(1).unwrap();
    wait_for_all(&host, &site, PeerState::Answering);
}

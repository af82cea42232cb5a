//! `kailash flow deploy --place`, `kailash place` and `kailash migrate` against a cluster of three hosts.

use std::{process::Stdio, time::Duration};

use kailash_test_support::{
    free_address,
    host::{HostProcess, SERVE},
    http_client::ApiClient,
    process::ChildProcess,
    wait::{Wait, eventually},
};
use reqwest::Method;
use serde_json::{Value, json};

use crate::{
    cli::support::{CommandOutput, Folder},
    http_client,
};

const COUNTER: &str = r#"
format: "1.0"
name: counter
description: holds-a-secret
nodes:
  clock: { type: Timer, config: { every: 0.02 } }
  count: { type: Counter }
  log: { type: JSONLinesLog, config: { folder: counts } }
connections:
  - { from: clock.ticks, to: count.data, stream: durable }
  - { from: count.counts, to: log.data, stream: durable }
"#;

/// The hosts edge-1, edge-2 and edge-3. The first two are in the zone `gdpr`.
struct ThreeHosts {
    processes: Vec<HostProcess>,
    /// The URL of edge-1, which gets all requests.
    url: String,
    api: ApiClient,
    folder: Folder,
}

impl ThreeHosts {
    async fn start() -> Self {
        let folder = Folder::with("counter.yaml", COUNTER);
        let first = free_address();
        let mut processes = Vec::new();
        for (id, zones) in [("edge-1", r#"["gdpr"]"#), ("edge-2", r#"["gdpr"]"#), ("edge-3", "[]")] {
            let mut settings = vec![format!("identity.id={id}"), format!("identity.zones={zones}")];
            settings.extend(
                ["placement.rebalance=false", "placement.report_cpu=false", "http.trust_loopback=true"]
                    .map(str::to_owned),
            );
            settings.extend(match id {
                "edge-1" => [format!("cluster.listen={first}"), "cluster.bootstrap_wait_ms=0".to_owned()],
                _ => ["cluster.listen=127.0.0.1:0".to_owned(), format!(r#"cluster.join=["{first}"]"#)],
            });
            let mut command = folder.command(&["serve", "--data", id, "--listen", "127.0.0.1:0"]);
            command.args(settings.iter().flat_map(|setting| ["--set", setting]));
            processes.push(HostProcess::serve(&folder, &command));
        }
        let url = processes[0].url.clone();
        let cluster = Self { processes, api: ApiClient::at(url.clone()), url, folder };
        cluster
            .wait_for("/cluster", |status| count(&status["members"], |member| member["voter"] == true) == 3)
            .await;
        cluster
            .wait_for("/hosts", |body| count(&body["hosts"], |host| host["unavailable"].is_null()) == 3)
            .await;
        cluster
    }

    /// Starts the cluster with the counter flow, whose node `count` runs on edge-1 and must stay in `gdpr`.
    async fn with_counter() -> Self {
        let cluster = Self::start().await;
        cluster.succeed("flow deploy --place count=edge-1 count.zones=gdpr counter.yaml");
        cluster.wait_until_counting_on("edge-1").await;
        cluster
    }

    fn kailash(&self, line: &str) -> CommandOutput {
        self.processes[0].kailash_with_url(&Vec::from_iter(line.split(' ')))
    }

    fn succeed(&self, line: &str) -> CommandOutput {
        let output = self.kailash(line);
        assert_eq!(output.code, 0, "{line}: {output:?}");
        output
    }

    /// Asserts that the command is refused with the error `code`.
    fn refuse(&self, line: &str, code: &str) -> CommandOutput {
        let output = self.kailash(line);
        assert!(output.code == 2 && output.err.contains(code), "{line}: {output:?}");
        output
    }

    async fn wait_for(&self, path: &str, condition: impl Fn(&Value) -> bool) -> Value {
        eventually(path, async || Some(self.api.get(path).await.1).filter(&condition)).await
    }

    /// Waits until `count` runs on `host` with a standby in sync, and then until it has received another item.
    async fn wait_until_counting_on(&self, host: &str) {
        let is_there = |part: &Value| {
            let has_standby =
                part["standbys"].as_object().is_some_and(|all| all.values().any(|copy| copy == "in_sync"));
            part["name"] == "count" && part["host"] == host && part["status"] == "running" && has_standby
        };
        let received = |flow: &Value| {
            flow["nodes"].as_array()?.iter().find(|node| node["node"] == "count")?["taken"].as_u64()
        };
        let flow = self.wait_for("/flows/counter", |flow| count(&flow["parts"], is_there) == 1).await;
        self.wait_for("/flows/counter", |later| received(later) > received(&flow).max(Some(0))).await;
    }
}

fn count(list: &Value, condition: impl Fn(&Value) -> bool) -> usize {
    list.as_array().into_iter().flatten().filter(|item| condition(item)).count()
}

/// Returns whether `text` has a line that starts with the words of `start`.
fn has_line(text: &str, start: &str) -> bool {
    text.lines().any(|line| line.split_whitespace().collect::<Vec<_>>().join(" ").starts_with(start))
}

#[tokio::test]
async fn every_member_copies_the_code_of_a_placed_python_node() {
    let cluster = ThreeHosts::start().await;
    let code = "def tick():\n    return 1\n";
    cluster.folder.write("tick.py", code);
    let node = "{ type: Python, config: { path: tick.py, fps: 1 } }";
    cluster.folder.write("tick.yaml", format!("format: '2.0'\nnodes: {{ tick: {node} }}"));
    cluster.succeed("flow deploy tick.yaml --place tick.hosts=edge-2");
    cluster.wait_for("/flows/tick", |flow| flow["nodes"][0]["given"].as_u64() > Some(0)).await;
    let bystander = ApiClient::at(cluster.processes[2].url.clone());
    let hash = kailash::artifact::ArtifactHash::of(code.as_bytes()).to_string();
    eventually("the copy", async || {
        bystander.get("/artifacts").await.1.to_string().contains(&hash).then_some(())
    })
    .await;
}

#[tokio::test]
async fn forwarded_run_is_awaited_and_its_loss_invites_no_repetition() {
    let mut cluster = ThreeHosts::start().await;
    let on_third = |name: &str, node: Value| json!({"format": "2.0", "name": name, "place": {"*": {"hosts": "edge-3"}}, "nodes": {"only": node}});
    let pause = json!({"type": "SignalWait", "config": {"signal_name": "go"}});
    let waiting = cluster.api.post("/execute", json!({"workflow": on_third("pause", pause)})).await;
    let run = waiting["run_id"].as_str().unwrap();
    cluster.succeed(&format!("runs signal {run} go"));
    cluster.succeed(&format!("runs wait {run}"));

    // The member freezes, and later dies, while its run waits for this server.
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let call = json!({"workflow": on_third("call", json!({"type": "HTTPRequest", "config": {"url": url}}))});
    let freeze = async {
        let connection = silent.accept().await.unwrap();
        cluster.processes[2].pause();
        connection
    };
    let ((_, problem), _connection) =
        tokio::join!(cluster.api.send(Method::POST, "/execute", Some(call.clone())), freeze);
    assert_eq!(problem["code"], "place.interrupted", "{problem}");
    cluster.processes[2].resume();
    let probe =
        json!({"workflow": on_third("probe", json!({"type": "Expression", "config": {"expression": "1"}}))});
    let is_served = async || cluster.api.send(Method::POST, "/execute", Some(probe.clone())).await.0 == 200;
    Wait::new("the member takes runs again").until(is_served).await;

    let kill = async {
        let _connection = silent.accept().await.unwrap();
        cluster.processes[2].kill().await;
    };
    let ((_, problem), ()) = tokio::join!(cluster.api.send(Method::POST, "/execute", Some(call)), kill);
    assert_eq!(problem["code"], "place.interrupted", "{problem}");
    assert_eq!(problem["retry"], "never");
}

#[tokio::test]
async fn placement_is_explained_before_and_after_a_deployment() {
    let cluster = ThreeHosts::start().await;
    let hosts = cluster.succeed("place hosts").out;
    assert!(has_line(&hosts, "edge-3 available 0") && hosts.matches("gdpr").count() == 2, "{hosts}");
    assert_eq!(cluster.succeed("place hosts --json").json()[1]["zones"], json!(["gdpr"]));

    let plan =
        cluster.succeed("place counter.yaml --place count=edge-2 --place count.zones=gdpr --explain").out;
    for line in [
        "counter/count edge-2",
        "edge-2: chosen, score",
        "edge-1: eligible, score",
        "edge-3: rejected",
        "zones",
    ] {
        assert!(has_line(&plan, line), "{line}: {plan}");
    }
    let nowhere = cluster.kailash("place counter.yaml --place log.zones=hipaa");
    assert!(nowhere.code == 1 && has_line(&nowhere.out, "counter/log no host is eligible"), "{nowhere:?}");
    assert!(nowhere.out.contains("hipaa"), "{nowhere:?}");
    cluster.refuse("flow deploy counter.yaml --place log.zones=hipaa", "place.unsatisfiable");
    assert_eq!(cluster.succeed("flow list --json").json(), json!([]), "nothing was deployed");

    cluster
        .folder
        .write("placed.yaml", COUNTER.replace("1.0", "1.1") + "place: { count: { prefer: [edge-3] } }\n");
    let deployed = cluster.succeed("flow deploy placed.yaml");
    assert!(has_line(&deployed.err, "count on edge-3"), "{deployed:?}");
    cluster.wait_until_counting_on("edge-3").await;
    let flow = cluster.api.get("/flows/counter").await.1;
    let has_standby = |part: &Value| part["standbys"].as_object().is_some_and(|all| !all.is_empty());
    let log_fails_over = |part: &Value| part["name"] == "log" && has_standby(part);
    assert_eq!(count(&flow["parts"], log_fails_over), 0, "it stays with its files: {flow}");
    for (command, line) in
        [("flow list", "count"), ("flow top counter", "count"), ("flow logs counter", "node count")]
    {
        let output = cluster.succeed(command).out;
        assert!(has_line(&output, &format!("{line} on edge-3 running standby edge-")), "{command}: {output}");
    }
    let listed = cluster.succeed("flow list --json").json();
    assert_eq!((&listed[0]["placed"], &listed[0]["hosts"]["count"]), (&json!(true), &json!("edge-3")));
    assert!(has_line(&cluster.succeed("place").out, "counter/count edge-3"));
    let part = &cluster.succeed("place counter --json").json()["parts"][1];
    assert_eq!(
        (&part["name"], &part["host"], count(&part["hosts"], |_| true)),
        (&json!("count"), &json!("edge-3"), 3)
    );

    // A name is either a placed flow or a flow of one host.
    assert!(
        cluster.refuse("flow deploy counter.yaml", "flow.placed").err.contains("kailash flow remove counter")
    );
    cluster.succeed("flow stop counter");
    cluster.wait_for("/flows/counter", |flow| flow["status"] == "stopped").await;
    cluster.succeed("flow remove counter");
    cluster.wait_for("/flows", |body| body["flows"] == json!([])).await;
    assert_eq!(cluster.succeed("flow deploy counter.yaml").err, "counter (version 3) is running\n");
    assert!(
        cluster.refuse("flow deploy --place counter.yaml", "flow.placed").err.contains("kailash flow remove")
    );
}

#[tokio::test]
async fn node_moves_and_a_rollback_returns_it() {
    let cluster = ThreeHosts::with_counter().await;
    for (arguments, code) in [
        ("counter/count --to edge-3", "place.rejected"),
        ("counter/count --to edge-9", "place.host"),
        ("counter/count --to edge-2 --bandwidth 0", "migration.request"),
        ("counter/nothing --to edge-2", "migration.unknown_workload"),
        ("data:../keys.json --to edge-2", "migration.workload"),
        ("status nothing", "migration.unknown"),
    ] {
        cluster.refuse(&format!("migrate {arguments}"), code);
    }
    assert_eq!(cluster.succeed("migrate list --json").json(), json!([]));

    let moved = cluster.succeed("migrate counter/count --to edge-2");
    assert!(moved.err.contains("counter/count from edge-1 to edge-2 (live), about "), "{moved:?}");
    assert!(moved.out.starts_with("moved counter/count from edge-1 to edge-2: paused "), "{moved:?}");
    assert_eq!(moved.out.lines().count(), 1, "{moved:?}");
    cluster.wait_until_counting_on("edge-2").await;

    let id = cluster.succeed("migrate list --json").json()[0]["id"].as_str().unwrap().to_owned();
    let list = cluster.succeed("migrate list").out;
    assert!(has_line(&list, &format!("{id} counter/count edge-1 edge-2 completed paused")), "{list}");
    cluster.refuse(&format!("migrate pause {id}"), "migration.state");
    cluster.refuse(&format!("migrate rollback {id} --checkpoint nothing"), "migration.checkpoint");
    assert_eq!(
        cluster.succeed(&format!("migrate rollback {id}")).out,
        "rolled back: counter/count is on edge-1\n"
    );
    cluster.wait_until_counting_on("edge-1").await;
    let status = cluster.kailash(&format!("migrate status {id}"));
    assert!(status.code == 1 && status.err.contains("error[migration.rolled_back]"), "{status:?}");

    let plan = cluster.succeed("migrate counter/count --strategy bulk --plan --json").json();
    assert_eq!(
        (&plan["control"], &plan["target"]),
        (&json!("plan"), &json!("edge-2")),
        "the only other host in gdpr"
    );
    let id = plan["id"].as_str().unwrap();
    cluster.succeed(&format!("migrate execute {id} --no-wait"));
    cluster
        .wait_for(&format!("/migrations/{id}?wait=true"), |migration| migration["phase"] == "completed")
        .await;
    cluster.wait_until_counting_on("edge-2").await;

    let changes = cluster.folder.kailash(&["audit", "--data", "edge-1", "--changes", "--json"]).out;
    for action in ["POST /migrations\"", "POST /migrations/{id}/execute", "POST /migrations/{id}/rollback"] {
        assert!(changes.contains(action), "{action}: {changes}");
    }
}

#[tokio::test]
async fn migration_outlives_ctrl_c_and_a_rollback_fails_its_follower() {
    let cluster = ThreeHosts::start().await;
    std::fs::create_dir_all(cluster.folder.path("edge-1/datasets")).unwrap();
    // At this bandwidth, the transfer takes almost an hour.
    cluster.folder.write("edge-1/datasets/readings", vec![7; 4 << 20]);
    let start = |line: &str| {
        let arguments: Vec<&str> = line.split(' ').chain(["--url", &cluster.url]).collect();
        ChildProcess::start(cluster.folder.command(&arguments).stdout(Stdio::null()))
    };
    let mut migrate =
        start("migrate data:readings --from edge-1 --to edge-2 --bandwidth 0.01 --no-compression");
    let plan = migrate.line("migration ").await.unwrap_or_else(|| panic!("{}", migrate.log()));
    let id = plan.split_once(": data:readings").unwrap().0;
    eventually("a line of progress", async || migrate.log().contains("%  pre_sync: ").then_some(())).await;
    migrate.signal("-INT");
    assert_eq!(migrate.exit_code().await, Some(1));
    assert!(
        migrate.log().contains(&format!("undo it with `kailash migrate rollback {id}`")),
        "{}",
        migrate.log()
    );

    assert!(cluster.succeed(&format!("migrate pause {id}")).out.contains("paused in pre_sync"));
    assert_eq!(cluster.succeed(&format!("migrate resume {id} --no-wait --json")).json()["control"], "run");
    let mut follower = start(&format!("migrate status {id} --follow"));
    assert!(follower.line("migration ").await.is_some(), "{}", follower.log());
    cluster.succeed(&format!("migrate rollback {id}"));
    assert_eq!(follower.exit_code().await, Some(1));
    assert!(follower.log().contains("rolled back on request"), "{}", follower.log());
    assert!(cluster.folder.path("edge-1/datasets/readings").exists());

    let moved = cluster.succeed("migrate data:readings --to edge-2 --json").json();
    cluster.succeed("migrate data:readings --to edge-3");
    cluster.refuse(&format!("migrate rollback {id}"), "migration.source");
    let late = cluster.kailash(&format!("migrate rollback {}", moved["id"].as_str().unwrap()));
    assert!(late.code == 1 && late.err.contains("is not on `edge-1`"), "{late:?}");
}

#[tokio::test]
async fn restricted_key_sees_only_its_flows_and_their_migrations() {
    let cluster = ThreeHosts::with_counter().await;
    std::fs::create_dir_all(cluster.folder.path("edge-1/datasets")).unwrap();
    cluster.folder.write("edge-1/datasets/readings", "1,2,3");
    let plan = |workload: &str| {
        let plan =
            cluster.succeed(&format!("migrate {workload} --from edge-1 --to edge-2 --plan --json")).json();
        format!("/migrations/{}", plan["id"].as_str().unwrap())
    };
    let of_flow = plan("counter/count");
    let of_data = plan("data:readings");
    let with_key = |workflow: &str| {
        let arguments = [
            "keys",
            "--data",
            "edge-1",
            "add",
            workflow,
            "--scopes",
            "read,execute",
            "--workflows",
            workflow,
        ];
        cluster.api.with_key(cluster.folder.kailash(&arguments).out.trim())
    };
    let own = with_key("counter");
    let other = with_key("other");
    let post =
        async |api: &ApiClient, path: &str, body: Value| api.send(Method::POST, path, Some(body)).await.0;

    let (_, list) = own.get("/migrations").await;
    assert_eq!((count(&list["migrations"], |_| true), &list["may_manage"]), (1, &json!(false)), "{list}");
    assert_eq!(
        [own.get(&of_flow).await.0, own.get(&of_data).await.0, own.get("/hosts").await.0],
        [200, 404, 403]
    );
    assert_eq!(post(&own, "/placement", json!({ "flow": "counter" })).await, 200);
    assert_eq!(post(&own, "/placement", json!({ "workflow": "counter" })).await, 200);
    assert_eq!(post(&own, "/placement", json!({ "workflow": { "nodes": {} } })).await, 403);
    assert_eq!(
        post(&own, "/placement", json!({ "workflow": "counter", "parameters": { "every": 1 } })).await,
        403
    );
    assert_eq!(post(&own, "/migrations", json!({ "workloads": ["counter/count"] })).await, 403);
    assert_eq!(post(&own, &format!("{of_flow}/execute"), json!({})).await, 403);

    assert_eq!(other.get("/migrations").await.1["migrations"], json!([]));
    assert_eq!(other.get("/flows").await.1["flows"], json!([]));
    assert_eq!([other.get(&of_flow).await.0, other.get("/flows/counter").await.0], [404, 403]);
    for field in ["flow", "workflow"] {
        assert_eq!(post(&other, "/placement", json!({ field: "counter" })).await, 403);
    }
    let changes = cluster.folder.kailash(&["audit", "--data", "edge-1", "--changes", "--json"]).out;
    assert!(changes.contains(&of_flow) && !changes.contains("/placement"), "{changes}");
}

#[tokio::test]
async fn cluster_map_withholds_the_documents_of_placed_flows() {
    let cluster = ThreeHosts::with_counter().await;
    let (status, _) =
        cluster.api.send(Method::PUT, "/cluster/map/valve", Some(json!({ "value": "open" }))).await;
    assert_eq!(status, 200);

    let mut entries = Vec::new();
    let mut after = Some(String::new());
    while let Some(key) = after {
        let (_, page) = cluster.api.get(&format!("/cluster/map?limit=2&after={key}")).await;
        entries.extend(page["entries"].as_array().unwrap().clone());
        after = page["next"].as_str().map(str::to_owned);
    }
    let valve = entries.pop().unwrap();
    let desired: Vec<_> =
        entries.iter().filter(|entry| entry["key"].as_str().unwrap().contains("/desired/")).collect();
    assert_eq!(valve["value"], "open", "paging passes the hidden entries");
    assert!(desired.iter().any(|entry| entry["key"] == "lifecycle/desired/flow/counter"), "{desired:?}");
    assert!(desired.iter().all(|entry| entry["value"].is_null()), "{desired:?}");
    let (status, entry) = cluster.api.get("/cluster/map/lifecycle%2Fdesired%2Fflow%2Fcounter").await;
    assert_eq!((status, &entry["value"]), (200, &Value::Null), "{entry}");

    let client = http_client::new();
    let url = format!("{}/cluster/watch?from={}", cluster.url, entry["created"]);
    let mut stream = client.get(url).send().await.unwrap();
    let mut events = String::new();
    while !events.contains(r#""open""#) {
        events += &String::from_utf8_lossy(&stream.chunk().await.unwrap().expect("more events"));
    }
    assert!(
        events.contains("lifecycle/desired/flow/counter") && !events.contains("holds-a-secret"),
        "{events}"
    );
}

#[tokio::test]
async fn host_without_a_cluster_refuses_to_place_and_to_migrate() {
    let folder = Folder::with("counter.yaml", COUNTER);
    folder.write(
        "placed.yaml",
        COUNTER.replace("1.0", "1.1").replace("0.02", "0.02, count: 3") + "place: {}\n",
    );
    let host = HostProcess::serve(&folder, &folder.command(&SERVE));
    let kailash = |line: &str| host.kailash_with_url(&Vec::from_iter(line.split(' ')));
    for (line, reason) in [
        ("flow deploy --place counter.yaml", "place.no_cluster"),
        ("flow deploy placed.yaml", "place.no_cluster"),
        ("place counter.yaml", "place.no_cluster"),
        ("migrate counter/count", "place.no_cluster"),
        ("migrate list", "place.no_cluster"),
        ("flow deploy placed.yaml --isolate process", "flow.placed"),
        ("flow deploy counter.yaml --place --isolate process", "cannot be used with"),
        ("flow deploy counter.yaml --place cuont=edge-1", "did you mean `count`?"),
        ("migrate counter/count --bandwidth nan", "expected a number"),
    ] {
        let output = kailash(line);
        assert!(output.code == 2 && output.err.contains(reason), "{line}: {output:?}");
    }
    assert_eq!(count(&kailash("place hosts --json").json(), |_| true), 1, "the host lists itself");

    let run = folder.kailash(&["flow", "run", "placed.yaml"]);
    assert_eq!((run.code, run.err.matches("`place` is ignored").count()), (0, 1), "{run:?}");
    assert_eq!(folder.logged("counts").len(), 3);
}

const IN_MEMORY: &str = r#"
format: "1.1"
name: memory
nodes:
  clock: { type: Timer, config: { every: 0.005 } }
  count: { type: Counter }
  log: { type: JSONLinesLog, config: { folder: counts } }
  total: { type: Aggregate, config: { metrics: { ticks: { op: count } } } }
connections:
  - { from: clock.ticks, to: count.data, stream: reliable }
  - { from: count.counts, to: log.data, stream: reliable }
  - { from: count.counts, to: total.data, stream: reliable }
place: { "*": { prefer: [edge-1], standbys: 1 } }
"#;

#[tokio::test]
async fn reliable_links_lose_nothing_in_moves_and_stops_and_unsaved_state_is_refused() {
    let cluster = ThreeHosts::start().await;
    cluster.folder.write("memory.yaml", IN_MEMORY);
    cluster.succeed("flow deploy memory.yaml");
    for (node, host) in [("count", "edge-2"), ("clock", "edge-3"), ("count", "edge-3"), ("log", "edge-2")] {
        cluster.succeed(&format!("migrate memory/{node} --to {host}"));
    }
    let refused = cluster.kailash("migrate memory/total --to edge-2");
    assert!(refused.code == 1 && refused.err.contains("migration.unsaved_state"), "{refused:?}");
    cluster.succeed("migrate memory/total --to edge-2 --strategy emergency");
    cluster.succeed("flow stop memory");
    cluster.succeed("flow restart memory");
    // A producer that has just started must stop before its consumers, too.
    cluster.succeed("migrate memory/clock --to edge-1");
    let stopped = cluster.succeed("flow stop memory");
    assert!(has_line(&stopped.err, "clock on edge-1 stopped"), "{stopped:?}");
    assert_each_tick_is_counted_once(&cluster);
}

#[tokio::test]
async fn reliable_links_lose_nothing_when_all_hosts_stall_for_longer_than_their_leases() {
    let cluster = ThreeHosts::start().await;
    cluster.folder.write("memory.yaml", IN_MEMORY);
    cluster.succeed("flow deploy memory.yaml --place count=edge-2");
    let has_standby = |part: &Value| {
        part["standbys"].as_object().is_some_and(|all| all.values().any(|copy| copy == "in_sync"))
    };
    cluster.wait_for("/flows/memory", |flow| count(&flow["parts"], has_standby) == 4).await;

    cluster.processes.iter().for_each(|host| host.signal("-STOP"));
    tokio::time::sleep(Duration::from_millis(2500)).await;
    cluster.processes.iter().for_each(|host| host.signal("-CONT"));

    // This is longer than a lease, so any takeover has happened by then.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let before = cluster.folder.logged_count("counts");
    eventually("more counts", async || (cluster.folder.logged_count("counts") > before).then_some(())).await;
    cluster.succeed("flow stop memory");
    assert_each_tick_is_counted_once(&cluster);
}

const KEYED: &str = r#"
format: "2.0"
name: keyed
nodes:
  clock: { type: Timer, config: { every: 0.02 } }
  step: { type: Changes, from: clock, config: { key: tick % 2, value: tick + 0 // (tick - 3) } }
  log: { type: JSONLinesLog, from: step, config: { folder: steps } }
place: { "*": { prefer: [edge-1] } }
"#;

#[tokio::test]
async fn keyed_state_moves_with_its_node_and_dead_letters_stay_on_their_host() {
    let cluster = ThreeHosts::start().await;
    let wait_for_more = async || {
        let target = cluster.folder.logged_count("steps") + 5;
        eventually("more steps", async || (cluster.folder.logged_count("steps") > target).then_some(()))
            .await;
    };
    cluster.folder.write("keyed.yaml", KEYED);
    cluster.succeed("flow deploy keyed.yaml");
    wait_for_more().await;
    cluster.succeed("migrate keyed/step --to edge-2");
    wait_for_more().await;
    cluster.succeed("flow stop keyed");

    // Tick 3 has failed, so tick 5 follows tick 1.
    let steps = cluster.folder.logged("steps");
    let differences: Vec<_> = steps.iter().map(|step| step["difference"].as_f64()).collect();
    assert_eq!(differences[..4], [None, None, Some(2.0), Some(4.0)]);
    assert!(differences[4..].iter().all(|difference| *difference == Some(2.0)), "{differences:?}");
    let letters = cluster.succeed("dlq list --flow keyed --json").json();
    assert_eq!((count(&letters, |_| true), &letters[0]["node"]), (1, &json!("step")), "{letters}");
}

fn assert_each_tick_is_counted_once(cluster: &ThreeHosts) {
    let items = cluster.folder.logged("counts");
    assert!(!items.is_empty());
    for (number, item) in (1..).zip(items) {
        assert_eq!((&item["tick"], &item["count"]), (&json!(number), &json!(number)));
    }
}

//! The recipes with a state machine, a poll and shifts, each killed in the middle.

use std::{
    collections::HashMap,
    process::Stdio,
    sync::{Arc, Mutex},
};

use axum::{
    Json, Router,
    extract::Query,
    routing::{get, post},
};
use kailash_test_support::process::ChildProcess;
use serde_json::{Value, json};

use super::{append, lines, recipe, start, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn tickets_recipe_copies_each_ticket_once_and_asks_for_no_old_one() {
    let tickets = Arc::new(Mutex::new(Vec::from_iter((1..=50).map(|number| number * 3))));
    let asked = Arc::new(Mutex::new(Vec::new()));
    let list = {
        let tickets = Arc::clone(&tickets);
        let asked = Arc::clone(&asked);
        move |Query(query): Query<HashMap<String, u64>>| async move {
            asked.lock().unwrap().push(query["after"]);
            let tickets = tickets.lock().unwrap();
            let page = tickets.iter().filter(|id| **id > query["after"]).take(20);
            Json(json!({"tickets": Vec::from_iter(page.map(|id| json!({"id": id})))}))
        }
    };
    let token = async || Json(json!({"access_token": "token", "expires_in": 60}));
    let service = Router::new().route("/tickets", get(list)).route("/token", post(token));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let var = format!("service=http://{}", listener.local_addr().unwrap());
    tokio::spawn(async { axum::serve(listener, service).await });

    let folder = recipe("tickets");
    let run_until = |count: usize| {
        let mut command = folder.command(&["flow", "run", "flow.yaml", "--var", &var, "--var", "every=50ms"]);
        let flow = ChildProcess::start(command.env("TICKETS_SECRET", "not-so-secret").stdout(Stdio::null()));
        wait_for(&flow, "the tickets are copied", || lines(&folder, "tickets.jsonl").len() >= count);
    };
    run_until(50);
    asked.lock().unwrap().clear();
    tickets.lock().unwrap().extend((51..=90).map(|number| number * 3));
    run_until(90);

    let id_of = |line: &String| serde_json::from_str::<Value>(line).unwrap()["id"].as_u64().unwrap();
    assert_eq!(Vec::from_iter(lines(&folder, "tickets.jsonl").iter().map(id_of)), *tickets.lock().unwrap());
    assert_eq!(asked.lock().unwrap().iter().min(), Some(&150));
}

#[test]
fn shifts_recipe_holds_a_state_through_a_kill() {
    let folder = recipe("shifts");
    // The times are past, so only an item may end a shift here.
    folder.write("flow.yaml", folder.read("flow.yaml").replace("time: at", "time: at\n      idle: 1h"));
    let run_until = |count: usize| {
        let flow = start(&folder, &["--var", "follow=true"]);
        wait_for(&flow, "the shifts are written", || lines(&folder, "running.csv").len() > count);
    };

    append(&folder, "pumps.csv", "at,pump,state\n2026-03-02T13:00:00Z,a,on\n2026-03-02T15:00:00Z,a,on\n");
    run_until(1);
    append(&folder, "pumps.csv", "2026-03-02T22:30:00Z,a,off\n2026-03-03T15:00:00Z,a,off\n");
    run_until(4);

    let expected = [
        "shift,pump,minutes",
        "2026-03-02T06:00:00Z,a,60.0",
        "2026-03-02T14:00:00Z,a,480.0",
        "2026-03-02T22:00:00Z,a,30.0",
        "2026-03-03T06:00:00Z,a,0.0",
    ];
    assert_eq!(lines(&folder, "running.csv"), expected);
}

mod needs_mosquitto {
    use std::{fs::File, process::Command};

    use kailash_test_support::site::mosquitto;

    use super::*;

    #[test]
    fn batch_recipe_keeps_the_step_and_its_timer_through_a_kill() {
        let (_broker, address) = mosquitto();
        let folder = recipe("batch");
        // The broker retains each message, so a client that connects later still gets it.
        let publish = |topic: &str, text: &str| {
            let url = format!("mqtt://{address}/{topic}");
            assert!(
                Command::new("mosquitto_pub")
                    .args(["-L", &url, "-r", "-m", text])
                    .status()
                    .unwrap()
                    .success()
            );
        };
        let steps = || {
            let mut steps = lines(&folder, "steps");
            // MQTT delivers at least once.
            steps.dedup();
            steps
        };

        publish("step/1", "unknown");
        let mut subscribe = Command::new("mosquitto_sub");
        subscribe.args(["-L", &format!("mqtt://{address}/step/1")]);
        let subscriber = ChildProcess::start(subscribe.stdout(File::create(folder.path("steps")).unwrap()));
        wait_for(&subscriber, "it has subscribed", || steps().len() == 1);

        let arguments = ["--var", &format!("broker=mqtt://{address}"), "--var", "fill_within=1s"];
        publish("mixer/1/start", "1");
        let flow = start(&folder, &arguments);
        wait_for(&flow, "the mixer fills", || steps().len() >= 2);
        drop(flow);

        publish("mixer/1/start", "");
        let flow = start(&folder, &arguments);
        wait_for(&flow, "the time for filling is over", || steps().len() >= 3);
        publish("mixer/1/reset", "1");
        wait_for(&flow, "the mixer is reset", || steps().len() >= 4);

        assert_eq!(steps(), ["unknown", "fill", "fault", "idle"]);
    }
}

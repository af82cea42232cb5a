//! The commands that operate a host: `workflow`, `runs`, `schedule`, `flow`, `alert` and `status`.

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpListener,
};

use kailash_test_support::{host::HostProcess, process::KillOnDrop, wait::Wait};
use serde_json::{Value, json};

use crate::cli::{
    site,
    support::{CommandOutput, Folder},
};

/// `log` appends a line, and `share` then fails if `parts` is 0.
const SHARES: &str = r#"
format: "2.0"
name: shares
description: Divides a bill
inputs:
  guest: { type: string, default: "Ada", to: log.actor }
  parts: { type: integer, default: 0, to: share.parts }
outputs: { share: share.result }
nodes:
  day: { type: Expression, config: { expression: "now()[:10]" } }
  log: { type: AuditLog, from: { action: day }, config: { file_path: log.jsonl } }
  share: { type: Expression, after: log, config: { expression: "12 // parts" } }
"#;

/// Returns the member `field` of each listed run.
fn listed(site: &HostProcess, filters: &str, field: &str) -> Value {
    let runs = site.json(format!("runs list {filters}").trim_end());
    runs.as_array().unwrap().iter().map(|run| run[field].clone()).collect()
}

/// Returns the member `field` of each record in the audit log of the workflows.
fn audited(site: &HostProcess, field: &str) -> Vec<Value> {
    let log = site.folder.read("log.jsonl");
    log.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()[field].take()).collect()
}

#[test]
fn workflow_is_deployed_listed_shown_run_and_removed() {
    let site = site::with_workflow(SHARES, &[]);
    assert_eq!(site.ok("workflow deploy w.yaml"), "shares: version 1 is unchanged\n");
    assert!(site.ok("workflow list").ends_with("3      Divides a bill\n"));
    site.folder.write("shown.yaml", site.ok("workflow show shares"));
    assert_eq!(site.ok("workflow deploy shown.yaml"), "shares: version 1 is unchanged\n");
    assert_eq!(site.ok("workflow run shares --param parts=4 --param guest=42 --output share"), "3\n");
    assert_eq!(audited(&site, "actor")[0], "42", "a declared string stays text");
    assert!(
        site.expect(1, "workflow run shares --param parts=4 --output typo").err.contains("no value `typo`")
    );
    assert!(site.expect(2, "workflow run shares --param prats=4").err.contains("parts"));
    let failed = site.expect(1, "workflow run shares --json").json();
    assert_eq!((&failed["status"], &failed["errors"][0]["node"]), (&json!("failed"), &json!("share")));
    site.ok("workflow remove shares");
    assert!(site.expect(2, "workflow run shares").err.contains("workflow.unknown"));
}

#[test]
fn runs_are_found_by_status_time_trigger_and_error_also_after_a_restart() {
    let site = site::with_workflow(SHARES, &[]);
    site.expect(1, "workflow run shares");
    site.ok("schedule add yearly --workflow shares --cron 0~0~1~1~* --param parts=2");
    site.ok("schedule run yearly");
    let site = site::restarted(site, &[]);
    assert_eq!(listed(&site, "", "trigger"), json!(["schedule yearly", "api"]));
    for filters in ["--status failed", "--trigger api", "--error expression.", "--error calculate --since 1h"]
    {
        assert_eq!(listed(&site, filters, "status"), json!(["failed"]), "{filters}");
    }
    assert_eq!(listed(&site, "--trigger schedule", "status"), json!(["completed"]));
    for filters in ["--until 1h", "--trigger sched", "--error other", "--workflow share"] {
        assert_eq!(listed(&site, filters, "status"), json!([]), "{filters}");
    }
    let cut = site.expect(0, "runs list --limit 1");
    assert_eq!((cut.out.lines().count(), cut.err.as_str()), (2, "there are more; raise --limit\n"));
}

#[test]
fn retry_repeats_no_side_effect_unless_asked_and_happens_once() {
    let site = site::with_workflow(SHARES, &[]);
    let first = site.expect(1, "workflow run shares --json").json()["run_id"].as_str().unwrap().to_owned();
    let changed = site.expect(1, "runs retry last --param parts=3 --param guest=Bob");
    assert!(changed.err.contains("retry.changed") && changed.err.contains("--repeat log"), "{changed:?}");
    assert_eq!(site.ok("runs retry last --param guest=Ada --output share"), "4\n");
    assert_eq!(audited(&site, "actor"), ["Ada"]);
    let site = site::restarted(site, &[]);
    assert!(site.expect(2, &format!("runs retry {first}")).err.contains("retry.exists"));
    assert!(site.expect(2, "runs retry last").err.contains("retry.status"));
    let second = site.json(&format!("runs show {first}"))["retried_by"].as_str().unwrap().to_owned();
    assert_eq!(site.json(&format!("runs show {second}"))["started_by"]["retry_of"], first);
    assert!(site.expect(2, &format!("runs remove {second}")).err.contains("retry.needed"));
    site.ok(&format!("runs remove {first}"));
    site.ok(&format!("runs remove {second}"));
}

#[test]
fn all_failed_runs_are_retried_on_the_repaired_version() {
    let site = site::with_workflow(SHARES, &[]);
    site.expect(1, "workflow run shares");
    site.expect(1, "workflow run shares --param guest=Bob");
    assert_eq!(site.expect(1, "runs retry --all").out.matches("failed: expression.eval").count(), 2);
    site.folder.write("w.yaml", SHARES.replace("12 // parts", "12 // (parts or 1)"));
    site.ok("workflow deploy w.yaml");
    assert_eq!(site.ok("runs retry --all --workflow shares --dry-run").lines().count(), 3);
    assert_eq!(site.ok("runs retry --all --workflow shares").matches("completed").count(), 2);
    assert_eq!((site.ok("runs retry --all").as_str(), audited(&site, "actor").len()), ("", 2));
}

#[test]
fn run_shows_what_python_printed_before_it_failed() {
    let code = json!("print('reading 7')\nresult = 1 / 0");
    let document = format!(
        "format: '2.0'\nname: py\nnodes: {{ code: {{ type: PythonCode, config: {{ code: {code} }} }} }}"
    );
    let site = site::with_workflow(&document, &[]);
    site.expect(1, "workflow run py");
    let shown = site.ok("runs show last");
    assert!(shown.contains("= printed: reading 7") && shown.contains("ZeroDivisionError"), "{shown}");
}

#[test]
fn suspended_run_is_awaited_with_a_limit_signalled_and_cancelled() {
    let site = site::with_workflow(
        "format: '2.0'\nname: ask\nnodes: { wait: { type: SignalWait, config: { signal_name: go } } }",
        &[],
    );
    let run = site.ok("workflow run ask --detach");
    site.expect(124, &format!("runs wait {} --timeout 0.1", run.trim()));
    site.ok("runs signal last go yes");
    assert_eq!(site.ok("runs wait last --output wait.signal_data"), "yes\n");
    site.expect(124, "workflow run ask --timeout 0.1");
    site.ok("runs cancel last");
    site.expect(1, "runs wait last");
    site.ok("runs remove last");
    assert_eq!(listed(&site, "", "status"), json!(["completed"]));
}

#[test]
fn only_the_last_attempt_of_a_schedule_is_retried_and_a_retry_replaces_the_next_attempt() {
    let site = site::with_workflow(SHARES, &[]);
    site.ok("schedule add twice --workflow shares --every 1h --attempts 2");
    let has_failed_twice = || listed(&site, "--status failed", "status") == json!(["failed", "failed"]);
    Wait::new("both attempts have failed").blocking(|| has_failed_twice().then_some(()));
    site.ok("runs retry --all --param parts=1");
    assert_eq!(listed(&site, "--status completed", "status"), json!(["completed"]));

    let site = site::with_workflow(SHARES, &[]);
    site.ok("schedule add paused --workflow shares --every 1h --attempts 99 --max-runs 1");
    site.wait_for("schedule list", "failing");
    site.ok("schedule pause paused");
    Wait::new("the last attempt is retried")
        .blocking(|| (site.kailash("runs retry last --param parts=1").code == 0).then_some(()));
    let runs = listed(&site, "", "status");
    site.ok("schedule resume paused");
    site.wait_for("schedule list", "completed");
    assert_eq!(listed(&site, "", "status"), runs);
}

#[test]
fn past_times_of_a_schedule_are_filled_once_and_each_run_knows_its_time() {
    let site = site::with_workflow(SHARES, &[]);
    site.ok(
        "schedule add daily --workflow shares --cron 0~12~1-3~1~* --timezone Europe/Vienna --param parts=2",
    );
    let shown = site.ok("schedule show daily");
    assert_eq!(shown.matches("12:00:00 CET").count(), 5, "{shown}");
    assert_eq!(
        site.ok("schedule fill daily --since 2026-01-02T11:00:00Z --until 2026-02-01").lines().count(),
        2
    );
    assert_eq!(
        site.ok("schedule fill daily --since 2026-01-01 --until 2026-02-01").matches("before").count(),
        2
    );
    assert_eq!(
        site.ok("schedule fill daily --since 2026-01-01 --until 2026-02-01 --output share"),
        "6\n6\n6\n"
    );
    assert_eq!(audited(&site, "action"), ["2026-01-02", "2026-01-03", "2026-01-01"]);
}

#[test]
fn fill_continues_a_failed_run_with_the_present_inputs_and_repeats_no_side_effect() {
    const ADD: &str = "schedule add daily --workflow shares --cron 0~12~1~1~* --attempts 1";
    const FILL: &str = "schedule fill daily --since 2026-01-01 --until 2026-01-02";
    let site = site::with_workflow(SHARES, &[]);
    site.ok(ADD);
    site.expect(1, FILL);
    site.expect(1, FILL);

    site.ok(&format!("{ADD} --param parts=2 --param guest=Bob"));
    let changed = site.expect(1, FILL).out;
    site.ok(&format!("{ADD} --param parts=2"));
    let share = site.ok(&format!("{FILL} --output share"));

    assert!(changed.contains("retry.changed"), "{changed}");
    assert_eq!(share, "6\n");
    assert_eq!(audited(&site, "action"), ["2026-01-01"]);

    for failed in listed(&site, "--status failed", "run_id").as_array().unwrap().iter().rev() {
        site.ok(&format!("runs remove {}", failed.as_str().unwrap()));
    }
    let site = site::restarted(site, &[]);
    assert!(site.ok(FILL).ends_with("completed before\n"));
}

#[test]
fn fill_refuses_a_side_effect_in_doubt_and_names_the_way_out() {
    const FILL: &str = "schedule fill daily --since 2026-01-01 --until 2026-01-02";
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let config = json!({"url": format!("http://{}", silent.local_addr().unwrap()), "method": "POST"});
    let book = json!({"type": "HTTPRequest", "config": config, "timeout_ms": 50});
    let site = site::with_workflow(&json!({"format": "2.0", "nodes": {"book": book}}).to_string(), &[]);
    site.ok("schedule add daily --workflow w --cron 0~12~1~1~*");
    let run = site.expect(1, &format!("{FILL} --json")).json()["run_id"].take();

    let refusal = site.expect(2, FILL).err;

    assert!(refusal.contains(&format!("kailash runs retry {} --repeat", run.as_str().unwrap())), "{refusal}");
}

#[test]
fn fill_reads_dates_in_the_zone_of_the_schedule() {
    let site = site::with_workflow(SHARES, &[]);
    site.ok("schedule add daily --workflow shares --cron 0~0~*~*~* --timezone Europe/Vienna");

    let times = site.ok("schedule fill daily --since 2026-02-02 --until 2026-02-03 --dry-run");

    assert_eq!(times, "2026-02-01T23:00:00Z\n");
}

#[test]
fn failure_is_an_alert_that_starts_a_workflow_but_never_in_a_loop() {
    const TELL: &str = r#"
format: "2.0"
name: tell
inputs: { message: { type: string, to: note.action } }
nodes:
  note: { type: AuditLog, config: { file_path: log.jsonl } }
  broken: { type: Expression, after: note, config: { expression: "1 // ([]|length)" } }
"#;
    let site = site::with_workflow(SHARES, &["--set", "monitor.workflow=tell"]);
    site.ok("status");
    site.expect(1, "workflow run shares");
    // The alert waits for its workflow, whose absence is an alert too.
    site.wait_for("alert list", "`tell` cannot be started");
    site.folder.write("tell.yaml", TELL);
    site.ok("workflow deploy tell.yaml");
    site.wait_for("alert list", "`tell` failed in node `broken`");
    let notes = audited(&site, "action");
    assert!(notes[1].as_str().unwrap().contains("`shares` failed in node `share`"), "{notes:?}");
    assert_eq!(site.expect(1, "status").out.matches('✗').count(), 2);
    site.ok("runs retry --all --workflow shares --param parts=1");
    let active = site.json("alert list");
    assert_eq!(active.as_array().unwrap().len(), 1, "{active}");
    site.ok(&format!("alert acknowledge {}", active[0]["alert_id"]));
    assert!(site.ok("status").contains("acknowledged alerts: 1"));
    assert_eq!(listed(&site, "--trigger alert", "workflow_id"), json!(["tell"]));
}

#[test]
fn notification_outlasts_an_outage_of_its_receiver() {
    let receiver = TcpListener::bind("127.0.0.1:0").unwrap();
    let notify = json!({
        "format": "2.0", "name": "notify",
        "nodes": {"post": {"type": "HTTPRequest", "config": {
            "url": format!("http://{}/", receiver.local_addr().unwrap()), "method": "POST",
        }}},
    });
    let settings = ["--set", "monitor.workflow=notify", "--set", "monitor.interval_s=0"];
    let site = site::with_workflow(SHARES, &settings);
    site.folder.write("notify.json", notify.to_string());
    site.ok("workflow deploy notify.json");

    site.expect(1, "workflow run shares");
    for status in ["503 Service Unavailable", "200 OK"] {
        let (mut connection, _) = receiver.accept().unwrap();
        BufReader::new(&connection).lines().map_while(Result::ok).find(String::is_empty);
        write!(
            connection,
            "HTTP/1.1 {status}\r\nretry-after: 1\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"
        )
        .unwrap();
    }

    site.wait_for("runs list --trigger retry", "completed");
    assert_eq!(listed(&site, "--trigger alert", "status"), json!(["failed"]));
}

#[test]
fn failing_flow_and_schedule_are_alerts_and_stand_in_the_status() {
    const FLOW: &str = r#"
format: "2.0"
name: line
nodes:
  clock: { type: Timer, config: { every: 0.2 } }
  scale: { type: Expression, from: clock, config: { expression: "1 // (tick * 0)" } }
"#;
    let site = site::with_workflow(SHARES, &[]);
    site.folder.write("line.yaml", FLOW);
    site.ok("flow deploy line.yaml");
    assert!(site.expect(2, "schedule add never --workflow line --every 1h").err.contains("schedule.flow"));
    site.ok("schedule add hourly --workflow shares --every 1h --attempts 1");
    site.wait_for("alert list", "node `scale` of flow `line` is failing");
    site.wait_for("alert list", "schedule `hourly` failed");
    assert!(site.ok("schedule list").contains("failing"));
    let status = site.expect(1, "status").out;
    assert!(
        status.contains("kailash flow status line") && status.contains("kailash schedule show hourly"),
        "{status}"
    );
    assert_eq!(site.json("flow status line")["health"], "failing");
    site.expect(124, "flow wait line --timeout 0.1");
    assert!(site.expect(0, "flow start line").err.contains("is running"));
    site.ok("runs retry last --param parts=1");
    assert!(!site.ok("schedule list").contains("failing"));
    site.ok("flow rm line");
}

#[test]
fn flow_is_awaited_and_started_again() {
    let flow = "format: '2.0'\nname: three\nnodes:\n  clock: { type: Timer, config: { every: 0.01, count: 3 } }\n  \
                log: { type: JSONLinesLog, from: clock, config: { folder: log } }";
    let site = site::start(&Folder::with("three.yaml", flow), &[]);
    site.ok("flow deploy three.yaml");
    site.ok("flow wait three");
    assert_eq!(site.folder.logged("log").len(), 3);
    let mut follower = site.folder.command(&["flow", "logs", "three", "--follow", "--url", &site.url]);
    let log = std::fs::File::create(site.folder.path("followed")).unwrap();
    let _follower = KillOnDrop(follower.stdout(log).spawn().unwrap());
    Wait::new("the first lines").blocking(|| site.folder.read("followed").contains('\n').then_some(()));
    site.ok("flow start three");
    site.ok("flow wait three");
    let log = site.ok("flow logs three");
    Wait::new("the log of the second start")
        .blocking(|| site.folder.read("followed").ends_with(&log).then_some(()));
    let followed = site.folder.read("followed");
    assert_eq!(followed.lines().collect::<std::collections::HashSet<_>>().len(), followed.lines().count());
}

#[test]
fn key_in_the_environment_is_sent_only_to_the_host_that_it_is_for() {
    let site = site::start(&Folder::new(), &[]);
    let token = site.ok("keys add ada --data kailash-data");
    let list = |named: Option<&str>| {
        let mut command = site.folder.command(&["workflow", "list", "--url", &site.url]);
        command
            .env("KAILASH_KEY", token.trim())
            .env_remove("KAILASH_URL")
            .envs(named.map(|url| ("KAILASH_URL", url)));
        CommandOutput::from_output(command.output().unwrap())
    };
    Wait::new("the host needs a key").blocking(|| (list(None).code == 2).then_some(()));
    assert_eq!(list(Some(&format!("{}/", site.url))).code, 0);
    for other in ["http://127.0.0.1:1".to_owned(), format!("{}/tenant", site.url)] {
        assert!(list(Some(&other)).err.contains("key.none"), "{other}");
    }
}

#[test]
fn local_run_prints_single_outputs() {
    let folder = Folder::with("w.yaml", SHARES);
    let run = |arguments: &[&str]| folder.kailash(&[&["run", "w.yaml"], arguments].concat());
    assert!(run(&["--output", "shares"]).err.contains("did you mean `share`?"));
    assert!(!folder.path("log.jsonl").exists(), "a typo is refused before the run");
    let printed = run(&["--param", "parts=5", "--output", "share", "--output", "log.seq"]);
    assert_eq!((printed.code, printed.out.as_str()), (0, "2\n1\n"));
    let failed = run(&["--output", "share"]);
    assert_eq!((failed.code, failed.out.as_str(), failed.err.contains("expression.eval")), (1, "", true));
}

#[test]
fn tap_shows_masked_items_and_obeys_the_key() {
    let flow = r#"
format: "2.0"
name: line
nodes:
  clock: { type: Timer, config: { every: 0.005 } }
  login: { type: Expression, from: clock, config: { expression: "{'tick': item.tick, 'pass' ~ 'word': 'hush'}" } }
"#;
    let site = site::start(&Folder::with("line.yaml", flow), &[]);
    site.ok("flow deploy line.yaml");
    let items = site.ok("flow tap line login.result --limit 2");
    assert_eq!((items.matches(r#""password":"***""#).count(), items.contains("hush")), (2, false), "{items}");
    assert!(site.expect(2, "flow tap line logn").err.contains("choose one of: clock, login"));
    site.folder.write("key", site.ok("keys add blind --scopes read --hide-outputs --data kailash-data"));
    Wait::new("the key is known").blocking(|| (site.kailash("flow list").code == 2).then_some(()));
    assert!(site.expect(2, "flow tap line login --key file:key").err.contains("key.outputs"));
}

#[test]
fn stored_schedule_may_overlap_and_skip_missed_times() {
    let waits =
        "format: '2.0'\nname: ask\nnodes: { wait: { type: SignalWait, config: { signal_name: go } } }";
    let site = site::with_workflow(waits, &[]);
    site.ok("schedule add many --workflow ask --every 0.1 --overlap allow --max-runs 3");
    site.wait_for("schedule list", "completed");
    assert_eq!(listed(&site, "", "trigger").as_array().unwrap().len(), 3);
    assert!(
        site.expect(2, "schedule add odd --workflow ask --every 1h --missed skip")
            .err
            .contains("only to `cron`")
    );
}

#[test]
fn schedule_of_the_config_waits_for_its_run_and_makes_up_for_a_missed_time() {
    let waits =
        "format: '2.0'\nname: ask\nnodes: { wait: { type: SignalWait, config: { signal_name: go } } }";
    let table =
        "schedules.slow={ workflow = 'ask', cron = '* * * * * *', overlap = 'wait', missed = 'latest' }";
    let site = site::with_workflow(waits, &["--set", table]);
    site.wait_for("runs list", "suspended");
    let first = listed(&site, "", "time")[0].as_str().unwrap().parse::<jiff::Timestamp>().unwrap();
    let later = first + jiff::SignedDuration::from_millis(1100);
    Wait::new("the next time").blocking(|| (jiff::Timestamp::now() > later).then_some(()));
    assert_eq!(listed(&site, "", "status"), json!(["suspended"]));
    site.ok("runs signal last go yes");
    site.wait_for("runs list --status suspended", "ask");

    // No time of this pattern lies after the restart, so only a missed one can start a run.
    let missed = listed(&site, "", "time")[0].as_str().unwrap().parse::<jiff::Timestamp>().unwrap()
        + jiff::SignedDuration::from_secs(1);
    Wait::new("the missed time").blocking(|| (jiff::Timestamp::now() > missed).then_some(()));
    let pattern = missed.strftime("%-S %-M %-H * * *").to_string();
    let site = site::restarted(
        site,
        &["--set", &table.replace("* * * * * *", &pattern).replace("'wait'", "'allow'")],
    );
    Wait::new("its run").blocking(|| (listed(&site, "", "time")[0] == missed.to_string()).then_some(()));
}

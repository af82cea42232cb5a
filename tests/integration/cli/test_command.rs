//! `kailash test`: cases beside a document.

use crate::cli::support::Folder;

const ORDER: &str = r#"
format: "1.0"
name: order
nodes:
  rate: {type: JSONReader, config: {file_path: rate.json}, retry: {max_attempts: 2, delay_ms: 1000}}
  total: {type: Expression, config: {expression: "100 + percent"}}
  approval: {type: SignalWait, config: {signal_name: approve, timeout_s: 86400, on_timeout: branch}}
  remind: {type: JSONWriter, config: {file_path: reminder.json}}
connections:
  - {from: rate.data.percent, to: total.percent}
  - {from: total.result, to: approval.data}
  - {from: approval.timed_out, to: remind.data}
"#;

/// A folder with the workflow and `cases`, which start at line 3.
fn folder(cases: &[&str]) -> Folder {
    let folder = Folder::with("order.yaml", ORDER);
    let cases: String = cases.iter().map(|case| format!("  - {case}\n")).collect();
    folder.write(
        "order.test.yaml",
        format!("fakes: {{rate: {{data: {{percent: 20}}}}, remind: {{}}}}\ncases:\n{cases}"),
    );
    folder
}

#[test]
fn cases_are_found_by_document_file_and_folder() {
    let folder = folder(&[
        "{name: approved, signals: [{name: approve, after: 1h}], expect: {skipped: [remind], elapsed: 3600}}",
        "{name: reminded, expect: {values: {total.result: 120}, calls: {remind: [{data: 120}]}, elapsed: 1d}}",
        "{name: retried, failures: {rate: {times: 1}}, latencies: {rate: 2s}, expect: {calls: {rate: 2}, elapsed: 1d 5s}}",
        "{name: down, failures: {rate: {kind: denied, code: shop.key}}, expect: {error: shop.key}}",
        "{name: refused, inputs: {nope.x: 1}, expect: {status: refused, error: param.node.unknown}}",
    ]);
    for arguments in [&["test"][..], &["test", "order.yaml"], &["test", "order.test.yaml", "."]] {
        let output = folder.kailash(arguments);
        assert_eq!(output.code, 0, "{output:?}");
        assert!(output.out.starts_with("order.test.yaml\n  ok      approved\n"), "{output:?}");
        assert!(output.out.ends_with("5 passed, 0 failed\n"), "{output:?}");
    }
    assert!(!folder.path("reminder.json").exists());
    assert!(folder.kailash(&["test", "--filter", "down"]).out.ends_with("1 passed, 0 failed\n"));
}

#[test]
fn each_unmet_expectation_is_reported() {
    let folder = folder(&[
        "{name: a, expect: {values: {total.result: 121}, skipped: [remind], calls: {rate: 2}, elapsed: 1h}}",
        "{name: b, failures: {rate: {message: no rate}}}",
        "{name: c, failures: {rate: {}}, expect: {error: other}}",
        "{name: d, expect: {values: {total.reslut: null}, calls: {raet: 0}}}",
    ]);
    let output = folder.kailash(&["test", "--json"]);
    let json = output.json();
    assert_eq!((output.code, json["failed"].as_u64()), (1, Some(4)), "{output:?}");
    let expected = serde_json::json!([
        "total.result: expected 121, got 120",
        "skipped: expected [\"remind\"], got []",
        "calls of rate: expected 2, got 1",
        "elapsed: expected 1h, got 1d",
    ]);
    assert_eq!(json["cases"][0]["problems"], expected);
    let text = folder.kailash(&["test"]).out;
    for part in [
        "FAILED  b",
        "status: expected completed, got failed",
        "no rate",
        "error: expected other, got test.failure",
        "did you mean `total.result`?",
        "the workflow has no node `raet`",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[test]
fn snapshot_is_written_compared_and_pruned() {
    let folder = folder(&["{name: whole run, snapshot: true}"]);
    let missing = folder.kailash(&["test"]);
    assert!(missing.code == 1 && missing.out.contains("no snapshot yet"), "{missing:?}");
    assert!(folder.kailash(&["test", "--update"]).out.contains("(snapshot written)"));
    assert!(folder.read("order.test.snap").starts_with("--- # whole run\nstatus: completed\nelapsed: 1d\n"));
    assert_eq!(folder.kailash(&["test"]).code, 0);

    folder.write("order.yaml", ORDER.replace("100 +", "200 +"));
    let changed = folder.kailash(&["test"]);
    assert_eq!(changed.code, 1);
    for line in ["-     outputs: {result: 120}\n", "+     outputs: {result: 220}\n"] {
        assert!(changed.out.contains(line), "{changed:?}");
    }

    folder.write("order.test.yaml", folder.read("order.test.yaml").replace("true", "false"));
    assert_eq!(folder.kailash(&["test", "--update"]).code, 0);
    assert!(!folder.path("order.test.snap").exists());
}

#[test]
fn failed_case_stores_no_snapshot() {
    let folder = folder(&["{name: a, snapshot: true, expect: {status: failed}}"]);
    assert_eq!(folder.kailash(&["test", "--update"]).code, 1);
    assert!(!folder.path("order.test.snap").exists());
}

#[test]
fn mistakes_are_refused_with_their_place_before_any_case_runs() {
    for (case, message) in [
        ("{name: b, expcet: {}}", "expcet"),
        ("{name: b, expect: {staus: failed}}", "staus"),
        ("{name: b, fakes: {raet: {}}}", "did you mean `rate`?"),
        ("{name: b, fakes: {rate: {date: 1}}}", "has no output `date`"),
        ("{name: b, latencies: {total: 1s}}", "no fake"),
        ("{name: b, signals: [{name: s, after: soon}]}", "expected seconds"),
        ("{name: b, start: yesterday}", "is not a time"),
        ("{name: a}", "two cases"),
    ] {
        let output = folder(&["{name: a}", case]).kailash(&["test"]);
        assert_eq!((output.code, output.out.as_str()), (2, ""), "{output:?}");
        assert!(output.err.contains(message) && output.err.contains("order.test.yaml:4:"), "{output:?}");
    }
}

#[test]
fn absence_of_cases_is_an_error() {
    let bare = Folder::with("order.yaml", ORDER);
    let outputs = [
        bare.kailash(&["test", "--json"]),
        bare.kailash(&["test", "order.yaml", "--json"]),
        Folder::with("order.test.yaml", "cases: []").kailash(&["test", "--json"]),
        folder(&["{name: a}"]).kailash(&["test", "--filter", "z", "--json"]),
    ];
    for output in outputs {
        assert_eq!((output.code, output.codes()), (2, vec!["test.none".to_owned()]), "{output:?}");
    }
}

#[test]
fn real_nodes_resolve_paths_against_dir() {
    let folder = Folder::with("order.yaml", ORDER);
    std::fs::create_dir(folder.path("data")).unwrap();
    folder.write("data/rate.json", r#"{"percent": 7}"#);
    let case = "{name: a, fakes: {remind: {}}, snapshot: true, expect: {values: {total.result: 107}}}";
    folder.write("real.test.yaml", format!("workflow: order.yaml\ncases: [{case}]"));
    let output = folder.kailash(&["test", "--dir", "data", "--update"]);
    assert_eq!(output.code, 0, "{output:?}");
    assert!(folder.path("real.test.snap").exists());
}

const STANDSTILL: &str = r#"
format: "2.0"
name: standstill
vars: { broker: "mqtt://127.0.0.1:1883", limit: 300 }
nodes:
  presses: { type: MQTTSubscribe, config: { broker: "{{ vars.broker }}", topics: plant/+/state } }
  standing: { type: Alarm, from: presses, config: { key: topic, when: "payload == 'stopped'", for: "{{ vars.limit }}" } }
  tell: { type: HTTPRequest, from: standing.raised, config: { url: "http://127.0.0.1:8000/notify", method: POST, json_data: { press: "{{ topic }}" } } }
"#;

/// Tests the flow with `cases`, in each of which press 1 stops after ten seconds.
fn test_flow(cases: &[&str]) -> serde_json::Value {
    let folder = Folder::with("standstill.yaml", format!("{STANDSTILL}links: durable\n"));
    let items = "items: {presses: [{at: 10, item: {topic: p1, payload: stopped}}]}";
    let case = |(index, case): (usize, &&str)| format!("  - {{name: c{index}, {items}, {case}}}\n");
    let cases: String = cases.iter().enumerate().map(case).collect();
    folder.write("standstill.test.yaml", format!("fakes: {{tell: {{}}}}\ncases:\n{cases}"));
    folder.kailash(&["test", "--json"]).json()
}

#[test]
fn flow_gets_timed_items_and_its_timers_fire_on_the_test_clock() {
    let json = test_flow(&[
        "until: 1h, expect: {items: {standing.raised: [{key: p1}]}, calls: {tell: [{json_data: {press: p1}}]}}",
        "until: 1h, vars: {limit: 60}, expect: {times: {standing.raised: [70]}}",
        "until: 5m, expect: {items: {standing.raised: []}}",
        "until: 1h, failures: {tell: {kind: unavailable, times: 2}}, expect: {calls: {tell: 3}}",
        "until: 1h, failures: {tell: {kind: unavailable, code: away}}, expect: {error: away}",
    ]);
    assert_eq!(json["passed"], 5, "{json}");
}

#[test]
fn flow_case_fails_on_other_items_and_on_a_lost_item() {
    let json = test_flow(&[
        "until: 1h, expect: {items: {standing.raised: [{key: p2}]}}",
        "until: 1h, failures: {tell: {message: no answer}}",
        "until: 1h, expect: {items: {standing.rasied: []}}",
    ]);
    let problems = ["items of standing.raised: expected", "node `tell`: no answer", "`standing.raised`?"];
    for (index, problem) in problems.into_iter().enumerate() {
        assert!(json["cases"][index]["problems"].to_string().contains(problem), "{problem}: {json}");
    }
}

/// `read` renames the field with the time, and `stamp` shows the clock.
const SUMS: &str = r#"
format: "2.0"
nodes:
  scale: { type: JSONLinesReader, config: { file_path: in.jsonl, follow: true } }
  read: { type: Expression, from: scale, config: { expression: "{'at': item.sent.0, 'kg': 1}" } }
  sums: { type: Window, from: read, config: { time: at, length: 1m, metrics: { kg: { op: sum, field: kg } } } }
  stamp: { type: Expression, from: scale, config: { expression: "now()[:10] if item else ''" } }
"#;

/// Tests `document` with one item for each of `times`. The `rest` of the case has its expectation.
fn test_times(document: &str, times: &[&str], rest: &str) -> serde_json::Value {
    let items: Vec<String> = times.iter().map(|time| format!("{{item: {{sent: [{time}]}}}}")).collect();
    let folder = Folder::with("sums.yaml", document);
    folder.write(
        "sums.test.yaml",
        format!("cases: [{{name: c, items: {{scale: [{}]}}, {rest}}}]", items.join(", ")),
    );
    folder.kailash(&["test", "--json"]).json()
}

#[test]
fn clock_of_a_flow_starts_after_the_times_of_its_items() {
    for (times, start) in [
        (["'2024-03-02T08:00:00Z'", "'2024-09-02T08:00:00Z'"], "2025-01-01"),
        (["'2026-03-02T08:00:00Z'", "'2031-09-02T08:00:00Z'"], "2032-01-01"),
        (["'2026-03-02 08:00'", "'31.12.2026 23:00'"], "2028-01-01"),
        (["1772438400", "1772524800000"], "2027-01-01"),
    ] {
        let items = format!("{{sums.windows: [{{kg: 1}}, {{kg: 1}}], stamp.result: ['{start}', '{start}']}}");

        let json = test_times(SUMS, &times, &format!("expect: {{items: {items}}}"));

        assert_eq!(json["passed"], 1, "{json}");
    }
}

#[test]
fn clock_stays_if_no_node_reads_the_times_of_the_items() {
    let by_arrival = SUMS.replace("time: at, ", "");

    let json = test_times(&by_arrival, &["'2026-03-02'"], "expect: {items: {stamp.result: ['2025-01-01']}}");

    assert_eq!(json["passed"], 1, "{json}");
}

#[test]
fn item_ahead_of_the_clock_fails_with_a_hint_at_start() {
    let stated = test_times(SUMS, &["'2024-03-02'", "'2026-03-02'"], "start: '2025-01-01'");
    let outlier = test_times(SUMS, &["'2024-03-02'", "'2099-03-02'"], "expect: {}");

    assert!(stated["cases"][0]["problems"].to_string().contains("`start`"), "{stated}");
    assert!(outlier["cases"][0]["problems"].to_string().contains("`start`"), "{outlier}");
}

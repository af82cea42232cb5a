//! `kailash simulate-warming`: replay of usage logs, and errors in them.

use serde_json::json;

use crate::cli::support::Folder;

#[test]
fn log_in_any_order_is_replayed_and_plotted() {
    // One use every half hour for a day, newest first.
    let uses: String = (0..48).rev().map(|half| format!("report,{}\n", half * 1800)).collect();
    let log = format!("what,when\n{uses}");
    let folder = Folder::new();
    let columns = ["warm-policy", "-", "--key", "what", "--time", "when"];
    let options = ["--keep-alive", "30", "--json", "--plot", "uses.svg"];
    let output = folder.kailash_with_stdin(&[&columns[..], &options].concat(), log.as_bytes());
    assert_eq!(output.code, 0, "{output:?}");
    let report = output.json();
    assert_eq!(report["uses"], 48);
    assert_eq!(report["fixed"], json!({ "cold_starts": 1, "idle_minutes": 47 * 30 + 1 }));
    assert!(report["learnt"]["idle_minutes"].as_u64().is_some_and(|idle| idle < 47 * 30), "{report}");
    assert!(folder.read("uses.svg").starts_with("<svg"));
}

#[test]
fn invalid_log_is_reported_with_its_location() {
    for (log, expected) in [
        ("time,key\n0,a\nsoon,b\n", "line 3: `soon` in column `time` is not a time"),
        ("time,key\n0,a\n60,\n", "line 3: the key is missing"),
        ("time\n0\n", "available columns: time"),
        ("time,key\n", "the log contains no uses"),
        ("", "the file is empty"),
    ] {
        let output = Folder::with("uses.csv", log).kailash(&["warm-policy", "uses.csv"]);
        assert!(output.code == 1 && output.err.contains(expected), "{expected}: {output:?}");
    }
    for arguments in [&["warm-policy"][..], &["warm-policy", "uses.csv", "--online"]] {
        assert_eq!(Folder::new().kailash(arguments).code, 2, "{arguments:?}");
    }
}

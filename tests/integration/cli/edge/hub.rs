//! `kailash edge enrol` and `sync`, against a hub.

use kailash_test_support::host::HostProcess;
use serde_json::json;

use super::{EdgeFolder, assert_fails, output_of};

#[test]
fn enrolled_device_syncs_and_sends_rejected_results_again_on_request() {
    let site = EdgeFolder::new();
    let serve = |max_result_kb: &str| {
        let setting = format!("devices.max_result_kb={max_result_kb}");
        HostProcess::serve(
            &site.folder,
            &site.folder.command(&["serve", "--data", "hub", "--listen", "127.0.0.1:0", "--set", &setting]),
        )
    };
    let hub = serve("1");
    let url = hub.url.clone();
    let code = output_of(&mut site.folder.command(&["hub", "code", "press", "--url", &url, "--json"])).json();
    let code = code["code"].as_str().unwrap();
    assert_fails(&site.edge(&["enrol", &url, "wrong"]), 2, "hub.denied");
    assert_eq!(site.edge(&["enrol", &url, code]).out, format!("enrolled as press at {url}\n"));

    for celsius in [json!(4), json!("9".repeat(2000))] {
        site.json(&["run", "label.json", "-j", &json!({ "celsius": celsius }).to_string()]);
    }
    assert_fails(&site.edge(&["sync", "-k", "wrong"]), 1, "hub.denied");
    let unreachable = site.edge(&["sync", "-u", &site.closing_url, "--json"]);
    assert_eq!((unreachable.code, &unreachable.json()["results"]["offline"]), (1, &json!(true)));
    assert_eq!(site.json(&["sync"])["results"], json!({ "synced": 1, "failed": 1, "pending": 0 }));
    assert!(site.edge(&["list"]).out.contains("Dead letters"));
    let first_sync = site.json(&["status"])["sync"]["last_sync"].clone();
    site.json(&["sync"]);
    assert_ne!(site.json(&["status"])["sync"]["last_sync"], first_sync);
    let status = site.edge(&["status"]).out;
    assert!(status.contains(&format!("{url} as press")) && status.contains("rejected"), "{status}");
    let unassigned = site.edge(&["sync", "-p", "absent"]);
    assert!(
        unassigned.code == 1 && unassigned.out.contains("absent: the hub has not assigned it"),
        "{unassigned:?}"
    );
    drop(hub);

    let hub = serve("1024");
    let url = hub.url.as_str();
    let _device = site.start(&["start", "--cloud-url", url, "--set", "auto_sync=false"]);
    assert_fails(&site.edge(&["sync", "-u", &site.closing_url]), 1, "cannot change `cloud_url`");
    assert_eq!(site.json(&["sync", "-u", url, "--retry-rejected"])["results"]["synced"], 1);
    assert_eq!(site.json(&["list", "--dead-letters"]), json!({ "dead_letters": [] }));
}

//! `kailash doctor`.

use std::net::TcpListener;

use crate::cli::{site, support::Folder};

#[test]
fn doctor_names_a_taken_port_a_dead_broker_and_a_broken_document_with_their_repairs() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let listen = taken.local_addr().unwrap().to_string();
    let dead = kailash_core::testing::reserve_address();
    let folder = Folder::new();
    std::fs::create_dir(folder.path("flows")).unwrap();
    folder.write("flows/broken.yaml", "format: '2.0'\nnodes: { a: { type: Nothing } }");
    folder.write(
        "flows/db.yaml",
        "format: '2.0'\nnodes: { q: { type: SQLDatabase, config: { connection_string: 'env:DB', query: SELECT 1 } } }",
    );
    let mut doctor = folder.command(&["doctor", "--listen", &listen, "--workflows", "flows"]);
    let output = doctor.env("DB", format!("postgres://ada:hush@{dead}/plant")).output().unwrap();
    let report = String::from_utf8(output.stdout).unwrap();
    for expected in [
        "✗ config",
        "broken.yaml",
        "✗ ports",
        "`http.listen`",
        &format!("{dead} refuses connections (node `q` of `db`)"),
        "✓ clock",
    ] {
        assert!(report.contains(expected), "{expected}: {report}");
    }
    assert_eq!((output.status.code(), report.contains("hush")), (Some(1), false));
    assert!(!folder.path("kailash-data").exists(), "it changes nothing");
}

#[test]
fn port_of_the_running_host_is_no_problem() {
    let site = site::start(&Folder::new(), &[]);
    let report = site.kailash(&format!("doctor --listen {}", site.url.trim_start_matches("http://"))).out;
    assert!(report.contains("is in use, and the host is running") && !report.contains("✗ ports"), "{report}");
}

#[test]
fn doctor_lists_what_each_flow_writes_and_names_the_setting_that_spares_the_disk() {
    let folder = Folder::new();
    std::fs::create_dir(folder.path("kailash-data")).unwrap();
    folder.write("kailash-data/disk-writes.json", r#"{"flows": {"doors": 2000000, "meters": 4000000000}}"#);

    let output = folder.command(&["doctor", "--set", "disk.endurance_tb=3.2"]).output().unwrap();

    let report = String::from_utf8(output.stdout).unwrap();
    assert!(report.contains("the flow `doors` writes 2"), "{report}");
    assert!(report.contains("4.0 GB a day, which wears out the"), "{report}");
    assert!(report.contains("`disk.sync_interval_s = 1`"), "{report}");
}

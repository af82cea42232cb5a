//! The files and the refusals of `kailash deploy`. The scripts in `tests/checks/deploy` start real hosts.

use crate::cli::support::{CommandOutput, Folder};

const FLOW: &str = r#"
format: "2.0"
nodes:
  clock: { type: Timer, config: { every: 1 } }
  count: { type: Counter, from: clock }
"#;

/// The start of a program for Linux on ARM64.
const PROGRAM: &[u8] = b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x03\0\xb7\0";

fn plant(files: &[(&str, &str)]) -> Folder {
    let folder = Folder::with("program", PROGRAM);
    std::fs::create_dir_all(folder.path("plant/files")).unwrap();
    for (name, text) in [("flow.yaml", FLOW)].iter().chain(files) {
        folder.write(&format!("plant/{name}"), text);
    }
    folder
}

/// Runs `up` on a machine without any tool.
fn up(folder: &Folder, options: &str) -> CommandOutput {
    let arguments = ["deploy", "up", "plant", "--program", "program"].into_iter().chain(options.split(' '));
    CommandOutput::from_output(folder.command(&Vec::from_iter(arguments)).env("PATH", "").output().unwrap())
}

fn files_for(folder: &Folder, target: &str) -> String {
    let output = up(folder, &format!("--to {target} --dry-run"));
    assert_eq!(output.code, 0, "{}", output.err);
    output.out
}

#[test]
fn only_what_hosts_need_at_their_start_changes_the_files() {
    for target in ["compose", "kubernetes", "systemd"] {
        let folder = plant(&[]);
        let mut before = files_for(&folder, target);
        folder.write("plant/flow.yaml", FLOW.replace("every: 1", "every: 2"));
        assert_eq!(files_for(&folder, target), before);
        for (name, text) in [
            ("files/table.csv", "a"),
            ("requirements.txt", "numpy"),
            ("kailash.toml", "runs.max_running = 7"),
        ] {
            folder.write(&format!("plant/{name}"), text);
            let after = files_for(&folder, target);
            assert_ne!(after, before, "{target}: {name}");
            before = after;
        }
        assert!(!folder.path("plant/deploy").exists(), "a dry run writes nothing");
    }
}

#[test]
fn place_becomes_selectors_and_device_requests() {
    let place = "place:\n  clock: { labels: { site: north }, regions: [us, eu], resources: { gpu: 0.5 } }\n  \
                 count: { zones: gdpr, regions: eu, resources: { gpu: 1, squat.ai/video: 1 } }";
    let manifests = files_for(&plant(&[("flow.yaml", &format!("{FLOW}{place}"))]), "kubernetes");
    for (label, value) in [
        ("site", "north"),
        ("zone.kailash/gdpr", "true"),
        ("topology.kubernetes.io/region", "eu"),
        ("kubernetes.io/arch", "arm64"),
    ] {
        let term = format!(r#"{{"key":"{label}","operator":"In","values":["{value}"]}}"#);
        assert!(manifests.contains(&term), "{term}: {manifests}");
    }
    for text in
        [r#""nvidia.com/gpu":"2""#, r#""squat.ai/video":"1""#, r#"zones = ["gdpr"]"#, "privileged: false"]
    {
        assert!(manifests.contains(text), "{text}: {manifests}");
    }
}

#[test]
fn mistakes_are_refused_before_any_tool_runs() {
    let rival_labels =
        format!("{FLOW}place: {{ clock: {{ labels: {{ a: b }} }}, count: {{ labels: {{ a: c }} }} }}");
    for (file, options, expected) in [
        (("kailash.yaml", "deploy: { replicas: 2 }"), "--to compose", "deploy.replicas"),
        (("kailash.yaml", "deploy: { replicas: 3 }"), "--to systemd", "cluster.founders"),
        (("kailash.yaml", "deploy: { replica: 3 }"), "--to compose", "replica"),
        (("kailash.yaml", "name: 7 plants"), "--to compose", "start with a letter"),
        (("kailash.toml", "cluster.founders = []"), "--to compose", "cannot set `cluster.founders`"),
        (("kailash.toml", "[http]\nport = 80"), "--to compose", "line 2"),
        (("kailash.toml", "vars.password = 'hunter2'"), "--to systemd", "secret in plain text"),
        (("flow.yaml", &rival_labels), "--to kubernetes", "the label `a`"),
        (("flow.yaml", FLOW), "--to compose --arch amd64", "--program"),
    ] {
        let output = up(&plant(&[file]), options);
        assert!(output.code == 2 && output.err.contains(expected), "{expected}: {}", output.err);
    }
}

#[test]
fn missing_tool_is_named_and_a_broken_document_does_not_prevent_down() {
    let folder = plant(&[]);
    let output = up(&folder, "--to kubernetes");
    assert!(output.code == 1 && output.err.contains("cannot run `kubectl`"), "{}", output.err);
    folder.write("plant/flow.yaml", "nodes: [");
    folder.write("plant/kailash.yaml", "deploy: { replica: 3 }");
    let output = folder.kailash(&["deploy", "down", "plant", "--to", "kubernetes", "--dry-run"]);
    assert!(output.code == 0 && output.err.contains("delete statefulset"), "{}", output.err);
    assert!(!output.err.contains("persistentvolumeclaim"), "{}", output.err);
}

#[test]
fn file_that_the_hosts_will_lack_is_named() {
    for (path, expected) in [
        ("prices.csv", "move it into `files/`"),
        ("files/price.csv", "has no `files/price.csv`"),
        ("files/prices.csv", ""),
        ("written-later.csv", ""),
    ] {
        let document = format!("nodes: {{ read: {{ type: CSVReader, config: {{ file_path: {path} }} }} }}");
        let folder = plant(&[("flow.yaml", &document), ("prices.csv", "a"), ("files/prices.csv", "a")]);
        let output = up(&folder, "--to compose --dry-run");
        assert!(
            output.err.contains(expected) && output.err.is_empty() == expected.is_empty(),
            "{}",
            output.err
        );
    }
}

#[cfg(feature = "site")]
#[test]
fn serial_port_is_passed_wherever_a_document_names_it() {
    let nested = "nodes: { inner: { type: Workflow, config: { workflow: { format: '2.0', nodes: \
                  { write: { type: SerialWriter, config: { device: /dev/ttyUSB7, message: a } } } } } } }";
    for document in [
        "nodes: { read: { type: SerialReader, config: { device: /dev/ttyUSB7 } } }",
        "nodes: { read: { type: ModbusRead, config: { address: /dev/ttyUSB7, numbering: 40001, registers: [{ name: a, address: 30001 }] } } }",
        "vars: { port: /dev/ttyS0 }\nnodes: { read: { type: SerialReader, config: { device: '{{ vars.port }}' } } }",
        "vars: { text: { type: string } }\n\
         nodes: { write: { type: SerialWriter, config: { device: /dev/ttyUSB7, message: '{{ vars.text }}' } } }",
        nested,
    ] {
        let document = format!("format: '2.0'\n{document}");
        let folder = plant(&[("flow.yaml", &document), ("kailash.toml", "vars.port = '/dev/ttyUSB7'")]);

        for (target, expected) in [
            ("compose", "devices: [\"/dev/ttyUSB7\"]\n    group_add: [\"20\"]"),
            ("kubernetes", "supplementalGroups: [20]"),
            ("systemd", "SupplementaryGroups=dialout"),
        ] {
            assert!(files_for(&folder, target).contains(expected), "{target}: {document}");
        }
    }
}

#[cfg(feature = "site")]
#[test]
fn port_leads_to_the_host_of_its_listener() {
    let with = |place: &str, ports: &str| {
        let node = "{ type: SocketReader, config: { listen: '0.0.0.0:5514', senders: [10.0.0.0/8], protocol: udp } }";
        plant(&[
            ("flow.yaml", &format!("format: '2.0'\nnodes: {{ read: {node} }}\n{place}")),
            ("kailash.yaml", &format!("deploy: {{ replicas: 3, ports: [{ports}] }}")),
        ])
    };

    let pinned = with("place: { read: { hosts: plant-2 } }", "5514");
    assert!(files_for(&pinned, "compose").contains(r#"["127.0.0.1:8472:8470","127.0.0.1:5514:5514/udp"]"#));
    assert!(files_for(&pinned, "kubernetes").contains(r#""statefulset.kubernetes.io/pod-name": "plant-2""#));

    let on_every_host = files_for(&with("", "5514"), "kubernetes");
    assert!(on_every_host.contains("udp-5514"));
    assert!(!on_every_host.contains("pod-name"));

    let unpinned = up(&with("place: {}", "5514"), "--to kubernetes --dry-run");
    assert_eq!(unpinned.code, 2);
    assert!(unpinned.err.contains("`hosts: plant-0`"), "{}", unpinned.err);

    let unlisted = up(&with("", ""), "--to compose --dry-run");
    assert!(unlisted.err.contains("add 5514 to `deploy.ports`"), "{}", unlisted.err);
}

#[test]
fn image_has_python_for_every_type_that_runs_it() {
    assert!(files_for(&plant(&[]), "compose").contains("ARG VARIANT=minimal"));

    for kind in ["PythonCode", "AsyncPythonCode"] {
        let document = format!("nodes: {{ code: {{ type: {kind}, config: {{ code: 'result = 1' }} }} }}");
        assert!(
            files_for(&plant(&[("flow.yaml", &document)]), "compose").contains("ARG VARIANT=python"),
            "{kind}"
        );
    }
}

#[test]
fn only_generated_files_are_replaced() {
    for name in ["compose.yaml", "Containerfile", "host.toml"] {
        let folder = plant(&[]);
        folder.write(name, "mine");
        assert_eq!(up(&folder, "--to compose --dry-run --out .").code, 2, "{name}");
        assert_eq!(std::fs::read_to_string(folder.path(name)).unwrap(), "mine");
    }

    let folder = plant(&[]);
    for config in ["", "runs.max_running = 7"] {
        folder.write("plant/kailash.toml", config);
        assert_eq!(up(&folder, "--to compose --dry-run --out .").code, 0);
    }
}

//! `kailash apply` at a hub, with devices in processes of their own.

use std::{path::Path, process::Command};

use kailash_test_support::{free_address, host::HostProcess, wait::Wait};

use crate::cli::{
    site,
    support::{CommandOutput, Folder},
};

pub(crate) const TICKS: &str = r#"
format: "2.0"
vars: { divisor: 1 }
nodes:
  clock: { type: Timer, config: { every: 0.05 } }
  share: { type: Expression, from: clock, config: { expression: "item.tick // vars.divisor" } }
  log: { type: JSONLinesLog, from: share, config: { folder: ticks } }
"#;

const GREETING: &str = r#"
format: "2.0"
outputs: { text: call.output }
nodes:
  read: { type: TextReader, config: { file_path: files/name.txt } }
  call: { type: Function, from: { input: read.text }, config: { function: greet } }
"#;

pub(crate) const NORTH: &str = "devices: { labels: { fleet: north } }\n";

/// A device with the label `fleet=north`.
pub(crate) struct Van {
    pub(crate) folder: Folder,
    pub(crate) process: HostProcess,
}

impl Van {
    pub(crate) fn enrol(hub: &HostProcess, name: &str, config: &str) -> Self {
        Self::enrol_program(hub, name, config, Path::new(env!("CARGO_BIN_EXE_kailash")))
    }

    pub(crate) fn enrol_program(hub: &HostProcess, name: &str, config: &str, program: &Path) -> Self {
        let folder = Folder::with("data/config.toml", config);
        let code = hub.ok(&format!("hub code {name} --label fleet=north"));
        assert_eq!(folder.kailash(&["edge", "-d", "data", "enrol", &hub.url, code.trim()]).code, 0);

        let mut command = Command::new(program);
        command.args(["edge", "-d", "data", "start", "--sync-interval", "1"]).current_dir(folder.path(""));
        let process = HostProcess::serve(&folder, command.env("KAILASH_HTTP__LISTEN", free_address()));
        hub.wait_for(&format!("hub devices {name}"), "release");
        Self { folder, process }
    }

    pub(crate) fn kailash(&self, line: &str) -> CommandOutput {
        self.process.kailash_with_url(&Vec::from_iter(line.split(' ')))
    }

    fn greeting(&self) -> String {
        self.kailash("workflow run greeting --output text").out
    }

    /// Waits for further ticks, and checks that none is missing or repeated.
    pub(crate) fn ticks_on(&self) {
        let before = self.folder.logged("ticks").len();
        let wait = Wait::new("further ticks").logs(|| self.process.log());
        let ticks =
            wait.blocking(|| Some(self.folder.logged("ticks")).filter(|ticks| ticks.len() > before + 2));
        assert!(ticks.windows(2).all(|pair| pair[1] == pair[0].as_u64().unwrap() + 1), "{ticks:?}");
    }
}

/// Starts a hub, with a folder `cold` for the devices in the north.
pub(crate) fn hub() -> HostProcess {
    let hub = site::start(&Folder::with("cold/ticks.yaml", TICKS), &["--set", "devices.keep_days=1"]);
    hub.folder.write("cold/kailash.yaml", NORTH);
    hub
}

/// Runs a command that must exit with `code`, and name `cause`.
pub(crate) fn assert_fails(hub: &HostProcess, code: i32, line: &str, cause: &str) {
    let output = hub.expect(code, line).err;
    assert!(output.contains(cause), "{output}");
}

#[test]
fn device_gets_functions_and_files_and_keeps_them_without_its_hub() {
    let hub = hub();
    let mut van = Van::enrol(&hub, "van", "");
    hub.ok("hub code unseen --label fleet=north");
    hub.folder.write("cold/kailash.yaml", format!("{NORTH}functions: [greet.py]"));
    hub.folder.write("cold/greet.py", "def handler(name): return 'hello ' + name.strip()");
    hub.folder.write("cold/greeting.yaml", GREETING);
    for name in ["Ada", "Bo"] {
        // It takes several chunks.
        hub.folder.write("cold/files/name.txt", " ".repeat(200_000) + name);
        assert!(hub.expect(0, "apply cold --observe 0").err.contains("`unseen`: never heard from"));
        assert!(van.greeting().contains(&format!("hello {name}")));
    }
    assert_eq!(hub.ok("workflow list"), "");
    hub.wait_for("hub results --json", "hello Bo");
    assert!(van.folder.kailash(&["edge", "-d", "data", "status"]).out.contains("cold@"));
    hub.ok("rollout undo devices/cold --wait");
    let version = hub.json("rollout status devices/cold")["previous"].take();
    assert!(hub.ok("hub devices").contains(&format!("cold@{}", version.as_str().unwrap())));
    van.folder.write("ticks.yaml", TICKS);
    assert!(van.kailash("flow deploy ticks.yaml").err.contains("the hub assigns the set"));

    // The undo has deleted the file of the second version.
    let folder = van.folder.path("hub-files/cold");
    let groups = Vec::from_iter(std::fs::read_dir(&folder).unwrap().map(|group| group.unwrap().file_name()));
    assert_eq!(groups.len(), 1);

    let written = Path::new(&groups[0]).join("name.txt");
    std::fs::remove_file(folder.join(&written)).unwrap();
    std::fs::write(folder.join(&written), "a result").unwrap();
    hub.folder.write("cold/files/name.txt", " ".repeat(200_000) + "Ada");
    hub.folder.write("cold/greet.py", "def handler(name): return 'hello ' + name.lstrip()");
    assert!(hub.expect(0, "apply cold --observe 0").err.contains("hub-files/cold/set-aside"));
    assert_eq!(std::fs::read(folder.join("set-aside/1").join(&written)).unwrap(), b"a result");

    drop(hub);
    van.process.restart();
    van.ticks_on();
    assert!(van.greeting().contains("hello Ada"));
}

#[test]
fn failing_version_stops_at_the_canary_and_loses_no_item() {
    let hub = hub();
    let canary = Van::enrol(&hub, "a", "");
    hub.ok("apply cold --observe 0");
    let other = Van::enrol(&hub, "b", "");
    other.ticks_on();
    assert_fails(&hub, 1, "apply cold --var divisor=0", "reason: device `a`");
    canary.ticks_on();
    assert_eq!(other.process.log().matches("applying a set").count(), 1);

    hub.ok("hub update b --label fleet=south");
    Wait::new("the stop").blocking(|| other.kailash("flow list").out.contains("stopped").then_some(()));
    hub.ok("hub update b --label fleet=north");
    other.ticks_on();
}

#[test]
fn policy_and_signers_of_a_device_have_the_last_word() {
    let hub = hub();
    let mut van = Van::enrol(&hub, "van", "[nodes]");
    assert_fails(&hub, 1, "apply cold", "nodes.write");
    assert!(!van.folder.path("ticks").exists());

    let key = hub.ok("artifact keygen key");
    van.folder.write(
        "data/config.toml",
        format!("[artifacts]\nrequire_signature = true\ntrusted_keys = ['{}']", key.trim()),
    );
    van.process.restart();
    hub.ok("apply cold --observe 0");
    hub.folder.write("cold/kailash.yaml", format!("{NORTH}functions: [greet.py]"));
    hub.folder.write("cold/greet.py", "def handler(): pass");
    assert_fails(&hub, 1, "apply cold", "has no signature");
    let hub = site::restarted(
        hub,
        &["--set", "devices.keep_days=1", "--set", &format!("artifacts.trusted_keys=['{}']", key.trim())],
    );
    assert_eq!(van.folder.kailash(&["edge", "-d", "data", "config", "set", "cloud_url", &hub.url]).code, 0);
    van.process.restart();
    hub.ok("apply cold --sign key --observe 0");
    van.ticks_on();
}

#[test]
fn folder_that_reaches_no_device_or_holds_a_secret_is_refused() {
    let hub = hub();
    let vars = "divisor: { type: number }, password: { type: string }";
    hub.folder.write("cold/ticks.yaml", TICKS.replace("divisor: 1", vars));
    hub.ok("hub code van --label fleet=south");
    for (manifest, cause) in [
        (NORTH, "rollout.no_hosts"),
        ("devices: { names: [] }", "rollout.no_hosts"),
        ("devices: { names: [van, vam] }", "no device `vam`"),
        ("devices:", "`devices` is empty"),
        ("{ devices: {}, hosts: { replicas: 1 } }", "either `hosts` or `devices`"),
        ("program: [kailash.tar.gz]", "only a folder with `devices`"),
        ("{ devices: {}, vars: { password: hush } }", "var.secret"),
    ] {
        hub.folder.write("cold/kailash.yaml", manifest);
        assert_fails(&hub, 2, "apply cold --no-wait", cause);
    }
}

#[test]
fn devices_keep_a_version_that_one_has_refused_when_its_successor_fails() {
    let hub = hub();
    let canary = Van::enrol(&hub, "a", "");
    let _strict = Van::enrol(&hub, "b", "[nodes]");
    assert_fails(&hub, 1, "apply cold --observe 0", "devices/cold: failed");
    assert_fails(&hub, 1, "apply cold --var divisor=0", "devices/cold: rolled back");
    assert!(canary.kailash("flow list").out.contains("running"));
}

//! `kailash upgrade`, and the upgrade of a device by its hub.

use std::{
    env::consts::ARCH,
    fs::{self, File},
    io::Read,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use flate2::{Compression, write::GzEncoder};
use kailash_test_support::{folder::WorkFolder, process::ChildProcess, wait::Wait};
use tempfile::TempDir;

use crate::cli::{
    fleet::{NORTH, Van, assert_fails, hub},
    support::{CommandOutput, Folder, PROGRAM},
};

/// A link to the program, which an upgrade may replace.
struct TestInstallation {
    prefix: TempDir,
    program: PathBuf,
}

impl TestInstallation {
    fn new() -> Self {
        let prefix = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let program = prefix.path().join("bin/kailash");
        for folder in ["bin", "share/kailash"] {
            fs::create_dir_all(prefix.path().join(folder)).unwrap();
        }
        fs::write(prefix.path().join("share/kailash/origin"), "url=\nkey=\n").unwrap();
        fs::hard_link(PROGRAM, &program).unwrap();
        Self { prefix, program }
    }

    fn upgrade(&self, folder: &Folder, arguments: &[&str]) -> CommandOutput {
        let output =
            Command::new(&self.program).arg("upgrade").args(arguments).current_dir(folder.path("")).output();
        CommandOutput::from_output(output.unwrap())
    }
}

fn is_original(program: impl AsRef<Path>) -> bool {
    fs::metadata(program).unwrap().ino() == fs::metadata(PROGRAM).unwrap().ino()
}

fn keygen(folder: &WorkFolder, name: &str) -> String {
    folder.kailash(&["artifact", "keygen", name]).out.trim().to_owned()
}

/// Writes `new.tar.gz`, signed with the file `key`.
fn pack(folder: &WorkFolder, label: &str, program: impl Read, len: u64) {
    let file = File::create(folder.path("new.tar.gz")).unwrap();
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::fast()));
    let mut header = tar::Header::new_gnu();
    header.set_size(len);
    archive.append_data(&mut header, format!("kailash-{label}-linux/bin/kailash"), program).unwrap();
    archive.into_inner().unwrap().finish().unwrap();
    assert_eq!(folder.kailash(&["artifact", "sign", "new.tar.gz", "key"]).code, 0);
}

/// Packs a script that runs `lines`, and then the real program.
fn pack_script(folder: &WorkFolder, label: &str, lines: &str) {
    let script = format!("#!/bin/sh\n{lines}\nexec '{PROGRAM}' \"$@\"\n");
    pack(folder, label, script.as_bytes(), script.len() as u64);
}

fn later() -> String {
    format!("99.0.0-{ARCH}")
}

#[test]
fn unfit_archive_leaves_the_program_unchanged() {
    let installation = TestInstallation::new();
    let folder = Folder::new();
    let key = keygen(&folder, "key");
    let refuses = |key: &str, code, cause: &str| {
        let output = installation.upgrade(&folder, &["new.tar.gz", "--trust", key]);
        assert!(output.code == code && output.err.contains(cause), "{cause}: {output:?}");
        assert!(is_original(&installation.program));
        assert_eq!(fs::read_dir(installation.prefix.path().join("bin")).unwrap().count(), 1);
    };
    for (label, lines, code, cause) in [
        ("99.0.0-sparc".to_owned(), "", 2, "is for sparc"),
        (format!("0.1.10-{ARCH}"), "", 2, "--force"),
        (later(), "echo 'GLIBC_9 not found' >&2; exit 1", 2, "GLIBC_9"),
        (later(), "echo {}; exit", 2, "upgrade.formats"),
        (later(), "[ $1 = serve ] && echo 'it is broken' >&2 && exit 3", 1, "it is broken"),
        (
            later(),
            &format!("[ $1 = serve ] && {{ trap 'kill $!; exit 4' TERM; '{PROGRAM}' $@ & wait; }}"),
            1,
            "status: 4",
        ),
    ] {
        pack_script(&folder, &label, lines);
        refuses(&key, code, cause);
    }
    pack_script(&folder, &later(), "touch ran");
    refuses(&keygen(&folder, "other"), 2, "artifact.untrusted");
    folder.write("new.tar.gz", [fs::read(folder.path("new.tar.gz")).unwrap(), vec![0]].concat());
    refuses(&key, 2, "artifact.signature");
    fs::remove_file(folder.path("new.tar.gz.sig")).unwrap();
    refuses(&key, 2, "new.tar.gz.sig");
    assert!(!folder.path("ran").exists());
}

#[test]
fn program_from_the_recorded_url_stays_only_if_its_service_becomes_ready() {
    let installation = TestInstallation::new();
    let folder = Folder::new();
    let key = keygen(&folder, "key");
    pack_script(&folder, &later(), "[ $1 = --version ] && exit 1");
    let mut server = Command::new("sh");
    server.args(["-c", "exec python3 -u -m http.server --bind 127.0.0.1 0 >&2"]).current_dir(folder.path(""));
    let mut server = ChildProcess::start(&mut server);
    let line = server.expect_line("Serving HTTP on");
    let url = line.split(['(', ')']).nth(1).unwrap();
    fs::write(
        installation.prefix.path().join("share/kailash/origin"),
        format!("url={url}new.tar.gz\nkey={key}\n"),
    )
    .unwrap();

    let output = installation.upgrade(&folder, &[&format!("{url}none.tar.gz?token=hush")]);
    assert!(output.err.contains("404") && !output.err.contains("hush"), "{output:?}");
    let output = installation
        .upgrade(&folder, &["--restart", &format!("'{}' --version", installation.program.display())]);
    assert!(output.code == 1 && output.err.contains("the former program is back, and ready"), "{output:?}");
    assert!(is_original(&installation.program));
    let output = installation.upgrade(&folder, &[]);
    assert!(output.code == 0 && !is_original(&installation.program), "{output:?}");
}

#[test]
fn device_keeps_its_program_without_consent_and_after_a_failed_trial() {
    let installation = TestInstallation::new();
    let hub = hub();
    let key = keygen(&hub.folder, "key");
    let mut van = Van::enrol_program(&hub, "van", "", &installation.program);
    hub.ok("apply cold --observe 0");
    hub.folder.write("cold/kailash.yaml", format!("{NORTH}program: [../new.tar.gz]"));
    pack_script(&hub.folder, &later(), "[ $1 = edge ] && exit 3");
    assert_fails(&hub, 1, "apply cold", "edge.upgrade_keys");

    van.folder.write("data/config.toml", format!("edge.upgrade_keys = ['{key}']"));
    van.process.restart();
    assert_fails(&hub, 1, "apply cold", "exit status: 3");
    // It starts, but cannot sync.
    pack_script(&hub.folder, &later(), "export KAILASH_EDGE__API_KEY=wrong");
    assert_fails(&hub, 1, "apply cold --deadline 1", "was not ready within 1 s");
    assert!(is_original(&installation.program));
    van.ticks_on();
}

mod soak {
    use super::*;

    #[test]
    #[ignore = "sends the whole program; `tests/soak deploy` runs it"]
    fn device_is_upgraded_after_a_kill_in_its_trial_and_returns_at_an_undo() {
        let installation = TestInstallation::new();
        let hub = hub();
        let config = format!("edge.upgrade_keys = ['{}']", keygen(&hub.folder, "key"));
        let mut van = Van::enrol_program(&hub, "van", &config, &installation.program);
        hub.ok("apply cold --observe 0");
        let longer = File::open(PROGRAM).unwrap().chain(&b"."[..]);
        pack(&hub.folder, &later(), longer, fs::metadata(PROGRAM).unwrap().len() + 1);
        hub.folder.write("cold/kailash.yaml", format!("{NORTH}program: [../new.tar.gz]"));
        hub.ok("apply cold --observe 3 --no-wait");
        let is_on_trial = || (van.process.log().matches("kailash serves").count() > 1).then_some(());
        Wait::new("the trial").within(Duration::from_secs(600)).blocking(is_on_trial);
        van.process.kill_and_wait();
        assert!(is_original(&installation.program));
        Wait::new("the end of the orphan")
            .blocking(|| (van.process.log().matches("host stopped").count() > 1).then_some(()));

        van.process.restart();
        let running = format!("/proc/{}/exe", van.process.pid());
        hub.ok("rollout status devices/cold --wait");
        assert!(!is_original(&installation.program) && !is_original(&running));
        hub.ok("rollout undo devices/cold --wait");
        assert!(is_original(&installation.program) && is_original(&running));
        van.ticks_on();
    }
}

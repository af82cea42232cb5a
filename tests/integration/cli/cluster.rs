//! `kailash cluster`: status, membership changes and leader failover in a demo cluster of three hosts.

use std::{
    io::{BufRead, BufReader},
    path::Path,
    process::{Child, ChildStdout, Command, Stdio},
};

use kailash_test_support::process::signal;

use crate::cli::support::Folder;

/// A `kailash cluster demo` process, which stops when this is dropped.
struct DemoCluster {
    child: Child,
    stdout: BufReader<ChildStdout>,
}

impl DemoCluster {
    fn start(folder: &Folder) -> Self {
        let mut command = folder.command(&["cluster", "demo", "--hosts", "3", "--data", "demo"]);
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let stdout = BufReader::new(child.stdout.take().unwrap());
        Self { child, stdout }
    }

    /// Reads stdout up to and including the first line that contains `marker`.
    fn read_until(&mut self, marker: &str) -> Vec<String> {
        let mut lines = Vec::new();
        loop {
            let mut line = String::new();
            assert!(
                self.stdout.read_line(&mut line).unwrap() > 0,
                "the demo exited before it printed `{marker}`: {lines:#?}"
            );
            lines.push(line.trim_end().to_owned());
            if lines.last().is_some_and(|line| line.contains(marker)) {
                return lines;
            }
        }
    }

    /// Reads up to the line of a leader in a term after `term`. A split vote skips a term.
    fn read_leader_after(&mut self, term: u64) -> (String, u64) {
        loop {
            let line = self.read_until(", term ").pop().unwrap();
            let number = line.split(", term ").nth(1).unwrap().split(|c: char| !c.is_ascii_digit()).next();
            let number = number.unwrap().parse().unwrap();
            if number > term {
                return (line, number);
            }
        }
    }
}

impl Drop for DemoCluster {
    fn drop(&mut self) {
        // SIGTERM lets the demo stop its hosts. They would outlive it after SIGKILL.
        if let Ok(None) = self.child.try_wait() {
            signal(&self.child, "-TERM");
            self.child.wait().ok();
        }
    }
}

/// Parses the URL and the process id of a host from the output of the demo.
fn host(lines: &[String], name: &str) -> (String, u32) {
    let line = lines.iter().find(|line| line.starts_with(name) && line.contains("http://")).unwrap();
    let mut words = line.split_whitespace().skip(1);
    (words.next().unwrap().to_owned(), words.nth(1).unwrap().parse().unwrap())
}

#[test]
fn demo_shows_the_new_leader_when_the_leader_is_killed() {
    let folder = Folder::new();
    let mut demo = DemoCluster::start(&folder);
    let startup_lines = demo.read_until("is the leader;");
    let leader = startup_lines.last().unwrap().split(' ').next().unwrap().to_owned();
    let hosts = ["edge-1", "edge-2", "edge-3"];
    let other = hosts.into_iter().find(|name| *name != leader).unwrap();
    let (url, _) = host(&startup_lines, other);
    let cluster = |arguments: &[&str]| folder.kailash(&[&["cluster"], arguments, &["--url", &url]].concat());

    let status = cluster(&["status", "--json"]);
    assert_eq!(status.code, 0, "{status:?}");
    let json = status.json();
    assert_eq!((json["quorum"].as_bool(), json["members"].as_array().unwrap().len()), (Some(true), 3));
    let status = cluster(&["status"]);
    assert!(hosts.into_iter().all(|name| status.out.contains(name)), "{}", status.out);
    assert!(status.out.contains("quorum reached"), "{}", status.out);
    let refused = cluster(&["remove", "edge-9"]);
    assert!(refused.code == 2 && refused.err.contains("cluster.member"), "{refused:?}");

    let (_, pid) = host(&startup_lines, &leader);
    let killed = Command::new("kill").args(["-9", &pid.to_string()]).status().unwrap();
    assert!(killed.success());
    let lines = demo.read_until(" exited: ");
    assert!(lines.last().unwrap().starts_with(&leader), "{lines:?}");
    let (new_leader_line, term) = demo.read_leader_after(json["term"].as_u64().unwrap());
    assert!(!new_leader_line.starts_with(&leader), "{new_leader_line}");
    demo.read_until("restarted, pid");

    let step_down = cluster(&["step-down"]);
    assert_eq!(step_down.code, 0, "{step_down:?}");
    demo.read_leader_after(term);
    let (_, pid) = host(&startup_lines, other);
    signal(&demo.child, "-INT");
    assert!(demo.child.wait().unwrap().success());
    assert!(!Path::new(&format!("/proc/{pid}")).exists(), "the hosts exit with the demo");
    let unreachable = cluster(&["status"]);
    assert!(unreachable.code == 2 && unreachable.err.contains("host.unreachable"), "{unreachable:?}");
    let fewer = folder.kailash(&["cluster", "demo", "--hosts", "2", "--data", "demo"]);
    assert!(fewer.code == 2 && fewer.err.contains("demo.hosts"), "{fewer:?}");
}

//! A private PostgreSQL server that stops when the test process exits.
//!
//! ```text
//! test process ──stdin──> sh (as a user that may run a server) ──pg_ctl──> postgres
//!              <─stdout── "done" for each command
//! ```
//! However the process ends, the shell then reads the end of its input, stops the server and removes its files.
//!
//! `initdb` takes over a second of CPU, so the first server leaves its result in the temporary folder for the others.

use std::{
    io::{BufRead, BufReader, Write},
    path::PathBuf,
    process::{Child, ChildStdin, ChildStdout, Command, Stdio},
    sync::{Mutex, OnceLock},
};

use kailash_core::testing::reserve_address;

/// The password of the user `kailash`.
pub const PASSWORD: &str = "pw-hunter2";

const SCRIPT: &str = r#"
trap '' INT
start() { pg_ctl -w -t 60 -D "$DIR/data" -l "$DIR/log" start \
  -o "-c fsync=off -c max_connections=40 -c listen_addresses=127.0.0.1 -c unix_socket_directories=$DIR -p $PORT"; }
create() {
  options="-U kailash --pwfile=password --auth=scram-sha-256 --no-sync -E UTF8 --locale=C --wal-segsize=1"
  template="$DIR/../kailash-pg-$(echo "$(id -u) $(initdb --version) $options $PASSWORD" | cksum | tr ' ' -).tar"
  [ -O "$template" ] && tar -xf "$template" && return
  rm -rf data
  printf %s "$PASSWORD" > password
  initdb -D data $options && tar -cf data.tar data && { mv data.tar "$template" || true; }
}
if create > "$DIR/log" 2>&1 && start >> "$DIR/log" 2>&1
then echo done; else tail -n 5 "$DIR/log"; fi
while read -r command; do
  case "$command" in
    start) start > /dev/null 2>&1 ;;
    standby) touch "$DIR/data/standby.signal" ;;
    promote) pg_ctl -w -D "$DIR/data" promote > /dev/null 2>&1 ;;
    stop) pg_ctl -w -D "$DIR/data" -m fast stop > /dev/null 2>&1 ;;
  esac
  echo done
done
exec > /dev/null 2>&1
pg_ctl -D "$DIR/data" -m immediate stop
rm -rf "$DIR"
"#;

/// A PostgreSQL server that the test controls.
pub struct TestServer {
    /// The TCP port on 127.0.0.1.
    pub port: u16,
    pipes: Mutex<(ChildStdin, BufReader<ChildStdout>)>,
    _shell: Child,
}

impl TestServer {
    /// Returns the server that the tests of this process share.
    pub fn shared() -> &'static Self {
        static SHARED: OnceLock<TestServer> = OnceLock::new();
        SHARED.get_or_init(Self::start)
    }

    /// Starts a server for one test.
    pub fn start() -> Self {
        let port = reserve_address().port();
        let mut command = shell(SCRIPT);
        command.env("PORT", port.to_string()).env("PASSWORD", PASSWORD);
        let mut shell = command.spawn().unwrap();
        let pipes = (shell.stdin.take().unwrap(), BufReader::new(shell.stdout.take().unwrap()));
        let server = Self { port, pipes: Mutex::new(pipes), _shell: shell };
        let response = server.read_line();
        assert_eq!(response.trim(), "done", "cannot start PostgreSQL: install the package postgresql");
        server
    }

    /// Runs `start`, `stop`, `standby` (effective at the next start) or `promote`, and waits for it to finish.
    pub fn control(&self, command: &str) {
        writeln!(self.pipes.lock().unwrap().0, "{command}").unwrap();
        assert_eq!(self.read_line().trim(), "done");
    }

    /// The address of `database`, password included.
    pub fn address(&self, database: &str) -> String {
        format!("postgres://kailash:{PASSWORD}@127.0.0.1:{}/{database}", self.port)
    }

    fn read_line(&self) -> String {
        let mut line = String::new();
        self.pipes.lock().unwrap().1.read_line(&mut line).unwrap();
        line
    }
}

/// Returns a command that runs `script` in a new folder `$DIR`, with pipes for its input and output.
pub(super) fn shell(script: &str) -> Command {
    let dir = tempfile::Builder::new().prefix("kailash-pg-").tempdir().unwrap().keep();
    // PostgreSQL does not run as root.
    let root = rustix::process::geteuid().is_root();
    if root {
        let changed = Command::new("chown").arg("postgres").arg(&dir).status().unwrap();
        assert!(changed.success(), "there is no user `postgres`: install the package postgresql");
    }
    let mut command = if root { Command::new("setpriv") } else { Command::new("sh") };
    if root {
        command.args(["--reuid=postgres", "--regid=postgres", "--init-groups", "sh"]);
    }
    command.args(["-c", script]).current_dir(&dir).env("PATH", search_path()).env("DIR", &dir);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    command
}

/// Returns `PATH` plus the folders where packages install the server.
fn search_path() -> std::ffi::OsString {
    let mut folders: Vec<PathBuf> =
        std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).collect();
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    folders.extend(versions.map(|version| version.path().join("bin")));
    folders.push("/usr/sbin".into());
    std::env::join_paths(folders).unwrap()
}

//! A private MariaDB server that a test can kill and restart, and that ends with the test process.
//!
//! ```text
//! test process ──stdin──> sh ──> mariadbd
//!              <─stdout── "done" for each command
//! ```
//! However the process ends, the shell then reads the end of its input, kills the server and removes its files.
//!
//! The first server leaves its system tables in the temporary folder, so that the others only copy them.

use std::{
    io::{BufRead, BufReader, Write},
    path::PathBuf,
    process::{Child, ChildStdin, ChildStdout, Command, Stdio},
    sync::{Mutex, OnceLock},
};

use kailash_core::testing::reserve_address;

/// The password of the user `kailash`, which has all privileges.
pub const PASSWORD: &str = "pw-hunter2";

/// The database that a new server has, without tables.
pub const DATABASE: &str = "kailash";

/// A commit reaches the operating system but not the disk, which is enough to survive a kill.
const SCRIPT: &str = r#"
trap '' INT PIPE
small="--innodb-log-file-size=4M --innodb-buffer-pool-size=16M --innodb-log-buffer-size=2M --innodb-doublewrite=0
  --innodb-data-file-path=ibdata1:3M:autoextend --innodb-autoextend-increment=1 --innodb-use-native-aio=0
  --innodb-temp-data-file-path=ibtmp1:3M:autoextend --innodb-flush-log-at-trx-commit=2 --innodb-flush-method=nosync
  --aria-pagecache-buffer-size=1M --key-buffer-size=64K --debug-no-sync --skip-name-resolve"
create() {
  template="$DIR/../kailash-mariadb-$(echo "$(id -u) $(mariadbd --version) $small $SETUP" | cksum | tr ' ' -).tar"
  [ -O "$template" ] && tar -xf "$template" && return
  rm -rf data
  echo "$SETUP" > setup.sql
  mariadb-install-db --no-defaults --datadir="$DIR/data" --skip-test-db --extra-file="$DIR/setup.sql" $small || return
  rm -rf data/sys
  tar -cf data.tar data && { mv data.tar "$template" || true; }
}
start() {
  : > log
  mariadbd --no-defaults --user="$(id -un)" --datadir="$DIR/data" --tmpdir="$DIR" --socket="$DIR/socket" \
    --bind-address=127.0.0.1 --port="$PORT" --character-set-server=utf8mb4 $small "$@" < /dev/null >> log 2>&1 &
  server=$!
  until grep -q 'ready for connections' log; do
    kill -0 "$server" || { server=; return 1; }
    sleep 0.01
  done
}
end() { [ -z "$server" ] || { kill "$1" "$server"; wait "$server"; }; server=; }
report() { if [ $? = 0 ]; then echo done; else tail -n 5 log | tr '\n' ' '; echo; fi; }

create > log 2>&1 && start "$@"
report
while read -r command; do
  case "$command" in
    start) start "$@" ;;
    stop) end -TERM ;;
    kill) end -KILL ;;
  esac
  report
done
end -KILL
rm -rf "$DIR"
"#;

/// A MariaDB server that the test controls.
pub struct MariaDbServer {
    /// The TCP port on 127.0.0.1.
    pub port: u16,
    /// The Unix socket.
    pub socket: PathBuf,
    pipes: Mutex<(ChildStdin, BufReader<ChildStdout>)>,
    _shell: Child,
}

impl MariaDbServer {
    /// Returns the server that the tests of this process share.
    pub fn shared() -> &'static Self {
        static SHARED: OnceLock<MariaDbServer> = OnceLock::new();
        SHARED.get_or_init(Self::start)
    }

    /// Starts a server for one test.
    pub fn start() -> Self {
        Self::with_options(&[])
    }

    /// Starts a server with further options of `mariadbd`, such as `--wait-timeout=1`.
    pub fn with_options(options: &[&str]) -> Self {
        let port = reserve_address().port();
        let folder = tempfile::Builder::new().prefix("kailash-mariadb-").tempdir().unwrap().keep();
        // The installer runs without the grant tables until they are flushed.
        let setup = format!(
            "FLUSH PRIVILEGES;\nCREATE DATABASE {DATABASE} CHARACTER SET utf8mb4;\n\
             GRANT ALL ON *.* TO kailash IDENTIFIED BY '{PASSWORD}' WITH GRANT OPTION;"
        );

        let mut command = Command::new("sh");
        command.args(["-c", SCRIPT, "sh"]).args(options).current_dir(&folder);
        command.env("PATH", format!("{}:/usr/sbin", std::env::var("PATH").unwrap_or_default()));
        command.env("DIR", &folder).env("PORT", port.to_string()).env("SETUP", setup);
        let mut shell =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();

        let pipes = (shell.stdin.take().unwrap(), BufReader::new(shell.stdout.take().unwrap()));
        let server = Self { port, socket: folder.join("socket"), pipes: Mutex::new(pipes), _shell: shell };
        assert_eq!(server.read_line(), "done", "cannot start MariaDB: install the package mariadb-server");
        server
    }

    /// Kills the server as a crash would, and waits until it has ended.
    pub fn kill(&self) {
        self.control("kill");
    }

    /// Shuts the server down in order, and waits until it has ended.
    pub fn stop(&self) {
        self.control("stop");
    }

    /// Starts the killed or stopped server on the same port and data, and waits until it accepts connections.
    pub fn restart(&self) {
        self.control("start");
    }

    /// The address of `database`, password included.
    pub fn address(&self, database: &str) -> String {
        format!("mysql://kailash:{PASSWORD}@127.0.0.1:{}/{database}", self.port)
    }

    fn control(&self, command: &str) {
        writeln!(self.pipes.lock().unwrap().0, "{command}").unwrap();
        assert_eq!(self.read_line(), "done");
    }

    fn read_line(&self) -> String {
        let mut line = String::new();
        self.pipes.lock().unwrap().1.read_line(&mut line).unwrap();
        line.trim().to_owned()
    }
}

//! A private Redis server for one test, on a Unix socket in a temporary folder.

use std::{
    fs,
    io::{self, BufRead as _, BufReader, Write as _},
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::{free_address, wait::block_until};

/// A Redis server that stops on drop.
pub struct RedisServer {
    /// A shell that stops the server when its stdin closes, even if the test process is killed.
    child: Child,
    pid: Pid,
    options: String,
    tcp_address: Option<String>,
    folder: TempDir,
}

impl RedisServer {
    /// Starts a server without persistence.
    pub fn start() -> Self {
        Self::with("--appendonly no")
    }

    /// Starts a server with extra options.
    pub fn with(options: &str) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let (child, pid) = spawn(folder.path(), options);
        let server = Self { child, pid, options: options.to_owned(), tcp_address: None, folder };
        server.wait_until_ready();
        server
    }

    /// Starts a server with extra options that also listens on a free port of loopback.
    pub fn on_tcp(options: &str) -> Self {
        let address = free_address();
        let (host, port) = address.split_once(':').expect("a port");
        let mut server = Self::with(&format!("--bind {host} --port {port} {options}"));
        server.tcp_address = Some(address);
        server
    }

    /// Returns the URL of the server.
    pub fn url(&self) -> String {
        match &self.tcp_address {
            Some(address) => format!("redis://{address}"),
            None => format!("redis+unix://{}", self.socket().display()),
        }
    }

    /// Sends a signal to the server.
    pub fn signal(&self, signal: Signal) {
        kill_process(self.pid, signal).expect("it runs");
    }

    /// Kills the server with `SIGKILL`.
    pub fn kill(&mut self) {
        self.signal(Signal::KILL);
        self.stop();
    }

    /// Restarts the server after it was killed, with or without its persisted data.
    pub fn restart(&mut self, keep_data: bool) {
        if !keep_data {
            fs::remove_dir_all(self.folder.path().join("appendonlydir"))
                .expect("the server has persisted data");
        }
        (self.child, self.pid) = spawn(self.folder.path(), &self.options);
        self.wait_until_ready();
    }

    /// Opens a connection for the test itself.
    pub fn connection(&self) -> redis::Connection {
        let client = redis::Client::open(self.url()).expect("an address");
        client.get_connection().expect("it runs")
    }

    /// Sends a command and returns the reply.
    pub fn query<T: redis::FromRedisValue>(&self, command: &str) -> T {
        let mut connection = self.connection();
        let mut words = command.split(' ');
        let mut cmd = redis::cmd(words.next().expect("a command"));
        for word in words {
            cmd.arg(word);
        }
        cmd.query(&mut connection).expect("the command succeeds")
    }

    /// Returns the path of the socket that the server listens on.
    pub fn socket(&self) -> PathBuf {
        self.folder.path().join("socket")
    }

    fn wait_until_ready(&self) {
        block_until("redis-server, of the package redis-server", || self.has_loaded().unwrap_or(false));
    }

    /// Redis accepts connections while it loads its data, and refuses their commands.
    fn has_loaded(&self) -> io::Result<bool> {
        let mut socket = UnixStream::connect(self.socket())?;
        socket.write_all(b"PING\r\n")?;

        let mut reply = String::new();
        BufReader::new(socket).read_line(&mut reply)?;
        Ok(!reply.is_empty() && !reply.starts_with("-LOADING"))
    }

    fn stop(&mut self) {
        drop(self.child.stdin.take());
        self.child.wait().expect("it ends");
    }
}

fn spawn(folder: &Path, options: &str) -> (Child, Pid) {
    let server = format!("redis-server --port 0 --save '' --unixsocket socket --dir . {options} >log");
    let mut command = Command::new("sh");
    command.args(["-c", &format!("{server} & echo $!; read -r _; kill $! 2>/dev/null; wait $!")]);
    command.current_dir(folder).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = command.spawn().expect("the shell starts");
    let mut pid = String::new();
    let stdout = child.stdout.take().expect("a pipe");
    BufReader::new(stdout).read_line(&mut pid).expect("the shell prints the process id");
    let pid = pid.trim().parse().ok().and_then(Pid::from_raw).expect("a process");
    (child, pid)
}

impl Drop for RedisServer {
    fn drop(&mut self) {
        self.stop();
    }
}

//! Machines and servers of other authors: pymodbus, python-snap7, asyncua, aiosmtpd, Mosquitto, and a serial cable of socat.

use std::{path::Path, process::Command};

use crate::{
    process::ChildProcess,
    wait::{Wait, block_until},
};

/// Starts a script of `tests/tools/site`, and blocks until it is ready. Its first lines say what it offers.
pub fn python_server(script: &str, arguments: &[&str]) -> ChildProcess {
    let program = std::env::current_exe().unwrap();
    let python =
        program.ancestors().map(|folder| folder.join("site/bin/python")).find(|python| python.exists());
    let mut command = Command::new(python.expect("the servers in Python are needed: run `tests/slow tools`"));
    command.arg(format!("{}/../tools/site/{script}_server.py", env!("CARGO_MANIFEST_DIR"))).args(arguments);
    let mut server = ChildProcess::start(&mut command);
    server.expect_line("ready");
    server
}

/// Starts Mosquitto, and returns it with its address.
pub fn mosquitto() -> (ChildProcess, String) {
    let address = crate::free_address();
    let (host, port) = address.split_once(':').unwrap();
    let config = tempfile::NamedTempFile::new().unwrap();
    let settings = format!("listener {port} {host}\nuser root\nallow_anonymous true\nlog_timestamp false\n");
    std::fs::write(&config, settings).unwrap();
    let path = format!("{}:/usr/sbin:/usr/local/sbin", std::env::var("PATH").unwrap());
    let broker =
        ChildProcess::start(Command::new("mosquitto").env("PATH", path).arg("-c").arg(config.path()));
    Wait::new("Mosquitto runs")
        .logs(|| broker.log())
        .blocking(|| broker.log().contains("running").then_some(()));
    (broker, address)
}

/// Publishes `payload` with QoS 1 and these further `options`, and returns when the broker at `address` has it.
pub fn mosquitto_pub(address: &str, topic: &str, payload: &str, options: &[&str]) {
    let url = format!("mqtt://{address}/{topic}");
    let mut command = Command::new("mosquitto_pub");
    let status = command.args(["-L", &url, "-q", "1", "-m", payload]).args(options).status().unwrap();
    assert!(status.success(), "mosquitto_pub: {status}");
}

/// Calls `send` five times a second, as a machine would, until `work` returns.
pub fn repeat_during<T: Send>(send: impl Fn(), work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| {
        let work = scope.spawn(work);
        Wait::new("the reader ends").every_ms(200).blocking(|| {
            send();
            work.is_finished().then_some(())
        });
        work.join().unwrap()
    })
}

/// Two pseudo-terminals, each of which receives what the other sends. Dropping this unplugs both.
pub struct SerialCable {
    /// The port for the node.
    pub near: String,
    /// The port for the machine.
    pub far: String,
    _socat: ChildProcess,
}

impl SerialCable {
    /// Creates the ports `near` and `far` in `folder`.
    pub fn plug_in(folder: &Path) -> Self {
        let [near, far] = ["near", "far"].map(|name| folder.join(name).display().to_string());
        let ends = [&near, &far].map(|link| format!("pty,raw,echo=0,link={link}"));
        let socat = ChildProcess::start(Command::new("socat").args(ends));
        block_until("socat has made its ports", || Path::new(&far).exists());
        Self { near, far, _socat: socat }
    }
}

impl Drop for SerialCable {
    /// Another test may get the terminals that the links lead to.
    fn drop(&mut self) {
        [&self.near, &self.far].into_iter().for_each(|link| drop(std::fs::remove_file(link)));
    }
}

//! Startup time and idle memory of `kailash serve`.

use std::{
    io::{Read, Write},
    net::TcpStream,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use kailash_core::testing::reserve_address;

use crate::{BenchResult, median, resident_mb};

/// Number of process starts.
const STARTS: usize = 21;

/// Starts the command repeatedly and prints the medians.
#[expect(clippy::disallowed_methods, reason = "memory settles after startup, and no event signals when")]
pub(crate) fn measure() -> BenchResult {
    let mut ready = Vec::new();
    let mut resident = Vec::new();
    for _ in 0..STARTS {
        let folder = tempfile::tempdir()?;
        let port = reserve_address().port();
        let address = format!("127.0.0.1:{port}");
        let started = Instant::now();
        let mut server = Command::new(env!("CARGO_BIN_EXE_kailash"))
            .args(["serve", "--listen", &address, "--data"])
            .arg(folder.path().join("data"))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        while !is_ready(&address) {
            if started.elapsed() > Duration::from_secs(10) {
                return Err("kailash serve is not ready after 10 s".into());
            }
            std::hint::spin_loop();
        }
        ready.push(started.elapsed().as_secs_f64() * 1e3);
        std::thread::sleep(Duration::from_millis(200));
        resident.push(resident_mb(server.id())?);
        server.kill()?;
        server.wait()?;
    }
    let ready = median(&mut ready);
    let resident = median(&mut resident);
    println!("\nidle `kailash serve`: ready {ready:.1} ms after start, {resident:.1} MB resident");
    Ok(())
}

fn is_ready(address: &str) -> bool {
    let probe = || -> std::io::Result<bool> {
        let mut stream = TcpStream::connect(address)?;
        stream.write_all(b"GET /ready HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok(response.starts_with("HTTP/1.1 200"))
    };
    probe().unwrap_or(false)
}

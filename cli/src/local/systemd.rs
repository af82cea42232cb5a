//! Reports to systemd that a host is ready and alive, by the protocol of `sd_notify`.

use std::{env, os::unix::net::UnixDatagram, time::Duration};

use kailash_runtime::task;

/// Reports readiness, and feeds the watchdog from the async runtime. Does nothing outside a unit of `Type=notify`.
pub(crate) fn report_ready() {
    notify("READY=1");
    let Some(micros) = env::var("WATCHDOG_USEC").ok().and_then(|micros| micros.parse().ok()) else { return };
    task::spawn(async move {
        loop {
            notify("WATCHDOG=1");
            tokio::time::sleep(Duration::from_micros(micros) / 3).await;
        }
    });
}

pub(crate) fn notify(state: &str) {
    let Some(path) = env::var_os("NOTIFY_SOCKET") else { return };
    if let Err(error) = UnixDatagram::unbound().and_then(|socket| socket.send_to(state.as_bytes(), path)) {
        tracing::warn!(target: "kailash::cli::systemd", %error, state, "cannot notify systemd");
    }
}

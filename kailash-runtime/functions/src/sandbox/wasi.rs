//! The WASI context of a call, which holds what is granted and nothing else.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use kailash_core::{Error, Result};
use tokio::io::AsyncWrite;
use wasmtime_wasi::{
    FsPerms, HostMonotonicClock, HostWallClock, WasiCtxBuilder, WasiView,
    cli::{IsTerminal, StdoutStream},
    p1::WasiP1Ctx,
    p2::{OutputStream, Pollable, StreamResult},
};

use super::store::CallLog;
use crate::{FolderGrant, FunctionSpec, Grants};

/// Open files, streams and timers of one call. Files hold descriptors of the process.
const MAX_HANDLES: usize = 128;
/// One request for random bytes, which cannot be interrupted.
const MAX_RANDOM_BYTES: u64 = 1 << 20;

pub(super) fn context(spec: &FunctionSpec, log: Option<&CallLog>) -> Result<WasiP1Ctx> {
    let mut builder = builder(&spec.grants);
    if let Some(log) = log {
        builder.stdout(log.clone()).stderr(log.clone());
    }
    for (name, value) in &spec.environment {
        builder.env(name, value);
    }
    for folder in &spec.grants.folders {
        preopen(&mut builder, folder).map_err(|error| Error::io(&folder.path, error))?;
    }
    let mut context = builder.build_p1();
    context.ctx().table.set_max_capacity(MAX_HANDLES);
    Ok(context)
}

/// The path was resolved at load. Since then, a function that may write to a parent could have replaced it by a link.
fn preopen(builder: &mut WasiCtxBuilder, folder: &FolderGrant) -> io::Result<()> {
    // On Linux the check and the grant use one open descriptor, so a replacement between them has no effect.
    #[cfg(target_os = "linux")]
    let opened = std::fs::File::open(folder.path.join("."))?;
    #[cfg(target_os = "linux")]
    let path =
        std::path::PathBuf::from(format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&opened)));
    #[cfg(not(target_os = "linux"))]
    let path = folder.path.clone();
    if path.canonicalize()? != folder.path {
        return Err(io::Error::new(
            io::ErrorKind::PermissionDenied,
            "a link has replaced the granted folder",
        ));
    }
    let permissions = if folder.writable { FsPerms::ReadWrite } else { FsPerms::ReadOnly };
    builder
        .preopened_dir(path, &folder.mount, permissions)
        .map_err(|error| io::Error::other(error.to_string()))?;
    Ok(())
}

pub(super) fn without_grants() -> WasiCtxBuilder {
    builder(&Grants::default())
}

/// Language runtimes do not start without a clock, so they get a stopped one instead of errors. Random bytes are always
/// real: they reveal nothing of the host, and constant ones would give every call the same ids and keys.
fn builder(grants: &Grants) -> WasiCtxBuilder {
    let mut builder = WasiCtxBuilder::new();
    builder.allow_tcp(false).allow_udp(false).allow_ip_name_lookup(false).max_random_size(MAX_RANDOM_BYTES);
    if !grants.clock {
        builder.wall_clock(StoppedClock).monotonic_clock(StoppedClock);
    }
    builder
}

struct StoppedClock;

impl HostWallClock for StoppedClock {
    fn resolution(&self) -> Duration {
        Duration::from_nanos(1)
    }

    fn now(&self) -> Duration {
        Duration::ZERO
    }
}

impl HostMonotonicClock for StoppedClock {
    fn resolution(&self) -> u64 {
        1
    }

    /// The runtime of Go aborts if this clock reads zero.
    fn now(&self) -> u64 {
        1
    }
}

impl IsTerminal for CallLog {
    fn is_terminal(&self) -> bool {
        false
    }
}

impl StdoutStream for CallLog {
    fn async_stream(&self) -> Box<dyn AsyncWrite + Send + Sync> {
        Box::new(self.clone())
    }

    fn p2_stream(&self) -> Box<dyn OutputStream> {
        Box::new(self.clone())
    }
}

#[async_trait]
impl Pollable for CallLog {
    async fn ready(&mut self) {}
}

impl OutputStream for CallLog {
    fn write(&mut self, bytes: Bytes) -> StreamResult<()> {
        CallLog::write(self, &bytes);
        Ok(())
    }

    fn flush(&mut self) -> StreamResult<()> {
        Ok(())
    }

    fn check_write(&mut self) -> StreamResult<usize> {
        Ok(64 << 10)
    }
}

impl AsyncWrite for CallLog {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        CallLog::write(&self, bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

//! Decodes video in an `ffmpeg` child process, which reaches only what the node policy has checked.
//!
//! ```text
//! file, device ─────────> ffmpeg ──Motion JPEG on stdout──> frames
//! camera ──RTSP──> relay ──┘ ^
//!                            └── the address and the password, on stdin
//! ```
//! Dropping a decoder kills its child. If this process is killed, the child ends at its next write, or when the
//! relay closes.

mod file;
mod live;
mod process;
mod relay;
#[cfg(test)]
mod tests;

pub(super) use file::FileDecoder;
pub(super) use live::{CameraAddress, LiveCamera, LiveSource, parse_rtsp_url};
pub(super) use process::locate;

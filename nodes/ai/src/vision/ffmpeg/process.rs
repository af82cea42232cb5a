//! One ffmpeg process: its arguments, its frames and its messages.

use std::{
    collections::VecDeque,
    env,
    ffi::OsString,
    io,
    path::{Path, PathBuf},
    process::Stdio,
};

use bytes::Bytes;
use kailash_core::{Error, Result};
use kailash_nodes_kit::policy::NodePolicy;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Split},
    process::{Child, ChildStderr, ChildStdout, Command},
};

use crate::vision::multipart::MultipartParser;

/// Each frame leaves once, and at once: the threads of an encoder would hold frames back. Its clock counts
/// seconds as the renumbered frames do, because that of a slower camera would give two frames one time.
const OUTPUT_OPTIONS: &str = "-map 0:v:0 -fps_mode passthrough -enc_time_base 1:1 -c:v mjpeg -q:v 3 -pix_fmt yuvj420p \
                              -threads 1 -flush_packets 1 -f mpjpeg -boundary_tag frame pipe:1";
const OUTPUT_TYPE: &str = "multipart/x-mixed-replace; boundary=frame";
/// The encoder fails on a repeated timestamp, which cameras do send.
const RENUMBER_FILTER: &str = "setpts=N/TB";
/// With `-reinit_filter 0`, scales to the first frame's size. Rebuilt filters would count the frames from 0 again.
/// It also converts the colours of HD video to the only matrix that JPEG has.
const FIRST_SIZE_FILTER: &str = "scale=iw:ih:out_color_matrix=bt601";
/// The child inherits no other variables, because they may hold passwords.
const INHERITED_VARIABLES: [&str; 2] = ["PATH", "LD_LIBRARY_PATH"];
const MAX_MESSAGES: usize = 4;
const CHUNK_BYTES: usize = 64 << 10;

/// Returns the path of ffmpeg, if `policy` allows it. Blocks.
pub(in crate::vision) fn locate(policy: &NodePolicy) -> Result<PathBuf> {
    policy.check_program(Path::new("ffmpeg")).map_err(|error| match error.code() {
        "program.missing" => error.with_hint("install ffmpeg 5.1 or later"),
        _ => error,
    })
}

/// What ffmpeg reads. Every user of the machine can see it in the process list.
pub(super) struct FfmpegInput {
    /// The protocols that it may open, separated by commas.
    pub(super) protocols: &'static str,
    /// The container formats that it may read, separated by commas.
    pub(super) formats: &'static str,
    /// Further options, separated by spaces.
    pub(super) options: String,
    pub(super) address: OsString,
    pub(super) filters: Vec<String>,
}

/// How a process ended.
pub(super) struct FfmpegExit {
    pub(super) is_success: bool,
    /// Its last errors; empty if it reported none.
    pub(super) messages: String,
}

pub(super) enum FfmpegEvent {
    /// A JPEG file.
    Frame(Bytes),
    Exit(FfmpegExit),
}

pub(super) struct FfmpegProcess {
    child: Child,
    /// `None` after its end, as is `stderr`.
    stdout: Option<ChildStdout>,
    stderr: Option<Split<BufReader<ChildStderr>>>,
    parts: MultipartParser,
    chunk: Vec<u8>,
    messages: VecDeque<String>,
}

impl FfmpegProcess {
    pub(super) fn start(program: &Path, input: FfmpegInput) -> Result<Self> {
        let FfmpegInput { protocols, formats, options, address, mut filters } = input;
        filters.insert(0, FIRST_SIZE_FILTER.to_owned());
        filters.push(RENUMBER_FILTER.to_owned());
        let mut child = Command::new(program)
            .args([
                "-nostdin",
                "-loglevel",
                "error",
                "-protocol_whitelist",
                protocols,
                "-format_whitelist",
                formats,
            ])
            .args(options.split_whitespace())
            .args(["-reinit_filter", "0", "-i"])
            .arg(address)
            .args(["-vf", &filters.join(",")])
            .args(OUTPUT_OPTIONS.split_whitespace())
            .env_clear()
            .envs(INHERITED_VARIABLES.into_iter().filter_map(|name| Some((name, env::var_os(name)?))))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            // Ctrl-C must stop the flow, and not look like the end of the video.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| Error::io(program, error))?;
        Ok(Self {
            stdout: child.stdout.take(),
            stderr: child.stderr.take().map(|stderr| BufReader::new(stderr).split(b'\n')),
            child,
            parts: MultipartParser::from_content_type(OUTPUT_TYPE)
                .ok_or_else(|| Error::internal("the output of ffmpeg has no boundary"))?,
            chunk: vec![0; CHUNK_BYTES],
            messages: VecDeque::new(),
        })
    }

    /// Writes `text` to stdin, and closes it.
    pub(super) async fn send(&mut self, text: &str) {
        if let Some(mut stdin) = self.child.stdin.take() {
            // This fails only if the process has ended, which `next` reports with its reason.
            drop(stdin.write_all(text.as_bytes()).await);
        }
    }

    /// Waits for the next frame or the end of the process. Cancelling it loses nothing.
    pub(super) async fn next(&mut self) -> Result<FfmpegEvent> {
        let failed = |error: io::Error| Error::io(Path::new("ffmpeg"), error);
        loop {
            if let Some(frame) = self.parts.next_part()? {
                return Ok(FfmpegEvent::Frame(frame));
            }
            let read = async { Some(self.stdout.as_mut()?.read(&mut self.chunk).await) };
            let line = async { Some(self.stderr.as_mut()?.next_segment().await) };
            tokio::select! {
                Some(count) = read => match count.map_err(failed)? {
                    0 => self.stdout = None,
                    count => self.parts.push(&self.chunk[..count]),
                },
                Some(line) = line => match line.map_err(failed)? {
                    None => self.stderr = None,
                    Some(line) => self.remember(&String::from_utf8_lossy(&line)),
                },
                else => break,
            }
        }
        let is_success = self.child.wait().await.map_err(failed)?.success();
        Ok(FfmpegEvent::Exit(FfmpegExit { is_success, messages: self.messages.make_contiguous().join("; ") }))
    }

    fn remember(&mut self, line: &str) {
        // A line with an address shows the password, too.
        if line.contains("://") {
            return;
        }
        // The prefix, such as `[rtsp @ 0x55a6]`, means nothing to a user.
        let text =
            line.strip_prefix('[').and_then(|rest| rest.split_once("] ")).map_or(line, |(_, text)| text);
        if self.messages.len() == MAX_MESSAGES {
            self.messages.pop_front();
        }
        self.messages.push_back(text.trim().trim_start_matches("pipe:0: ").to_owned());
    }
}

//! Decodes a video file with ffmpeg.

use std::{ffi::OsString, path::PathBuf};

use bytes::Bytes;
use kailash_core::{Error, Result, node::Context};

use super::process::{FfmpegEvent, FfmpegExit, FfmpegInput, FfmpegProcess};

/// The containers that hold their own video. Others, such as HLS, DASH and concat, name further files and hosts.
const FORMATS: &str = "asf,avi,flv,h264,hevc,ivf,matroska,mjpeg,mov,mpeg,mpegts,mpegvideo,ogg";

pub(in crate::vision) struct FileDecoder {
    program: PathBuf,
    path: PathBuf,
    /// The index of the next frame.
    offset: u64,
    /// Started by the first read.
    process: Option<FfmpegProcess>,
}

impl FileDecoder {
    /// Creates a decoder that skips `offset` frames.
    pub(in crate::vision) fn new(program: PathBuf, path: PathBuf, offset: u64) -> Self {
        Self { program, path, offset, process: None }
    }

    /// Returns the index of the next frame.
    pub(in crate::vision) fn offset(&self) -> u64 {
        self.offset
    }

    /// Seeks back to the first frame.
    pub(in crate::vision) fn rewind(&mut self) {
        self.offset = 0;
        self.process = None;
    }

    /// Returns the next frame as a JPEG file, or `None` after the last one. With `is_paced`, frames come at the times
    /// that the file gives them. Cancelling it loses nothing.
    ///
    /// # Errors
    /// Code `video.format` if no frame can be decoded, and `video.damaged` if ffmpeg fails later. Damage that ffmpeg
    /// can pass over is a warning.
    pub(in crate::vision) async fn next_frame(
        &mut self,
        is_paced: bool,
        cx: &Context,
    ) -> Result<Option<Bytes>> {
        let process = match &mut self.process {
            Some(process) => process,
            None => self.process.insert(FfmpegProcess::start(&self.program, self.input(is_paced))?),
        };
        let FfmpegExit { is_success, messages } = match process.next().await? {
            FfmpegEvent::Frame(frame) => {
                self.offset += 1;
                return Ok(Some(frame));
            }
            FfmpegEvent::Exit(exit) => exit,
        };
        let place = self.path.display().to_string();
        if self.offset == 0 {
            return Err(Error::invalid(
                "video.format",
                format!("ffmpeg finds no video in the file: {messages}"),
            )
            .at(place)
            .with_hint("use a file that holds the video itself, such as MP4, and ffmpeg 5.1 or later"));
        }
        let damaged =
            Error::invalid("video.damaged", format!("ffmpeg cannot decode the whole file: {messages}"));
        if !is_success {
            return Err(damaged.at(place));
        }
        cx.warn("video.damaged", u64::from(!messages.is_empty()), || damaged.at(place));
        Ok(None)
    }

    fn input(&self, is_paced: bool) -> FfmpegInput {
        // Without the prefix, a name such as `concat:a|b` would choose a protocol.
        let mut address = OsString::from("file:");
        address.push(&self.path);
        let mut filters = vec![format!("trim=start_frame={}", self.offset)];
        filters.extend(is_paced.then(|| "realtime".to_owned()));
        FfmpegInput { protocols: "file", formats: FORMATS, options: String::new(), address, filters }
    }
}

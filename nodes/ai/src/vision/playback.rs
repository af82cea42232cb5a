//! Plays a video file at its frame rate: Motion JPEG in AVI by itself, and other formats through ffmpeg.
//!
//! ```text
//! first frame ── + 1/fps ── + 2/fps ── + 3/fps ──>     wait for that time, read a frame, emit it
//! ```
//! Frame times are scheduled from the first frame, so they do not drift. After missed times, a slow consumer gets the
//! next frame at once and the following one at the next scheduled time. No frame is skipped, and frames do not arrive
//! in bursts. The exception is a file that ffmpeg plays at its own rate, which catches up on two seconds at most.

use std::{
    fs::File,
    path::{Path, PathBuf},
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Error, Result, Text, Value,
    node::{Context, Emit, Item, Outputs, Progress, Source, StageState},
};
use kailash_nodes_kit::{fingerprint::Fingerprint, policy::NodePolicy};
use tokio::time::{Interval, MissedTickBehavior, interval, timeout};

use super::reader::Out;
use super::{
    avi::AviReader,
    ffmpeg::{self, FileDecoder},
};

/// The maximum time that one pull waits.
const MAX_PULL_WAIT: Duration = Duration::from_millis(500);

/// The keys of the stage state: the file, the number of emitted frames, the number of completed plays, and the offset
/// to resume at. The offset counts bytes in Motion JPEG, and frames in a file that ffmpeg decodes.
const FILE_KEY: &str = "file";
const POSITION_KEYS: [&str; 3] = ["frames", "plays", "byte"];

enum OpenVideo {
    Avi(AviReader),
    /// With the fingerprint of the whole file.
    Other(Box<FileDecoder>, Fingerprint),
}

pub(super) struct VideoSource {
    path: PathBuf,
    /// The path as the input names it.
    file: Text,
    /// The frame interval, if the config overrides the file's.
    frame_time: Option<Duration>,
    repeat: u64,
    policy: NodePolicy,
    /// `None` until the file is opened, and while a pull uses it.
    video: Option<OpenVideo>,
    /// Started by the first frame.
    ticker: Option<Interval>,
    state: StageState,
}

impl VideoSource {
    pub(super) fn new(
        path: PathBuf,
        file: Text,
        frame_time: Option<Duration>,
        repeat: u64,
        policy: NodePolicy,
    ) -> Self {
        Self {
            path,
            file,
            frame_time,
            repeat,
            policy,
            video: None,
            ticker: None,
            state: StageState::default(),
        }
    }

    fn store_position(&mut self, position: [u64; 3], fingerprint: Fingerprint) {
        POSITION_KEYS.into_iter().zip(position).for_each(|(key, value)| self.state.set(key, value));
        fingerprint.store(&mut self.state);
    }

    fn stored_position(&self) -> [u64; 3] {
        POSITION_KEYS.map(|key| self.state.get(key).and_then(Value::as_u64).unwrap_or(0))
    }

    /// Waits until the next frame is due. Returns false if that takes longer than one pull may wait.
    async fn is_due(&mut self, frame_time: Duration) -> bool {
        if frame_time.is_zero() {
            return true;
        }
        let ticker = self.ticker.get_or_insert_with(|| {
            let mut ticker = interval(frame_time);
            ticker.set_missed_tick_behavior(MissedTickBehavior::Skip);
            ticker
        });
        timeout(MAX_PULL_WAIT, ticker.tick()).await.is_ok()
    }

    async fn pull_avi(&mut self, mut avi: AviReader, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        if !self.is_due(self.frame_time.unwrap_or(avi.frame_time())).await {
            self.video = Some(OpenVideo::Avi(avi));
            return Ok(Progress::More);
        }
        let [number, mut plays, _] = self.stored_position();
        let repeat = self.repeat;
        let job_cx = cx.clone();
        let result = cx.blocking(move || {
            let frame = read_frame(&mut avi, &mut plays, repeat, &job_cx)?;
            Ok((avi.fingerprint()?, avi, plays, frame))
        });
        let (fingerprint, avi, plays, frame) = result.await?;
        let Some(frame) = frame else { return Ok(Progress::End) };
        self.store_position([number + 1, plays, avi.offset()], fingerprint);
        self.video = Some(OpenVideo::Avi(avi));
        out.emit(Out::FRAMES, vec![Item::from(Value::bytes(frame)).with_meta("frame", number)]).await?;
        Ok(Progress::More)
    }

    async fn pull_other(
        &mut self,
        decoder: &mut FileDecoder,
        fingerprint: Fingerprint,
        cx: &Context,
        out: &mut dyn Emit,
    ) -> Result<Progress> {
        if !self.is_due(self.frame_time.unwrap_or_default()).await {
            return Ok(Progress::More);
        }
        let is_paced = self.frame_time.is_none();
        let Ok(frame) = timeout(MAX_PULL_WAIT, decoder.next_frame(is_paced, cx)).await else {
            return Ok(Progress::More);
        };
        let [number, plays, _] = self.stored_position();
        match frame? {
            Some(frame) => {
                self.store_position([number + 1, plays, decoder.offset()], fingerprint);
                out.emit(Out::FRAMES, vec![Item::from(frame).with_meta("frame", number)]).await?;
            }
            None if self.repeat > 0 && plays + 1 >= self.repeat => return Ok(Progress::End),
            None => {
                decoder.rewind();
                self.store_position([number, plays + 1, 0], fingerprint);
            }
        }
        Ok(Progress::More)
    }
}

/// Opens the file at `offset`, or at its first frame if it does not match `fingerprint`. Blocks.
fn resume(
    path: &Path,
    policy: &NodePolicy,
    mut offset: u64,
    fingerprint: Option<Fingerprint>,
) -> Result<OpenVideo> {
    let failed = |error| Error::io(path, error);
    let file = File::open(path).map_err(failed)?;
    if let Some(fingerprint) = fingerprint
        && !fingerprint.matches(&file).map_err(failed)?
    {
        tracing::warn!(
            target: "kailash_nodes::vision::reader",
            path = %path.display(),
            "video file was replaced; restarting from its first frame"
        );
        offset = 0;
    }
    match AviReader::open(path.to_owned(), 0).and_then(|mut avi| avi.next_frame()) {
        // A device needs the check of `device`, so ffmpeg gets only regular files.
        Err(not_avi) if not_avi.code() == "video.format" && path.is_file() => {
            let program = match ffmpeg::locate(policy) {
                Err(error) if error.code() == "program.missing" => return Err(not_avi),
                other => other?,
            };
            let fingerprint = Fingerprint::from_file(&file, u64::MAX).map_err(failed)?;
            let decoder = FileDecoder::new(program, path.to_owned(), offset);
            Ok(OpenVideo::Other(Box::new(decoder), fingerprint))
        }
        _ => AviReader::open(path.to_owned(), offset).map(OpenVideo::Avi),
    }
}

/// Returns the next frame. Rewinds after the last one until `avi` has been played `repeat` times. A file that is
/// cut after some frames, as by a loss of power, ends there with a warning.
fn read_frame(avi: &mut AviReader, plays: &mut u64, repeat: u64, cx: &Context) -> Result<Option<Vec<u8>>> {
    let is_at_start = avi.is_at_start();
    match avi.next_frame() {
        Ok(None) => {}
        Err(error) if error.code() == "video.damaged" && !is_at_start => {
            cx.warn("video.damaged", 1, || error);
        }
        frame => return frame,
    }

    *plays += 1;
    if repeat > 0 && *plays >= repeat {
        return Ok(None);
    }
    avi.rewind();
    avi.next_frame()
}

#[async_trait]
impl Source for VideoSource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        if self.state.get(FILE_KEY).and_then(Value::as_str) != Some(&*self.file) {
            POSITION_KEYS.into_iter().for_each(|key| drop(self.state.remove(key)));
            Fingerprint::clear(&mut self.state);
            self.state.set(FILE_KEY, self.file.clone());
        }
        let video = match self.video.take() {
            Some(video) => video,
            None => {
                let path = self.path.clone();
                let policy = self.policy.clone();
                let [.., offset] = self.stored_position();
                let fingerprint = Fingerprint::load(&self.state)?;
                cx.blocking(move || resume(&path, &policy, offset, fingerprint)).await?
            }
        };
        match video {
            OpenVideo::Avi(avi) => self.pull_avi(avi, cx, out).await,
            OpenVideo::Other(mut decoder, fingerprint) => {
                let progress = self.pull_other(&mut decoder, fingerprint, cx, out).await?;
                self.video = Some(OpenVideo::Other(decoder, fingerprint));
                Ok(progress)
            }
        }
    }

    async fn finish(&mut self, _: &Context) -> Result<Outputs> {
        let [frames, ..] = self.stored_position();
        let mut outputs = Outputs::none(Out::LEN);
        outputs.set(Out::FRAMES_READ, frames);
        Ok(outputs)
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use kailash_core::{Services, testing::NodeTest, value};

    use super::{
        super::{
            VideoInput,
            testing::{example, pull},
        },
        *,
    };

    fn source(frame_time: Duration) -> VideoSource {
        let clip = example("bunny_320x180_mjpeg.avi");
        VideoSource::new(
            clip.as_str().into(),
            clip.as_str().into(),
            Some(frame_time),
            1,
            NodePolicy::default(),
        )
    }

    #[tokio::test]
    async fn frames_are_complete_and_repeat_as_configured() {
        let config = value!({"file_path": (example("bunny_320x180_mjpeg.avi")), "fps": 0, "repeat": 2});
        let node = NodeTest::new::<VideoInput>(config, &Services::default()).unwrap();
        let streamed = node.stream(value!({}), vec![]).await.unwrap();
        let (first, second) = streamed.items[0].split_at(63);
        assert_eq!((first, streamed.outputs.get("frames_read")), (second, Some(&value!(126))));
        let frames = first.iter().filter_map(Value::as_bytes);
        let complete = frames.filter(|frame| frame.starts_with(b"\xff\xd8") && frame.ends_with(b"\xff\xd9"));
        assert_eq!(complete.count(), 63);
    }

    #[tokio::test]
    async fn cut_file_gives_its_frames_for_each_play_and_a_warning() {
        let clip = std::fs::read(example("bunny_320x180_mjpeg.avi")).unwrap();
        let mut reader = AviReader::open(example("bunny_320x180_mjpeg.avi").into(), 0).unwrap();
        reader.next_frame().unwrap();
        reader.next_frame().unwrap();
        let (whole, rest) = clip.split_at(reader.offset() as usize);

        // After a loss of power, a file ends within a frame, or in zeros.
        for tail in [&rest[..100], &[0; 40_000]] {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, [whole, tail].concat()).unwrap();
            let config = value!({"file_path": (file.path().to_str()), "fps": 0, "repeat": 2});
            let node = NodeTest::new::<VideoInput>(config, &Services::default()).unwrap();

            assert_eq!(node.stream(value!({}), vec![]).await.unwrap().items[0].len(), 4);
            assert_eq!(node.warnings()[0].1.code(), "video.damaged");
        }
    }

    #[tokio::test]
    async fn frames_are_paced_by_the_frame_interval() {
        let started = Instant::now();
        let frames = pull(&mut source(Duration::from_millis(20)), 5).await.unwrap();
        assert_eq!(frames.len(), 5);
        assert!(started.elapsed() >= Duration::from_millis(80), "five frames span four intervals of 20 ms");
    }

    #[tokio::test]
    async fn reader_resumes_after_the_last_frame() {
        let all = pull(&mut source(Duration::ZERO), 63).await.unwrap();
        let numbers = all.iter().map(|frame| frame.meta.as_ref()?.get("frame")?.as_u64());
        assert!(numbers.eq((0..63).map(Some)));
        let mut first = source(Duration::ZERO);
        let mut second = source(Duration::ZERO);
        assert_eq!(pull(&mut first, 40).await.unwrap(), all[..40]);
        second.state = first.state;
        assert_eq!(pull(&mut second, 63).await.unwrap(), all[40..]);
    }

    #[tokio::test]
    async fn replaced_video_restarts_from_its_first_frame() {
        let mut first = source(Duration::ZERO);
        let frames = pull(&mut first, 40).await.unwrap();
        // The same frames at another rate.
        let mut content = std::fs::read(&first.path).unwrap();
        let other = tempfile::NamedTempFile::new().unwrap();
        let header = content.windows(4).position(|id| id == b"avih").unwrap();
        content[header + 8] ^= 1;
        std::fs::write(other.path(), content).unwrap();
        let mut second =
            VideoSource { path: other.path().into(), state: first.state, ..source(Duration::ZERO) };
        assert_eq!(pull(&mut second, 1).await.unwrap()[0].value, frames[0].value);
    }
}

//! `VideoReader`: emits the frames of a video file at its frame rate.
//!
//! ```text
//! first frame ── + 1/fps ── + 2/fps ── + 3/fps ──>     wait for that time, read a frame, emit it
//! ```
//! Frame times are scheduled from the first frame, so they do not drift. After missed times, a slow consumer gets the
//! next frame at once and the following one at the next scheduled time. No frame is skipped, and frames do not arrive
//! in bursts.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Kind, Result, Text, Value,
    node::{
        Body, BuildContext, Context, Effect, Emit, Input, Inputs, Item, NodeType, Output, Outputs, Progress,
        Setup, Source, Spec, StageState,
    },
    validate::Issue,
};
use kailash_nodes_kit::{fingerprint::Fingerprint, policy::FileAccess, seconds::seconds};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::{Interval, MissedTickBehavior, interval, timeout};

use super::avi::AviReader;

/// Reads the frames of a video file.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct VideoReader {
    /// Frames per second, at most 1000; 0 for as fast as the consumer accepts them. Defaults to the rate of the file.
    fps: Option<f64>,
    /// The number of times to play the file; 0 loops forever.
    repeat: u64,
}

impl Default for VideoReader {
    fn default() -> Self {
        Self { fps: None, repeat: 1 }
    }
}

impl NodeType for VideoReader {
    fn spec() -> Spec {
        Spec::new("VideoReader", "vision", "Reads the frames of a video file at its frame rate.")
            .inputs([Input::required("file_path", Kind::Text, "The file to read: Motion JPEG in AVI.")])
            .outputs([
                Output::new(
                    "frames",
                    Kind::List,
                    "JPEG files as bytes. The metadata `frame` numbers them from 0.",
                )
                .streaming(),
                Output::new("frames_read", Kind::Int, "The number of frames read."),
            ])
            .effect(Effect::Idempotent)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if let Some(fps) = self.fps.filter(|fps| !(0.0..=1000.0).contains(fps)) {
            let issue =
                Issue::error("config.fps", format!("`fps` must be a number from 0 to 1000, not {fps}"));
            setup.issues.push(issue.at("config.fps"));
        }
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let dir = FileAccess::of(cx);
        let repeat = self.repeat;
        let frame_time = match self.fps {
            Some(0.0) => Some(Duration::ZERO),
            Some(fps) => Some(seconds(1.0 / fps)?),
            None => None,
        };
        Ok(Body::source(move |mut inputs: Inputs, _: &Context| {
            let file = inputs.text(0)?;
            Ok(Box::new(VideoSource::new(dir.readable(&file)?, file, frame_time, repeat)) as Box<dyn Source>)
        }))
    }
}

/// The maximum time that one pull waits.
const MAX_PULL_WAIT: Duration = Duration::from_millis(500);

/// The keys of the stage state: the file, the number of emitted frames, the number of completed plays, and the byte
/// offset to resume at.
const FILE_KEY: &str = "file";
const POSITION_KEYS: [&str; 3] = ["frames", "plays", "byte"];

struct VideoSource {
    path: PathBuf,
    /// The path as the input names it.
    file: Text,
    /// The frame interval, if the config overrides the file's.
    frame_time: Option<Duration>,
    repeat: u64,
    /// `None` until the file is opened, and while a blocking task uses it.
    avi: Option<AviReader>,
    /// Started by the first frame.
    ticker: Option<Interval>,
    state: StageState,
}

impl VideoSource {
    fn new(path: PathBuf, file: Text, frame_time: Option<Duration>, repeat: u64) -> Self {
        Self { path, file, frame_time, repeat, avi: None, ticker: None, state: StageState::default() }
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
}

/// Opens the file at `byte`, or at its first frame if it does not match `fingerprint`.
fn resume(path: &Path, byte: u64, fingerprint: Option<Fingerprint>) -> Result<AviReader> {
    let mut avi = AviReader::open(path.to_owned(), byte)?;
    if let Some(fingerprint) = fingerprint
        && !avi.matches(&fingerprint)?
    {
        tracing::warn!(
            target: "kailash_nodes::vision::reader",
            path = %path.display(),
            "video file was replaced; restarting from its first frame"
        );
        avi.rewind();
    }
    Ok(avi)
}

/// Returns the next frame. Rewinds after the last one until `avi` has been played `repeat` times.
fn read_frame(avi: &mut AviReader, plays: &mut u64, repeat: u64) -> Result<Option<Vec<u8>>> {
    if let Some(frame) = avi.next_frame()? {
        return Ok(Some(frame));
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
        let [number, mut plays, byte] = self.stored_position();
        let mut avi = match self.avi.take() {
            Some(avi) => avi,
            None => {
                let path = self.path.clone();
                let fingerprint = Fingerprint::load(&self.state)?;
                cx.blocking(move || resume(&path, byte, fingerprint)).await?
            }
        };
        if !self.is_due(self.frame_time.unwrap_or(avi.frame_time())).await {
            self.avi = Some(avi);
            return Ok(Progress::More);
        }
        let repeat = self.repeat;
        let result = cx.blocking(move || {
            let frame = read_frame(&mut avi, &mut plays, repeat)?;
            Ok((avi.fingerprint()?, avi, plays, frame))
        });
        let (fingerprint, avi, plays, frame) = result.await?;
        let Some(frame) = frame else { return Ok(Progress::End) };
        let position = [number + 1, plays, avi.offset()];
        POSITION_KEYS.into_iter().zip(position).for_each(|(key, value)| self.state.set(key, value));
        fingerprint.store(&mut self.state);
        self.avi = Some(avi);
        out.emit(0, vec![Item::from(Value::bytes(frame)).with_meta("frame", number)]).await?;
        Ok(Progress::More)
    }

    async fn finish(&mut self, _: &Context) -> Result<Outputs> {
        let [frames, ..] = self.stored_position();
        let mut outputs = Outputs::none(2);
        outputs.set(1, frames);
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
        super::testing::{example, pull},
        *,
    };

    fn source(frame_time: Duration) -> VideoSource {
        let clip = example("bunny_320x180_mjpeg.avi");
        VideoSource::new(clip.as_str().into(), clip.as_str().into(), Some(frame_time), 1)
    }

    #[tokio::test]
    async fn frames_are_complete_and_repeat_as_configured() {
        let config = value!({"file_path": (example("bunny_320x180_mjpeg.avi")), "fps": 0, "repeat": 2});
        let node = NodeTest::new::<VideoReader>(config, &Services::default()).unwrap();
        let streamed = node.stream(value!({}), vec![]).await.unwrap();
        let (first, second) = streamed.items[0].split_at(63);
        assert_eq!((first, streamed.outputs.get("frames_read")), (second, Some(&value!(126))));
        let frames = first.iter().filter_map(Value::as_bytes);
        let complete = frames.filter(|frame| frame.starts_with(b"\xff\xd8") && frame.ends_with(b"\xff\xd9"));
        assert_eq!(complete.count(), 63);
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

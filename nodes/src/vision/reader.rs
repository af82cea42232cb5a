//! `VideoReader`: the frames of a video file, each when its time has come.
//!
//! ```text
//! first frame ── + 1/fps ── + 2/fps ── + 3/fps ──>     wait for that time, read a frame, emit it
//! ```
//! The times are counted from the first frame, so that they do not drift. Whoever comes too late for some of them gets the next
//! frame at once and the one after it at the next time: nothing is left out, and nothing comes in a burst.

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
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::{Interval, MissedTickBehavior, interval, timeout};

use super::avi::Avi;
use crate::data::fingerprint::Fingerprint;
use crate::policy::FileAccess;
use crate::seconds::seconds;

/// Reads the frames of a video file.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct VideoReader {
    /// How many frames there are in a second, at most 1000; 0 for as many as are taken. Without it, as many as the file says.
    fps: Option<f64>,
    /// How often the file is played; 0 for without end.
    repeat: u64,
}

impl Default for VideoReader {
    fn default() -> Self {
        Self { fps: None, repeat: 1 }
    }
}

impl NodeType for VideoReader {
    fn spec() -> Spec {
        Spec::new("VideoReader", "vision", "Reads the frames of a video file at the speed of the video.")
            .inputs([Input::required("file_path", Kind::Text, "The file to read: Motion JPEG in AVI.")])
            .outputs([
                Output::new(
                    "frames",
                    Kind::List,
                    "JPEG files as bytes; of each the number `frame` is known, from 0 on.",
                )
                .streaming(),
                Output::new("frames_read", Kind::Int, "How many frames there were."),
            ])
            .effect(Effect::Idempotent)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if let Some(fps) = self.fps.filter(|fps| !(0.0..=1000.0).contains(fps)) {
            let issue = Issue::error("config.fps", format!("fps is {fps}, no number from 0 to 1000"));
            setup.issues.push(issue.at("config.fps"));
        }
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let (dir, repeat) = (FileAccess::of(cx), self.repeat);
        let frame_time = match self.fps {
            Some(0.0) => Some(Duration::ZERO),
            Some(fps) => Some(seconds(1.0 / fps)?),
            None => None,
        };
        Ok(Body::source(move |mut inputs: Inputs, _: &Context| {
            let file = inputs.text(0)?;
            Ok(Box::new(Film::new(dir.readable(&file)?, file, frame_time, repeat)) as Box<dyn Source>)
        }))
    }
}

/// How long a pull waits at most.
const PAUSE: Duration = Duration::from_millis(500);

/// What is kept: the file, how many frames it gave, how often it was played to its end, and the byte at which it goes on.
const FILE: &str = "file";
const KEYS: [&str; 3] = ["frames", "plays", "byte"];

struct Film {
    path: PathBuf,
    /// The path as it was given.
    file: Text,
    /// The time from one frame to the next, where the file does not decide it.
    frame_time: Option<Duration>,
    repeat: u64,
    /// At work on another thread now and then.
    avi: Option<Avi>,
    /// Running since the first frame.
    clock: Option<Interval>,
    state: StageState,
}

impl Film {
    fn new(path: PathBuf, file: Text, frame_time: Option<Duration>, repeat: u64) -> Self {
        Self { path, file, frame_time, repeat, avi: None, clock: None, state: StageState::default() }
    }

    fn kept(&self) -> [u64; 3] {
        KEYS.map(|key| self.state.get(key).and_then(Value::as_u64).unwrap_or(0))
    }

    /// Waits for the time of the next frame; false if that takes long.
    async fn is_due(&mut self, frame_time: Duration) -> bool {
        if frame_time.is_zero() {
            return true;
        }
        let clock = self.clock.get_or_insert_with(|| {
            let mut clock = interval(frame_time);
            clock.set_missed_tick_behavior(MissedTickBehavior::Skip);
            clock
        });
        timeout(PAUSE, clock.tick()).await.is_ok()
    }
}

/// Opens the file at `byte`, or at its beginning if it is not the one that `fingerprint` was computed from.
fn resume(path: &Path, byte: u64, fingerprint: Option<Fingerprint>) -> Result<Avi> {
    let mut avi = Avi::open(path.to_owned(), byte)?;
    if let Some(fingerprint) = fingerprint
        && !avi.matches(&fingerprint)?
    {
        tracing::warn!(path = %path.display(), "the video was replaced, and is read from its first frame");
        avi.rewind();
    }
    Ok(avi)
}

/// The next frame: the first one after the last one, until `avi` was played `repeat` times.
fn play(avi: &mut Avi, plays: &mut u64, repeat: u64) -> Result<Option<Vec<u8>>> {
    if let Some(frame) = avi.frame()? {
        return Ok(Some(frame));
    }
    *plays += 1;
    if repeat > 0 && *plays >= repeat {
        return Ok(None);
    }
    avi.rewind();
    avi.frame()
}

#[async_trait]
impl Source for Film {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        if self.state.get(FILE).and_then(Value::as_str) != Some(&*self.file) {
            KEYS.into_iter().for_each(|key| drop(self.state.remove(key)));
            Fingerprint::clear(&mut self.state);
            self.state.set(FILE, self.file.clone());
        }
        let [number, mut plays, byte] = self.kept();
        let mut avi = match self.avi.take() {
            Some(avi) => avi,
            None => {
                let (path, fingerprint) = (self.path.clone(), Fingerprint::load(&self.state)?);
                cx.blocking(move || resume(&path, byte, fingerprint)).await?
            }
        };
        if !self.is_due(self.frame_time.unwrap_or(avi.frame_time())).await {
            self.avi = Some(avi);
            return Ok(Progress::More);
        }
        let repeat = self.repeat;
        let played = cx.blocking(move || {
            let frame = play(&mut avi, &mut plays, repeat)?;
            Ok((avi.fingerprint()?, avi, plays, frame))
        });
        let (fingerprint, avi, plays, frame) = played.await?;
        let Some(frame) = frame else { return Ok(Progress::End) };
        let now = [number + 1, plays, avi.at()];
        KEYS.into_iter().zip(now).for_each(|(key, value)| self.state.set(key, value));
        fingerprint.store(&mut self.state);
        self.avi = Some(avi);
        out.emit(0, vec![Item::from(Value::bytes(frame)).with_meta("frame", number)]).await?;
        Ok(Progress::More)
    }

    async fn finish(&mut self, _: &Context) -> Result<Outputs> {
        let [frames, ..] = self.kept();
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

    fn film(frame_time: Duration) -> Film {
        let clip = example("bunny_320x180_mjpeg.avi");
        Film::new(clip.as_str().into(), clip.as_str().into(), Some(frame_time), 1)
    }

    #[tokio::test]
    async fn the_frames_of_a_clip_arrive_whole_and_as_often_as_it_is_played() {
        let config = value!({"file_path": (example("bunny_320x180_mjpeg.avi")), "fps": 0, "repeat": 2});
        let node = NodeTest::new::<VideoReader>(config, &Services::default()).unwrap();
        let streamed = node.stream(value!({}), vec![]).await.unwrap();
        let (first, second) = streamed.items[0].split_at(63);
        assert_eq!((first, streamed.outputs.get("frames_read")), (second, Some(&value!(126))));
        let frames = first.iter().filter_map(Value::as_bytes);
        let whole = frames.filter(|frame| frame.starts_with(b"\xff\xd8") && frame.ends_with(b"\xff\xd9"));
        assert_eq!(whole.count(), 63);
    }

    #[tokio::test]
    async fn frames_come_in_their_time() {
        let began = Instant::now();
        let frames = pull(&mut film(Duration::from_millis(20)), 5).await.unwrap();
        assert_eq!(frames.len(), 5);
        assert!(began.elapsed() >= Duration::from_millis(80), "four times 20 ms lie between five frames");
    }

    #[tokio::test]
    async fn another_reader_goes_on_with_the_frame_after_the_last_one() {
        let all = pull(&mut film(Duration::ZERO), 63).await.unwrap();
        let numbers = all.iter().map(|frame| frame.meta.as_ref()?.get("frame")?.as_u64());
        assert!(numbers.eq((0..63).map(Some)));
        let (mut first, mut second) = (film(Duration::ZERO), film(Duration::ZERO));
        assert_eq!(pull(&mut first, 40).await.unwrap(), all[..40]);
        second.state = first.state;
        assert_eq!(pull(&mut second, 63).await.unwrap(), all[40..]);
    }

    #[tokio::test]
    async fn a_video_that_was_replaced_is_read_from_its_first_frame() {
        let mut first = film(Duration::ZERO);
        let frames = pull(&mut first, 40).await.unwrap();
        // The same frames at another rate.
        let (mut content, other) =
            (std::fs::read(&first.path).unwrap(), tempfile::NamedTempFile::new().unwrap());
        let header = content.windows(4).position(|id| id == b"avih").unwrap();
        content[header + 8] ^= 1;
        std::fs::write(other.path(), content).unwrap();
        let mut second = Film { path: other.path().into(), state: first.state, ..film(Duration::ZERO) };
        assert_eq!(pull(&mut second, 1).await.unwrap()[0].value, frames[0].value);
    }
}

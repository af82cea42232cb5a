//! Judges each reading of a stream as it arrives.
use super::bar::Bar;
use super::views::Views;
use super::{ALARM, Judgement};
use serde::{Deserialize, Serialize};

/// Readings are taken to be no larger than this, so that sums stay finite.
const LARGEST: f64 = 1e30;

/// How much the detector spends on a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Grade {
    /// Less than 2 KiB, for floods of streams.
    Fast,
    /// The better judgement, also by the hour of the week.
    Deep,
}

/// What is known of one stream. Its size does not depend on how long the stream is.
///
/// It can be saved and read back; what is read back is checked.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(try_from = "Saved")]
pub struct Detector {
    grade: Grade,
    views: Views,
    bar: Bar,
}

impl Detector {
    /// A detector that has seen nothing yet. It is silent until it knows the stream a little (a few hundred readings).
    pub fn new(grade: Grade) -> Self {
        Self { grade, views: Views::new(grade), bar: Bar::default() }
    }

    /// Judges a reading taken at `at_micros` (microseconds since the Unix epoch, UTC), then learns from it.
    ///
    /// Readings count in the order they arrive; their stamps only tell the time of day and of the week, so gaps,
    /// repeated stamps and clock jumps do no harm. What is not a finite number is ordinary and leaves no trace.
    pub fn observe(&mut self, at_micros: i64, value: f64) -> Judgement {
        if !value.is_finite() {
            return Judgement::ORDINARY;
        }
        let value = value.clamp(-LARGEST, LARGEST);
        let (surprise, reason) = self.views.look(at_micros, value);
        let height = self.bar.height(surprise);
        let score = 1.0 - (1.0 - ALARM).powf(height);
        if height >= 1.0 {
            Judgement { score: score.max(ALARM), reason }
        } else {
            Judgement { score: score.min(ALARM.next_down()), reason: None }
        }
    }

    /// Memory this detector takes, heap included.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.views.heap_bytes()
    }
}

/// A detector as it was written, before it is checked.
#[derive(Deserialize)]
struct Saved {
    grade: Grade,
    views: Views,
    bar: Bar,
}

impl TryFrom<Saved> for Detector {
    type Error = &'static str;

    fn try_from(saved: Saved) -> Result<Self, Self::Error> {
        let Saved { grade, views, bar } = saved;
        if bar.is_sound() && views.is_sound(grade) {
            Ok(Self { grade, views, bar })
        } else {
            Err("the saved detector is damaged")
        }
    }
}

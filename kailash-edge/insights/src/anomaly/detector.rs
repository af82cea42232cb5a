//! The anomaly detector, which scores each reading of a stream as it arrives.
use super::alarm_threshold::AlarmThreshold;
use super::features::StreamFeatures;
use super::{ALARM, Judgement};
use serde::{Deserialize, Serialize};

/// Readings are clamped to this magnitude, so that sums stay finite.
const MAX_MAGNITUDE: f64 = 1e30;

/// The trade-off between a detector's memory use and its accuracy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DetectorQuality {
    /// Uses less than 2 KiB; suits very many streams.
    Fast,
    /// More accurate; also models the hour of the week.
    Deep,
}

/// Anomaly detector for one stream. Its size does not depend on the length of the stream.
///
/// The detector is serializable, and deserialization validates its state.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(try_from = "UncheckedDetector")]
pub struct Detector {
    #[serde(rename = "grade")]
    quality: DetectorQuality,
    #[serde(rename = "views")]
    features: StreamFeatures,
    #[serde(rename = "bar")]
    threshold: AlarmThreshold,
}

impl Detector {
    /// Creates an untrained detector. It raises no alarm during warm-up (a few hundred readings).
    pub fn new(quality: DetectorQuality) -> Self {
        Self { quality, features: StreamFeatures::new(quality), threshold: AlarmThreshold::default() }
    }

    /// Scores a reading measured at `at_micros` (microseconds since the Unix epoch, UTC), then updates the model with
    /// it.
    ///
    /// Readings count in arrival order. Timestamps only determine the time of day and of the week, so gaps, duplicates
    /// and clock jumps are harmless. A non-finite value scores 0 and does not change the model.
    pub fn observe(&mut self, at_micros: i64, value: f64) -> Judgement {
        if !value.is_finite() {
            return Judgement::ORDINARY;
        }
        let value = value.clamp(-MAX_MAGNITUDE, MAX_MAGNITUDE);
        let (surprise, reason) = self.features.observe(at_micros, value);
        let ratio = self.threshold.ratio(surprise);
        let score = 1.0 - (1.0 - ALARM).powf(ratio);
        if ratio >= 1.0 {
            Judgement { score: score.max(ALARM), reason }
        } else {
            Judgement { score: score.min(ALARM.next_down()), reason: None }
        }
    }

    /// Returns the memory use of this detector in bytes, including the heap.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.features.heap_bytes()
    }
}

/// A deserialized detector before validation.
#[derive(Deserialize)]
struct UncheckedDetector {
    #[serde(rename = "grade")]
    quality: DetectorQuality,
    #[serde(rename = "views")]
    features: StreamFeatures,
    #[serde(rename = "bar")]
    threshold: AlarmThreshold,
}

impl TryFrom<UncheckedDetector> for Detector {
    type Error = &'static str;

    fn try_from(saved: UncheckedDetector) -> Result<Self, Self::Error> {
        let UncheckedDetector { quality, features, threshold } = saved;
        if threshold.is_valid() && features.is_valid(quality) {
            Ok(Self { quality, features, threshold })
        } else {
            Err("the saved detector is damaged")
        }
    }
}

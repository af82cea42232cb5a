//! Reads a serialized detector, also one of release 0.1.0.
use serde::{Deserialize, de::IgnoredAny};

use super::{
    Detector, DetectorQuality, cadence::Cadence, counter::CounterCheck, flatline::FlatlineDetector,
    incident::Incidents, mean::MovingMean, profile::SLOTS_PER_WEEK, range::ObservedRange,
    rarity::RatioHistogram, views::StreamViews,
};

/// A deserialized detector before validation.
#[derive(Deserialize)]
#[serde(untagged, expecting = "the saved detector is damaged")]
pub(super) enum StoredDetector {
    Current(Box<CurrentDetector>),
    Released(Box<ReleasedDetector>),
}

#[derive(Deserialize)]
pub(super) struct CurrentDetector {
    grade: DetectorQuality,
    views: StreamViews,
    cadence: Cadence,
    counter: CounterCheck,
    ratios: RatioHistogram,
    incidents: Incidents,
}

#[derive(Deserialize)]
#[expect(dead_code, reason = "MessagePack stores fields by position")]
pub(super) struct ReleasedDetector {
    grade: DetectorQuality,
    views: ReleasedViews,
    bar: IgnoredAny,
}

#[derive(Deserialize)]
#[expect(dead_code, reason = "MessagePack stores fields by position")]
struct ReleasedViews {
    middle: IgnoredAny,
    day: ReleasedProfile,
    week: Option<ReleasedProfile>,
    flat: FlatlineDetector,
    burst: IgnoredAny,
    distance: IgnoredAny,
    recent: IgnoredAny,
    before: MovingMean,
    range: Option<ObservedRange>,
    by_day: IgnoredAny,
    by_week: IgnoredAny,
    by_burst: IgnoredAny,
    by_distance: IgnoredAny,
    by_level: IgnoredAny,
}

#[derive(Deserialize)]
#[expect(dead_code, reason = "MessagePack stores fields by position")]
struct ReleasedProfile {
    period: IgnoredAny,
    trusted: f32,
    means: Vec<f32>,
    counts: Vec<f32>,
}

impl ReleasedProfile {
    fn mean(&self, bucket: i64) -> Option<f32> {
        let bucket = (bucket as usize).checked_rem(self.means.len())?;
        (*self.counts.get(bucket)? >= self.trusted)
            .then_some(self.means[bucket])
            .filter(|mean| mean.is_finite())
    }
}

impl From<ReleasedDetector> for Detector {
    /// Keeps what takes weeks to learn. The stored tails measured other views, so the warm-up runs again.
    fn from(saved: ReleasedDetector) -> Self {
        let ReleasedViews { day, week, flat, before, range, .. } = saved.views;
        let mut detector = Self::new(saved.grade);
        detector.views.flatline = flat;
        detector.views.range = range;
        let origin = *detector.views.origin.insert(before.value);
        for slot in 0..SLOTS_PER_WEEK {
            if let Some(mean) = week.as_ref().and_then(|week| week.mean(slot / 2)).or(day.mean(slot)) {
                detector.views.profile.learn(slot, (f64::from(mean) - origin) as f32);
            }
        }
        detector
    }
}

impl TryFrom<StoredDetector> for Detector {
    type Error = &'static str;

    fn try_from(saved: StoredDetector) -> Result<Self, Self::Error> {
        let CurrentDetector { grade, views, cadence, counter, ratios, incidents } = match saved {
            StoredDetector::Current(current) => *current,
            StoredDetector::Released(earlier) => return Ok((*earlier).into()),
        };
        let detector = Self { quality: grade, views, cadence, counter, ratios, incidents };
        let is_valid = detector.views.is_valid(grade) && detector.bytes() == Self::new(grade).bytes();
        is_valid.then_some(detector).ok_or("the saved detector is damaged")
    }
}

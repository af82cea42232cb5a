//! Writes a detector, and reads one of any release.
use serde::{Deserialize, Serialize, Serializer, de::IgnoredAny, ser::SerializeMap};

use super::{
    Detector, DetectorQuality, cadence::Cadence, counter::CounterCheck, event_rate::EventRate,
    flatline::FlatlineDetector, incident::Incidents, mean::MovingMean, profile::SLOTS_PER_WEEK,
    range::ObservedRange, rarity::RatioHistogram, views::StreamViews,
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
    /// Format 1.0 lacks this field.
    #[serde(default)]
    event_rate: EventRate,
}

/// Writes a map even where a struct would be stored by position. Earlier releases skip a key that they do not know, but
/// they would refuse a further position.
impl Serialize for Detector {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { quality, views, cadence, counter, ratios, incidents, event_rate } = self;
        let mut map = serializer.serialize_map(Some(7))?;
        map.serialize_entry("grade", quality)?;
        map.serialize_entry("views", views)?;
        map.serialize_entry("cadence", cadence)?;
        map.serialize_entry("counter", counter)?;
        map.serialize_entry("ratios", ratios)?;
        map.serialize_entry("incidents", incidents)?;
        map.serialize_entry("event_rate", event_rate)?;
        map.end()
    }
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
        let CurrentDetector { grade, views, cadence, counter, ratios, incidents, event_rate } = match saved {
            StoredDetector::Current(current) => *current,
            StoredDetector::Released(earlier) => return Ok((*earlier).into()),
        };
        let detector = Self { quality: grade, views, cadence, counter, ratios, incidents, event_rate };
        let is_valid = detector.views.is_valid(grade) && detector.bytes() == Self::new(grade).bytes();
        is_valid.then_some(detector).ok_or("the saved detector is damaged")
    }
}

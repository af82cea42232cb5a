//! Places that uses come from, in clusters: a use belongs to the first known place within 50 km, or begins a new one (the leader
//! algorithm; J. A. Hartigan, Clustering Algorithms, 1975). Distances are those on a sphere, by the haversine formula.

use kailash_core::{Error, Result};
use serde::{Deserialize, Serialize};

/// The radius of the Earth, in kilometres.
const EARTH: f64 = 6371.0;
/// How far apart uses of one place are at most, in kilometres.
const NEAR: f64 = 50.0;
/// How many places are known; the one not used for longest gives way.
const PLACES: usize = 256;

/// A point on the Earth, in degrees.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Place {
    latitude: f64,
    longitude: f64,
}

impl Place {
    /// The point at `latitude`, -90 to 90, and `longitude`, -180 to 180.
    ///
    /// # Errors
    /// Kind `Invalid`, code `warming.location`, for what is outside of that.
    pub fn new(latitude: f64, longitude: f64) -> Result<Self> {
        if (-90.0..=90.0).contains(&latitude) && (-180.0..=180.0).contains(&longitude) {
            return Ok(Self { latitude, longitude });
        }
        let message = format!("there is no place at latitude {latitude}, longitude {longitude}");
        Err(Error::invalid("warming.location", message).at("location").with_hint("such as [52.52, 13.4]"))
    }

    /// The way to `other`, in kilometres.
    #[must_use]
    pub fn distance(self, other: Self) -> f64 {
        let [from, to] = [self, other].map(|place| place.latitude.to_radians());
        let half = |difference: f64| (difference / 2.0).sin().powi(2);
        let across = (other.longitude - self.longitude).to_radians();
        let share = half(to - from) + from.cos() * to.cos() * half(across);
        2.0 * EARTH * share.clamp(0.0, 1.0).sqrt().asin()
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Known {
    name: Box<str>,
    place: Place,
    last: i64,
}

/// The places that uses came from.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Places(Vec<Known>);

impl Places {
    /// The name of the known place nearest to `place`, if one is near.
    pub(super) fn near(&self, place: Place) -> Option<&str> {
        self.nearest(place).map(|index| &*self.0[index].name)
    }

    /// Notes a use at `place`, and gives the name of the place that it belongs to.
    pub(super) fn used(&mut self, place: Place, at: i64) -> Box<str> {
        if let Some(index) = self.nearest(place) {
            let known = &mut self.0[index];
            known.last = known.last.max(at);
            return known.name.clone();
        }
        if self.0.len() >= PLACES
            && let Some(oldest) = (0..self.0.len()).min_by_key(|index| self.0[*index].last)
        {
            self.0.swap_remove(oldest);
        }
        let name: Box<str> = format!("{:.2},{:.2}", place.latitude, place.longitude).into();
        self.0.push(Known { name: name.clone(), place, last: at });
        name
    }

    fn nearest(&self, place: Place) -> Option<usize> {
        let distances = self.0.iter().map(|known| known.place.distance(place)).enumerate();
        let nearest = distances.min_by(|(_, one), (_, other)| one.total_cmp(other));
        nearest.filter(|(_, distance)| *distance <= NEAR).map(|(index, _)| index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_near_is_one_place() {
        let place = |latitude, longitude| Place::new(latitude, longitude).unwrap();
        let (berlin, potsdam, munich) = (place(52.52, 13.405), place(52.4, 13.06), place(48.137, 11.575));
        let distance = berlin.distance(munich);
        assert!((distance - 504.0).abs() < 2.0, "{distance}");
        let mut places = Places::default();
        let name = places.used(berlin, 0);
        assert_eq!(places.used(potsdam, 1), name);
        assert_eq!(places.near(munich), None);
        assert_eq!(Place::new(f64::NAN, 0.0).unwrap_err().code(), "warming.location");
    }
}

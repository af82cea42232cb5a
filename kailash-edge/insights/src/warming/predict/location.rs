//! Clusters the locations of uses. A use joins the nearest cluster within 50 km or starts a new one (the leader
//! algorithm; J. A. Hartigan, Clustering Algorithms, 1975). Distances are great-circle distances, by the haversine
//! formula.

use kailash_core::{Error, Result};
use serde::{Deserialize, Serialize};

const EARTH_RADIUS_KM: f64 = 6371.0;
/// The maximum distance of a use from the center of its cluster.
const CLUSTER_RADIUS_KM: f64 = 50.0;
/// The maximum number of clusters. The least recently used one is evicted.
const MAX_CLUSTERS: usize = 256;

/// A point on the Earth, in degrees.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct GeoPoint {
    latitude: f64,
    longitude: f64,
}

impl GeoPoint {
    /// Creates the point at `latitude` (-90 to 90) and `longitude` (-180 to 180).
    ///
    /// # Errors
    /// Kind `Invalid`, code `warming.location`, if a coordinate is out of range.
    pub fn new(latitude: f64, longitude: f64) -> Result<Self> {
        if (-90.0..=90.0).contains(&latitude) && (-180.0..=180.0).contains(&longitude) {
            return Ok(Self { latitude, longitude });
        }
        let message = format!("the location is out of range: latitude {latitude}, longitude {longitude}");
        Err(Error::invalid("warming.location", message).at("location").with_hint("such as [52.52, 13.4]"))
    }

    /// Returns the distance to `other`, in kilometers.
    #[must_use]
    pub fn distance(self, other: Self) -> f64 {
        let [from, to] = [self, other].map(|point| point.latitude.to_radians());
        let haversine = |difference: f64| (difference / 2.0).sin().powi(2);
        let delta_longitude = (other.longitude - self.longitude).to_radians();
        let angle_haversine = haversine(to - from) + from.cos() * to.cos() * haversine(delta_longitude);
        2.0 * EARTH_RADIUS_KM * angle_haversine.clamp(0.0, 1.0).sqrt().asin()
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct LocationCluster {
    name: Box<str>,
    #[serde(rename = "place")]
    center: GeoPoint,
    last: i64,
}

/// The clustered locations of past uses.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct LocationClusters(Vec<LocationCluster>);

impl LocationClusters {
    /// Returns the name of the cluster nearest to `point`, if one is within the radius.
    pub(super) fn lookup(&self, point: GeoPoint) -> Option<&str> {
        self.nearest(point).map(|index| &*self.0[index].name)
    }

    /// Records a use at `point` and returns the name of its cluster.
    pub(super) fn record_use(&mut self, point: GeoPoint, at: i64) -> Box<str> {
        if let Some(index) = self.nearest(point) {
            let cluster = &mut self.0[index];
            cluster.last = cluster.last.max(at);
            return cluster.name.clone();
        }
        if self.0.len() >= MAX_CLUSTERS
            && let Some(oldest) = (0..self.0.len()).min_by_key(|index| self.0[*index].last)
        {
            self.0.swap_remove(oldest);
        }
        let name: Box<str> = format!("{:.2},{:.2}", point.latitude, point.longitude).into();
        self.0.push(LocationCluster { name: name.clone(), center: point, last: at });
        name
    }

    fn nearest(&self, point: GeoPoint) -> Option<usize> {
        let distances = self.0.iter().map(|cluster| cluster.center.distance(point)).enumerate();
        let nearest = distances.min_by(|(_, left), (_, right)| left.total_cmp(right));
        nearest.filter(|(_, distance)| *distance <= CLUSTER_RADIUS_KM).map(|(index, _)| index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nearby_points_share_a_cluster() {
        let point = |latitude, longitude| GeoPoint::new(latitude, longitude).unwrap();
        let berlin = point(52.52, 13.405);
        let potsdam = point(52.4, 13.06);
        let munich = point(48.137, 11.575);
        let distance = berlin.distance(munich);
        assert!((distance - 504.0).abs() < 2.0, "{distance}");
        let mut clusters = LocationClusters::default();
        let name = clusters.record_use(berlin, 0);
        assert_eq!(clusters.record_use(potsdam, 1), name);
        assert_eq!(clusters.lookup(munich), None);
        assert_eq!(GeoPoint::new(f64::NAN, 0.0).unwrap_err().code(), "warming.location");
    }
}

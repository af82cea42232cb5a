//! Measures of how similar two vectors are.

use kailash_core::Result;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::types::invalid_request;

/// A measure of the similarity of two vectors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum SimilarityMetric {
    /// The cosine of their angle, from -1 to 1; 0 if one has the length 0.
    #[default]
    Cosine,
    /// Their distance, which is 0 for equal vectors.
    Euclidean,
    /// The sum of the products of their numbers.
    DotProduct,
}

impl SimilarityMetric {
    pub(super) fn compare(self, first: &[f64], second: &[f64]) -> Result<f64> {
        if first.len() != second.len() || first.is_empty() {
            let message = format!("cannot compare vectors of {} and {} numbers", first.len(), second.len());
            return Err(invalid_request(message).with_hint("embed both texts with the same model"));
        }
        let measure = match self {
            Self::Cosine => {
                let mut first = first.to_vec();
                let mut second = second.to_vec();
                normalize(&mut first);
                normalize(&mut second);
                dot(&first, &second).clamp(-1.0, 1.0)
            }
            Self::Euclidean => length(first.iter().zip(second).map(|(a, b)| a - b)),
            Self::DotProduct => dot(first, second),
        };
        if measure.is_finite() {
            Ok(measure)
        } else {
            Err(invalid_request("the similarity is too large for a number"))
        }
    }
}

fn dot(first: &[f64], second: &[f64]) -> f64 {
    first.iter().zip(second).map(|(a, b)| a * b).sum()
}

/// Unlike a sum of squares, `hypot` neither overflows nor underflows on the way.
fn length(numbers: impl Iterator<Item = f64>) -> f64 {
    numbers.fold(0.0, f64::hypot)
}

/// Scales `vector` to the length 1, unless its length is 0.
pub(super) fn normalize(vector: &mut [f64]) {
    let length = length(vector.iter().copied());
    if length > 0.0 {
        vector.iter_mut().for_each(|number| *number /= length);
    }
}

#[cfg(test)]
mod tests {
    use super::SimilarityMetric::{Cosine, DotProduct, Euclidean};

    #[test]
    fn metrics_match_their_definitions() {
        for (metric, first, second, expected) in [
            (Cosine, [3.0, 4.0], [4.0, 3.0], 0.96),
            (Cosine, [3e200, 4e200], [-3e-200, -4e-200], -1.0),
            (Cosine, [0.0, 0.0], [4.0, 3.0], 0.0),
            (Euclidean, [1.0, 1.0], [4.0, 5.0], 5.0),
            (DotProduct, [3.0, 4.0], [4.0, 3.0], 24.0),
        ] {
            let actual = metric.compare(&first, &second).unwrap();
            assert!((actual - expected).abs() < 1e-12, "{metric:?} {first:?}: {actual}");
        }
        assert!(Cosine.compare(&[1.0], &[1.0, 2.0]).is_err());
        assert!(DotProduct.compare(&[1e200], &[1e200]).is_err());
    }
}

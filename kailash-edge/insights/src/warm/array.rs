//! Arrays of any length as lists in serde, which knows them only up to 32.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

pub(super) fn serialize<S: Serializer, const N: usize>(values: &[f32; N], to: S) -> Result<S::Ok, S::Error> {
    values.as_slice().serialize(to)
}

/// Refuses another length, and numbers that are negative or not finite: these are counts.
pub(super) fn deserialize<'de, D: Deserializer<'de>, const N: usize>(from: D) -> Result<[f32; N], D::Error> {
    let values: [f32; N] =
        Vec::deserialize(from)?.try_into().map_err(|_| D::Error::custom(format!("expected {N} numbers")))?;
    if values.iter().all(|value| value.is_finite() && *value >= 0.0) {
        Ok(values)
    } else {
        Err(D::Error::custom("a count is negative or not finite"))
    }
}

/// The same for a single count.
pub(super) mod one {
    use serde::{Deserializer, Serializer};

    pub(in super::super) fn serialize<S: Serializer>(value: &f32, to: S) -> Result<S::Ok, S::Error> {
        super::serialize(&[*value], to)
    }

    pub(in super::super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<f32, D::Error> {
        super::deserialize::<D, 1>(from).map(|[value]| value)
    }
}

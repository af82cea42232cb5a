//! Serializes arrays of any length as lists. Serde itself supports arrays only up to 32 elements.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

pub(super) fn serialize<S: Serializer, const N: usize>(
    values: &[f32; N],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    values.as_slice().serialize(serializer)
}

/// Deserializes an array of counts. Rejects a wrong length, and numbers that are negative or not finite.
pub(super) fn deserialize<'de, D: Deserializer<'de>, const N: usize>(
    deserializer: D,
) -> Result<[f32; N], D::Error> {
    let values: [f32; N] = Vec::deserialize(deserializer)?
        .try_into()
        .map_err(|_| D::Error::custom(format!("expected {N} numbers")))?;
    if values.iter().all(|value| value.is_finite() && *value >= 0.0) {
        Ok(values)
    } else {
        Err(D::Error::custom("a count is negative or not finite"))
    }
}

/// The same encoding for a single count.
pub(super) mod scalar {
    use serde::{Deserializer, Serializer};

    pub(in super::super) fn serialize<S: Serializer>(value: &f32, serializer: S) -> Result<S::Ok, S::Error> {
        super::serialize(&[*value], serializer)
    }

    pub(in super::super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f32, D::Error> {
        super::deserialize::<D, 1>(deserializer).map(|[value]| value)
    }
}

//! Deserializes a struct from an object only. serde would also accept an array as its fields in order.

use std::{fmt, marker::PhantomData};

use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, Visitor, value::MapAccessDeserializer},
};

/// For `#[serde(deserialize_with)]`.
pub(crate) fn object_only<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    deserializer.deserialize_map(ObjectVisitor(PhantomData))
}

struct ObjectVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for ObjectVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, members: A) -> Result<T, A::Error> {
        T::deserialize(MapAccessDeserializer::new(members))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::host::functions::FunctionDeployment;

    #[test]
    fn array_is_refused_at_its_place_and_errors_inside_an_object_keep_theirs() {
        let place_of = |member: &str, value| {
            let body = json!({ "hash": "0".repeat(64), member: value });
            serde_path_to_error::deserialize::<_, FunctionDeployment>(body).unwrap_err().path().to_string()
        };
        for member in ["spec", "selector", "rollout"] {
            assert_eq!(place_of(member, json!([])), member);
        }
        assert_eq!(place_of("spec", json!({ "memory_mb": "much" })), "spec.memory_mb");
    }
}

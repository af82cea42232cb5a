//! Reads the entries and items of a value with `value["key"]` and `value[0]`.

use std::ops::Index;

use super::Value;

/// Returns the entry of a map. A missing entry gives null, and so does a value that is no map, so a chain of indices
/// never panics. [`Value::get`] tells a missing entry from one that is null.
impl Index<&str> for Value {
    type Output = Value;

    fn index(&self, key: &str) -> &Value {
        self.get(key).unwrap_or(&Value::Null)
    }
}

/// Returns the item of a list. A position past its end gives null, and so does a value that is no list. The numbers
/// of an array are read with [`Value::as_array`].
impl Index<usize> for Value {
    type Output = Value;

    fn index(&self, position: usize) -> &Value {
        self.as_list().and_then(|items| items.get(position)).unwrap_or(&Value::Null)
    }
}

#[cfg(test)]
mod tests {
    use crate::value;

    #[test]
    fn indices_reach_into_maps_and_lists() {
        assert_eq!(value!({"rooms": [{"name": "attic"}]})["rooms"][0]["name"], value!("attic"));
    }

    #[test]
    fn what_is_absent_is_null() {
        let house = value!({"rooms": ["attic"]});

        assert!(house["doors"][3]["name"].is_null());
        assert!(house["rooms"][1].is_null());
        assert!(house["rooms"]["name"].is_null());
        assert!(house[0].is_null());
    }
}

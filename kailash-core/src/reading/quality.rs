//! How far the value of a reading can be trusted.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{as_number, truth};
use crate::Value;

/// The code of OPC DA for a good value. No other number has one meaning: 0 is bad there, and good in OPC UA.
const OPC_DA_GOOD: i64 = 192;

/// How far a value can be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Quality {
    /// The value is right.
    Good,
    /// Its source doubts the value.
    Uncertain,
    /// There is no value.
    Bad,
}

impl Quality {
    /// Returns the quality of `item`. Only a reading, which has the field `value`, can be other than good. In any other
    /// item, a field `quality` is plain data, such as the grade of a part.
    #[must_use]
    pub fn of(item: &Value) -> Self {
        match item.get("quality") {
            Some(stated) if item.get("value").is_some() => Self::read(stated),
            _ => Self::Good,
        }
    }

    /// Reads the field `quality` of a reading. A blank one states no doubt, and an unknown one is uncertain.
    #[must_use]
    pub fn read(stated: &Value) -> Self {
        let text = stated.as_str().map(str::trim);
        let starts_with = |word: &str| {
            text.and_then(|text| text.get(..word.len())).is_some_and(|start| start.eq_ignore_ascii_case(word))
        };
        if starts_with("good") || stated.is_null() || text == Some("") {
            return Self::Good;
        }
        if starts_with("bad") {
            return Self::Bad;
        }

        if let Some(code) = as_number(stated) {
            return if code.as_i64() == Some(OPC_DA_GOOD) { Self::Good } else { Self::Uncertain };
        }
        match truth(stated) {
            Some(true) => Self::Good,
            Some(false) => Self::Bad,
            None => Self::Uncertain,
        }
    }

    /// Returns the name that readings use.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Uncertain => "uncertain",
            Self::Bad => "bad",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value;

    #[test]
    fn reading_has_the_quality_that_its_field_begins_with() {
        for (expected, all_stated) in [
            (Quality::Good, value!(["good", "GoodLocalOverride", "", null, true, "TRUE", 192, "192"])),
            (Quality::Bad, value!(["bad", " Bad_NotConnected", "BadCommunicationError", false, "false"])),
            (Quality::Uncertain, value!(["UncertainLastUsableValue", "stale", "geändert", 0, "0", 24, [1]])),
        ] {
            for stated in all_stated.as_list().unwrap() {
                let reading = value!({"value": 7, "quality": (stated.clone())});
                assert_eq!(Quality::of(&reading), expected, "{stated:?}");
            }
        }
    }

    #[test]
    fn quality_of_an_item_that_is_no_reading_is_plain_data() {
        assert_eq!(Quality::of(&value!({"part": 7, "grams": 12, "quality": "bad"})), Quality::Good);
    }
}

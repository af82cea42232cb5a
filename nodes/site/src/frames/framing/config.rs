//! The parameter `framing`: a name, or a map of the parts of a frame.

use std::{borrow::Cow, fmt};

use kailash_core::node::Role;
use kailash_nodes_kit::seconds::Seconds;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{
    Deserialize, Deserializer,
    de::{self, IntoDeserializer, MapAccess, Visitor, value::MapAccessDeserializer},
};

use super::{
    Boundary, Framing,
    checksum::{Checksum, ChecksumAlgorithm, ChecksumCoverage},
};

const BOUNDARY_KEYS: [&str; 4] = ["delimiter", "length", "length_prefix", "pause"];

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum FramingName {
    /// At LF, CR or CR LF. Empty lines are skipped, and LF is written.
    Lines,
    /// As RFC 6587 says: after the length that the frame begins with, or else at LF or a zero byte.
    Syslog,
}

/// The parts of a frame. Without `delimiter`, `length`, `length_prefix` or `pause`, it ends with its line.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct FramingParts {
    /// The text that begins a frame, such as `"\x02"`. Bytes between frames are skipped.
    #[schemars(transform = Role::Data)]
    start: Option<String>,
    /// The text that ends a message, such as `"\x03"`. A character up to U+00FF stands for one byte.
    #[schemars(transform = Role::Data)]
    delimiter: Option<String>,
    /// The number of bytes of each message, without marks and checksum.
    length: Option<usize>,
    /// The number of bytes before a message that give its length, most significant first: 1, 2 or 4.
    length_prefix: Option<usize>,
    /// The silence that ends a frame.
    pause: Option<Seconds>,
    /// The checksum that follows the message and its delimiter. A reader checks and removes it, and a writer adds it.
    checksum: Option<ChecksumAlgorithm>,
    /// The bytes over which the checksum is computed [default: after_start].
    checksum_covers: Option<ChecksumCoverage>,
    /// Whether each byte of the checksum is sent as two hexadecimal digits.
    #[serde(default)]
    checksum_hex: bool,
    /// Whether the checksum stands before the delimiter. In a line, it always does.
    #[serde(default)]
    checksum_before_delimiter: bool,
    /// The text that follows all other parts, such as `"\r\n"` after a checksum.
    #[schemars(transform = Role::Data)]
    trailer: Option<String>,
}

impl FramingParts {
    fn framing(&self) -> Result<Framing, String> {
        let boundary = self.boundary()?;
        let start = mark("start", self.start.as_deref())?;
        let trailer = mark("trailer", self.trailer.as_deref())?;
        let delimiter = match boundary {
            Boundary::Lines => Framing::lines().delimiter,
            _ => mark("delimiter", self.delimiter.as_deref())?,
        };

        if !start.is_empty() && start == delimiter {
            return Err("`start` equals the delimiter, so leave it out".to_owned());
        }
        if boundary == Boundary::Lines && !trailer.is_empty() {
            return Err("`trailer` needs `delimiter`, `length`, `length_prefix` or `pause`".to_owned());
        }
        Ok(Framing { start, boundary, delimiter, checksum: self.checksum(boundary)?, trailer })
    }

    fn boundary(&self) -> Result<Boundary, &'static str> {
        match (&self.delimiter, self.length, self.length_prefix, self.pause) {
            (None, None, None, None) => Ok(Boundary::Lines),
            (Some(_), None, None, None) => Ok(Boundary::Delimiter),
            (None, Some(0), None, None) => Err("`length` must be from 1 to `max_bytes`"),
            (None, Some(length), None, None) => Ok(Boundary::Length(length)),
            (None, None, Some(size @ (1 | 2 | 4)), None) => Ok(Boundary::LengthPrefix(size)),
            (None, None, Some(_), None) => Err("`length_prefix` must be 1, 2 or 4"),
            (None, None, None, Some(Seconds(0))) => Err("`pause` must be greater than 0"),
            (None, None, None, Some(pause)) => Ok(Boundary::Pause(pause.duration())),
            _ => Err("set only one of `delimiter`, `length`, `length_prefix` and `pause`"),
        }
    }

    fn checksum(&self, boundary: Boundary) -> Result<Option<Checksum>, &'static str> {
        let Some(algorithm) = self.checksum else {
            if self.checksum_covers.is_some() || self.checksum_hex || self.checksum_before_delimiter {
                return Err(
                    "`checksum_covers`, `checksum_hex` and `checksum_before_delimiter` need `checksum`",
                );
            }
            return Ok(None);
        };

        Ok(Some(Checksum {
            algorithm,
            coverage: self.checksum_covers.unwrap_or(ChecksumCoverage::AfterStart),
            is_hex: self.checksum_hex,
            is_before_delimiter: self.checksum_before_delimiter || boundary == Boundary::Lines,
        }))
    }
}

/// Returns the bytes that the text of the parameter `name` stands for.
fn mark(name: &str, text: Option<&str>) -> Result<Vec<u8>, String> {
    let Some(text) = text else { return Ok(Vec::new()) };
    match text.chars().map(u8::try_from).collect::<Result<Vec<u8>, _>>() {
        Ok(bytes) if !bytes.is_empty() => Ok(bytes),
        _ => Err(format!("`{name}` must have at least one character, and none beyond U+00FF")),
    }
}

/// Chooses the form by the type of the value. An untagged enum would hide which key of a map is wrong.
struct FramingVisitor;

impl<'de> Visitor<'de> for FramingVisitor {
    type Value = Framing;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("`lines`, `syslog`, or a map such as `{delimiter: \";\"}`")
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<Framing, E> {
        let name: Result<FramingName, E> = FramingName::deserialize(name.into_deserializer());
        Ok(match name? {
            FramingName::Lines => Framing::lines(),
            FramingName::Syslog => Framing::syslog(),
        })
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Framing, A::Error> {
        FramingParts::deserialize(MapAccessDeserializer::new(map))?.framing().map_err(de::Error::custom)
    }
}

impl<'de> Deserialize<'de> for Framing {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(FramingVisitor)
    }
}

impl JsonSchema for Framing {
    fn schema_name() -> Cow<'static, str> {
        "Framing".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        // A map names one way in which a frame ends, or none for a line.
        let ends = BOUNDARY_KEYS.map(|key| json_schema!({ "required": [key] }));
        let mut forms = ends.to_vec();
        forms.push(json_schema!({ "not": { "anyOf": ends } }));

        let mut parts = FramingParts::json_schema(generator);
        parts.insert("allOf".to_owned(), vec![json_schema!({ "oneOf": forms })].into());
        json_schema!({ "anyOf": [FramingName::json_schema(generator), parts] })
    }
}

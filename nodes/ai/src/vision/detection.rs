//! Bounding boxes of detected objects, the item that carries them with their frame, and non-maximum suppression.

use kailash_core::{Error, Map, Result, Value};

const CORNER_KEYS: [&str; 4] = ["x0", "y0", "x1", "y1"];

/// The bounding box of an object. Coordinates are fractions of the image: (0, 0) is its top left corner, (1, 1) its
/// bottom right.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Detection {
    pub(super) class: usize,
    /// The model's confidence, from 0 to 1.
    pub(super) score: f32,
    pub(super) x0: f32,
    pub(super) y0: f32,
    pub(super) x1: f32,
    pub(super) y1: f32,
}

impl Detection {
    /// Creates a box from `[x0, y0, x1, y1]`, cut to the image.
    pub(super) fn new(class: usize, score: f32, corners: [f32; 4]) -> Self {
        Self::candidate(class, score, corners.map(|fraction| fraction.clamp(0.0, 1.0)))
    }

    /// Creates a box for [`suppress_overlaps`], which may reach over the edge of the image.
    pub(super) fn candidate(class: usize, score: f32, [x0, y0, x1, y1]: [f32; 4]) -> Self {
        Self { class, score, x0, y0, x1, y1 }
    }

    /// Reads a box that any node has made. Only the corners are required.
    ///
    /// # Errors
    /// Code `picture.box`.
    pub(super) fn parse(value: &Value) -> Result<Self> {
        let mut corners = [0.0; 4];
        for (corner, key) in corners.iter_mut().zip(CORNER_KEYS) {
            // A box may reach over the edge, but a number far beyond it counts pixels.
            let fraction =
                value.get(key).and_then(Value::as_f64).filter(|number| (-1.0..=2.0).contains(number));
            *corner = fraction.ok_or_else(|| {
                Error::invalid(
                    "picture.box",
                    format!("`{key}` of a box is missing, or no fraction of the image"),
                )
                .with_hint(
                    "a box has `x0`, `y0`, `x1` and `y1` from 0 to 1; divide pixels by the width or height",
                )
            })? as f32;
        }
        let class = value.get("class").and_then(Value::as_u64).unwrap_or(0);
        let score = value.get("score").and_then(Value::as_f64).unwrap_or(1.0);
        Ok(Self::new(class as usize, score as f32, corners))
    }

    /// Returns the corners and the score.
    pub(super) fn to_map(self) -> Map {
        let entries = CORNER_KEYS.into_iter().zip([self.x0, self.y0, self.x1, self.y1]);
        entries.chain([("score", self.score)]).map(|(key, number)| (key.into(), number.into())).collect()
    }

    /// Returns the intersection over union of the two boxes.
    fn overlap(&self, other: &Self) -> f32 {
        let intersection = Self {
            x0: self.x0.max(other.x0),
            y0: self.y0.max(other.y0),
            x1: self.x1.min(other.x1),
            y1: self.y1.min(other.y1),
            ..*self
        };
        intersection.area() / (self.area() + other.area() - intersection.area())
    }

    fn area(&self) -> f32 {
        (self.x1 - self.x0).max(0.0) * (self.y1 - self.y0).max(0.0)
    }
}

/// Returns the item that holds a frame and its boxes. As one item, they stay together on links that drop items.
pub(super) fn annotated(image: Value, boxes: Value) -> Value {
    Map::from_iter([("image".into(), image), ("boxes".into(), boxes)]).into()
}

/// Takes an item of [`annotated`] apart.
///
/// # Errors
/// Code `input.kind`.
pub(super) fn split_annotated(item: &Value) -> Result<(&Value, &[Value])> {
    item.get("image").zip(item.get("boxes").and_then(Value::as_list)).ok_or_else(|| {
        Error::invalid(
            "input.kind",
            format!("expected a map of `image` and a list `boxes`, not {}", item.kind()),
        )
        .with_hint("connect the output `annotated` of ONNXModel")
    })
}

/// Applies non-maximum suppression: drops each box that overlaps a better one of its class by more than `max_overlap`.
/// Returns at most `max_count` of the rest, best first. They are cut to the image only then, as in YOLO's own library.
pub(super) fn suppress_overlaps(
    mut boxes: Vec<Detection>,
    max_overlap: f32,
    max_count: usize,
) -> Vec<Detection> {
    boxes.sort_by(|a, b| b.score.total_cmp(&a.score));
    let mut selected: Vec<Detection> = Vec::new();
    for candidate in boxes {
        if selected.len() == max_count {
            break;
        }
        let mut rivals = selected.iter().filter(|better| better.class == candidate.class);
        if rivals.all(|better| better.overlap(&candidate) <= max_overlap) {
            selected.push(candidate);
        }
    }

    let cut =
        |found: Detection| Detection::new(found.class, found.score, [found.x0, found.y0, found.x1, found.y1]);
    selected.into_iter().map(cut).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn best_of_overlapping_boxes_of_a_class_is_selected() {
        let found = |score, x0| Detection::new(0, score, [x0, 0.0, x0 + 0.4, 0.5]);
        let good = found(0.9, 0.1);
        let shifted = found(0.8, 0.2);
        let beside = found(0.7, 0.5);
        let other_class = Detection { class: 1, ..shifted };
        // The first two have an intersection over union of 3/5.
        assert_eq!(suppress_overlaps(vec![beside, shifted, good], 0.5, 9), [good, beside]);
        assert_eq!(suppress_overlaps(vec![beside, shifted, good], 0.7, 9), [good, shifted, beside]);
        assert_eq!(suppress_overlaps(vec![beside, other_class, good], 0.5, 2), [good, other_class]);
    }

    #[test]
    fn boxes_are_compared_with_their_parts_beyond_the_edge() {
        let far_out = Detection::candidate(0, 0.9, [-0.6, 0.0, 0.2, 0.5]);
        let inside = Detection::candidate(0, 0.8, [0.0, 0.0, 0.2, 0.5]);

        assert_eq!(
            suppress_overlaps(vec![far_out, inside], 0.5, 9),
            [Detection { x0: 0.0, ..far_out }, inside]
        );
    }
}

//! Bounding boxes of detected faces, and non-maximum suppression.

use kailash_core::{Value, value};

/// The bounding box of a face. Coordinates are fractions of the image: (0, 0) is its top left corner, (1, 1) its bottom
/// right.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct FaceBox {
    /// The model's confidence, from 0 to 1.
    pub(super) score: f32,
    pub(super) x0: f32,
    pub(super) y0: f32,
    pub(super) x1: f32,
    pub(super) y1: f32,
}

impl FaceBox {
    /// Returns the intersection over union of the two boxes.
    fn overlap(&self, other: &Self) -> f32 {
        let intersection = Self {
            score: 0.0,
            x0: self.x0.max(other.x0),
            y0: self.y0.max(other.y0),
            x1: self.x1.min(other.x1),
            y1: self.y1.min(other.y1),
        };
        intersection.area() / (self.area() + other.area() - intersection.area())
    }

    fn area(&self) -> f32 {
        (self.x1 - self.x0).max(0.0) * (self.y1 - self.y0).max(0.0)
    }
}

impl From<FaceBox> for Value {
    fn from(face: FaceBox) -> Self {
        let FaceBox { score, x0, y0, x1, y1 } = face;
        value!({"x0": x0, "y0": y0, "x1": x1, "y1": y1, "score": score})
    }
}

/// Applies non-maximum suppression: drops each face that overlaps a better one by more than `max_overlap`. Returns the
/// rest, best first.
pub(super) fn suppress_overlaps(mut faces: Vec<FaceBox>, max_overlap: f32) -> Vec<FaceBox> {
    faces.sort_by(|a, b| b.score.total_cmp(&a.score));
    let mut selected: Vec<FaceBox> = Vec::new();
    for face in faces {
        if selected.iter().all(|better| better.overlap(&face) <= max_overlap) {
            selected.push(face);
        }
    }
    selected
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn best_of_overlapping_faces_is_selected() {
        let face = |score, x0| FaceBox { score, x0, y0: 0.0, x1: x0 + 0.4, y1: 0.5 };
        let good = face(0.9, 0.1);
        let shifted = face(0.8, 0.2);
        let beside = face(0.7, 0.5);
        // The first two have an intersection over union of 3/5.
        assert_eq!(suppress_overlaps(vec![beside, shifted, good], 0.5), [good, beside]);
        assert_eq!(suppress_overlaps(vec![beside, shifted, good], 0.7), [good, shifted, beside]);
    }
}

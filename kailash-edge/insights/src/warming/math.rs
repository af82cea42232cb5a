//! Fast logarithm and exponential for probabilities: four digits of precision, identical on every machine, and
//! vectorizable.

/// Returns the natural logarithm of a positive, normal number.
pub(super) fn ln(x: f32) -> f32 {
    let bits = x.to_bits();
    let exponent = (bits >> 23) as i32 - 127;
    let m = f32::from_bits((bits & 0x007F_FFFF) | 0x3F80_0000);
    let log2 = exponent as f32 + (-2.153_620_7 + m * (3.047_884_2 + m * (-1.051_875 + m * 0.158_248_7)));
    log2 * std::f32::consts::LN_2
}

/// 1.5 * 2^23.
const ROUNDING_SHIFT: f32 = 12_582_912.0;

/// Returns the exponential. Saturates for arguments beyond about ±87.
pub(super) fn exp(x: f32) -> f32 {
    let y = (x * std::f32::consts::LOG2_E).clamp(-126.0, 126.0) + 127.0;
    // Adding the shift moves the integer part into the lowest bits, without a conversion.
    let shifted = y - 0.5 + ROUNDING_SHIFT;
    let fraction = y - (shifted - ROUNDING_SHIFT);
    let m = 1.0 + fraction * (0.695_556_9 + fraction * (0.226_173_09 + fraction * 0.078_108_86));
    f32::from_bits(shifted.to_bits() << 23) * m
}

/// Returns the log odds of `part` in `whole`. Both must be positive.
pub(super) fn log_odds(part: f32, whole: f32) -> f32 {
    ln((part / (whole - part).max(1e-3 * whole)).max(1e-4))
}

/// Converts log odds to a probability.
pub(super) fn sigmoid(log_odds: f32) -> f32 {
    1.0 / (1.0 + exp(-log_odds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ln_and_exp_are_accurate_to_three_digits() {
        for step in 1..2000 {
            let x = step as f32 * 0.01;
            assert!((ln(x) - x.ln()).abs() < 2e-3, "ln {x}");
            assert!((exp(-x) / (-x).exp() - 1.0).abs() < 2e-3, "exp -{x}");
        }
        assert!(exp(-1e30) >= 0.0 && exp(1e30).is_finite());
    }
}

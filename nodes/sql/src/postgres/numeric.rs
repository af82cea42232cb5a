//! Decodes PostgreSQL NUMERIC values from groups of four decimal digits to text.

/// Decodes a NUMERIC to text with every digit, as `psql` shows it. A column therefore has one type, whatever its rows
/// hold.
pub(super) fn decode(bytes: &[u8]) -> Option<String> {
    let mut words = bytes.chunks_exact(2).map(|pair| u16::from_be_bytes([pair[0], pair[1]]));
    let count = words.next()?;
    let weight = words.next()?;
    let sign = words.next()?;
    let scale = words.next()?;
    match sign {
        0xC000 => return Some("NaN".into()),
        0xD000 => return Some("Infinity".into()),
        0xF000 => return Some("-Infinity".into()),
        _ => {}
    }
    let groups: Vec<u16> = words.collect();
    if groups.len() != usize::from(count) {
        return None;
    }
    let weight = i32::from(weight.cast_signed());
    let group = |exponent: i32| {
        usize::try_from(weight - exponent).ok().and_then(|index| groups.get(index)).copied().unwrap_or(0)
    };
    let mut text = String::from(if sign == 0x4000 { "-" } else { "" });
    let mut integer: String =
        (0..=weight.max(0)).rev().map(|exponent| format!("{:04}", group(exponent))).collect();
    let zeros = integer.len() - integer.trim_start_matches('0').len();
    integer.drain(..zeros.min(integer.len() - 1));
    text.push_str(&integer);
    if scale == 0 {
        return Some(text);
    }
    let groups = (i32::from(scale) + 3) / 4;
    let mut fraction: String = (1..=groups).map(|exponent| format!("{:04}", group(-exponent))).collect();
    fraction.truncate(usize::from(scale));
    text.push('.');
    text.push_str(&fraction);
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn number(weight: i16, sign: u16, scale: u16, groups: &[u16]) -> String {
        let head = [u16::try_from(groups.len()).unwrap(), weight.cast_unsigned(), sign, scale];
        let bytes: Vec<u8> = head.iter().chain(groups).flat_map(|word| word.to_be_bytes()).collect();
        decode(&bytes).unwrap()
    }

    #[test]
    fn all_digits_are_preserved() {
        assert_eq!(number(0, 0, 0, &[]), "0");
        assert_eq!(number(1, 0, 0, &[12, 3456]), "123456");
        assert_eq!(number(1, 0, 0, &[12]), "120000");
        assert_eq!(number(0, 0x4000, 2, &[1, 5000]), "-1.50");
        assert_eq!(number(-1, 0, 4, &[7]), "0.0007");
        assert_eq!(number(-2, 0, 6, &[700]), "0.000007");
        assert_eq!(number(4, 0, 0, &[1, 0, 0, 0, 1]), "10000000000000001");
        assert_eq!(number(5, 0, 0, &[1]), "100000000000000000000");
        assert_eq!(number(0, 0xC000, 0, &[]), "NaN");
    }
}

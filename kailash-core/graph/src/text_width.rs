//! Estimates text width from typical sans-serif glyph widths, without loading a font.

/// Returns the width of `text` at a font size of `size` pixels.
pub(crate) fn width(text: &str, size: f64) -> f64 {
    text.chars().map(advance).sum::<f64>() * size
}

/// Truncates `text` to at most `max_width` pixels, ending it with an ellipsis if it was shortened.
pub(crate) fn truncate(text: &str, size: f64, max_width: f64) -> String {
    if width(text, size) <= max_width {
        return text.to_owned();
    }
    let mut remaining = max_width - advance('…') * size;
    let mut truncated: String = text
        .chars()
        .take_while(|c| {
            remaining -= advance(*c) * size;
            remaining >= 0.0
        })
        .collect();
    truncated.push('…');
    truncated
}

fn advance(c: char) -> f64 {
    match c {
        'i' | 'j' | 'l' | 'I' | '\'' | '|' | '!' | '.' | ',' | ':' | ';' => 0.29,
        'f' | 't' | 'r' | '(' | ')' | '[' | ']' | ' ' | '-' | '/' => 0.38,
        'm' | 'w' | 'M' | 'W' | '@' | '%' | '…' => 0.9,
        'A'..='Z' | '_' | '<' | '>' | '=' | '+' | '→' => 0.68,
        '\0'..='\u{10ff}' => 0.57,
        _ => 1.05,
    }
}

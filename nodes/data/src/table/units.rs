//! Recognizes the texts in a row of units, such as `°C`, `l/min` or `[kWh]`.

/// Symbols of one letter, whose case matters.
const LETTERS: &str = "AFCJKLNVWghlmst";
/// Units, and what loggers write about their sampling.
const WORDS: &str = "ah amps atm avg bar bpm bytes celsius cfs chf cm count counts db dba dbm dd deg degc degf degree \
    degrees degt eur fahrenheit ft gal gb gbp grad hh hours hpa hr hz inch inches inhg kb kelvin kg khz kj km kn knots \
    kpa kv kva kvar kw kwh lb lbs lux lx ma mah max mb mbar meters mg mhz min mj ml mm mmhg mmol mo mol mpa mph ms mv mw \
    mwh nm ntu ohm pa pcs percent ph ppb ppm psi psu rad rh rn rpm sec second seconds smp ss std tot ts ug umol usd utc \
    va var volt volts watt watts wh wvc yr yyyy";

pub(super) fn is_unit(text: &str) -> bool {
    let is_known = |word: &str| match word.len() {
        1 => LETTERS.contains(word),
        _ => WORDS.split(' ').any(|known| known.eq_ignore_ascii_case(word)),
    };
    let mut words =
        text.split(|symbol: char| !symbol.is_alphabetic()).filter(|word| !word.is_empty()).peekable();
    let has_symbol = text.contains(['°', 'º', '℃', '%', '‰', 'µ', 'μ', 'Ω', '²', '³', '€', '$', '£']);
    // Quantities such as `5 %` and `$12` are values, and so are codes such as `A1`.
    let without_powers = text.trim_start_matches("1/").replace("m2", "").replace("m3", "").replace("^2", "");
    let has_number = without_powers.contains(|symbol: char| symbol.is_ascii_digit());
    !has_number && (has_symbol || text.starts_with('[') || (words.peek().is_some() && words.all(is_known)))
}

/// Returns whether `text` is a unit that cannot be a grade such as `A` or a state such as `[error]`.
pub(super) fn is_clear_unit(text: &str) -> bool {
    !LETTERS.contains(text) && is_unit(text.trim_matches(['[', ']']))
}

//! A font of 3 x 5 dots for the captions of boxes.

pub(super) const WIDTH: u32 = 3;
pub(super) const HEIGHT: u32 = 5;

/// Each octal digit is a row, from the top.
const DIGITS: [u16; 10] =
    [0o75557, 0o26227, 0o71747, 0o71317, 0o55711, 0o74717, 0o74757, 0o71122, 0o75757, 0o75717];
const LETTERS: [u16; 26] = [
    0o25755, 0o65656, 0o34443, 0o65556, 0o74647, 0o74644, 0o34553, 0o55755, 0o72227, 0o11152, 0o55655,
    0o44447, 0o57755, 0o65555, 0o25552, 0o65644, 0o25573, 0o65655, 0o34216, 0o72222, 0o55557, 0o55552,
    0o55775, 0o55255, 0o55222, 0o71247,
];

/// Returns the column and row of each dot of `character`. Letters are capitals, and other characters are blank.
pub(super) fn dots(character: char) -> impl Iterator<Item = (u32, u32)> {
    let glyph = match character.to_ascii_uppercase() {
        digit @ '0'..='9' => DIGITS[digit as usize - '0' as usize],
        letter @ 'A'..='Z' => LETTERS[letter as usize - 'A' as usize],
        '%' => 0o51245,
        '-' => 0o00700,
        '.' => 0o00002,
        _ => 0,
    };
    let count = WIDTH * HEIGHT;
    (0..count).filter(move |dot| glyph >> (count - 1 - dot) & 1 == 1).map(|dot| (dot % WIDTH, dot / WIDTH))
}

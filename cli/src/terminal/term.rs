//! Terminal helpers: output handles, width, colours and text fitting.

use std::{
    borrow::Cow,
    fmt::{Display, Write},
    io::{self, BufWriter, IsTerminal, StderrLock, StdoutLock},
};

use unicode_width::UnicodeWidthStr;

/// Returns buffered stdout. The caller must flush it.
pub(crate) fn out() -> BufWriter<StdoutLock<'static>> {
    BufWriter::new(io::stdout().lock())
}

/// Returns stderr. Writing to it never fails.
pub(crate) fn err() -> LossyStderr {
    LossyStderr(io::stderr().lock())
}

/// Stderr that ignores write errors. A full disk or a closed terminal must not stop the work.
pub(crate) struct LossyStderr(StderrLock<'static>);

impl io::Write for LossyStderr {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        drop(self.0.write_all(bytes));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the width of the terminal in columns, or 100 if stdout is not a terminal.
pub(crate) fn width() -> usize {
    let size = terminal_size::terminal_size_of(io::stdout());
    size.map_or(100, |(width, _)| usize::from(width.0)).clamp(40, 400)
}

/// Applies colours, but only on a terminal and only if NO_COLOR is not set (no-color.org).
#[derive(Clone, Copy, Debug)]
pub(crate) struct TermPainter(bool);

macro_rules! styles {
    ($($(#[$doc:meta])* $name:ident $code:literal;)*) => {$(
        $(#[$doc])*
        pub(crate) fn $name(self, text: impl Display) -> String {
            if self.0 { format!(concat!("\x1b[", $code, "m{}\x1b[0m"), text) } else { text.to_string() }
        }
    )*};
}

impl TermPainter {
    /// Returns a painter for stdout.
    pub(crate) fn stdout() -> Self {
        Self(io::stdout().is_terminal() && colours_allowed())
    }

    /// Returns a painter for stderr.
    pub(crate) fn stderr() -> Self {
        Self(io::stderr().is_terminal() && colours_allowed())
    }

    /// Returns a painter without colours.
    #[cfg(test)]
    pub(crate) const fn none() -> Self {
        Self(false)
    }

    /// Returns whether colours are enabled.
    pub(crate) fn is_enabled(self) -> bool {
        self.0
    }

    styles! {
        /// Bold.
        bold "1";
        /// For secondary text.
        dim "2";
        /// For errors.
        red "1;31";
        /// For success.
        green "32";
        /// For warnings.
        yellow "33";
        /// For locations and names.
        cyan "36";
    }
}

fn colours_allowed() -> bool {
    let set = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
    set("NO_COLOR").is_none() && set("TERM").is_none_or(|term| term != "dumb")
}

/// Escapes the control characters in `text`, so that a document cannot control the terminal. Keeps newlines and tabs.
pub(crate) fn sanitize(text: &str) -> Cow<'_, str> {
    let harmless = |c: char| !(c.is_control() || reverses_text(c)) || c == '\n' || c == '\t';
    if text.chars().all(harmless) {
        return text.into();
    }
    let mut sanitized = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        if harmless(c) {
            sanitized.push(c);
        } else {
            let written = write!(sanitized, "{}", c.escape_unicode());
            debug_assert!(written.is_ok(), "writing to a string cannot fail");
        }
    }
    sanitized.into()
}

/// Returns the display width of `text`: two columns for most East Asian characters, none for a combining accent.
pub(crate) fn columns(text: &str) -> usize {
    text.width()
}

/// Pads `text` with trailing spaces to `width` columns. The widths of `format!` count characters instead.
pub(crate) fn padded(text: &str, width: usize) -> String {
    // `format!` also panics for a width above 65,535.
    text.to_owned() + &" ".repeat(width.saturating_sub(columns(text)))
}

/// Returns whether `c` makes a terminal show the text after it in another order.
fn reverses_text(c: char) -> bool {
    matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Like [`sanitize`], for an entry of a list. Its further lines are indented, so that none passes for another entry.
pub(crate) fn sanitize_entry(text: &str) -> String {
    sanitize(text).replace('\n', "\n      ")
}

/// Fits `text` into one line of at most `width` columns.
pub(crate) fn one_line(text: &str, width: usize) -> String {
    // Bounds the length of a line of zero-width characters.
    const MAX_CHARACTERS_PER_COLUMN: usize = 8;
    let sanitized = sanitize(text);
    let mut characters = sanitized.chars().map(|c| if c.is_whitespace() { ' ' } else { c });
    let mut line: String = characters.by_ref().take((width + 1) * MAX_CHARACTERS_PER_COLUMN).collect();
    if characters.next().is_some() || columns(&line) > width {
        let starts: Vec<usize> = line.char_indices().map(|(start, _)| start).collect();
        let fitting = starts.partition_point(|start| columns(&line[..*start]) < width);
        line.truncate(starts[fitting.saturating_sub(1)]);
        line.push('…');
    }
    line
}

/// Returns a line for each row, with its cells sanitized and aligned in columns.
pub(crate) fn aligned<const N: usize>(rows: impl IntoIterator<Item = [String; N]>) -> Vec<String> {
    let clean = |cell: String| sanitize(&cell).replace(['\n', '\t'], " ");
    let rows: Vec<[String; N]> = rows.into_iter().map(|row| row.map(clean)).collect();
    let widths: [usize; N] =
        std::array::from_fn(|at| rows.iter().map(|row| columns(&row[at])).max().unwrap_or(0));
    let line = |row: &[String; N]| {
        let cells: Vec<String> = row.iter().zip(widths).map(|(cell, width)| padded(cell, width)).collect();
        cells.join("  ").trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

/// Formats a number of bytes in a suitable unit.
pub(crate) fn format_bytes(bytes: f64) -> String {
    let mut size = bytes;
    let mut units = ["B", "kB", "MB", "GB"].into_iter();
    let mut unit = units.next().unwrap_or_default();
    for larger in units {
        if size < 1000.0 {
            break;
        }
        size /= 1000.0;
        unit = larger;
    }
    if unit == "B" || size >= 100.0 { format!("{size:.0} {unit}") } else { format!("{size:.1} {unit}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(sanitize("a\x1b[31mb\tc"), "a\\u{1b}[31mb\tc");
        assert_eq!(one_line("a\nb\u{7}", 80), "a b\\u{7}");
    }

    #[test]
    fn byte_sizes_use_a_suitable_unit_and_precision() {
        let sizes = [0.0, 999.0, 1500.0, 123_456.0, 7.3e9, 5e15].map(format_bytes);
        assert_eq!(sizes, ["0 B", "999 B", "1.5 kB", "123 kB", "7.3 GB", "5000000 GB"]);
    }

    #[test]
    fn a_long_line_ends_in_an_ellipsis() {
        assert_eq!(one_line("abcdef", 4), "abc…");
        assert_eq!(one_line("abcd", 4), "abcd");
    }

    #[test]
    fn wide_characters_take_two_columns_and_accents_none() {
        assert_eq!(
            [one_line("温度計器", 8), one_line("温度計器", 7), one_line("温度計器", 6)],
            ["温度計器", "温度計…", "温度…"]
        );
        assert_eq!(one_line("cafe\u{301}", 4), "cafe\u{301}");
        assert_eq!(
            [padded("温度", 5), padded("e\u{301}", 2), padded("abc", 2)],
            ["温度 ", "e\u{301} ", "abc"]
        );
    }

    #[test]
    fn entry_cannot_forge_another_or_reverse_its_line() {
        assert_eq!(sanitize_entry("bad\nFAKE \u{202e}a"), "bad\n      FAKE \\u{202e}a");
    }
}

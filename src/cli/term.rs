//! The terminal: handles to write through, its width, and colours where somebody sees them.

use std::{
    borrow::Cow,
    fmt::{Display, Write},
    io::{self, BufWriter, IsTerminal, StderrLock, StdoutLock},
};

use unicode_width::UnicodeWidthStr;

/// Stdout, to be flushed when done.
pub(super) fn out() -> BufWriter<StdoutLock<'static>> {
    BufWriter::new(io::stdout().lock())
}

/// Stderr. Writing to it never fails.
pub(super) fn err() -> LossyStderr {
    LossyStderr(io::stderr().lock())
}

/// Drops what cannot be written: a full disk or a closed terminal under the log must not end the work.
pub(super) struct LossyStderr(StderrLock<'static>);

impl io::Write for LossyStderr {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        drop(self.0.write_all(bytes));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The width of the terminal that stdout is, in columns; 100 where it is none.
pub(super) fn width() -> usize {
    let size = terminal_size::terminal_size_of(io::stdout());
    size.map_or(100, |(width, _)| usize::from(width.0)).clamp(40, 400)
}

/// Colours, or none: only on a terminal, and not where NO_COLOR is set (no-color.org).
#[derive(Clone, Copy, Debug)]
pub(super) struct Paint(bool);

macro_rules! styles {
    ($($(#[$doc:meta])* $name:ident $code:literal;)*) => {$(
        $(#[$doc])*
        pub(super) fn $name(self, text: impl Display) -> String {
            if self.0 { format!(concat!("\x1b[", $code, "m{}\x1b[0m"), text) } else { text.to_string() }
        }
    )*};
}

impl Paint {
    /// For text on stdout.
    pub(super) fn stdout() -> Self {
        Self(io::stdout().is_terminal() && wanted())
    }

    /// For text on stderr.
    pub(super) fn stderr() -> Self {
        Self(io::stderr().is_terminal() && wanted())
    }

    /// No colours.
    #[cfg(test)]
    pub(super) const fn none() -> Self {
        Self(false)
    }

    /// Whether there are colours.
    pub(super) fn is_on(self) -> bool {
        self.0
    }

    styles! {
        /// Bold.
        bold "1";
        /// For what matters less.
        dim "2";
        /// For errors.
        red "1;31";
        /// For what went well.
        green "32";
        /// For warnings.
        yellow "33";
        /// For places and names.
        cyan "36";
    }
}

fn wanted() -> bool {
    let set = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
    set("NO_COLOR").is_none() && set("TERM").is_none_or(|term| term != "dumb")
}

/// `text` with its control characters made visible, so that no document can steer a terminal. Newlines and tabs stay.
pub(super) fn clean(text: &str) -> Cow<'_, str> {
    let harmless = |c: char| !c.is_control() || c == '\n' || c == '\t';
    if text.chars().all(harmless) {
        return text.into();
    }
    let mut cleaned = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        if harmless(c) {
            cleaned.push(c);
        } else {
            let written = write!(cleaned, "{}", c.escape_unicode());
            debug_assert!(written.is_ok(), "a string takes everything");
        }
    }
    cleaned.into()
}

/// How many columns of a terminal `text` takes: two for most characters of East Asia, none for a combining accent.
pub(super) fn columns(text: &str) -> usize {
    text.width()
}

/// `text` with spaces behind it, up to `width` columns. The widths of `format!` count characters instead.
pub(super) fn padded(text: &str, width: usize) -> String {
    format!("{text}{:1$}", "", width.saturating_sub(columns(text)))
}

/// `text` in one line of at most `width` columns.
pub(super) fn one_line(text: &str, width: usize) -> String {
    // Characters without a width must not make the line endless.
    const MAX_CHARACTERS_PER_COLUMN: usize = 8;
    let cleaned = clean(text);
    let mut characters = cleaned.chars().map(|c| if c.is_whitespace() { ' ' } else { c });
    let mut line: String = characters.by_ref().take((width + 1) * MAX_CHARACTERS_PER_COLUMN).collect();
    if characters.next().is_some() || columns(&line) > width {
        let starts: Vec<usize> = line.char_indices().map(|(start, _)| start).collect();
        let fitting = starts.partition_point(|start| columns(&line[..*start]) < width);
        line.truncate(starts[fitting.saturating_sub(1)]);
        line.push('…');
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_shown_and_not_obeyed() {
        assert_eq!(clean("a\x1b[31mb\tc"), "a\\u{1b}[31mb\tc");
        assert_eq!(one_line("a\nb\u{7}", 80), "a b\\u{7}");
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
}

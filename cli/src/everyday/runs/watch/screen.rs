//! The alternate screen of the terminal, redrawn in place. Closing it restores the previous screen.

use std::io::{self, Stdout, Write};

/// Enters the alternate screen, hides the cursor and disables line wrapping.
const OPEN: &str = "\x1b[?1049h\x1b[?25l\x1b[?7l";
const CLOSE: &str = "\x1b[?7h\x1b[?25h\x1b[?1049l";
/// Synchronized output (mode 2026): a terminal that supports it shows the whole frame at once.
const FRAME_START: &str = "\x1b[?2026h\x1b[H";
const FRAME_END: &str = "\x1b[J\x1b[?2026l";

/// Keeps the alternate screen open until it is dropped.
pub(super) struct AlternateScreen {
    out: Stdout,
    /// The frame that is currently shown.
    last_frame: String,
}

impl AlternateScreen {
    /// Enters the alternate screen.
    ///
    /// # Errors
    /// Fails if the terminal is closed.
    pub(super) fn open() -> io::Result<Self> {
        let mut screen = Self { out: io::stdout(), last_frame: String::new() };
        screen.write(OPEN)?;
        Ok(screen)
    }

    /// Returns the size in columns and lines.
    pub(super) fn size(&self) -> (usize, usize) {
        let size = terminal_size::terminal_size_of(&self.out);
        size.map_or((100, 30), |(width, height)| (usize::from(width.0), usize::from(height.0)))
    }

    /// Replaces the screen content with `lines`. Skips a frame that is unchanged.
    ///
    /// # Errors
    /// Fails if the terminal is closed.
    pub(super) fn draw(&mut self, lines: &[String]) -> io::Result<()> {
        let frame = frame(lines);
        if frame == self.last_frame {
            return Ok(());
        }
        self.write(&frame)?;
        self.last_frame = frame;
        Ok(())
    }

    /// Forces the next frame to be drawn, because the terminal size may have changed.
    pub(super) fn resized(&mut self) {
        self.last_frame.clear();
    }

    fn write(&mut self, text: &str) -> io::Result<()> {
        self.out.write_all(text.as_bytes())?;
        self.out.flush()
    }
}

impl Drop for AlternateScreen {
    fn drop(&mut self) {
        // A closed terminal does not need to be restored.
        drop(self.write(CLOSE));
    }
}

/// Builds the output for `lines`. Each line is cleared after its text, not before, to avoid flicker.
fn frame(lines: &[String]) -> String {
    let mut frame = FRAME_START.to_owned();
    for (index, line) in lines.iter().enumerate() {
        if index > 0 {
            frame.push_str("\r\n");
        }
        frame.push_str(line);
        frame.push_str("\x1b[K");
    }
    frame.push_str(FRAME_END);
    frame
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frame_overwrites_in_place_and_clears_only_the_remainder() {
        let frame = frame(&["one".into(), "two".into()]);
        assert_eq!(frame, "\x1b[?2026h\x1b[Hone\x1b[K\r\ntwo\x1b[K\x1b[J\x1b[?2026l");
    }
}

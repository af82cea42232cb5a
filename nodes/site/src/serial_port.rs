//! A serial port as an asynchronous stream.

use std::{
    fs::{File, TryLockError},
    io::{self, Read, Write},
    path::Path,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use rustix::{
    fs::{Mode, OFlags},
    termios::{self, ControlModes, InputModes, OptionalActions, QueueSelector},
};
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf, unix::AsyncFd};

/// The speed and the character format of a line, written like `9600 8N1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct SerialSettings {
    baud: u32,
    format: ControlModes,
}

impl Default for SerialSettings {
    fn default() -> Self {
        Self { baud: 9600, format: ControlModes::CS8 }
    }
}

impl TryFrom<String> for SerialSettings {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Self::parse(&text).ok_or_else(|| {
            format!("`{text}` is not a speed with data bits, parity and stop bits, such as `9600 8N1` or `19200 8E1`")
        })
    }
}

impl SerialSettings {
    fn parse(text: &str) -> Option<Self> {
        let (baud, format) = text.trim().split_once([' ', ',', '/', '-'])?;
        let format = format.replace([' ', ',', '/', '-'], "").to_uppercase();
        let &[data_bits, parity, stop_bits] = format.as_bytes() else { return None };
        let sizes = [ControlModes::CS5, ControlModes::CS6, ControlModes::CS7, ControlModes::CS8];
        let size = *sizes.get(usize::from(data_bits.checked_sub(b'5')?))?;
        let parity = match parity {
            b'N' => ControlModes::empty(),
            b'E' => ControlModes::PARENB,
            b'O' => ControlModes::PARENB | ControlModes::PARODD,
            _ => return None,
        };
        let stop = match stop_bits {
            b'1' => ControlModes::empty(),
            b'2' => ControlModes::CSTOPB,
            _ => return None,
        };
        Some(Self { baud: baud.parse().ok().filter(|baud| *baud > 0)?, format: size | parity | stop })
    }

    /// Returns the time in which the line carries the longest character, of eleven bits.
    pub(crate) fn character_time(self) -> Duration {
        Duration::from_secs(11) / self.baud
    }
}

/// Whether a port is opened to read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PortUse {
    /// Locks the port, because two readers would each get a part of the bytes. Discards those that are waiting.
    Exclusive,
    WriteOnly,
}

#[derive(Debug)]
pub(crate) struct SerialPort(AsyncFd<File>);

impl SerialPort {
    /// Opens the port in raw mode, without flow control. Does not wait for a carrier.
    pub(crate) fn open(path: &Path, settings: SerialSettings, port_use: PortUse) -> io::Result<Self> {
        let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
        let mut modes = termios::tcgetattr(&file).map_err(|_| io::Error::other("it is not a serial port"))?;
        if port_use == PortUse::Exclusive {
            file.try_lock().map_err(|error| match error {
                TryLockError::WouldBlock => io::Error::other("another node or program is reading it"),
                TryLockError::Error(error) => error,
            })?;
        }
        // The settings are those of the reader that has the port.
        if port_use == PortUse::WriteOnly
            && file.try_lock_shared().and_then(|()| file.unlock().map_err(TryLockError::Error)).is_err()
        {
            return Self::new(file);
        }
        modes.make_raw();
        modes.input_modes -= InputModes::IXOFF | InputModes::IXANY;
        // Without `HUPCL`, closing the port leaves DTR up, which would otherwise reset some boards.
        modes.control_modes -= ControlModes::CSIZE
            | ControlModes::PARENB
            | ControlModes::PARODD
            | ControlModes::CSTOPB
            | ControlModes::CRTSCTS
            | ControlModes::HUPCL;
        modes.control_modes |= settings.format | ControlModes::CLOCAL | ControlModes::CREAD;
        // A character with the wrong parity becomes a zero byte instead of another character.
        modes.input_modes.set(InputModes::INPCK, settings.format.contains(ControlModes::PARENB));
        modes.input_modes -= InputModes::IGNPAR;
        modes.set_speed(settings.baud)?;
        termios::tcsetattr(&file, OptionalActions::Now, &modes)?;
        if port_use == PortUse::Exclusive {
            termios::tcflush(&file, QueueSelector::IFlush)?;
        }
        Self::new(file)
    }

    #[expect(deprecated, reason = "its successor is unsafe, and a `File` owns its descriptor")]
    fn new(file: File) -> io::Result<Self> {
        AsyncFd::new(file).map(Self)
    }
}

impl Drop for SerialPort {
    /// Closing is not enough: a child process shares the lock between its fork and its exec.
    fn drop(&mut self) {
        drop(self.0.get_ref().unlock());
    }
}

impl AsyncRead for SerialPort {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            let mut ready = ready!(self.0.poll_read_ready(cx))?;
            if let Ok(read) = ready.try_io(|port| port.get_ref().read(buffer.initialize_unfilled())) {
                return Poll::Ready(read.map(|count| buffer.advance(count)));
            }
        }
    }
}

impl AsyncWrite for SerialPort {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        loop {
            let mut ready = ready!(self.0.poll_write_ready(cx))?;
            if let Ok(written) = ready.try_io(|port| port.get_ref().write(bytes)) {
                return Poll::Ready(written);
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_read_as_manuals_write_them() {
        let even = SerialSettings {
            baud: 19200,
            format: ControlModes::CS7 | ControlModes::PARENB | ControlModes::CSTOPB,
        };
        for text in ["19200 7E2", "19200,7,e,2", " 19200/7-E-2 "] {
            assert_eq!(SerialSettings::parse(text), Some(even), "{text}");
        }
        for text in ["9600", "0 8N1", "9600 9N1", "9600 8X1", "9600 8N3", "8N1"] {
            assert_eq!(SerialSettings::parse(text), None, "{text}");
        }
    }
}

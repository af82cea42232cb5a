//! The floor of the MQTT bench: a relay on one thread with blocking sockets, which neither parses JSON nor reconnects.
//!
//! `bench-relay PORT QOS [FILE]` subscribes to `in`, and publishes to `out` what does not end in `"t":0}`. Like a flow
//! it uses two connections; unlike one it ignores the broker's Receive Maximum. With `FILE`, it appends the messages of
//! each read to that file, and syncs it, before it passes them on.

use std::{
    fs::File,
    io::{Read, Result, Write},
    net::TcpStream,
};

/// How many messages may be unacknowledged, in each direction.
const WINDOW: u16 = 256;

/// An MQTT 5 connection whose packets are all shorter than 128 bytes, so that their length takes one byte.
struct Connection {
    socket: TcpStream,
    buffer: Vec<u8>,
    filled: usize,
}

impl Connection {
    fn open(port: &str, id: u8) -> Result<Self> {
        let socket = TcpStream::connect(format!("127.0.0.1:{port}"))?;
        socket.set_nodelay(true)?;
        let mut connection = Self { socket, buffer: vec![0; 64 << 10], filled: 0 };
        let [high, low] = WINDOW.to_be_bytes();
        let connect = [0x10, 17, 0, 4, b'M', b'Q', b'T', b'T', 5, 2, 0, 0, 3, 0x21, high, low, 0, 1, id];
        connection.socket.write_all(&connect)?;
        connection.read(|_, _| {})?;
        Ok(connection)
    }

    /// Reads once, and calls `packet` with the first byte and the body of each complete packet.
    fn read(&mut self, mut packet: impl FnMut(u8, &[u8])) -> Result<()> {
        match self.socket.read(&mut self.buffer[self.filled..])? {
            0 => return Err(std::io::ErrorKind::UnexpectedEof.into()),
            count => self.filled += count,
        }
        let mut rest = &self.buffer[..self.filled];
        while let [kind, length, tail @ ..] = rest {
            let Some((body, tail)) = tail.split_at_checked(usize::from(*length)) else { break };
            packet(*kind, body);
            rest = tail;
        }
        let left = rest.len();
        self.buffer.copy_within(self.filled - left..self.filled, 0);
        self.filled = left;
        Ok(())
    }
}

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().collect();
    let port = &arguments[1];
    let qos = u8::from(arguments[2] == "1");
    let mut from = Connection::open(port, b'a')?;
    let mut to = Connection::open(port, b'b')?;
    from.socket.write_all(&[0x82, 8, 0, 1, 0, 0, 2, b'i', b'n', qos])?;
    let id_length = 2 * usize::from(qos);
    let mut log = arguments.get(3).map(File::create).transpose()?;
    let mut received = Vec::<u8>::new();
    let mut acks = Vec::new();
    let mut out = Vec::new();
    let mut id = 0_u16;
    let mut unacknowledged = 0;
    loop {
        from.read(|kind, body| {
            if kind >> 4 != 3 {
                return;
            }
            // Topic, packet identifier, empty properties, payload.
            let payload = &body[4 + id_length + 1..];
            received.extend(payload);
            if qos == 1 {
                acks.extend([0x40, 2, body[4], body[5]]);
            }
            if !payload.ends_with(b"\"t\":0}") {
                id = id % u16::MAX + 1;
                out.extend([0x30 | qos << 1, (6 + id_length + payload.len()) as u8, 0, 3, b'o', b'u', b't']);
                out.extend(&id.to_be_bytes()[..id_length]);
                out.push(0);
                out.extend(payload);
                unacknowledged += u16::from(qos);
            }
        })?;
        if let Some(log) = &mut log {
            log.write_all(&received)?;
            log.sync_data()?;
        }
        to.socket.write_all(&out)?;
        from.socket.write_all(&acks)?;
        received.clear();
        out.clear();
        acks.clear();
        while unacknowledged >= WINDOW {
            to.read(|_, _| unacknowledged -= 1)?;
        }
    }
}

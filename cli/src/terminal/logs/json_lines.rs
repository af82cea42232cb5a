//! Masks the secrets in the lines of a JSON log. Its formatter takes no visitor for the fields of events.

use std::io::{self, Write};

use kailash_core::{Map, Value, secrets::mask_known};

/// Passes on whole lines of JSON, which is how a log writes them.
pub(super) struct MaskedJsonLines<W>(pub(super) W);

impl<W: Write> Write for MaskedJsonLines<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let line = String::from_utf8_lossy(bytes);
        let masked = mask_known(&line);
        if masked == line {
            return self.0.write(bytes);
        }

        // A secret such as `123456` may also match a number, and the line must stay valid JSON.
        match Value::from_json(&line).and_then(|fields| mask_texts(&fields).to_json()) {
            Ok(json) => self.0.write_all(format!("{json}\n").as_bytes())?,
            Err(_) => self.0.write_all(masked.as_bytes())?,
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

fn mask_texts(value: &Value) -> Value {
    match value {
        Value::Str(text) => mask_known(text).as_ref().into(),
        Value::Map(fields) => {
            fields.iter().map(|(name, field)| (name.clone(), mask_texts(field))).collect::<Map>().into()
        }
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_is_masked_in_texts_and_the_line_stays_json() {
        kailash_core::secrets::register("env:PIN", "918273");
        let mut log = MaskedJsonLines(Vec::new());

        log.write_all(b"{\"message\":\"wrong pin 918273\",\"count\":9182730}\n").unwrap();
        assert_eq!(log.0, b"{\"message\":\"wrong pin ***\",\"count\":9182730}\n");
    }
}

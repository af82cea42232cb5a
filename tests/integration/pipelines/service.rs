//! A web service and language model on a loopback port, which records its requests.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::{Arc, Barrier, Mutex},
};

use serde_json::json;

/// The state that the connections of a service share.
struct ServiceState {
    paths: Mutex<Vec<String>>,
    pair: Barrier,
}

/// `/drop` hangs up, `/flaky` hangs up twice, `/hold` never answers its first request, and `/pair` answers when two
/// requests wait. Any other path answers at once, in a form that is also an answer of Ollama.
pub(crate) struct MockService {
    pub(crate) url: String,
    state: Arc<ServiceState>,
}

impl MockService {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::new(ServiceState { paths: Mutex::default(), pair: Barrier::new(2) });
        let shared = Arc::clone(&state);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let state = Arc::clone(&shared);
                std::thread::spawn(move || answer(&stream, &state));
            }
        });
        Self { url, state }
    }

    /// Returns the paths of all requests so far.
    pub(crate) fn paths(&self) -> Vec<String> {
        self.state.paths.lock().unwrap().clone()
    }
}

fn answer(mut stream: &TcpStream, state: &ServiceState) -> std::io::Result<()> {
    let mut reader = BufReader::new(stream);
    let head: Vec<String> =
        (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let Some(path) = head.first().and_then(|line| line.split(' ').nth(1)) else { return Ok(()) };
    let length =
        head.iter().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
    reader.read_exact(&mut vec![0; length.unwrap_or(0)])?;
    let count = {
        let mut paths = state.paths.lock().unwrap();
        paths.push(path.to_owned());
        paths.iter().filter(|earlier| *earlier == path).count()
    };
    match (path, count) {
        ("/drop", _) | ("/flaky", ..=2) => return Ok(()),
        ("/hold", 1) => return reader.read_to_end(&mut Vec::new()).map(drop),
        ("/pair", _) => drop(state.pair.wait()),
        _ => {}
    }
    let answer = r#"{"synthesized": "fine"}"#;
    let message = json!({"role": "assistant", "content": answer});
    let body = json!({"model": "m", "response": answer, "message": message, "done": true}).to_string();
    let head = "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\nconnection: close";
    write!(stream, "{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

//! A minimal MCP client that speaks JSON-RPC to a `kailash mcp` process.

use std::{
    io::{BufRead, BufReader, Write},
    process::{Child, ChildStdout, Command, Stdio},
};

use serde_json::{Value, json};

pub(crate) struct McpClient {
    child: Child,
    stdout: BufReader<ChildStdout>,
    last_id: u64,
}

impl McpClient {
    /// Starts `command` and completes the handshake.
    pub(crate) fn start(mut command: Command) -> Self {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let stdout = BufReader::new(child.stdout.take().unwrap());
        let mut client = Self { child, stdout, last_id: 0 };
        let hello = json!({
            "protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": { "name": "test", "version": "1" },
        });
        let server = client.request("initialize", &hello);
        assert_eq!(server["result"]["serverInfo"]["name"], "kailash", "{server}");
        assert!(server["result"]["capabilities"]["tools"].is_object(), "{server}");
        client.send(&json!({ "jsonrpc": "2.0", "method": "notifications/initialized" }));
        client
    }

    fn send(&mut self, message: &Value) {
        writeln!(self.child.stdin.as_mut().unwrap(), "{message}").unwrap();
    }

    /// Sends a request. The next line of stdout must be its response.
    pub(crate) fn request(&mut self, method: &str, params: &Value) -> Value {
        self.last_id += 1;
        self.send(&json!({ "jsonrpc": "2.0", "id": self.last_id, "method": method, "params": params }));
        let mut line = String::new();
        self.stdout.read_line(&mut line).unwrap();
        let response: Value = serde_json::from_str(&line).unwrap_or_else(|error| panic!("{error}: {line:?}"));
        assert_eq!((&response["jsonrpc"], &response["id"]), (&json!("2.0"), &json!(self.last_id)), "{line}");
        response
    }

    pub(crate) fn tools(&mut self) -> Vec<Value> {
        self.request("tools/list", &json!({}))["result"]["tools"].as_array().unwrap().clone()
    }

    /// Returns the answer of a tool, as an error if it has the flag `isError`.
    pub(crate) fn call(&mut self, tool: &str, arguments: &Value) -> Result<Value, Value> {
        let response = self.request("tools/call", &json!({ "name": tool, "arguments": arguments }));
        let result = &response["result"];
        let text = result["content"][0]["text"].as_str().unwrap_or_else(|| panic!("{response}"));
        let answer = result["structuredContent"].clone();
        assert_eq!(serde_json::from_str::<Value>(text).unwrap(), answer);
        if result["isError"] == true { Err(answer) } else { Ok(answer) }
    }
}

impl Drop for McpClient {
    /// Closes stdin, after which the server must exit without further output.
    fn drop(&mut self) {
        if std::thread::panicking() {
            drop(self.child.kill());
            drop(self.child.wait());
            return;
        }
        drop(self.child.stdin.take());
        assert_eq!(std::io::read_to_string(&mut self.stdout).unwrap(), "");
        assert!(self.child.wait().unwrap().success());
    }
}

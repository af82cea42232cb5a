//! Drives headless Chromium with the DevTools protocol over a pipe, as NUL-terminated JSON messages.
//!
//! ```text
//! test ──stdin──> fd 3 of Chromium       fd 4 of Chromium ──stdout──> thread ──> responses by id, and events
//! ```

use std::{
    collections::HashMap,
    io::{BufRead, BufReader, Write},
    path::PathBuf,
    process::{Child, ChildStdin, ChildStdout, Command, Stdio},
    sync::{Arc, Condvar, Mutex},
    time::Duration,
};

use kailash_core::locks::MutexExt;
use serde_json::{Value, json};
use tempfile::TempDir;

/// The timeout of every operation. It is long because other tests may load the machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The DevTools domains whose events are collected.
const DOMAINS: [&str; 4] = ["Page", "Runtime", "Log", "Audits"];

/// A browser with one page.
pub(crate) struct Browser {
    child: Child,
    stdin: ChildStdin,
    inbox: Arc<DevToolsInbox>,
    session: String,
    last_id: u64,
    _folder: TempDir,
}

#[derive(Default)]
struct DevToolsInbox {
    received: Mutex<ReceivedMessages>,
    changed: Condvar,
}

#[derive(Default)]
struct ReceivedMessages {
    responses: HashMap<u64, Value>,
    events: Vec<Value>,
    is_closed: bool,
}

/// Finds the browser on `PATH`.
fn chromium() -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path)
        .flat_map(|folder| ["chromium", "chromium-browser", "google-chrome"].map(|name| folder.join(name)))
        .find(|file| file.is_file());
    found.expect("the web UI tests need Chromium: install the package chromium, as `tests/slow tools` does")
}

impl Browser {
    pub(crate) fn start() -> Self {
        let folder = TempDir::new().unwrap();
        let arguments = [
            "--headless=new",
            "--no-sandbox",
            "--disable-gpu",
            "--disable-quic",
            "--disable-dev-shm-usage",
            "--no-first-run",
            "--disable-background-networking",
            "--disable-component-update",
            "--disable-sync",
            "--hide-scrollbars",
            "--remote-debugging-pipe",
        ];
        // The shell passes the pipes as file descriptors 3 and 4, then execs the browser.
        let mut command = Command::new("sh");
        command.args(["-c", "exec \"$0\" \"$@\" 3<&0 4>&1 </dev/null >/dev/null 2>&1"]).arg(chromium());
        command.args(arguments).arg(format!("--user-data-dir={}", folder.path().display()));
        let piped = command.arg("about:blank").stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = piped.spawn().unwrap();
        let stdin = child.stdin.take().unwrap();
        let stdout = child.stdout.take().unwrap();
        let inbox = Arc::new(DevToolsInbox::default());
        let reader_inbox = Arc::clone(&inbox);
        std::thread::spawn(move || read_messages(stdout, &reader_inbox));
        let mut browser = Self { child, stdin, inbox, session: String::new(), last_id: 0, _folder: folder };
        let target = browser.call("Target.createTarget", &json!({"url": "about:blank"}));
        let attach = json!({"targetId": target["targetId"], "flatten": true});
        let attached = browser.call("Target.attachToTarget", &attach);
        browser.session = attached["sessionId"].as_str().unwrap().to_owned();
        for domain in DOMAINS {
            browser.call(&format!("{domain}.enable"), &json!({}));
        }
        browser.set_viewport(1200, 900);
        browser
    }

    /// Calls a method of the protocol.
    pub(crate) fn call(&mut self, method: &str, params: &Value) -> Value {
        self.last_id += 1;
        let mut message = json!({"id": self.last_id, "method": method, "params": params});
        if !self.session.is_empty() {
            message["sessionId"] = json!(self.session);
        }
        self.stdin.write_all(message.to_string().as_bytes()).unwrap();
        self.stdin.write_all(&[0]).unwrap();
        let id = self.last_id;
        let response = self.inbox.wait(method, |received| received.responses.remove(&id));
        assert!(response["error"].is_null(), "{method}: {response}");
        response["result"].clone()
    }

    /// Opens `url` and waits until it is loaded. Navigation within the same page loads nothing.
    pub(crate) fn open(&mut self, url: &str) {
        let before = self.loads();
        let opened = self.call("Page.navigate", &json!({"url": url}));
        assert!(opened["errorText"].is_null(), "{opened}");
        if opened["loaderId"].is_string() {
            self.inbox.wait(url, |received| (count_loads(received) > before).then_some(()));
        }
    }

    /// Reloads the page.
    pub(crate) fn reload(&mut self) {
        let before = self.loads();
        self.call("Page.reload", &json!({}));
        self.inbox.wait("a reload", |received| (count_loads(received) > before).then_some(()));
    }

    /// Clicks an element that reloads the page, and waits for the new page. The reload would abort a script that runs
    /// meanwhile, such as the one with which [`Browser::click`] checks where it has landed.
    pub(crate) fn reload_with(&mut self, selector: &str) {
        let element = format!("document.querySelector({})", json!(selector));
        self.wait_until(&format!("{element}.checkVisibility()"));

        let before = self.loads();
        self.js(&format!("void setTimeout(() => {element}.click())"));
        self.inbox.wait("a reload", |received| (count_loads(received) > before).then_some(()));
    }

    /// Waits until the browser has sent an event with this method.
    fn wait_for_event(&mut self, method: &str) {
        let has_event = |received: &mut ReceivedMessages| {
            received.events.iter().any(|event| event["method"] == method).then_some(())
        };
        self.inbox.wait(method, has_event);
    }

    fn loads(&self) -> usize {
        count_loads(&self.inbox.received.lock().unwrap())
    }

    /// Evaluates a JavaScript expression, and awaits it if it is a promise.
    pub(crate) fn js(&mut self, expression: &str) -> Value {
        let params = json!({"expression": expression, "awaitPromise": true, "returnByValue": true});
        let result = self.call("Runtime.evaluate", &params);
        assert!(result["exceptionDetails"].is_null(), "{expression}: {result}");
        result["result"]["value"].clone()
    }

    /// Waits until `expression` is true. It is evaluated again whenever the page changes.
    pub(crate) fn wait_until(&mut self, expression: &str) {
        let limit = TIMEOUT.as_millis() / 2;
        let result = self.js(&format!(
            "new Promise((resolve) => {{
                const done = (value) => (watch.disconnect(), resolve(value));
                const check = () => {{ try {{ if ({expression}) done(true); }} catch {{ /* not yet */ }} }};
                const watch = new MutationObserver(check);
                watch.observe(document, {{ subtree: true, childList: true, attributes: true, characterData: true }});
                for (const type of ['load', 'hashchange']) addEventListener(type, check, true);
                setTimeout(() => done(document.body.innerText), {limit});
                check();
            }})"
        ));
        assert_eq!(result, json!(true), "timed out waiting for: {expression}");
    }

    /// Waits until the page shows `text`.
    pub(crate) fn wait_for_text(&mut self, text: &str) {
        self.wait_until(&format!("document.body.innerText.includes({})", json!(text)));
    }

    /// Returns the text of the first element that matches `selector`.
    pub(crate) fn text(&mut self, selector: &str) -> String {
        let result = self.js(&format!("document.querySelector({})?.innerText", json!(selector)));
        result.as_str().unwrap_or_else(|| panic!("there is no {selector}")).to_owned()
    }

    /// Clicks the centre of an element with real mouse events, and retries if the element moved.
    pub(crate) fn click(&mut self, selector: &str) {
        let quoted = json!(selector);
        while !self.click_once(&quoted) {}
    }

    fn click_once(&mut self, quoted: &Value) -> bool {
        self.wait_until(&format!("document.querySelector({quoted}).checkVisibility()"));
        let centre = self.js(&format!(
            "(() => {{
                const place = () => document.querySelector({quoted})?.getBoundingClientRect();
                window.landed = false;
                const note = ({{ clientX: x, clientY: y }}) => {{
                    const at = place();
                    window.landed = !!at && at.left <= x && x <= at.right && at.top <= y && y <= at.bottom;
                }};
                document.addEventListener('click', note, {{ once: true, capture: true }});
                document.querySelector({quoted}).scrollIntoView({{ block: 'center' }});
                const {{ x, y, width, height }} = place();
                return [x + width / 2, y + height / 2];
            }})()"
        ));
        for kind in ["mousePressed", "mouseReleased"] {
            let event =
                json!({"type": kind, "x": centre[0], "y": centre[1], "button": "left", "clickCount": 1});
            self.call("Input.dispatchMouseEvent", &event);
        }
        // A click that navigated to another page counts as a hit.
        self.js("window.landed ?? true") == json!(true)
    }

    /// Clicks a button that asks a question, and agrees.
    pub(crate) fn confirm(&mut self, selector: &str) {
        const OPENING: &str = "Page.javascriptDialogOpening";
        let button = format!("document.querySelector({})", json!(selector));
        self.wait_until(&button);
        self.inbox.received.lock().unwrap().events.retain(|event| event["method"] != OPENING);
        // The dialog blocks the page until it is closed.
        self.js(&format!("void setTimeout(() => {button}.click())"));
        self.wait_for_event(OPENING);
        self.call("Page.handleJavaScriptDialog", &json!({"accept": true}));
    }

    /// Types `text` into the field that matches `selector`.
    pub(crate) fn enter(&mut self, selector: &str, text: &str) {
        self.click(selector);
        self.call("Input.insertText", &json!({"text": text}));
    }

    /// Presses a key.
    pub(crate) fn press(&mut self, key: &str, code: u32) {
        let text = if key == "Enter" { "\r" } else { "" };
        for kind in ["keyDown", "keyUp"] {
            let event =
                json!({"type": kind, "key": key, "code": key, "windowsVirtualKeyCode": code, "text": text});
            self.call("Input.dispatchKeyEvent", &event);
        }
    }

    /// Sets the size of the viewport.
    pub(crate) fn set_viewport(&mut self, width: u32, height: u32) {
        let size = json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600});
        self.call("Emulation.setDeviceMetricsOverride", &size);
    }

    /// Emulates the preference for a dark or a light colour scheme.
    pub(crate) fn set_dark_mode(&mut self, dark: bool) {
        let scheme = if dark { "dark" } else { "light" };
        let media = json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]});
        self.call("Emulation.setEmulatedMedia", &media);
    }

    /// Saves a screenshot of the whole page as `page/NAME.png` in the target folder.
    pub(crate) fn screenshot(&mut self, name: &str) {
        self.js("scrollTo(0, 0)");
        let metrics = self.call("Page.getLayoutMetrics", &json!({}));
        let size = &metrics["cssContentSize"];
        let clip = json!({"x": 0, "y": 0, "width": size["width"], "height": size["height"], "scale": 1});
        let shot =
            json!({"format": "png", "optimizeForSpeed": true, "captureBeyondViewport": true, "clip": clip});
        let shot = self.call("Page.captureScreenshot", &shot);
        let folder = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).with_file_name("page");
        std::fs::create_dir_all(&folder).unwrap();
        let png = decode_base64(shot["data"].as_str().unwrap());
        assert!(png.starts_with(b"\x89PNG"), "the screenshot is a PNG");
        std::fs::write(folder.join(format!("{name}.png")), png).unwrap();
    }

    /// Returns the problems that the browser reported since the last call: console errors and warnings, uncaught
    /// exceptions, policy violations and other issues.
    pub(crate) fn take_errors(&mut self) -> Vec<String> {
        // A round trip ensures that all earlier events have arrived.
        self.js("1");
        let events = std::mem::take(&mut self.inbox.received.lock().unwrap().events);
        events.iter().filter_map(error_of).collect()
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Close the browser gracefully, so that it stops writing to its folder before the folder is removed.
        let close = json!({"id": 0, "method": "Browser.close"});
        let sent = self.stdin.write_all(format!("{close}\0").as_bytes());
        let received = self.inbox.received.locked();
        if sent.is_ok() {
            drop(
                self.inbox
                    .changed
                    .wait_timeout_while(received, Duration::from_secs(10), |received| !received.is_closed),
            );
        }
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

impl DevToolsInbox {
    fn wait<T>(&self, description: &str, mut extract: impl FnMut(&mut ReceivedMessages) -> Option<T>) -> T {
        let mut value = None;
        let received = self.received.lock().unwrap();
        let waited = self.changed.wait_timeout_while(received, TIMEOUT, |received| {
            value = extract(received);
            value.is_none() && !received.is_closed
        });
        let (received, _) = waited.unwrap();
        value.unwrap_or_else(|| {
            panic!("no response to {description}; the browser exited: {}", received.is_closed)
        })
    }
}

fn read_messages(stdout: ChildStdout, inbox: &DevToolsInbox) {
    for message in BufReader::new(stdout).split(0) {
        let Ok(message) = message else { break };
        let message: Value = serde_json::from_slice(&message).expect("the browser sends JSON");
        let mut received = inbox.received.lock().unwrap();
        match message["id"].as_u64() {
            Some(id) => drop(received.responses.insert(id, message)),
            None => received.events.push(message),
        }
        inbox.changed.notify_all();
    }
    inbox.received.lock().unwrap().is_closed = true;
    inbox.changed.notify_all();
}

fn count_loads(received: &ReceivedMessages) -> usize {
    received.events.iter().filter(|event| event["method"] == "Page.loadEventFired").count()
}

fn error_of(event: &Value) -> Option<String> {
    let params = &event["params"];
    let is_problem = |level: &Value| matches!(level.as_str(), Some("error" | "warning" | "assert"));
    match event["method"].as_str()? {
        "Runtime.consoleAPICalled" if is_problem(&params["type"]) => {
            Some(format!("console: {}", params["args"]))
        }
        "Runtime.exceptionThrown" => Some(format!("exception: {}", params["exceptionDetails"])),
        "Log.entryAdded" if is_problem(&params["entry"]["level"]) => {
            Some(format!("log: {} {}", params["entry"]["text"], params["entry"]["url"]))
        }
        "Audits.issueAdded" => Some(format!("issue: {}", params["issue"])),
        _ => None,
    }
}

/// Decodes base64 text.
fn decode_base64(text: &str) -> Vec<u8> {
    let digit = |byte: u8| match byte {
        b'A'..=b'Z' => Some(byte - b'A'),
        b'a'..=b'z' => Some(byte - b'a' + 26),
        b'0'..=b'9' => Some(byte - b'0' + 52),
        b'+' => Some(62),
        b'/' => Some(63),
        _ => None,
    };
    let mut bytes = Vec::with_capacity(text.len() / 4 * 3);
    let mut bits = 0_u32;
    let mut count = 0;
    for sextet in text.bytes().filter_map(digit) {
        bits = bits << 6 | u32::from(sextet);
        count += 6;
        if count >= 8 {
            count -= 8;
            bytes.push((bits >> count).to_le_bytes()[0]);
        }
    }
    bytes
}

//! The messages between a `Python` node and its worker. `harness/session.py` is their other end.

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Map, Result, Retry, Text, Value, node::Context, value};
use kailash_nodes_kit::{
    frames::{Frames, is_image_file},
    python_settings::PythonSettings,
};
use serde::{Deserialize, Serialize};

use super::{
    shared_memory::{SHARED_BYTES, SharedMemory},
    tags::{ValueTagger, rewrite},
};
use crate::{
    SandboxMode,
    process::{Answer, CodeTraits, Emitted, Fault, NodeProcess, Request, Work, log_printed},
    python::{PythonError, worker::PythonWorker},
    script::TEMPORARY_FILE_HINT,
};

/// The modules of the harness, each after those that it imports.
const MODULES: [(&str, &str); 10] = [
    ("arrays", include_str!("harness/arrays.py")),
    ("calls", include_str!("harness/calls.py")),
    ("shapes", include_str!("harness/shapes.py")),
    ("state", include_str!("harness/state.py")),
    ("edgeflow", include_str!("harness/edgeflow.py")),
    ("reflow", include_str!("harness/reflow.py")),
    ("loader", include_str!("harness/loader.py")),
    ("reports", include_str!("harness/reports.py")),
    ("scripts", include_str!("harness/scripts.py")),
    ("session", include_str!("harness/session.py")),
];

/// The size of bytes and arrays after which a request takes no further item.
const MAX_REQUEST_BYTES: usize = 8 << 20;

#[derive(Serialize)]
#[serde(tag = "command", rename_all = "snake_case")]
enum Command<'c> {
    Load { node: Value, tag: &'c str, shared_bytes: u64, max_reply: usize },
    SetUp,
    Process { input: &'c str, items: Vec<Value>, metas: Vec<Value>, keys: &'c [Text], states: Map },
    Pull { keys: &'c [Text], states: Map },
    Rest { keys: &'c [Text], states: Map },
    Stop,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Reply {
    /// Set if the command has failed as a whole.
    error: Option<Exception>,
    taken: usize,
    emitted: Vec<(usize, Value, Value)>,
    failed: Vec<(usize, Exception)>,
    states: Vec<(Text, Value)>,
    has_ended: bool,
    /// The offset and length of each range of shared memory that an array still uses.
    holds: Vec<(u64, u64)>,
    warnings: Vec<Warning>,
    /// Whether its values must be searched for tags, which all start with `$`.
    #[serde(skip)]
    has_tags: bool,
    /// The [`CodeTraits`], in the reply to [`Command::Load`].
    has_rest: bool,
    takes_batch: bool,
}

/// A way in which the code will not do what its author expects.
#[derive(Deserialize)]
struct Warning {
    text: String,
    hint: String,
}

#[derive(Deserialize)]
struct Exception {
    /// The name of its class.
    name: String,
    /// Its message, followed by the traceback.
    text: String,
    /// The innermost line of the user's code.
    place: Option<String>,
    hint: Option<String>,
}

pub(super) struct PythonProcess {
    node: Text,
    worker: PythonWorker,
    settings: PythonSettings,
    sandbox: SandboxMode,
    frames: Option<Frames>,
    tagger: ValueTagger,
    traits: CodeTraits,
    /// Takes the warnings and the printed text.
    cx: Context,
}

impl PythonProcess {
    pub(super) fn new(
        node: Text,
        worker: PythonWorker,
        settings: PythonSettings,
        sandbox: SandboxMode,
        frames: Option<Frames>,
        cx: Context,
    ) -> Self {
        let tagger = ValueTagger::new(SharedMemory::of_worker(worker.pid()).ok());
        Self { node, worker, settings, sandbox, frames, tagger, traits: CodeTraits::default(), cx }
    }

    /// Installs the harness, which imports and constructs `node`.
    pub(super) async fn load(&mut self, node: Value) -> Result<()> {
        let modules = MODULES.map(|(name, source)| value!([name, source]));
        let modules = Value::list(modules.into()).to_json()?;
        let tag = self.tagger.tag.clone();
        let shared_bytes = if self.tagger.memory.is_some() { SHARED_BYTES } else { 0 };
        let max_reply = self.settings.max_reply;
        let command =
            Command::Load { node: crate::non_finite::tag(&node), tag: &tag, shared_bytes, max_reply };
        let reply = self.call(&modules, &command).await.map_err(|error| {
            if error.code() != "python.raised" {
                return error;
            }
            // No restart helps code that cannot be imported.
            let invalid = Error::invalid("python.load", error.message());
            let invalid = error.place().into_iter().fold(invalid, Error::at);
            error.hint().into_iter().fold(invalid, Error::with_hint)
        })?;

        self.traits = CodeTraits { has_rest: reply.has_rest, takes_batch: reply.takes_batch };
        Ok(())
    }

    async fn call(&mut self, modules: &str, command: &Command<'_>) -> Result<Reply> {
        let answered = async {
            self.write(modules, command).await?;
            self.read().await
        };
        answered.await.map_err(|(Fault::Lost(error) | Fault::Refused(error))| error)
    }

    async fn write(&mut self, modules: &str, command: &Command<'_>) -> Result<(), Fault> {
        let message = serde_json::to_vec(command).map_err(|error| Fault::Refused(bad_value(&error)))?;
        self.worker.send_to_node(modules, &message).await;
        Ok(())
    }

    async fn read(&mut self) -> Result<Reply, Fault> {
        let mut printed = String::new();
        let body = self.worker.receive_from_node(&self.settings, &mut printed).await;
        if !printed.is_empty() {
            log_printed(&self.node, &printed);
            self.cx.print(&printed);
        }

        let body = body.map_err(|error| self.lost(error))?;
        let mut reply: Reply =
            serde_json::from_slice(&body).map_err(|error| Fault::Lost(bad_value(&error)))?;
        reply.has_tags = body.contains(&b'$');
        self.tagger.memory.iter_mut().for_each(|memory| memory.retain(&reply.holds));
        for Warning { text, hint } in std::mem::take(&mut reply.warnings) {
            self.cx.warn("python.behaviour", 1, || Error::invalid("python.behaviour", text).with_hint(hint));
        }

        match reply.error.take() {
            Some(exception) => Err(Fault::Refused(self.raised(exception))),
            None => Ok(reply),
        }
    }

    /// Returns `value` with the pixels of its image files, if the code wants them.
    async fn decode_images(&mut self, value: &Value, cx: &Context) -> Result<Option<Value>> {
        let has_image = || rewrite(value, &mut |part| Ok(is_image_file(part).then_some(Value::Null)));
        let Some(frames) = &self.frames else { return Ok(None) };
        if has_image()?.is_none() {
            return Ok(None);
        }
        let frames = frames.clone();
        let value = value.clone();
        let mut decode = move |part: &Value| {
            is_image_file(part).then(|| frames.pixels(part).map(Value::Array)).transpose()
        };
        cx.blocking(move || rewrite(&value, &mut decode)).await.map_err(|error| match error.code() {
            "picture.feature" => {
                error.with_hint("set `images: bytes`, or build Kailash with `--features vision`")
            }
            _ => error,
        })
    }

    fn raised(&self, exception: Exception) -> Error {
        let Exception { name, text, place, hint } = exception;
        let error = match name.as_str() {
            "PermissionError" if self.sandbox == SandboxMode::Restricted => {
                Error::new(ErrorKind::Denied, "python.denied", text).with_retry(Retry::Never).with_hint(
                    "list a file in `models`; devices, sockets and writing need `sandbox_mode: trusted`",
                )
            }
            _ if self.sandbox.denies_temporary_file(&text) => {
                Error::new(ErrorKind::Denied, "python.denied", text)
                    .with_retry(Retry::Never)
                    .with_hint(TEMPORARY_FILE_HINT)
            }
            _ => hint.into_iter().fold(Error::node("python.raised", text), Error::with_hint),
        };
        place.into_iter().fold(error, Error::at)
    }

    fn lost(&self, error: PythonError) -> Fault {
        Fault::Lost(match error {
            PythonError::WorkerDied { status } => {
                Error::node("process.died", format!("the Python process has ended with {status}"))
            }
            PythonError::MemoryLimit => self.sandbox.error(error).with_hint("raise the node's `memory_mb`"),
            other => self.sandbox.error(other),
        })
    }

    fn answer_of(&mut self, reply: Reply) -> Result<Answer> {
        self.tagger.message_bytes = 0;
        let mut emitted = Vec::with_capacity(reply.emitted.len());
        for (index, mut value, mut meta) in reply.emitted {
            if reply.has_tags {
                self.tagger.untag(&mut value)?;
                self.tagger.untag(&mut meta)?;
            }
            emitted.push(Emitted { index, value, meta: meta.into_map().ok() });
        }
        let mut states = reply.states;
        states.iter_mut().try_for_each(|(_, state)| self.tagger.untag(state))?;
        let failed = reply.failed.into_iter().map(|(index, exception)| (index, self.raised(exception)));
        Ok(Answer {
            taken: reply.taken,
            emitted,
            failed: failed.collect(),
            states,
            has_ended: reply.has_ended,
        })
    }
}

fn bad_value(error: &serde_json::Error) -> Error {
    Error::invalid("python.value", format!("cannot pass a value between Python and the flow: {error}"))
}

#[async_trait]
impl NodeProcess for PythonProcess {
    async fn set_up(&mut self) -> Result<()> {
        self.call("", &Command::SetUp).await.map(drop)
    }

    fn traits(&self) -> CodeTraits {
        self.traits
    }

    async fn send(&mut self, request: Request<'_>, cx: &Context) -> Result<usize, Fault> {
        self.tagger.message_bytes = 0;
        let mut items = Vec::with_capacity(request.items.len());
        let mut metas = Vec::with_capacity(request.items.len());
        let mut states = Map::new();
        let mut count = 0;
        while count < request.keys.len() && self.tagger.message_bytes < MAX_REQUEST_BYTES {
            let key = &request.keys[count];
            let is_repeated = count > 0 && *key == request.keys[count - 1];
            if !is_repeated
                && !states.contains_key(key)
                && let Some(state) = request.states.get(key)
            {
                states.insert(key.clone(), self.tagger.tag(state));
            }
            if let Some(item) = request.items.get(count) {
                let decoded = self.decode_images(&item.value, cx).await.map_err(Fault::Refused)?;
                items.push(self.tagger.tag(decoded.as_ref().unwrap_or(&item.value)));
                metas.push(self.tagger.tag(&item.meta.clone().map_or(Value::Null, Value::Map)));
            }
            count += 1;
        }

        let mut keys = &request.keys[..count];
        let command = match request.work {
            Work::Pull => Command::Pull { keys, states },
            Work::Rest => Command::Rest { keys, states },
            Work::Process(input) => {
                // Small items pass faster without lists that say nothing.
                if metas.iter().all(Value::is_null) {
                    metas.clear();
                }
                if keys.iter().all(|key| *key == keys[0]) {
                    keys = &keys[..1];
                }
                Command::Process { input, items, metas, keys, states }
            }
        };
        self.write("", &command).await.map(|()| count)
    }

    async fn wait_for_answer(&mut self) {
        self.worker.wait_for_response().await;
    }

    async fn receive(&mut self) -> Result<Answer, Fault> {
        let reply = self.read().await?;
        self.answer_of(reply).map_err(Fault::Lost)
    }

    async fn stop(&mut self, is_busy: bool) -> Result<()> {
        if is_busy {
            self.worker.interrupt();
            if let Err(Fault::Lost(error)) = self.receive().await {
                return Err(error);
            }
        }
        self.call("", &Command::Stop).await.map(drop)
    }
}

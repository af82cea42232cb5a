//! Reads frames from the connections of senders, within the limits of the config.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{StreamExt, stream::FuturesUnordered};
use kailash_core::{
    Error, Result, Text,
    locks::MutexExt,
    node::{BoxFuture, Context},
};
use kailash_nodes_kit::{seconds::seconds, server::ACCEPT_RETRY_DELAY};
use tokio::{
    io::{AsyncReadExt, BufReader},
    net::{TcpListener, TcpStream},
    sync::{Notify, mpsc},
    time::{sleep, timeout},
};

use super::{
    TcpFrames,
    frame::{TopicFrame, invalid},
};
use crate::gateway::{task::OwnedTask, web::server::bind};

/// The number of frames that wait for the flow. Further ones wait on their connections.
const QUEUE_CAPACITY: usize = 16;

/// A TCP listener. Dropping it closes its port and its connections.
pub(in crate::gateway) struct FrameListener {
    queue: mpsc::Receiver<TopicFrame>,
    reader: Arc<FrameReader>,
    refused: u64,
    #[expect(dead_code, reason = "held for its `Drop`")]
    task: OwnedTask,
}

/// What the connections of a listener share.
struct FrameReader {
    settings: TcpFrames,
    idle_timeout: Duration,
    /// The names of the gateway's inputs, whose pictures a sender must not replace.
    inputs: Vec<Text>,
    topics: Mutex<BTreeSet<Text>>,
    /// For each code, the number of refusals and the first of them.
    unreported: Mutex<BTreeMap<Text, (u64, Error)>>,
    queue: mpsc::Sender<TopicFrame>,
    /// Notified after each frame and each refusal.
    has_news: Notify,
}

impl FrameListener {
    /// Binds the address of `settings` and starts to accept connections.
    ///
    /// # Errors
    /// As [`bind`].
    pub(in crate::gateway) fn open(settings: &TcpFrames, inputs: &[Text]) -> Result<Self> {
        let (address, listener) = bind(settings.listen).map_err(|error| error.at("config.tcp.listen"))?;
        tracing::info!(target: "kailash_nodes::gateway::tcp", %address, "gateway accepts frames over TCP");
        let (sender, queue) = mpsc::channel(QUEUE_CAPACITY);
        let reader = Arc::new(FrameReader {
            settings: settings.clone(),
            idle_timeout: seconds(settings.idle_timeout_s)?,
            inputs: inputs.to_vec(),
            topics: Mutex::default(),
            unreported: Mutex::default(),
            queue: sender,
            has_news: Notify::new(),
        });
        let task = OwnedTask::spawn(Arc::clone(&reader).accept(listener));
        Ok(Self { queue, reader, refused: 0, task })
    }

    /// Returns a future that ends when a frame or a refusal has come since the last such future ended.
    pub(in crate::gateway) fn news(&self) -> BoxFuture<'static, ()> {
        let reader = Arc::clone(&self.reader);
        Box::pin(async move { reader.has_news.notified().await })
    }

    /// Returns the frames that have arrived.
    pub(in crate::gateway) fn take_frames(&mut self) -> Vec<TopicFrame> {
        std::iter::from_fn(|| self.queue.try_recv().ok()).take(QUEUE_CAPACITY).collect()
    }

    /// Warns of the frames and connections that were refused since the last call, and returns the number of all.
    pub(in crate::gateway) fn report_refusals(&mut self, cx: &Context) -> u64 {
        let unreported = std::mem::take(&mut *self.reader.unreported.locked());
        for (code, (count, example)) in unreported {
            self.refused += count;
            cx.warn(&code, count, || example);
        }
        self.refused
    }
}

impl FrameReader {
    async fn accept(self: Arc<Self>, listener: TcpListener) -> bool {
        let mut connections = FuturesUnordered::new();
        loop {
            let accepted = tokio::select! {
                // A connection that has closed makes room for the next one.
                biased;
                Some(()) = connections.next() => continue,
                accepted = listener.accept() => accepted,
            };
            match accepted {
                Ok((_, peer)) if !self.settings.admits(peer.ip()) => {
                    self.refuse(
                        peer,
                        Error::invalid("gateway.senders", "its address is not in `tcp.senders`"),
                    );
                }
                Ok((_, peer)) if connections.len() >= self.settings.max_connections => {
                    self.refuse(peer, over_limit("`tcp.max_connections` are open"));
                }
                Ok((stream, peer)) => connections.push(self.serve(stream, peer)),
                Err(error) => {
                    tracing::warn!(target: "kailash_nodes::gateway::tcp", %error, "cannot accept a connection");
                    sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }

    async fn serve(&self, stream: TcpStream, peer: SocketAddr) {
        let mut stream = BufReader::new(stream);
        loop {
            let read = timeout(self.idle_timeout, self.read_frame(&mut stream)).await;
            let bytes = match read.unwrap_or_else(|_| Err(over_limit("no frame within `tcp.idle_timeout_s`")))
            {
                Ok(Some(bytes)) => bytes,
                Ok(None) => return,
                Err(error) => return self.refuse(peer, error),
            };
            // The length was sound, so the frames after a refused one can still be read.
            match TopicFrame::parse(bytes).and_then(|frame| self.admit_topic(frame)) {
                Ok(frame) => {
                    drop(self.queue.send(frame).await);
                    self.has_news.notify_one();
                }
                Err(error) => self.refuse(peer, error),
            }
        }
    }

    /// Returns `None` if the connection ends between two frames.
    async fn read_frame(&self, stream: &mut BufReader<TcpStream>) -> Result<Option<Bytes>> {
        let Ok(length) = stream.read_u32().await else { return Ok(None) };
        if length as usize > self.settings.max_frame_bytes {
            return Err(over_limit(format!("a frame of {length} bytes exceeds `tcp.max_frame_bytes`")));
        }
        // The buffer grows with the bytes that arrive, whatever length the sender claims.
        let mut frame = Vec::new();
        match stream.take(length.into()).read_to_end(&mut frame).await {
            Ok(read) if read == length as usize => Ok(Some(frame.into())),
            _ => Err(invalid("the connection ended inside a frame")),
        }
    }

    fn admit_topic(&self, frame: TopicFrame) -> Result<TopicFrame> {
        let topic = &frame.topic;
        if self.inputs.contains(topic) {
            return Err(invalid(format!("the topic `{topic}` is the name of an input")));
        }
        let mut topics = self.topics.locked();
        if topics.len() >= self.settings.max_topics && !topics.contains(topic) {
            return Err(over_limit(format!("the topic `{topic}` exceeds `tcp.max_topics`")));
        }
        topics.insert(topic.clone());
        Ok(frame)
    }

    fn refuse(&self, peer: SocketAddr, error: Error) {
        let error = error.at(format!("sender {peer}"));
        self.unreported.locked().entry(error.code().into()).or_insert((0, error)).0 += 1;
        self.has_news.notify_one();
    }
}

fn over_limit(message: impl Into<String>) -> Error {
    Error::invalid("gateway.limit", message)
}

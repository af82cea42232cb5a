//! The links with which people answer the runs of a host: their keys, and whether a link is still open.

use std::{
    io::{self, Read},
    path::{Path, PathBuf},
    sync::Arc,
};

use async_trait::async_trait;
use futures_util::FutureExt;
use kailash_core::{
    Error, ErrorKind, Result, RunId, Text,
    exec::{Clock, SystemClock},
};
use kailash_host_base::{config::Config, files, identity::Identity};
use kailash_nodes_kit::signal_link::{LinkHost, LinkKey, Question};
use kailash_runtime::{RunSignal, SignalWaits, task};
use tokio::sync::{Mutex, OnceCell};

use super::{Runs, WeakRuns, detached::run_detached, stopping};

/// The file in the data folder with the secret of a host that has no cluster token.
const KEY_FILE: &str = "link-key";
const KEY_BYTES: usize = 32;

/// Makes and answers the links of the runs of a host.
#[derive(Clone)]
pub struct RunLinks(Arc<Inner>);

struct Inner {
    runs: WeakRuns,
    public_url: Result<String>,
    /// Filled from the start in a cluster, in which any member may resume a run.
    keys: OnceCell<Vec<LinkKey>>,
    key_file: PathBuf,
    /// Held from the check of a link until its answer is in the journal, so that two clicks give one answer.
    answering: Mutex<()>,
}

impl RunLinks {
    /// Creates the links of `runs`. Blocks.
    ///
    /// # Errors
    /// The second cluster token cannot be read.
    pub fn new(config: &Config, identity: &Identity, runs: &Runs) -> Result<Self> {
        let mut keys = Vec::from_iter(identity.cluster_token.as_deref().map(LinkKey::new));
        if let Some(second) = config.identity.second_cluster_token.as_ref().filter(|_| !keys.is_empty()) {
            keys.push(LinkKey::new(&second.read_blocking("config.secret")?));
        }

        Ok(Self(Arc::new(Inner {
            runs: runs.downgrade(),
            public_url: config.public_url(identity.tls.is_some()),
            keys: OnceCell::new_with(Some(keys).filter(|keys| !keys.is_empty())),
            key_file: config.host.data.join(KEY_FILE),
            answering: Mutex::default(),
        })))
    }

    /// Returns the question of a link that can be answered now. Changes nothing.
    ///
    /// # Errors
    /// Code `answer.invalid` for a link that this host has not signed, and `answer.closed` or `answer.expired` for one that
    /// works no longer.
    pub async fn question(&self, run: RunId, token: &str) -> Result<Question> {
        let keys = self.stored_keys().await?;
        let question = keys.iter().find_map(|key| key.verify(run, token)).ok_or_else(invalid_link)?;

        let runs = self.runs()?;
        runs.discover(run).await?;
        // A run that is no longer retained has ended long ago.
        let Ok(summary) = runs.summary(run) else { return Err(closed()) };
        let waits = waits_of(&runs, run, &question.signal).await?;
        if waits.decided != question.wait || summary.status.is_end() {
            return Err(closed());
        }
        if waits.waiting > 1 {
            return Err(ambiguous(run, &question.signal));
        }
        if SystemClock::default().now().unix_millis() / 1000 >= question.expires {
            return Err(Error::new(ErrorKind::Conflict, "answer.expired", "this link has expired"));
        }
        Ok(question)
    }

    /// Sends `answer` to the run of a link, and calls `record` once it is in the journal, also if the caller has left.
    ///
    /// # Errors
    /// Those of [`RunLinks::question`]; code `answer.invalid` for an answer that the link does not offer.
    pub async fn answer(
        &self,
        run: RunId,
        token: String,
        answer: Text,
        record: impl FnOnce(&Question) + Send + 'static,
    ) -> Result<Question> {
        let links = self.clone();
        let answered = async move {
            let _turn = links.0.answering.lock().await;
            let question = links.question(run, &token).await?;
            if !question.answers.contains(&answer) {
                return Err(invalid_link());
            }

            links.runs()?.signal(run, RunSignal::new(question.signal.clone(), answer)).await?;
            record(&question);
            Ok(question)
        };
        run_detached(answered.boxed()).await
    }

    fn runs(&self) -> Result<Runs> {
        self.0.runs.upgrade().ok_or_else(stopping)
    }

    /// Like [`LinkHost::keys`], but creates no key: a host without one has signed nothing.
    async fn stored_keys(&self) -> Result<Vec<LinkKey>> {
        if !self.0.keys.initialized() && !self.0.key_file.exists() {
            return Ok(Vec::new());
        }
        self.keys().await
    }
}

#[async_trait]
impl LinkHost for RunLinks {
    async fn keys(&self) -> Result<Vec<LinkKey>> {
        let file = self.0.key_file.clone();
        let load = async || task::blocking(move || Ok(vec![load_or_create_key(&file)?])).await;
        self.0.keys.get_or_try_init(load).await.cloned()
    }

    fn page_of(&self, run: RunId) -> Result<String> {
        Ok(format!("{}/answers/{run}", self.0.public_url.clone()?))
    }

    async fn next_wait(&self, run: RunId, signal: &str) -> Result<u64> {
        Ok(waits_of(&self.runs()?, run, signal).await?.ended)
    }
}

async fn waits_of(runs: &Runs, run: RunId, signal: &str) -> Result<SignalWaits> {
    runs.signal_waits(run, signal).boxed().await?.ok_or_else(|| {
        Error::invalid("answer.run", "a link can only answer a run that has a journal")
            .with_hint("set `journal.enabled = true`")
    })
}

/// Blocks.
fn load_or_create_key(file: &Path) -> Result<LinkKey> {
    match files::open_regular(file).and_then(|opened| io::read_to_string(opened.take(1024))) {
        Ok(secret) if secret.trim().len() == 2 * KEY_BYTES => Ok(LinkKey::new(secret.trim())),
        Ok(_) => Err(Error::invalid("answer.key", "the key of links is damaged")
            .at(file.display().to_string())
            .with_hint("restore the file, or delete it, which ends all links that were sent")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let secret = files::random_hex::<KEY_BYTES>()?;
            files::write_atomically(file, secret.as_bytes())?;
            Ok(LinkKey::new(&secret))
        }
        Err(error) => Err(Error::io(file, error)),
    }
}

fn invalid_link() -> Error {
    Error::new(ErrorKind::Denied, "answer.invalid", "this link is not valid")
}

/// Validation does not see the waits that the calls of a nested workflow have at the same time.
fn ambiguous(run: RunId, signal: &str) -> Error {
    let message =
        format!("several nodes of the run {run} wait for `{signal}`, so an answer could reach the wrong one");
    Error::invalid("answer.ambiguous", message)
        .with_hint("ask one question at a time, or each in a run of its own")
}

fn closed() -> Error {
    Error::new(ErrorKind::Conflict, "answer.closed", "this question has been answered, or is no longer open")
}

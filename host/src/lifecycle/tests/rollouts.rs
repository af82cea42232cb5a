//! Rollouts on a single host, with a subject that only records what it is asked.

use std::{
    path::Path,
    sync::{Arc, Mutex},
};

use async_trait::async_trait;
use kailash_core::{Error, Result, Text, Value, locks::MutexExt};
use kailash_edge::desired::CallSample;
use kailash_host_base::config::Config;
use kailash_host_fleet::rollouts::{
    RolloutRequest, RolloutState, RolloutStatus, RolloutSubject, SubjectVersion,
};
use kailash_test_support::wait::Wait;

use crate::lifecycle::Host;

/// Cannot stage the version `broken`, and never ends staging `stuck`.
#[derive(Default)]
struct RecordingSubject(Mutex<Option<Text>>);

#[async_trait]
impl RolloutSubject for RecordingSubject {
    async fn stage(&self, _: &str, version: &SubjectVersion) -> Result<()> {
        match version.version.as_str() {
            "broken" => Err(Error::invalid("rollout.request", "it does not compile")),
            "stuck" => std::future::pending().await,
            _ => Ok(()),
        }
    }

    async fn serve(&self, _: &str, version: Option<&SubjectVersion>) -> Result<()> {
        *self.0.locked() = version.map(|version| version.version.clone());
        Ok(())
    }

    fn observed(&self, _: &str) -> CallSample {
        CallSample::default()
    }
}

async fn start_host(data: &Path) -> (Host, Arc<RecordingSubject>) {
    let mut config = Config::default();
    config.host.data = data.into();
    let host = Host::start(config).await.unwrap();
    let subject = Arc::new(RecordingSubject::default());
    host.rollouts.register("probe", Arc::clone(&subject) as _);
    (host, subject)
}

async fn start(host: &Host, version: &str) -> Result<RolloutStatus> {
    let version = SubjectVersion { version: version.into(), hash: "hash".into(), payload: Value::Null };
    let (selector, options) = Default::default();
    host.rollouts
        .start(RolloutRequest { kind: "probe".into(), name: "p".into(), version, selector, options })
        .await
}

/// Waits until the rollout has ended and the host follows it.
async fn settled(host: &Host) -> RolloutStatus {
    let status = async || host.rollouts.status("probe", "p").await.unwrap();
    Wait::new("the end of the rollout")
        .every_ms(5)
        .value(status, |status| status.state.has_ended() && status.hosts.iter().all(|host| host.ready))
        .await
}

#[tokio::test]
async fn single_host_rolls_out_takes_back_and_serves_again_after_a_restart() {
    let data = tempfile::tempdir().unwrap();
    let (host, subject) = start_host(data.path()).await;
    assert!(host.rollouts.list().await.unwrap().is_empty());
    assert!(!data.path().join("rollouts").exists());

    start(&host, "1").await.unwrap();
    assert_eq!(settled(&host).await.state, RolloutState::Completed);
    assert_eq!(host.rollouts.undo("probe", "p").await.unwrap_err().code(), "rollout.no_previous");

    start(&host, "broken").await.unwrap();
    assert!(settled(&host).await.reason.unwrap().contains("it does not compile"));

    start(&host, "stuck").await.unwrap();
    assert_eq!(start(&host, "stuck").await.unwrap().state, RolloutState::Pending);
    assert_eq!(start(&host, "2").await.unwrap_err().code(), "rollout.in_progress");
    host.rollouts.undo("probe", "p").await.unwrap();
    assert_eq!(settled(&host).await.state, RolloutState::RolledBack);
    assert_eq!(subject.0.locked().as_deref(), Some("1"));

    start(&host, "2").await.unwrap();
    assert_eq!(settled(&host).await.previous.as_deref(), Some("1"));
    let id = host.rollouts.hosts().await.unwrap().remove(0).host.id;
    host.rollouts.drain(&id, true).await.unwrap();
    assert_eq!(start(&host, "3").await.unwrap_err().code(), "rollout.no_hosts");
    host.shutdown().await;
    host.stop().await;
    drop(host);

    let (host, subject) = start_host(data.path()).await;
    settled(&host).await;
    assert_eq!(subject.0.locked().as_deref(), Some("2"));
    host.rollouts.remove("probe", "p").await.unwrap();
    assert_eq!(*subject.0.locked(), None);
    host.stop().await;
}

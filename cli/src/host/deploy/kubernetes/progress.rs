//! Judges the progress of a StatefulSet from what `kubectl get` returns for it and its pods.

use serde_json::Value as Json;

use super::objects::name_of;
use crate::host::deploy::target::KILLED;

pub(super) const REVISION_LABEL: &str = "controller-revision-hash";

/// How far the pods are.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) is_done: bool,
    /// The pods that are up to date and ready.
    pub(super) ready: usize,
    pub(super) obstacle: Option<Obstacle>,
    /// The name and the revision of each outdated pod that cannot start. Some releases of Kubernetes, such as 1.35.0,
    /// wait for it instead of replacing it, and all do so while another pod is not ready.
    pub(super) stuck: Vec<(String, String)>,
}

/// Why a pod is not ready.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Obstacle {
    pub(super) cause: String,
    pub(super) hint: &'static str,
    /// Whether waiting is of no use.
    pub(super) is_final: bool,
}

impl Progress {
    pub(super) fn of(items: &[Json]) -> Self {
        let set = items.iter().find(|item| item["kind"] == "StatefulSet").unwrap_or(&Json::Null);
        let status = &set["status"];
        let is_observed = status["observedGeneration"].as_u64() >= set["metadata"]["generation"].as_u64();
        let pods: Vec<_> = items.iter().filter(|item| item["kind"] == "Pod").collect();
        // An outdated pod may be broken for the very reason that this update repairs.
        let is_current = |pod: &&&Json| {
            is_observed
                && pod["metadata"]["labels"][REVISION_LABEL] == status["updateRevision"]
                && pod["metadata"]["deletionTimestamp"].is_null()
        };
        let (ready, waiting): (Vec<&Json>, Vec<&Json>) =
            pods.iter().filter(is_current).partition(|pod| condition(pod, "Ready")["status"] == "True");

        let mut stuck = Vec::new();
        for pod in pods.iter().filter(|pod| is_observed && !is_current(pod) && is_stuck(pod, status)) {
            let revision = pod["metadata"]["labels"][REVISION_LABEL].as_str().unwrap_or_default();
            stuck.push((name_of(pod).to_owned(), revision.to_owned()));
        }

        Self {
            stuck,
            is_done: ready.len() == pods.len() && set["spec"]["replicas"] == ready.len(),
            ready: ready.len(),
            obstacle: waiting
                .into_iter()
                .map(obstacle)
                .min_by_key(|obstacle| (!obstacle.is_final, obstacle.hint == IN_LOG)),
        }
    }
}

const IN_LOG: &str = "`kailash deploy logs` shows what it waits for";

fn condition<'p>(pod: &'p Json, kind: &str) -> &'p Json {
    let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
    conditions.find(|condition| condition["type"] == kind).unwrap_or(&Json::Null)
}

/// Returns whether an outdated `pod` is not ready, and either does not run or is left from an update that has failed.
fn is_stuck(pod: &Json, set_status: &Json) -> bool {
    if !pod["metadata"]["deletionTimestamp"].is_null() || condition(pod, "Ready")["status"] == "True" {
        return false;
    }
    pod["status"]["containerStatuses"][0]["state"]["running"].is_null()
        || pod["metadata"]["labels"][REVISION_LABEL] != set_status["currentRevision"]
}

/// Returns whether the last process of `pod` was killed. The reason `OOMKilled` may be missing, because the kernel kills
/// the host, and not process 1.
pub(super) fn was_killed(pod: &Json) -> bool {
    let container = &pod["status"]["containerStatuses"][0];
    ["state", "lastState"].iter().any(|state| container[state]["terminated"]["exitCode"] == KILLED)
}

fn obstacle(pod: &Json) -> Obstacle {
    let container = &pod["status"]["containerStatuses"][0];
    let waiting = &container["state"]["waiting"];
    let ended = &container["lastState"]["terminated"];
    let scheduled = condition(pod, "PodScheduled");
    let (message, hint, is_final) = match waiting["reason"].as_str().unwrap_or_default() {
        "ImagePullBackOff" | "InvalidImageName" => {
            (&waiting["message"], "pass a `--registry` from which the cluster may pull", true)
        }
        _ if ended["reason"] == "OOMKilled" && container["restartCount"].as_u64() > Some(1) => {
            (&ended["reason"], "raise `deploy.memory_mb` in `kailash.yaml`", true)
        }
        "CrashLoopBackOff" => (&ended["message"], "repair that, and run `up` again", true),
        "CreateContainerConfigError" => (&waiting["message"], "`kubectl describe pod` has the details", true),
        _ if scheduled["status"] == "False" => (
            &scheduled["message"],
            "it needs a default storage class, and a node with its resources and labels",
            false,
        ),
        _ => (&waiting["reason"], IN_LOG, false),
    };
    let name = name_of(pod);
    let cause = format!(
        "the pod `{name}` is not ready: {}",
        message.as_str().unwrap_or("its host has not joined").trim()
    );
    Obstacle { cause, hint, is_final }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn progress(pods: &[(&str, &Json)]) -> Progress {
        let status = json!({"observedGeneration": 2, "currentRevision": "old", "updateRevision": "new"});
        let set = json!({"kind": "StatefulSet", "metadata": {"generation": 2}, "spec": {"replicas": 2}, "status": status});
        let pod = |(revision, status): &(&str, &Json)| json!({"kind": "Pod", "metadata": {"name": "a", "labels": {"controller-revision-hash": revision}}, "status": status});
        Progress::of(&Vec::from_iter(pods.iter().map(pod).chain([set])))
    }

    #[test]
    fn outdated_pod_is_stuck_unless_it_is_about_to_serve() {
        let crashed = json!({"containerStatuses": [{"state": {"waiting": {"reason": "CrashLoopBackOff"}}}]});
        let joining = json!({"containerStatuses": [{"state": {"running": {}}}]});

        assert_eq!(progress(&[("old", &crashed)]).stuck, [("a".to_owned(), "old".to_owned())]);
        assert_eq!(progress(&[("failed", &joining)]).stuck.len(), 1);
        assert_eq!(progress(&[("old", &joining), ("new", &crashed)]).stuck, []);
    }

    #[test]
    fn only_updated_pods_count_and_are_blamed() {
        let ready = json!({"conditions": [{"type": "Ready", "status": "True"}]});
        let crashed = json!({"containerStatuses": [
            {"state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": {"terminated": {"message": "no disk\n"}}}
        ]});
        assert!(progress(&[("new", &ready), ("new", &ready)]).is_done);
        assert!(!progress(&[("new", &ready), ("old", &ready)]).is_done);
        assert!(!progress(&[("new", &ready)]).is_done);
        assert_eq!(progress(&[("new", &ready), ("old", &crashed)]).obstacle, None);
        let obstacle = progress(&[("new", &json!({})), ("new", &crashed)]).obstacle.unwrap();
        assert_eq!((obstacle.cause.as_str(), obstacle.is_final), ("the pod `a` is not ready: no disk", true));
    }
}

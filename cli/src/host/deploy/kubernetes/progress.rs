//! Judges the progress of a StatefulSet from what `kubectl get` returns for it and its pods.

use serde_json::Value as Json;

/// How far the pods are.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) is_done: bool,
    /// The pods that are up to date and ready.
    pub(super) ready: usize,
    pub(super) obstacle: Option<Obstacle>,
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
                && pod["metadata"]["labels"]["controller-revision-hash"] == status["updateRevision"]
                && pod["metadata"]["deletionTimestamp"].is_null()
        };
        let (ready, waiting): (Vec<&Json>, Vec<&Json>) =
            pods.iter().filter(is_current).partition(|pod| condition(pod, "Ready")["status"] == "True");
        Self {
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
    let name = pod["metadata"]["name"].as_str().unwrap_or_default();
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
        let status = json!({"observedGeneration": 2, "updateRevision": "new"});
        let set = json!({"kind": "StatefulSet", "metadata": {"generation": 2}, "spec": {"replicas": 2}, "status": status});
        let pod = |(revision, status): &(&str, &Json)| json!({"kind": "Pod", "metadata": {"name": "a", "labels": {"controller-revision-hash": revision}}, "status": status});
        Progress::of(&Vec::from_iter(pods.iter().map(pod).chain([set])))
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

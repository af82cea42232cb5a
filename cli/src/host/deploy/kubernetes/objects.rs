//! The objects in the namespace, and which of them belong to the deployment.

use anyhow::{Context, Result};
use serde_json::{Value as Json, json};

use super::{Kubernetes, manifests::service_of};
use crate::host::deploy::{plan::Plan, target::foreign};

/// The label that repeats the name of its object. A copy, such as that of `kubectl expose`, has another name.
const OBJECT_LABEL: &str = "kailash/object";

/// The kinds of the objects that the pods need until they have stopped.
pub(super) const SUPPORTING_KINDS: &str = "service,configmap,networkpolicy,poddisruptionbudget";

pub(super) const OTHER_NAME: &str = "choose another `--namespace`, or another `name` in `kailash.yaml`";

pub(super) fn labels_of(plan: &Plan) -> Json {
    json!({ "app.kubernetes.io/name": "kailash", "app.kubernetes.io/instance": plan.name })
}

/// Returns the metadata of an object whose name does not follow from that of the set alone.
pub(super) fn metadata_of(plan: &Plan, name: &str) -> Json {
    let mut labels = labels_of(plan);
    labels[OBJECT_LABEL] = name.into();
    json!({ "name": name, "labels": labels })
}

pub(super) fn name_of(object: &Json) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

/// Returns `KIND/NAME`.
pub(super) fn reference_to(object: &Json) -> String {
    format!("{}/{}", object["kind"].as_str().unwrap_or_default().to_lowercase(), name_of(object))
}

/// The labels alone do not suffice, because users put them on their own Services and policies for the hosts.
pub(super) fn is_own(plan: &Plan, object: &Json) -> bool {
    let labels = &object["metadata"]["labels"];
    let has_labels =
        labels_of(plan).as_object().into_iter().flatten().all(|(key, value)| labels[key] == *value);
    if !has_labels || !labels["app.kubernetes.io/managed-by"].is_null() {
        return false;
    }

    let name = name_of(object);
    match object["kind"].as_str() {
        Some("Pod") => plan.ordinal(name).is_some(),
        Some("PersistentVolumeClaim") => {
            name.strip_prefix("data-").and_then(|pod| plan.ordinal(pod)).is_some()
        }
        Some("Service") if name == format!("{}-peers", plan.name) => true,
        _ => name == plan.name || labels[OBJECT_LABEL] == name,
    }
}

impl Kubernetes<'_> {
    /// Returns the objects that `kubectl get` finds with `arguments`.
    pub(super) fn find(&self, arguments: &[String]) -> Result<Vec<Json>> {
        let get =
            self.kubectl().args(["get", "--ignore-not-found", "--request-timeout=20s", "--output=json"]);
        let text = get.args(arguments).output()?;
        if text.trim().is_empty() {
            return Ok(Vec::new());
        }

        let found: Json = serde_json::from_str(&text).context("`kubectl get` has printed no JSON")?;
        match found["items"].as_array() {
            Some(items) => Ok(items.clone()),
            None => Ok(vec![found]),
        }
    }

    /// Returns the objects of the deployment that have one of `kinds`, which are separated by commas.
    pub(super) fn own(&self, kinds: &str) -> Result<Vec<Json>> {
        let mut objects = self.find(&[kinds.to_owned(), self.selector()])?;
        objects.retain(|object| is_own(self.0, object));
        Ok(objects)
    }

    /// Fails if another application has a name that the deployment needs.
    pub(super) fn check_names(&self) -> Result<()> {
        let plan = self.0;
        let mut names =
            vec![format!("service/{}-peers", plan.name), format!("secret/{}", self.record_name())];
        for kind in SUPPORTING_KINDS.split(',').chain(["statefulset"]) {
            names.push(format!("{kind}/{}", plan.name));
        }
        for port in &plan.ports {
            names.push(format!("service/{}", service_of(plan, port)));
        }
        for host in (0..plan.settings.replicas).map(|ordinal| plan.host(ordinal)) {
            names.extend([format!("pod/{host}"), format!("persistentvolumeclaim/data-{host}")]);
        }

        match self.find(&names)?.iter().find(|object| !is_own(plan, object)) {
            Some(other) => Err(foreign(
                &format!("`{}` in the namespace `{}`", reference_to(other), plan.namespace),
                OTHER_NAME,
            )),
            None => Ok(()),
        }
    }

    /// Deletes the objects of the deployment that have one of `kinds`, except those whose name `is_kept`.
    pub(super) fn delete(&self, kinds: &str, is_kept: &dyn Fn(&str) -> bool) -> Result<()> {
        let delete = self.kubectl().args(["delete"]);
        // A dry run needs no cluster, so it cannot know the names.
        if self.0.is_dry_run {
            return delete.args([kinds, "NAME..."]).run();
        }

        let objects = self.own(kinds)?;
        let unused =
            Vec::from_iter(objects.iter().filter(|object| !is_kept(name_of(object))).map(reference_to));
        if unused.is_empty() {
            return Ok(());
        }
        delete.args(unused).args(["--ignore-not-found", "--cascade=foreground"]).run()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_needs_the_labels_and_a_name_of_the_deployment() {
        let plan = Plan { name: "shop".to_owned(), ..Plan::default() };
        let usual = labels_of(&plan);
        let of_port = metadata_of(&plan, "shop-514")["labels"].clone();
        let mut of_helm = usual.clone();
        of_helm["app.kubernetes.io/managed-by"] = "Helm".into();

        for (kind, name, labels, expected) in [
            ("Service", "shop", &usual, true),
            ("Service", "shop-peers", &usual, true),
            ("Service", "shop-514", &of_port, true),
            ("PersistentVolumeClaim", "data-shop-2", &usual, true),
            ("Service", "shop", &json!({ "app": "shop" }), false),
            ("Service", "shop", &of_helm, false),
            ("Service", "shop-public", &usual, false),
            ("Service", "syslog", &of_port, false),
            ("PersistentVolumeClaim", "backup", &usual, false),
        ] {
            let object = json!({ "kind": kind, "metadata": { "name": name, "labels": labels } });
            assert_eq!(is_own(&plan, &object), expected, "{object}");
        }
    }
}

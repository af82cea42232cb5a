//! Turns serde's message about a node's config into an issue with a place and a hint.

use super::{RegisteredType, nearest};
use crate::validate::Issue;

const UNKNOWN_FIELD: &str = "unknown field `";
const MISSING_FIELD: &str = "missing field `";

/// Returns the issue for `message`, which is about the value at `path` or else about the whole config.
pub(super) fn config_issue(registered: &RegisteredType, path: Option<&str>, message: &str) -> Issue {
    if let Some(name) = unknown_parameter(path, message) {
        return unknown_parameter_issue(registered, name).at(location(path));
    }
    if let (Some(path), Some(key)) = (path, field_after(UNKNOWN_FIELD, message)) {
        return unknown_key_issue(path, key, message).at(location(Some(path)));
    }

    let issue = Issue::error("config.invalid", message.to_owned()).at(location(path));
    match (field_after(MISSING_FIELD, message), path) {
        (Some(field), Some(path)) => issue.hint(format!("set `{field}` in `{path}`")),
        (Some(field), None) => issue.hint(format!("set `{field}` in the node's config")),
        (None, _) => issue,
    }
}

/// Returns the key that `message` calls unknown, unless that key is within the value of a parameter.
pub(super) fn unknown_parameter<'m>(path: Option<&str>, message: &'m str) -> Option<&'m str> {
    let name = field_after(UNKNOWN_FIELD, message)?;
    if path.is_some_and(|path| path != name) {
        return None;
    }
    Some(name)
}

fn field_after<'m>(prefix: &str, message: &'m str) -> Option<&'m str> {
    message.strip_prefix(prefix)?.split('`').next()
}

fn location(path: Option<&str>) -> String {
    match path {
        Some(path) => format!("config.{path}"),
        None => "config".to_owned(),
    }
}

fn unknown_parameter_issue(registered: &RegisteredType, name: &str) -> Issue {
    let mut parameters = Vec::new();
    if let Some(properties) = registered.schema()["properties"].as_object() {
        parameters.extend(properties.keys().map(String::as_str));
    }

    let issue =
        Issue::error("config.unknown", format!("{} has no parameter `{name}`", registered.spec().name));
    match nearest(name, parameters.iter().copied()) {
        Some(suggestion) => issue.hint(format!("did you mean `{suggestion}`?")),
        None if parameters.is_empty() => issue.hint("this node type has no parameters"),
        None => issue.hint(format!("available parameters: {}", parameters.join(", "))),
    }
}

fn unknown_key_issue(path: &str, key: &str, message: &str) -> Issue {
    // The path ends at the map instead of its key if serde has buffered the map, as it does for a tagged enum.
    let map = path.strip_suffix(&format!(".{key}")).unwrap_or(path);

    // The message quotes each key that the map may have.
    let mut known_keys = Vec::new();
    if let Some((_, expected)) = message.rsplit_once("`, expected ") {
        known_keys.extend(expected.split('`').skip(1).step_by(2));
    }

    let issue = Issue::error("config.unknown", format!("`{map}` has no key `{key}`"));
    match nearest(key, known_keys.iter().copied()) {
        Some(suggestion) => issue.hint(format!("did you mean `{suggestion}`?")),
        None if known_keys.is_empty() => issue.hint("remove this key"),
        None => issue.hint(format!("available keys: {}", known_keys.join(", "))),
    }
}

#[cfg(test)]
mod tests {
    use schemars::JsonSchema;
    use serde::Deserialize;

    use crate::{
        Result, Value,
        node::{Body, BuildContext, NodeType, Outputs, Spec},
        registry::Registry,
        validate::{Issue, Nesting},
        value,
    };

    #[derive(Deserialize, JsonSchema)]
    #[serde(deny_unknown_fields)]
    struct Fetch {
        url: Option<String>,
        login: Login,
    }

    #[derive(Deserialize, JsonSchema)]
    #[serde(deny_unknown_fields)]
    struct Login {
        user: String,
        password: Option<String>,
    }

    impl NodeType for Fetch {
        fn spec() -> Spec {
            Spec::new("Fetch", "test", "")
        }

        fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
            let text = format!("{:?} {} {:?}", self.url, self.login.user, self.login.password);
            Ok(Body::inline(move |_, _| Ok(Outputs::one(text.clone()).into())))
        }
    }

    fn only_issue(config: &Value) -> Issue {
        let mut registry = Registry::new();
        registry.register::<Fetch>().unwrap();
        let registered = registry.get("Fetch").unwrap();

        let configured = registered.configure(config.as_map().unwrap(), &registry, &Nesting::default());
        let issues = configured.unwrap_err();
        assert_eq!(issues.len(), 1, "{issues:?}");
        issues[0].clone()
    }

    #[test]
    fn misspelt_key_within_a_parameter_gets_the_suggestion_of_its_own_map() {
        let issue = only_issue(&value!({ "login": { "user": "ada", "pasword": "x" } }));
        assert_eq!(issue.message, "`login` has no key `pasword`");
        assert_eq!(issue.hint.as_deref(), Some("did you mean `password`?"));
    }

    #[test]
    fn parameter_in_the_wrong_map_is_reported_once() {
        let issue = only_issue(&value!({ "url": "a", "login": { "user": "ada", "url": "a" } }));
        assert_eq!(issue.hint.as_deref(), Some("available keys: user, password"));
    }

    #[test]
    fn hint_for_a_missing_key_names_its_map() {
        let issue = only_issue(&value!({ "login": {} }));
        assert_eq!(issue.hint.as_deref(), Some("set `user` in `login`"));
    }
}

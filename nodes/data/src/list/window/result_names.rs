//! Keeps the fields that `Window` writes itself from replacing a part of the key.

use kailash_core::{Error, Result, Text};

use super::WindowNode;

/// Refuses a part of the key that has the name of such a field.
pub(super) fn check_key<'a>(node: &WindowNode, mut names: impl Iterator<Item = &'a Text>) -> Result<()> {
    let own: &[&str] = match (node.size, &node.metrics) {
        (Some(_), _) => &["index", "items"],
        (None, Some(_)) => &["start", "end"],
        (None, None) => &["start", "end", "count"],
    };
    let Some(name) = names.find(|name| own.contains(&name.as_str())) else { return Ok(()) };

    let message =
        format!("each window has a field `{name}` of its own, which would replace the key `{name}`");
    let hint = format!("give the key another name, as in `key: {{ item_{name}: {name} }}`");
    Err(Error::invalid("config.invalid", message).at("key").with_hint(hint))
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};

    use super::*;

    #[test]
    fn key_with_the_name_of_a_result_is_refused_unless_it_is_renamed() {
        for config in [
            value!({"length": 60, "key": "end"}),
            value!({"gap": 60, "key": ["line", "part.count"]}),
            value!({"size": 2, "key": "index"}),
        ] {
            let error = NodeTest::new::<WindowNode>(config, &Services::default()).err().unwrap();
            assert!(error.message().contains("would replace the key"), "{error}");
        }
        for config in [value!({"length": 60, "key": {"item_end": "end"}}), value!({"size": 2, "key": "end"})]
        {
            NodeTest::new::<WindowNode>(config, &Services::default()).unwrap();
        }
    }
}

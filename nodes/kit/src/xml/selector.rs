//! Paths that select the elements of an XML document, such as `Samples/*`.

use kailash_core::{Error, Result, Text};

/// The step that fits any name.
const ANY_NAME: &str = "*";

/// The names of an element and of the nearest elements around it, outermost first.
pub struct ElementSelector {
    steps: Vec<Text>,
    /// Whether the first step is the root element.
    is_absolute: bool,
}

impl ElementSelector {
    /// Parses `path`. Its names may have prefixes only if those of the elements do.
    ///
    /// # Errors
    /// Code `config.invalid` if it is no path of elements.
    pub fn new(path: &str, has_prefixes: bool) -> Result<Self> {
        let refuse = |hint: &str| {
            Err(Error::invalid("config.invalid", format!("`{path}` is not a path of elements"))
                .with_hint(hint))
        };
        if path.contains(':') && !has_prefixes {
            return refuse("leave out the prefix of the namespace, or set `prefixes`");
        }

        let mut steps = Vec::new();
        for step in path.strip_prefix('/').unwrap_or(path).split('/') {
            let is_name = !step.is_empty()
                && !step.starts_with('.')
                && !step.contains(['*', '@', '[', '(', ',', '|', ' ']);
            if !is_name && step != ANY_NAME {
                return refuse("join names or `*` with `/`, as in `Samples/*`");
            }
            steps.push(Text::from(step));
        }
        Ok(Self { steps, is_absolute: path.starts_with('/') })
    }

    /// Returns whether it selects the last of `names`, which begin with the root.
    pub(super) fn selects(&self, names: &[Text]) -> bool {
        self.ends(names, &self.steps)
    }

    /// Returns the name that it selects within the last of `names`, if it names both that parent and the child.
    pub(super) fn child_of(&self, names: &[Text]) -> Option<&Text> {
        let (child, parents) = self.steps.split_last()?;
        if parents.is_empty() || child.as_str() == ANY_NAME || !self.ends(names, parents) {
            return None;
        }
        Some(child)
    }

    fn ends(&self, names: &[Text], steps: &[Text]) -> bool {
        let Some(above) = names.len().checked_sub(steps.len()) else { return false };
        let fits = |(name, step): (&Text, &Text)| step.as_str() == ANY_NAME || step == name;
        (above == 0 || !self.is_absolute) && names[above..].iter().zip(steps).all(fits)
    }
}

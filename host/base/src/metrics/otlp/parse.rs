//! Parses the OpenMetrics text that `prometheus_client` writes.
//!
//! It reads names, types and samples, without exemplars and timestamps.
//!
//! ```text
//! # HELP kailash_runs Runs that ended or were suspended.
//! # TYPE kailash_runs counter
//! kailash_runs_total{workflow="ingest",status="completed"} 7
//! ```

/// A metric with its samples.
#[derive(Debug, Default)]
pub(super) struct Family<'t> {
    /// The name, without the suffixes of the samples.
    pub(super) name: &'t str,
    /// The help text.
    pub(super) help: String,
    /// `counter`, `gauge`, `histogram`, `info` or `unknown`.
    pub(super) kind: &'t str,
    /// The unabbreviated unit, such as `seconds`. May be empty.
    pub(super) unit: &'t str,
    /// The samples in order. A histogram has several per series: the sum, the count, then the buckets.
    pub(super) samples: Vec<Sample<'t>>,
}

/// Labels with their values.
type Labels<'t> = Vec<(&'t str, String)>;

/// A line with a value.
#[derive(Debug, PartialEq)]
pub(super) struct Sample<'t> {
    /// The suffix after the family name, such as `_total`.
    pub(super) suffix: &'t str,
    /// The labels that distinguish the sample within its family.
    pub(super) labels: Labels<'t>,
    /// The number as written, so that integers stay distinct from floats.
    pub(super) value: &'t str,
}

/// Parses the families in `text`. Skips lines that belong to no family.
pub(super) fn parse_families(text: &str) -> Vec<Family<'_>> {
    let mut families: Vec<Family<'_>> = Vec::new();
    for line in text.lines() {
        let Some(comment) = line.strip_prefix("# ") else {
            if let Some(family) = families.last_mut() {
                family.samples.extend(parse_sample(line, family.name));
            }
            continue;
        };
        let mut words = comment.splitn(3, ' ');
        let (Some(keyword), Some(name), Some(text_value)) = (words.next(), words.next(), words.next()) else {
            continue;
        };
        match (keyword, families.last_mut()) {
            ("HELP", _) => families.push(Family { name, help: unescape(text_value).0, ..Family::default() }),
            ("TYPE", Some(family)) => family.kind = text_value,
            ("UNIT", Some(family)) => family.unit = text_value,
            _ => {}
        }
    }
    families
}

/// Parses the sample in `line`, if it belongs to the family `name`.
fn parse_sample<'t>(line: &'t str, name: &str) -> Option<Sample<'t>> {
    let rest = line.strip_prefix(name)?;
    let (suffix, rest) = rest.split_at(rest.find(['{', ' '])?);
    let (labels, rest) = parse_labels(rest)?;
    Some(Sample { suffix, labels, value: rest.split_whitespace().next()? })
}

/// Parses the labels at the start of `text`, if any. Returns them and the remaining text.
fn parse_labels(text: &str) -> Option<(Labels<'_>, &str)> {
    let mut labels = Vec::new();
    let Some(mut text) = text.strip_prefix('{') else { return Some((labels, text)) };
    loop {
        if let Some(rest) = text.strip_prefix('}') {
            return Some((labels, rest));
        }
        let (name, quoted) = text.strip_prefix(',').unwrap_or(text).split_once("=\"")?;
        let (value, rest) = unescape(quoted);
        labels.push((name, value));
        text = rest?;
    }
}

/// Unescapes `text` up to the closing quote. Also returns the text after that quote, if there is one.
fn unescape(text: &str) -> (String, Option<&str>) {
    let mut value = String::new();
    let mut chars = text.chars();
    while let Some(character) = chars.next() {
        match character {
            '"' => return (value, Some(chars.as_str())),
            '\\' => {
                value.extend(chars.next().map(|character| if character == 'n' { '\n' } else { character }));
            }
            character => value.push(character),
        }
    }
    (value, None)
}

#[cfg(test)]
mod tests {
    use prometheus_client::{
        encoding::text::encode,
        metrics::{counter::Counter, family::Family as Labelled, gauge::Gauge, histogram::Histogram},
        registry::{Registry, Unit},
    };

    use super::*;

    fn descriptor<'f>(family: &'f Family<'_>) -> (&'f str, &'f str, &'f str, &'f str) {
        (family.name, &family.help, family.kind, family.unit)
    }

    #[test]
    fn labels_with_special_characters_round_trip() {
        let mut registry = Registry::with_prefix("kailash");
        let requests = Labelled::<Vec<(String, String)>, Counter>::default();
        let waiting = <Gauge>::default();
        registry.register("asked", "What was asked", requests.clone());
        registry.register("waiting", "What waits", waiting.clone());
        let label = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let special = "\"} 7\\n\n# TYPE ö,b=\"";
        requests.get_or_create(&vec![label("a", special), label("b", "")]).inc_by(3);
        waiting.set(-2);
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        let parsed = parse_families(&text);
        let [requests, waiting] = parsed.as_slice() else { panic!("{parsed:?}") };
        assert_eq!(descriptor(requests), ("kailash_asked", "What was asked.", "counter", ""));
        let labels = vec![("a", special.to_owned()), ("b", String::new())];
        assert_eq!(requests.samples, [Sample { suffix: "_total", labels, value: "3" }]);
        assert_eq!(descriptor(waiting), ("kailash_waiting", "What waits.", "gauge", ""));
        assert_eq!(waiting.samples, [Sample { suffix: "", labels: Vec::new(), value: "-2" }]);
    }

    #[test]
    fn a_histogram_lists_its_sum_and_count_before_its_buckets() {
        let mut registry = Registry::default();
        let duration = Histogram::new([0.5]);
        registry.register_with_unit("took", "Time", Unit::Seconds, duration.clone());
        [0.25, 0.25, 2.0].into_iter().for_each(|seconds| duration.observe(seconds));
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        let parsed = parse_families(&text);
        let [family] = parsed.as_slice() else { panic!("{parsed:?}") };
        assert_eq!(descriptor(family), ("took_seconds", "Time.", "histogram", "seconds"));
        let sample = |suffix, bound: Option<&str>, value| {
            let labels = bound.map(|bound| ("le", bound.to_owned())).into_iter().collect();
            Sample { suffix, labels, value }
        };
        let expected = [
            sample("_sum", None, "2.5"),
            sample("_count", None, "3"),
            sample("_bucket", Some("0.5"), "2"),
            sample("_bucket", Some("+Inf"), "3"),
        ];
        assert_eq!(family.samples, expected);
    }
}

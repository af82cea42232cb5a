//! The actions `read`, `list` and `conflicts`.

use std::{collections::BTreeMap, time::Instant};

use kailash_core::{Result, Text, Value, value};
use kailash_edge::{
    data::{DataPage, KeyRange},
    sync::{Conflict, ConflictVersion, Entry},
};

use super::{
    failure,
    lookup::SearchScope,
    request::{DataRequest, bounded},
    warning,
};
use crate::edge::outputs::OperationOutputs;

impl DataRequest {
    pub(super) async fn read(&self) -> Result<OperationOutputs> {
        let key = self.key()?;
        let started = Instant::now();
        let scope = self.scope().await?;
        let search = self.search(&scope, key).await?;
        let mut outputs = vec![
            ("latency_ms", (started.elapsed().as_secs_f64() * 1e3).into()),
            ("consistency", self.options.consistency.as_str().into()),
            self.token_output(&search.tokens),
        ];
        if let Some(found) = search.matches.first() {
            let name = &found.collection.name;
            outputs.extend([
                ("collection", name.clone().into()),
                ("edge", found.outcome.replica.clone().into()),
            ]);
            outputs.extend(
                found.outcome.conflict.as_ref().map(|conflict| ("conflict", describe(name, conflict))),
            );
        }
        let Some((_, entry)) = search.newest() else {
            outputs.extend(failure(&search.miss(&scope, key)));
            return Ok(outputs);
        };
        outputs.extend([
            ("data", entry.value.clone()),
            ("version", entry.version.into()),
            ("timestamp", entry.timestamp.to_string().into()),
            ("written_by", entry.host.clone().into()),
        ]);
        if let Some(error) = &search.unanswered {
            outputs.extend(warning(&[format!("another collection may have a newer entry: {error}")]));
        }
        Ok(outputs)
    }

    pub(super) async fn list(&self) -> Result<OperationOutputs> {
        let range = self.range()?;
        let scope = self.scope().await?;
        let mut merged = MergedPages::new();
        for collection in &scope.open {
            let options = self.options_for(&collection.name, self.options.consistency);
            let page = self.service.list(&collection.name, &range, &options).await?;
            merged.add(&collection.name, page, |entry| &entry.key);
        }
        let newest = |entries: &[(Text, Entry)]| {
            let newest =
                entries.iter().max_by_key(|(collection, entry)| (entry.timestamp, collection.clone()));
            newest.map(|(collection, entry)| describe_entry(collection, entry)).into_iter().collect()
        };
        Ok(merged.outputs(self, "entries", &range, &scope, newest))
    }

    pub(super) async fn conflicts(&self) -> Result<OperationOutputs> {
        let range = self.range()?;
        let scope = self.scope().await?;
        let mut merged = MergedPages::new();
        for collection in &scope.open {
            let page = self.service.conflicts(&collection.name, &range).await?;
            merged.add(&collection.name, page, |conflict| &conflict.key);
        }
        let all = |conflicts: &[(Text, Conflict)]| {
            conflicts.iter().map(|(collection, conflict)| describe(collection, conflict)).collect()
        };
        Ok(merged.outputs(self, "conflicts", &range, &scope, all))
    }

    fn range(&self) -> Result<KeyRange> {
        let text = |name: &str| Text::from(self.inputs.text(name).unwrap_or_default());
        let limit = bounded(&self.inputs, "limit", 1..=KeyRange::MAX_LIMIT)?;
        Ok(KeyRange { prefix: text("prefix"), after: text("start_after"), limit })
    }
}

/// The pages of several collections over one range.
struct MergedPages<T> {
    /// The items under each key, with their collections.
    items: BTreeMap<Text, Vec<(Text, T)>>,
    /// The earliest end of a page that is not the last. Later keys may lack items.
    end: Option<Text>,
    /// The keys whose items cannot be read, each with its warning.
    unreadable: Vec<(Text, String)>,
}

impl<T> MergedPages<T> {
    fn new() -> Self {
        Self { items: BTreeMap::new(), end: None, unreadable: Vec::new() }
    }

    fn add(&mut self, collection: &Text, page: DataPage<T>, key: fn(&T) -> &Text) {
        self.end = self.end.take().into_iter().chain(page.next).min();
        for (key, failure) in page.unreadable {
            let warning = format!("cannot read `{key}` in `{collection}`: {}", failure.message);
            self.unreadable.push((key, warning));
        }
        for item in page.items {
            self.items.entry(key(&item).clone()).or_default().push((collection.clone(), item));
        }
    }

    /// Returns one page as the output `name`, with the values that `describe` makes of the items of each key.
    fn outputs(
        self,
        request: &DataRequest,
        name: &'static str,
        range: &KeyRange,
        scope: &SearchScope,
        describe: impl Fn(&[(Text, T)]) -> Vec<Value>,
    ) -> OperationOutputs {
        let Self { mut items, mut end, mut unreadable } = self;
        items.retain(|key, _| end.as_ref().is_none_or(|end| key <= end));
        if items.len() > range.limit {
            end = items.keys().nth(range.limit - 1).cloned();
        }
        let values: Vec<_> = items.values().take(range.limit).flat_map(|items| describe(items)).collect();
        let mut outputs = vec![("count", values.len().into()), (name, values.into())];
        unreadable.retain(|(key, _)| end.as_ref().is_none_or(|end| key <= end));
        outputs.extend(end.map(|end| ("next", end.into())));
        let mut warnings: Vec<_> = unreadable.into_iter().map(|(_, warning)| warning).collect();
        warnings.extend(scope.closed.as_ref().map(|error| format!("a collection is left out: {error}")));
        outputs.extend(warning(&warnings));
        outputs.extend(request.incomplete(&warnings));
        outputs
    }
}

fn describe_entry(collection: &Text, entry: &Entry) -> Value {
    value!({
        "key": (entry.key.clone()),
        "data": (entry.value.clone()),
        "version": (entry.version),
        "timestamp": (entry.timestamp.to_string()),
        "written_by": (entry.host.clone()),
        "has_conflict": (entry.has_conflict),
        "collection": (collection.clone()),
    })
}

fn describe(collection: &Text, conflict: &Conflict) -> Value {
    value!({
        "key": (conflict.key.clone()),
        "id": (conflict.id.clone()),
        "collection": (collection.clone()),
        "fields": (conflict.fields.iter().cloned().map(Value::from).collect::<Value>()),
        "versions": (conflict.versions.iter().map(describe_version).collect::<Value>()),
    })
}

fn describe_version(version: &ConflictVersion) -> Value {
    value!({
        "id": (version.id.clone()),
        "host": (version.host.clone()),
        "timestamp": (version.timestamp.to_string()),
        "value": (version.value.clone()),
        "is_shown": (version.is_shown),
        "is_deleted": (version.is_deleted),
        "is_clock_ahead": (version.is_clock_ahead),
    })
}

//! The actions that change an entry.

use std::time::Duration;

use kailash_core::{Error, Result, Text, Value, value};
use kailash_edge::{
    data::{Collection, DataConsistency, Replication},
    sync::{Change, MergeType, Resolution, Write},
};

use super::{
    choices::RESOLUTION,
    in_context, invalid_input,
    lookup::{KeyMatch, is_unknown},
    request::DataRequest,
    settings::{default_name, is_default},
    tokens::CausalTokens,
    warning,
};
use crate::edge::outputs::OperationOutputs;

/// The resolution of the timestamps of entries.
const CLOCK_TICK: Duration = Duration::from_millis(1);

/// The writes of one request.
struct WriteSession<'r> {
    request: &'r DataRequest,
    key: &'r str,
    tokens: CausalTokens,
    warnings: Vec<String>,
    /// What the write was to do and has not done.
    omissions: Vec<String>,
}

impl DataRequest {
    pub(super) fn update(&self) -> Result<Change> {
        let data = self.data()?;
        data.as_map().cloned().map(Change::Update).ok_or_else(|| self.wrong_data(data, "a map of members"))
    }

    pub(super) fn addition(&self) -> Result<Change> {
        let data = self.data()?;
        data.as_i64().map(Change::Add).ok_or_else(|| self.wrong_data(data, "an integer of 64 bits"))
    }

    pub(super) fn elements(&self) -> Result<Vec<Value>> {
        let data = self.data()?;
        data.as_list().map(<[Value]>::to_vec).ok_or_else(|| self.wrong_data(data, "a list of elements"))
    }

    pub(super) fn resolution(&self) -> Result<Change> {
        let mut stated = [
            self.inputs.text("keep").map(|version| Resolution::Keep(version.into())),
            self.inputs.get("data").cloned().map(Resolution::Value),
            RESOLUTION.in_inputs(&self.inputs)?,
        ]
        .into_iter()
        .flatten();
        let (Some(with), None) = (stated.next(), stated.next()) else {
            let message = "`resolve` needs exactly one of `keep`, `data` and `resolution`";
            return Err(invalid_input("keep", message, "set `keep` to the host whose version stays"));
        };
        Ok(Change::Resolve { with, conflict: self.inputs.text("conflict_id").map(Text::from) })
    }

    fn wrong_data(&self, data: &Value, expected: &str) -> Error {
        let message = format!("`{}` cannot take {} as `data`", self.inputs.operation, data.kind());
        invalid_input("data", message, format!("use {expected}"))
    }

    pub(super) async fn write(&self, change: Change) -> Result<OperationOutputs> {
        let mut session = WriteSession::new(self)?;
        let holders = session.holders(&change).await?;
        let is_resolution = matches!(change, Change::Resolve { .. });
        let holder = holders.iter().position(|found| match is_resolution {
            true => found.outcome.conflict.is_some(),
            false => found.outcome.entry.is_some(),
        });
        let collection = match holder {
            Some(holder) => holders[holder].collection.clone(),
            None if is_resolution => {
                let message = format!("the entry `{}` has no conflict", session.key);
                let error = Error::missing("sync.no_conflict", message);
                return Err(error.with_hint("it may have been settled on another host"));
            }
            None => self.collection_for(&change).await?,
        };
        let collection = session.apply_settings(collection).await?;
        if self.collection.is_none() && matches!(change, Change::Put(_)) {
            session.outdate_other_entries(&collection).await;
        }
        let may_delete = is_resolution || matches!(change, Change::Remove(_));
        let mut outputs = session.commit(&collection, change, self.options.consistency).await?;
        if may_delete && holder == Some(0) && holders.len() > 1 && !session.has_entry(&collection).await {
            session.delete_all(&holders[1..]).await?;
        }
        outputs.extend(session.finish());
        Ok(outputs)
    }

    pub(super) async fn delete(&self) -> Result<OperationOutputs> {
        let mut session = WriteSession::new(self)?;
        let scope = self.scope().await?;
        let search = self.locate_everywhere(&scope, session.key).await?;
        if search.matches.is_empty()
            && let Some(error) = search.doubt(&scope, session.key)
        {
            return Err(error);
        }
        let mut outputs = session.delete_all(&search.matches).await?;
        outputs.push(("deleted", search.newest().is_some().into()));
        session.omissions.extend(scope.closed.map(|error| format!("a collection is left out: {error}")));
        outputs.extend(session.finish());
        Ok(outputs)
    }

    /// Returns the collection for a new entry, which it creates if necessary.
    async fn collection_for(&self, change: &Change) -> Result<Collection> {
        let merge = match change {
            Change::Add(_) => MergeType::Counter,
            Change::Insert(_) | Change::Remove(_) => MergeType::Set,
            _ => MergeType::LastWrite,
        };
        let spec = self.settings.definition(merge, self.is_strong());
        let name = self.collection.clone().unwrap_or_else(|| default_name(&spec));
        match self.service.find(&name).await {
            Err(error) if is_unknown(&error) => {}
            existing => return existing,
        }
        // A collection whose type cannot take its first write would only block its name.
        if merge != MergeType::LastWrite && merge != spec.merge {
            return Err(change.unsupported(spec.merge).at("merge"));
        }
        match self.service.ensure(&name, &spec).await {
            // Another writer was faster. Only the stated settings must agree with its definition.
            Err(error) if error.code() == "data.mismatch" => self.service.collection(&name),
            created => created,
        }
    }
}

impl<'r> WriteSession<'r> {
    fn new(request: &'r DataRequest) -> Result<Self> {
        Ok(Self {
            request,
            key: request.key()?,
            tokens: request.tokens.clone(),
            warnings: Vec::new(),
            omissions: Vec::new(),
        })
    }

    /// Returns the collections in which `change` may find its entry. A change that builds on a value must go where that
    /// value is: elsewhere it would start from nothing, and hide it.
    async fn holders(&mut self, change: &Change) -> Result<Vec<KeyMatch>> {
        let request = self.request;
        let is_resolution = matches!(change, Change::Resolve { .. });
        if matches!(change, Change::Put(_)) || request.collection.is_some() && !is_resolution {
            return Ok(Vec::new());
        }
        let scope = request.scope().await?;
        let search = request.locate(&scope, self.key).await?;
        match search.doubt(&scope, self.key) {
            Some(error) if is_resolution && search.matches.is_empty() => return Err(error),
            _ => {}
        }
        self.warnings.extend(search.unanswered.map(|error| format!("a collection is left out: {error}")));
        Ok(search.matches)
    }

    /// Checks the stated settings against `collection`, and raises its replication factor to a stated one.
    async fn apply_settings(&mut self, mut collection: Collection) -> Result<Collection> {
        let DataRequest { service, settings, .. } = self.request;
        service.check_access(&collection.name)?;
        settings.check(&collection)?;
        if let Some(factor) = settings.replication_factor
            && factor > collection.spec.replication_factor
            && !collection.spec.strong
            // The name of a default collection states its factor.
            && self.request.collection.is_some()
        {
            collection.spec.replication_factor = factor;
            collection = service.ensure(&collection.name, &collection.spec).await?;
        }
        self.warnings.extend(settings.unmet_wishes(&collection));
        Ok(collection)
    }

    /// Lets the clock advance if another default collection has the key here, so that the next write is the newer one.
    async fn outdate_other_entries(&self, target: &Collection) {
        for other in self.request.service.collections() {
            if other.name != target.name
                && is_default(&other.name)
                && self.request.is_local(&other)
                && self.has_entry(&other).await
            {
                return tokio::time::sleep(CLOCK_TICK).await;
            }
        }
    }

    /// Returns whether `collection` has the key, or may have it.
    async fn has_entry(&self, Collection { name, .. }: &Collection) -> bool {
        let options = self.request.options_for(name, DataConsistency::Eventual);
        !self.request.service.read(name, self.key, &options).await.is_ok_and(|read| read.entry.is_none())
    }

    /// Deletes the oldest entry first, so that a failure uncovers none. Returns the outputs of the last deletion.
    async fn delete_all(&mut self, holders: &[KeyMatch]) -> Result<OperationOutputs> {
        let mut outputs = Vec::new();
        for KeyMatch { collection, .. } in holders.iter().rev() {
            let is_incidental = self.request.collection.is_none() && !collection.spec.strong;
            let consistency = match self.request.options.consistency {
                DataConsistency::Strong if is_incidental => DataConsistency::Eventual,
                consistency => consistency,
            };
            outputs = self.commit(collection, Change::Delete, consistency).await?;
        }
        Ok(outputs)
    }

    async fn commit(
        &mut self,
        Collection { name, spec, .. }: &Collection,
        change: Change,
        consistency: DataConsistency,
    ) -> Result<OperationOutputs> {
        let service = &self.request.service;
        let options = self.request.options_for(name, consistency);
        let is_strong_addition = spec.strong && matches!(change, Change::Add(_));
        let mut write = Write::new(self.key, change);
        write.idempotency_key = self.request.idempotency_key;
        let outcome = service.write(name, vec![write], &options).await;
        let mut outcome =
            outcome.map_err(|error| match is_strong_addition && error.code() == "coordinate.no_quorum" {
                true => in_context("the addition may still count", &error)
                    .with_hint("read the counter before you add again"),
                false => error,
            })?;
        let version = outcome.versions.pop().ok_or_else(|| Error::internal("a write has no result"))??;
        self.tokens.set(name.clone(), outcome.token);
        let Replication { completed, pending, failed, .. } = outcome.replication;
        if completed < options.wait_for_replicas as usize {
            let wanted = options.wait_for_replicas;
            self.omissions.push(format!(
                "{completed} other replicas of `{name}` have confirmed the write, not {wanted}"
            ));
        }
        Ok(vec![
            ("collection", name.clone().into()),
            ("version", version.into()),
            ("consistency", consistency.as_str().into()),
            ("replication_status", value!({"pending": pending, "completed": completed, "failed": failed})),
        ])
    }

    fn finish(self) -> OperationOutputs {
        let mut outputs =
            vec![("edge", self.request.service.host().into()), self.request.token_output(&self.tokens)];
        outputs.extend(self.request.incomplete(&self.omissions));
        outputs.extend(warning(&[self.warnings, self.omissions].concat()));
        outputs
    }
}

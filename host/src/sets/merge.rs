//! Merges a request into the content of a set, with the checks that need no host.

use kailash_core::{
    Error, Text,
    format::{document_of, write},
    nearest,
    validate::Issues,
    workflow::Dialect,
};
use kailash_host_runs::flows::find_continued;

use super::{
    SetRequest,
    content::{MemberKind, SetContent, SetDocument},
};

impl SetContent {
    /// Returns the name under which the document `name` of `request` ran before, unless it is a member already. That
    /// may be a flow outside the set, if the document has it as its `former_name`.
    pub(super) fn renamed_from<'n>(
        &'n self,
        name: &str,
        former_name: Option<&'n str>,
        request: &SetRequest,
    ) -> Option<&'n str> {
        let may_return = |later_name: &Text, member: &SetDocument| {
            member.kind != MemberKind::Workflow
                && member.former_name() == Some(name)
                && !request.documents.contains_key(later_name)
        };

        match find_continued(&self.documents, name, former_name, may_return) {
            Some((member, _)) if member == name => None,
            Some((member, _)) => Some(member),
            None => former_name,
        }
    }

    /// Returns the members that the set has after `request`.
    pub(super) fn merged(&self, request: &SetRequest) -> Result<Self, Issues> {
        let mut next = if request.prunes { Self::default() } else { self.clone() };
        for (name, document) in &request.documents {
            let mut document = document_of(document).map_err(|issues| within(name, issues))?;
            if document.name.is_empty() {
                document.name = name.clone();
            }
            let former = self.renamed_from(name, document.former_name(), request);
            if let Some(former) = former.filter(|former| request.documents.contains_key(*former)) {
                let error =
                    Error::invalid("set.invalid", format!("the folder still has a document `{former}`"));
                return Err(within(name, error.at("former_name").into()));
            }

            // A renamed flow takes the place of its former self, also without pruning.
            let earlier = self.documents.get(former.unwrap_or(name));
            let kind = earlier.map_or(MemberKind::Workflow, |member| member.kind);
            if let Some(former) = former.filter(|_| kind != MemberKind::Workflow) {
                next.documents.remove(former);
            }
            let document = write(&document, Dialect::Own)?;
            next.documents.insert(name.clone(), SetDocument { kind, document, files: None });
        }
        next.schedules.extend(request.schedules.clone());
        for (name, code) in &request.functions {
            next.functions.insert(name.clone(), code.clone().into_version(name)?);
        }
        if let Some(flow) = request.flows.iter().find(|flow| !request.documents.contains_key(*flow)) {
            let error = Error::invalid("set.invalid", format!("there is no document for the flow `{flow}`"));
            return Err(suggest(error.at("flows"), flow, request.documents.keys()).into());
        }
        let documents = next.documents.values().filter_map(|member| document_of(&member.document).ok());
        let declared: Vec<Text> = documents.flat_map(|document| document.vars).map(|var| var.name).collect();
        let is_new = |name: &Text| self.vars.get(name).is_none();
        if let Some(var) = request.vars.keys().find(|name| is_new(name) && !declared.contains(name)) {
            let error = Error::invalid("var.unknown", format!("no document of the set has a var `{var}`"));
            return Err(suggest(error.at("vars"), var, declared.iter()).into());
        }
        // A secret that no document checks would be stored as it is.
        let used = request.vars.iter().filter(|(name, _)| declared.contains(name));
        next.vars = used.map(|(name, value)| (name.clone(), value.clone())).collect();
        Ok(next)
    }
}

fn suggest<'n>(error: Error, name: &str, known: impl Iterator<Item = &'n Text>) -> Error {
    match nearest(name, known.map(Text::as_str)) {
        Some(similar) => error.with_hint(format!("did you mean `{similar}`?")),
        None => error,
    }
}

/// Prefixes the places of `issues` with the member that has them.
pub(super) fn within(member: &str, mut issues: Issues) -> Issues {
    for issue in &mut issues.0 {
        issue.place =
            Some(issue.place.take().map_or_else(|| member.to_owned(), |place| format!("{member}: {place}")));
    }
    issues
}

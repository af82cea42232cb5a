//! The setting `poll`, which HTTP and SQL nodes share.

use std::{sync::Arc, time::Duration};

use kailash_core::{
    Error, Kind, Result, Value,
    comparison::display_value,
    expr::{Expr, PartialExpr},
    node::{Output, Role, Setup},
    validate::Issue,
    value,
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{by_query::ROWS, rank::Overlap};
use crate::{field::ITEM, seconds::Seconds};

/// The page size of a query, and the `limit` of a request whose poll states none.
const DEFAULT_PAGE_SIZE: usize = 1000;
const MAX_PAGE_SIZE: usize = 100_000;

/// How a node repeats its request, and how it tells new items from old ones.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PollConfig {
    /// The time from one request to the next. A full page is followed at once.
    every: Seconds,
    /// An expression for the list of items in the answer, such as `tickets`. By default, the answer is that list, or else
    /// one item.
    #[serde(default)]
    #[schemars(transform = Role::Expression)]
    items: Option<String>,
    /// The field of an item that grows with each new one, such as `id` or `changed_at`, or a list of fields. The poll
    /// continues at its highest value, which tags read as `cursor`.
    #[serde(default)]
    cursor: Option<CursorFields>,
    /// Instead of `cursor`: an expression for the token in the answer with which the next request continues. Tags read it
    /// as `cursor`.
    #[serde(default)]
    #[schemars(transform = Role::Expression)]
    next: Option<String>,
    /// The cursor of the first request. By default that is 0 for `cursor` and null for `next`, and a query starts with its
    /// first row.
    #[serde(default)]
    #[schemars(with = "serde_json::Value")]
    #[schemars(transform = Role::Data)]
    start: Value,
    /// How far before its cursor each poll reads again, for items that appear late: a number of ids, or a time such as `5m`.
    /// A query also reads the rows of the last five minutes again, unless this is 0.
    #[serde(default)]
    #[schemars(with = "serde_json::Value")]
    #[schemars(transform = Role::Data)]
    overlap: Value,
    /// An expression that identifies an item when it is read again. With `cursor`, it defaults to the field `id`, or else
    /// to the whole item. Without `cursor` and `next`, it drops the items that earlier answers had.
    #[serde(default)]
    #[schemars(transform = Role::Expression)]
    id: Option<String>,
    /// The number of items in a full page. A query reads 1,000 rows at a time by default. Without it, a request counts as
    /// full if no earlier one had more items.
    #[serde(default)]
    page_size: Option<usize>,
}

/// One field, or several that are compared in their order.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected a field, or a list of fields")]
#[schemars(transform = Role::Data)]
enum CursorFields {
    One(String),
    Several(Vec<String>),
}

/// The checked settings of a poll.
#[derive(Clone, Debug)]
pub struct Poll {
    pub(super) every: Duration,
    pub(super) items: Option<Arc<PartialExpr>>,
    pub(super) cursor: Vec<String>,
    pub(super) next: Option<Arc<PartialExpr>>,
    pub(super) start: Value,
    pub(super) overlap: Overlap,
    pub(super) id: Option<Arc<Expr>>,
    pub(super) page_size: Option<usize>,
    /// Whether the node itself asks for the items from the cursor on, in their order and up to the limit.
    pub(super) is_query: bool,
}

impl PollConfig {
    /// Checks the settings, and makes the items the only output of the node.
    ///
    /// # Errors
    /// An invalid setting, or one that has no effect beside the others.
    pub fn configure(&self, setup: &mut Setup<'_>) -> Result<Poll> {
        let poll = self.compile()?;
        let items = poll.items.as_deref().map(PartialExpr::expression);
        let next = poll.next.as_deref().map(PartialExpr::expression);
        for (name, expression) in
            [("poll.items", items), ("poll.next", next), ("poll.id", poll.id.as_deref())]
        {
            let warnings = expression.iter().flat_map(|expression| expression.warnings(name));
            setup.issues.extend(warnings.map(Issue::in_config));
        }

        let items = Output::new("items", Kind::List, "The items that are new, in the order of their cursor.");
        setup.ports.outputs = [items.streaming()].into();
        Ok(poll)
    }

    pub(super) fn compile(&self) -> Result<Poll> {
        let invalid =
            |name: &str, message: &str| Error::invalid("poll.invalid", message).at(format!("poll.{name}"));
        let compile = |name: &str, source: &Option<String>| match source {
            Some(source) => PartialExpr::value(source)
                .map(|compiled| Some(Arc::new(compiled)))
                .map_err(|error| error.at(format!("poll.{name}"))),
            None => Ok(None),
        };

        let cursor = match &self.cursor {
            None => Vec::new(),
            Some(CursorFields::One(field)) => vec![field.clone()],
            Some(CursorFields::Several(fields)) if fields.is_empty() => {
                return Err(invalid("cursor", "`cursor` names no field"));
            }
            Some(CursorFields::Several(fields)) => fields.clone(),
        };
        if !cursor.is_empty() && self.next.is_some() {
            return Err(invalid("next", "set either `cursor` or `next`"));
        }
        if cursor.is_empty() && !self.overlap.is_null() {
            return Err(invalid("overlap", "`overlap` needs `cursor`"));
        }
        if cursor.is_empty() && self.next.is_none() && !self.start.is_null() {
            return Err(invalid("start", "`start` needs `cursor` or `next`"));
        }
        if cursor.len() > 1
            && !self.start.is_null()
            && self.start.as_list().map(<[Value]>::len) != Some(cursor.len())
        {
            return Err(invalid("start", "`start` needs a value for each field of `cursor`"));
        }
        if self.page_size.is_some_and(|size| !(1..=MAX_PAGE_SIZE).contains(&size)) {
            return Err(invalid("page_size", &format!("`page_size` must be between 1 and {MAX_PAGE_SIZE}")));
        }
        let overlap = Overlap::parse(&self.overlap)
            .ok_or_else(|| invalid("overlap", "`overlap` must be a number of ids, or a time such as `5m`"))?;

        self.every.positive("poll.every")?;
        let id = self.id.as_deref().map(Expr::compile).transpose().map_err(|error| error.at("poll.id"))?;
        Ok(Poll {
            every: self.every.duration(),
            items: compile("items", &self.items)?,
            cursor,
            next: compile("next", &self.next)?,
            start: self.start.clone(),
            overlap,
            id: id.map(Arc::new),
            page_size: self.page_size,
            is_query: false,
        })
    }
}

impl Poll {
    /// Declares that the node itself selects the items from the cursor on, in their order and up to the limit, as it can
    /// in a database.
    ///
    /// # Errors
    /// The poll has a setting for the answers of services.
    pub fn of_query(self) -> Result<Self> {
        if self.items.is_some() || self.next.is_some() {
            let error = Error::invalid(
                "poll.invalid",
                "the rows of a query are its items, so it has no `items` and no `next`",
            );
            return Err(error.at("poll").with_hint("name a column in `cursor`"));
        }
        Ok(Self { is_query: true, page_size: Some(self.limit()), ..self })
    }

    /// Returns the fields of the cursor. Without any, each request reads all items.
    #[must_use]
    pub fn cursor_fields(&self) -> &[String] {
        &self.cursor
    }

    pub(super) fn limit(&self) -> usize {
        self.page_size.unwrap_or(DEFAULT_PAGE_SIZE)
    }

    /// Returns the cursor of the first request to a service.
    pub(super) fn first_cursor(&self) -> Value {
        match self.cursor.len() {
            _ if !self.start.is_null() => self.start.clone(),
            1 => value!(0),
            count => Value::list(vec![value!(0); count]),
        }
    }

    /// Returns the error for a `cursor` from which `overlap` cannot be measured.
    pub(super) fn unmeasurable(&self, cursor: &Value) -> Error {
        let fields = self.cursor.join("`, `");
        let message =
            format!("`overlap` needs a number or a time, and `{fields}` is {}", display_value(cursor));
        Error::invalid("poll.cursor", message)
    }

    /// Returns what a stored position depends on.
    pub(super) fn shape(&self) -> Value {
        match &self.next {
            Some(_) => "next".into(),
            None => self.cursor.iter().map(|field| Value::from(field.as_str())).collect(),
        }
    }

    /// Returns the items in the `answer` to a request.
    pub(super) fn items_of(&self, answer: &Value) -> Result<Vec<Value>> {
        let answer = if self.is_query { answer.get(ROWS).unwrap_or(answer) } else { answer };
        // A service may answer with 204 or an empty text if nothing is new.
        if is_blank(answer) {
            return Ok(Vec::new());
        }
        let Some(expression) = self.items.as_deref().map(PartialExpr::expression) else {
            return Ok(answer.clone().into_list().unwrap_or_else(|item| vec![item]));
        };

        match expression.eval_item(ITEM, answer)? {
            Value::Null => Ok(Vec::new()),
            found => found.into_list().map_err(|other| {
                let message = format!("`{}` is {}, and no list", expression.source(), display_value(&other));
                Error::invalid("poll.items", message).with_hint("set `poll.items` to the list in the answer")
            }),
        }
    }
}

pub(super) fn is_blank(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Str(text) => text.is_empty(),
        Value::Bytes(bytes) => bytes.is_empty(),
        _ => false,
    }
}

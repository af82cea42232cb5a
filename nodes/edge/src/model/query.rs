//! Translates filters and orders to SQL that selects the same rows in SQLite and PostgreSQL.

use kailash_core::{Error, ErrorKind, Map, Result, Retry, Text, Value};
use kailash_nodes_sql::SqlDialect;

use super::{
    FieldSchema, FieldType,
    field_type::{describe, excerpt},
    record::RecordCodec,
    table::{ModelTable, REJECTED, placeholders, quote},
};

/// The most records that a query returns.
pub const MAX_ROWS: usize = 10_000;
const MAX_DEPTH: usize = 16;
/// The most conditions and groups of a filter. SQLite limits the height of an expression.
const MAX_TERMS: usize = 500;
const MAX_OPERANDS: usize = 1000;
const OPERATORS: &str = "eq, ne, lt, lte, gt, gte, in, starts_with, contains";

/// Which records to return, and in which order.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct ModelQuery {
    /// Conditions that all hold: `{field: value}`, `{field: {operator: value}}`, `{$and: [..]}`, `{$or: [..]}` and
    /// `{$not: ..}`. The operators are `eq`, `ne`, `lt`, `lte`, `gt`, `gte`, `in`, `starts_with` and `contains`.
    pub filter: Map,
    /// The fields to sort by, with `-` before a descending one. Null is the lowest value, and the key breaks ties.
    pub order_by: Vec<Text>,
    /// The most records, up to [`MAX_ROWS`]. Without it, a query that matches more than those fails.
    pub limit: Option<usize>,
    /// The number of records to skip.
    pub offset: usize,
}

/// The result of a query or a count.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct QueryOutcome<T> {
    /// The records, or their number.
    pub found: T,
    /// The number of the model's records that no query can find, because they do not fit its schema.
    pub rejected: u64,
}

pub(super) async fn select(
    table: &mut ModelTable,
    codec: RecordCodec<'_>,
    query: &ModelQuery,
) -> Result<Vec<Map>> {
    if let Some(limit) = query.limit.filter(|limit| *limit > MAX_ROWS) {
        let message = format!("the limit is {limit}, but must be at most {MAX_ROWS} (a fixed limit)");
        return Err(invalid(message, "read the records in pages"));
    }
    let mut builder = QueryBuilder::new(codec, table.dialect());
    let condition = builder.all(&query.filter, 0)?;
    let order = builder.order(&query.order_by)?;
    let counts = [query.limit.unwrap_or(MAX_ROWS + 1), query.offset];
    builder.values.extend(counts.map(|count| Value::Int(i64::try_from(count).unwrap_or(i64::MAX))));
    let clauses = format!("WHERE {condition} ORDER BY {order} LIMIT ? OFFSET ?");
    let hint = "set a limit, and read the records in pages";
    let rows = table.select(codec.definition, &clauses, builder.values).await;
    let rows =
        rows.map_err(
            |error| if error.code() == "sql.too_large" { error.with_fixed_limit(hint) } else { error },
        )?;
    if rows.len() > MAX_ROWS {
        let message = format!("more than {MAX_ROWS} records of `{}` match", table.name);
        return Err(Error::new(ErrorKind::Limit, "model.too_many", message)
            .with_retry(Retry::Never)
            .with_fixed_limit(hint));
    }
    rows.iter().map(|row| codec.record_of_row(row)).collect()
}

pub(super) async fn count(table: &mut ModelTable, codec: RecordCodec<'_>, filter: &Map) -> Result<u64> {
    let mut builder = QueryBuilder::new(codec, table.dialect());
    let sql = format!("SELECT count(*) FROM {} WHERE {}", quote(&table.name), builder.all(filter, 0)?);
    single_count(&table.run_for(codec.definition, &sql, builder.values).await?)
}

pub(super) async fn count_rejected(table: &mut ModelTable) -> Result<u64> {
    let values = vec![table.name.clone().into()];
    single_count(&table.run(&format!("SELECT count(*) FROM {REJECTED} WHERE model = ?"), values).await?)
}

fn single_count(rows: &[Vec<Value>]) -> Result<u64> {
    let count = rows.first().and_then(|row| row.first()?.as_u64());
    count.ok_or_else(|| Error::internal("a count returned no number"))
}

struct QueryBuilder<'a> {
    codec: RecordCodec<'a>,
    dialect: SqlDialect,
    values: Vec<Value>,
    terms: usize,
}

impl<'a> QueryBuilder<'a> {
    fn new(codec: RecordCodec<'a>, dialect: SqlDialect) -> Self {
        Self { codec, dialect, values: Vec::new(), terms: 0 }
    }

    /// Returns the condition that all entries of `filter` hold.
    fn all(&mut self, filter: &Map, depth: usize) -> Result<String> {
        if depth > MAX_DEPTH {
            return Err(invalid(
                format!("the filter has more than {MAX_DEPTH} levels (a fixed limit)"),
                "flatten it",
            ));
        }
        let mut terms = Vec::new();
        for (name, value) in filter {
            match (name.as_str(), value) {
                ("$and" | "$or", Value::List(filters)) => {
                    let parts: Result<Vec<_>> =
                        filters.iter().map(|filter| self.group(filter, depth)).collect();
                    terms.push(if *name == "$or" {
                        combine(&parts?, " OR ", "FALSE")
                    } else {
                        combine(&parts?, " AND ", "TRUE")
                    });
                }
                ("$and" | "$or", _) => {
                    return Err(invalid(
                        format!("`{name}` has the value {}", describe(value)),
                        "give it a list of filters",
                    ));
                }
                // Unlike NOT, this includes the records for which the condition is null.
                ("$not", _) => terms.push(format!("({} IS NOT TRUE)", self.group(value, depth)?)),
                (_, Value::Map(operators)) if !operators.is_empty() => {
                    for (operator, operand) in operators.iter() {
                        terms.push(self.compare(name, operator, operand)?);
                    }
                }
                _ => terms.push(self.compare(name, "eq", value)?),
            }
        }
        Ok(combine(&terms, " AND ", "TRUE"))
    }

    fn group(&mut self, filter: &Value, depth: usize) -> Result<String> {
        self.count_term()?;
        let hint = "use a map such as {\"price\": {\"lt\": 5}}";
        let filter = filter
            .as_map()
            .ok_or_else(|| invalid(format!("the value {} is no filter", describe(filter)), hint))?;
        self.all(filter, depth + 1)
    }

    fn compare(&mut self, name: &str, operator: &str, operand: &Value) -> Result<String> {
        self.count_term()?;
        let field = self.column(name)?;
        let column = quote(&field.name);
        let is_text = field.field_type == FieldType::Text;
        let sql = match (operator, operand) {
            ("eq", Value::Null) => return Ok(format!("{column} IS NULL")),
            ("ne", Value::Null) => return Ok(format!("{column} IS NOT NULL")),
            ("in", Value::List(items)) if items.is_empty() => return Ok("FALSE".into()),
            ("in", Value::List(items)) => {
                items.iter().try_for_each(|item| self.bind(field, item))?;
                return Ok(format!("{column} IN ({})", placeholders(items.len())));
            }
            ("in", _) => {
                return Err(invalid(format!("`in` has the value {}", describe(operand)), "give it a list"));
            }
            ("eq", _) => format!("{column} = ?"),
            ("ne", _) => format!("({column} <> ? OR {column} IS NULL)"),
            ("lt", _) => format!("{column} < ?"),
            ("lte", _) => format!("{column} <= ?"),
            ("gt", _) => format!("{column} > ?"),
            ("gte", _) => format!("{column} >= ?"),
            // LIKE has wildcards, and ignores case in SQLite only.
            ("starts_with" | "contains", _) if is_text => {
                let position = if self.dialect == SqlDialect::Sqlite { "instr" } else { "strpos" };
                format!("{position}({column}, ?) {}", if operator == "contains" { "> 0" } else { "= 1" })
            }
            _ => {
                let message = format!(
                    "the field `{name}` of the type {} has no operator `{}`",
                    field.field_type,
                    excerpt(operator)
                );
                return Err(invalid(message, format!("use one of {OPERATORS}; the last two need text")));
            }
        };
        self.bind(field, operand).map(|()| sql)
    }

    fn bind(&mut self, field: &FieldSchema, operand: &Value) -> Result<()> {
        check_comparable(field)?;
        if self.values.len() >= MAX_OPERANDS {
            return Err(invalid(
                format!("the filter has more than {MAX_OPERANDS} values (a fixed limit)"),
                "split the query",
            ));
        }
        let value = field.field_type.normalize(operand).map_err(|problem| {
            invalid(
                format!("a filter on the field `{}` {problem}", field.name),
                "use a value that the field can have",
            )
        })?;
        self.values.push(field.field_type.to_sql(&value)?);
        Ok(())
    }

    fn order(&self, order_by: &[Text]) -> Result<String> {
        let fields = self.codec.schema.fields.len();
        if order_by.len() > fields {
            let message = format!("the order has {} fields, and the model only {fields}", order_by.len());
            return Err(invalid(message, "name each field once"));
        }
        let mut terms = Vec::new();
        for entry in order_by {
            let descending = entry.strip_prefix('-');
            let field = self.column(descending.unwrap_or(entry))?;
            check_comparable(field)?;
            let direction = if descending.is_some() { "DESC NULLS LAST" } else { "ASC NULLS FIRST" };
            terms.push(format!("{} {direction}", quote(&field.name)));
        }
        terms.push(quote(&self.codec.definition.key.field.name));
        Ok(terms.join(", "))
    }

    /// Returns the stored form of the program's field `name`.
    fn column(&self, name: &str) -> Result<&'a FieldSchema> {
        let RecordCodec { schema, definition } = self.codec;
        let unknown = || {
            invalid(format!("the query names the unknown field `{}`", excerpt(name)), schema.list_fields())
        };
        Ok(&definition.column_of(schema.field(name).ok_or_else(unknown)?)?.1.field)
    }

    fn count_term(&mut self) -> Result<()> {
        self.terms += 1;
        if self.terms > MAX_TERMS {
            return Err(invalid(
                format!("the filter has more than {MAX_TERMS} parts (a fixed limit)"),
                "use `in` for a list of values",
            ));
        }
        Ok(())
    }
}

fn check_comparable(field: &FieldSchema) -> Result<()> {
    if field.field_type != FieldType::Json {
        return Ok(());
    }
    let message = format!("the field `{}` is stored as json, which has no order and no equality", field.name);
    Err(invalid(message, "test it for null, or store the part that queries need in a field of its own"))
}

fn combine(terms: &[String], operator: &str, empty: &str) -> String {
    if terms.is_empty() { empty.into() } else { format!("({})", terms.join(operator)) }
}

fn invalid(message: String, hint: impl Into<String>) -> Error {
    Error::invalid("model.query", message).with_hint(hint)
}

//! Parses connection strings.

use kailash_core::{Error, Result};

const FORMAT_HINT: &str = "use sqlite:PATH, sqlite::memory:, postgres://USER@HOST:PORT/DATABASE or \
                           mysql://USER@HOST:PORT/DATABASE, or a reference env:NAME or file:PATH";

/// A parsed connection string.
#[derive(PartialEq, Eq)]
pub enum DatabaseLocation {
    /// A SQLite file.
    File(String),
    /// An in-memory SQLite database.
    Memory,
    /// A PostgreSQL server, with its URL in the form that the driver parses.
    Postgres(String),
    /// A MySQL or MariaDB server, with its URL in the form that the driver parses.
    MySql(String),
}

impl DatabaseLocation {
    /// Parses `text`. Errors never contain it.
    ///
    /// # Errors
    /// Kind `Invalid`, code `sql.address`.
    pub fn parse(text: &str) -> Result<Self> {
        let invalid = |message: &str| Error::invalid("sql.address", message).with_hint(FORMAT_HINT);
        let (scheme, rest) = text
            .trim()
            .split_once(':')
            .ok_or_else(|| invalid("the connection string is not a database address"))?;
        // As in SQLAlchemy, the scheme may name a driver: `postgresql+psycopg`.
        match scheme.split('+').next().unwrap_or_default() {
            "sqlite" => {
                let path = rest.strip_prefix("///").or_else(|| rest.strip_prefix("//")).unwrap_or(rest);
                match path {
                    ":memory:" => Ok(Self::Memory),
                    "" if rest == "//" => Ok(Self::Memory),
                    "" => Err(invalid("the address names no file")),
                    path if path.contains('?') => {
                        Err(invalid("SQLite options are not supported in the address; see `read_only`"))
                    }
                    path => Ok(Self::File(path.to_owned())),
                }
            }
            "postgres" | "postgresql" if rest.starts_with("//") => {
                Ok(Self::Postgres(format!("postgres:{rest}")))
            }
            "postgres" | "postgresql" => Err(invalid("the address of a server must start with postgres://")),
            "mysql" | "mariadb" if rest.starts_with("//") => Ok(Self::MySql(format!("mysql:{rest}"))),
            "mysql" | "mariadb" => Err(invalid("the address of a server must start with mysql://")),
            _ => Err(invalid("only SQLite, PostgreSQL, MySQL and MariaDB are supported")),
        }
    }
}

/// Returns the error for an address that the driver rejects. It omits the address and the driver's message, which may
/// contain a password.
pub fn invalid_address() -> Error {
    Error::invalid("sql.address", "cannot parse the database address").with_hint(
        "use SCHEME://USER:PASSWORD@HOST:PORT/DATABASE, and percent-encode characters such as @ and / within a part",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sqlalchemy_addresses_are_parsed() {
        let parse = |text| DatabaseLocation::parse(text).ok();
        let file = |path: &str| Some(DatabaseLocation::File(path.into()));
        assert!(parse("sqlite:a.db") == file("a.db") && parse("sqlite:/a.db") == file("/a.db"));
        assert!(parse("sqlite:///a.db") == file("a.db") && parse("sqlite:////a.db") == file("/a.db"));
        assert!(parse("sqlite://a.db") == file("a.db") && parse("sqlite+aiosqlite:///a.db") == file("a.db"));
        for text in ["sqlite::memory:", "sqlite://", "sqlite:///:memory:"] {
            assert!(parse(text) == Some(DatabaseLocation::Memory), "{text}");
        }
        let server = DatabaseLocation::Postgres("postgres://app@db/shop".into());
        assert!(parse("postgresql+asyncpg://app@db/shop") == Some(server));
        for text in ["mysql://app@db/shop", "mariadb://app@db/shop", "mysql+pymysql://app@db/shop"] {
            assert!(parse(text) == Some(DatabaseLocation::MySql("mysql://app@db/shop".into())), "{text}");
        }
    }

    #[test]
    fn unsupported_and_incomplete_addresses_are_rejected() {
        for text in [
            "oracle://db/shop",
            "mysql:shop",
            "shop.db",
            "sqlite:",
            "sqlite:a.db?mode=ro",
            "postgres:shop",
            "",
        ] {
            let error = DatabaseLocation::parse(text).err().unwrap();
            assert_eq!(error.code(), "sql.address", "{text}");
        }
    }
}

//! A private PgBouncer in front of a test server, with default settings except for its pool.

use std::{
    io::{BufRead, BufReader},
    process::Child,
};

use kailash_core::testing::reserve_address;

use super::postgres::{PASSWORD, TestServer, shell};

const SCRIPT: &str = r#"
trap '' INT
echo "\"kailash\" \"$PASSWORD\"" > users
printf '%s\n' "[databases]" "postgres = host=127.0.0.1 port=$SERVER_PORT" "[pgbouncer]" "listen_addr = 127.0.0.1" \
  "listen_port = $PORT" "unix_socket_dir =" "auth_type = scram-sha-256" "auth_file = users" "$POOL" > pgbouncer.ini
pgbouncer pgbouncer.ini > log 2>&1 &
until grep -qs 'process up' log || ! kill -0 $!; do sleep 0.02; done
if kill -0 $!; then echo done; else tail -n 1 log; fi
read -r _
kill $!
wait
rm -rf "$DIR"
"#;

/// A PgBouncer that ends when it is dropped, or when this process does.
pub struct PgBouncer {
    port: u16,
    shell: Child,
}

impl PgBouncer {
    /// Pools at most `size` sessions of the database `postgres` in `mode`. Consecutive transactions get different sessions.
    pub fn start(server: &TestServer, mode: &str, size: usize) -> Self {
        let port = reserve_address().port();
        let mut command = shell(SCRIPT);
        command.env("PORT", port.to_string()).env("SERVER_PORT", server.port.to_string());
        command
            .env("POOL", format!("pool_mode = {mode}\ndefault_pool_size = {size}\nserver_round_robin = 1"));
        let mut shell = command.env("PASSWORD", PASSWORD).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(shell.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line.trim(), "done", "cannot start PgBouncer: install the package pgbouncer");
        Self { port, shell }
    }

    /// The address of `database`, password included.
    pub fn address(&self, database: &str) -> String {
        format!("postgres://kailash:{PASSWORD}@127.0.0.1:{}/{database}", self.port)
    }
}

impl Drop for PgBouncer {
    fn drop(&mut self) {
        // Closes the shell's input first.
        self.shell.wait().unwrap();
    }
}

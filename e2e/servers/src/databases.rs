//! PostgreSQL and MariaDB test servers.

use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;

use broker_config::SqlSource;
use rustix::process::{Signal, geteuid};
use test_kit::program;

use crate::server::{Server, Site, run};
use crate::{DATABASE, PASSWORD, USER};

/// PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;

/// PostgreSQL with an empty [`DATABASE`] for [`USER`]. Its directory contains its socket.
pub struct Postgres {
    /// The process.
    pub server: Server,
    psql: PathBuf,
}

impl Postgres {
    /// Starts the server; `None` if it is not installed.
    pub fn start() -> Option<Self> {
        let (initdb, psql, site) = (program("initdb")?, program("psql")?, Site::new());
        let mut init = site.command(
            &initdb,
            "-D data -U postgres -E UTF8 --no-sync --auth-local=trust --auth-host=scram-sha-256",
        );
        let arguments = format!(
            "-D data -h 127.0.0.1 -p {} -k @ -F -l --ssl_cert_file=@/cert.pem --ssl_key_file=@/key.pem
             --shared_preload_libraries=pg_stat_statements",
            site.port
        );
        let mut serve = site.command(initdb.with_file_name("postgres"), &arguments);
        if geteuid().is_root() {
            for name in ["", "cert.pem", "key.pem"] {
                std::os::unix::fs::chown(site.path(name), Some(NOBODY), None).expect("own file");
            }
            init.uid(NOBODY).gid(NOBODY);
            serve.uid(NOBODY).gid(NOBODY);
        }
        run(&mut init, "");
        let mut this = Self { server: site.serve(serve, "ready to accept", Signal::INT), psql };
        // SIGKILL would leave the processes of the connections running.
        this.server.crash = Signal::QUIT;
        let setup = format!(
            "CREATE USER {USER} PASSWORD '{PASSWORD}' IN ROLE pg_read_all_data, pg_write_all_data;
             CREATE DATABASE {DATABASE}; CREATE EXTENSION pg_stat_statements;"
        );
        this.sql_in("postgres", &setup);
        Some(this)
    }

    fn sql_in(&self, database: &str, statements: &str) -> String {
        let port = self.server.port();
        let arguments = format!("-XqAt -v ON_ERROR_STOP=1 -h @ -p {port} -U postgres {database}");
        run(&mut self.server.site.command(&self.psql, &arguments), statements)
    }

    /// Runs statements as the administrator, and returns their rows.
    pub fn sql(&self, statements: &str) -> String {
        self.sql_in(DATABASE, statements)
    }

    /// The server's count of statements run by [`USER`], excluding transaction control.
    pub fn questions(&self) -> u64 {
        let count = format!(
            "SELECT coalesce(sum(calls), 0) FROM pg_stat_statements WHERE userid = '{USER}'::regrole \
             AND query !~ '^(BEGIN|SAVEPOINT|DEALLOCATE|COMMIT)'"
        );
        self.sql_in("postgres", &count).parse().expect("a number")
    }

    /// An identity provider that queries this server over TLS.
    pub fn source(&self, query: &str) -> SqlSource {
        sql_source(&self.server, query)
    }
}

/// MariaDB with an empty [`DATABASE`] for [`USER`]. Its socket is `socket` in its directory.
pub struct MariaDb {
    /// The process.
    pub server: Server,
}

impl MariaDb {
    /// Starts the server; `None` if it is not installed.
    pub fn start() -> Option<Self> {
        let (install, serve) = (program("mariadb-install-db")?, program("mariadbd")?);
        let site = Site::new();
        let common = format!(
            "--no-defaults --datadir=@/data --tmpdir=@ --innodb-log-file-size=8M --debug-no-sync
             --skip-name-resolve {}",
            if geteuid().is_root() { "--user=root" } else { "" }
        );
        let arguments = format!("{common} --skip-test-db --auth-root-authentication-method=normal");
        run(&mut site.command(install, &arguments), "");
        let setup = format!(
            "CREATE DATABASE IF NOT EXISTS {DATABASE} CHARACTER SET utf8mb4;
             GRANT SELECT, INSERT, UPDATE, DELETE ON {DATABASE}.* TO {USER} IDENTIFIED BY '{PASSWORD}';\n"
        );
        site.write("setup.sql", &setup);
        let arguments = format!(
            "{common} --bind-address=127.0.0.1 --port={} --port-open-timeout=30 --socket=@/socket
             --init-file=@/setup.sql --ssl-cert=@/cert.pem --ssl-key=@/key.pem",
            site.port
        );
        let serve = site.command(serve, &arguments);
        Some(Self { server: site.serve(serve, "ready for connections", Signal::KILL) })
    }

    /// Runs statements as the administrator, and returns their rows.
    pub fn sql(&self, statements: &str) -> String {
        let arguments = format!(
            "--no-defaults --default-character-set=utf8mb4 -NB -S @/socket -u root {DATABASE}"
        );
        run(&mut self.server.site.command("mariadb", &arguments), statements)
    }

    /// An identity provider that queries this server over TLS.
    pub fn source(&self, query: &str) -> SqlSource {
        sql_source(&self.server, query)
    }
}

fn sql_source(server: &Server, query: &str) -> SqlSource {
    SqlSource {
        address: server.address(),
        database: DATABASE.into(),
        username: Some(USER.into()),
        password: Some(PASSWORD.into()),
        query: query.into(),
        tls: server.tls(),
        ..SqlSource::default()
    }
}

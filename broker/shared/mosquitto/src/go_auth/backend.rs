//! Translates a mosquitto-go-auth backend to an identity provider. Pure.

use std::net::IpAddr;
use std::path::PathBuf;

use broker_config::{
    GroupNames, HttpRequest, HttpResponse, HttpSource, JwtSource, LdapSource, ProviderConfig,
    RawProvider, RedisLayout, RedisSource, RemoteTls, Secret, SqlSource, TlsMode, TokenFrom,
    host_and_port,
};

use super::options::Options;

/// The checks that a backend is registered for.
#[derive(Clone, Copy, Default)]
pub(super) struct Checks {
    pub(super) user: bool,
    pub(super) superuser: bool,
    pub(super) acl: bool,
}

impl Checks {
    pub(super) fn read(options: &mut Options<'_>, prefix: &str) -> Self {
        const ALL: [&str; 3] = ["user", "superuser", "acl"];
        let name = format!("{prefix}_register");
        let listed = options.list(&name).unwrap_or_else(|| ALL.to_vec());
        if listed.iter().any(|check| !ALL.contains(check)) {
            options.refuse(&name, "list only user, superuser and acl");
        }
        let [user, superuser, acl] = ALL.map(|check| listed.contains(&check));
        let is_disabled = options.is_set("disable_superuser")
            | options.is_set(&format!("{prefix}_disable_superuser"));
        Self { user, superuser: superuser && !is_disabled, acl }
    }
}

/// The permissions that a backend grants.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Permissions {
    None,
    /// Permissions that its server returns at login, or grants per topic.
    Asked,
    /// Every topic, to its own users.
    OpenToItsUsers,
    /// Every topic, to the users of all backends.
    Open,
}

/// A backend other than `files`.
pub(super) struct Backend {
    pub(super) provider: RawProvider,
    pub(super) checks: Checks,
    pub(super) permissions: Permissions,
}

#[derive(Clone, Copy)]
enum Database {
    Postgres,
    Mysql,
}

impl Backend {
    /// Returns `None` on error. Without `decides_permissions`, the backend only checks passwords.
    pub(super) fn read(
        options: &mut Options<'_>,
        name: &str,
        decides_permissions: bool,
    ) -> Option<Self> {
        let faults = options.errors.len();
        let prefix = if name == "postgres" { "pg" } else { name };
        let mut checks = Checks::read(options, prefix);
        checks.superuser &= decides_permissions;
        checks.acl &= decides_permissions;
        let provider = RawProvider { name: name.to_owned(), ..RawProvider::default() };
        let mut own = Self { provider, checks, permissions: Permissions::None };
        match name {
            "postgres" => {
                own.provider.postgresql = Some(own.read_sql(options, Database::Postgres, prefix))
            }
            "mysql" => own.provider.mysql = Some(own.read_sql(options, Database::Mysql, prefix)),
            "redis" => own.provider.redis = Some(own.read_redis(options)),
            "http" => own.provider.http = Some(own.read_http(options, name)),
            "ldap" => own.provider.ldap = Some(own.read_ldap(options)),
            "jwt" => own.provider.jwt = Some(own.read_jwt(options)?),
            _ => {
                let known = "files, postgres, mysql, redis, http, ldap or jwt";
                options.refuse("backends", &format!("{name:?} is not supported; use {known}"));
            }
        }
        if options.errors.len() > faults {
            return None;
        }
        if let Err(error) = ProviderConfig::try_from(own.provider.clone()) {
            let why = format!("{name} has an invalid {error}");
            options.refuse("backends", &why);
            return None;
        }
        Some(own)
    }

    /// Keeps an authorisation option if the backend is registered for its check.
    fn if_registered(&mut self, is_registered: bool, text: Option<&str>) -> Option<String> {
        let text = text.filter(|_| is_registered)?;
        self.permissions = Permissions::Asked;
        Some(text.to_owned())
    }

    /// The plugin allows everything if a backend checks topics, but lacks the option for it.
    fn allow_if_absent(
        &mut self,
        options: &mut Options<'_>,
        missing: &str,
        permissions: Permissions,
    ) {
        if self.checks.acl {
            self.permissions = permissions;
            options.warn_of_open_topics(missing);
        }
    }

    fn read_sql(
        &mut self,
        options: &mut Options<'_>,
        database: Database,
        prefix: &str,
    ) -> SqlSource {
        let (superuser, acl) = (format!("{prefix}_superquery"), format!("{prefix}_aclquery"));
        let source = SqlSource {
            query: options.required(&format!("{prefix}_userquery")).to_owned(),
            first_row: true,
            superuser_query: self.if_registered(self.checks.superuser, options.text(&superuser)),
            acl_query: self.if_registered(self.checks.acl, options.text(&acl)),
            salt_encoding: options.salt_encoding(prefix),
            ..connection(options, database, prefix)
        };
        if source.acl_query.is_none() {
            self.allow_if_absent(options, &acl, Permissions::Open);
        }
        source
    }

    fn read_redis(&mut self, options: &mut Options<'_>) -> RedisSource {
        let cluster = options.first_word("redis_mode") == Some("cluster");
        let (mut address, mut database) =
            (options.address("redis", 6379), options.number("redis_db").unwrap_or(1));
        if cluster {
            // The plugin reads the first name, but its manual documents the second.
            let nodes = options.text_or_legacy("redis_cluster_addresses", "redis_addresses");
            (address, database) =
                (nodes.unwrap_or_else(|| options.required("redis_cluster_addresses")).into(), 0);
        }
        if self.checks.superuser || self.checks.acl {
            self.permissions = Permissions::Asked;
        }
        RedisSource {
            address,
            cluster,
            database,
            password: options.text("redis_password").map(Secret::from),
            layout: RedisLayout::GoAuth,
            superusers: self.checks.superuser,
            acls: self.checks.acl,
            salt_encoding: options.salt_encoding("redis"),
            tls: tls(TlsMode::Disable),
            ..RedisSource::default()
        }
    }

    /// The web service of the backend `http`, or of `jwt` in its remote mode.
    fn read_http(&mut self, options: &mut Options<'_>, prefix: &str) -> HttpSource {
        let name = |name: &str| format!("{prefix}_{name}");
        let (scheme, port, mode) =
            match (options.is_set(&name("with_tls")), options.is_set(&name("verify_peer"))) {
                (false, _) => ("http", 80, TlsMode::Disable),
                (true, false) => ("https", 443, TlsMode::Require),
                (true, true) => ("https", 443, TlsMode::VerifyFull),
            };
        options.required(&name("host"));
        let is_jwt = prefix == "jwt";
        options.choice(if is_jwt { "jwt_http_method" } else { "http_method" }, &[("POST", ())]);
        let address = options.address(prefix, port);
        let url = |path: &str| format!("{scheme}://{address}{path}");
        if !is_jwt {
            self.provider.timeout_milliseconds =
                options.number::<u32>("http_timeout").map(|seconds| seconds.clamp(1, 60) * 1_000);
        }
        let requests = [("json", HttpRequest::Json), ("form", HttpRequest::Form)];
        let responses = [
            ("status", HttpResponse::Status),
            ("json", HttpResponse::Json),
            ("text", HttpResponse::Text),
        ];
        let superuser =
            self.if_registered(self.checks.superuser, options.text(&name("superuser_uri")));
        let acl = self.if_registered(self.checks.acl, options.text(&name("aclcheck_uri")));
        let agent = options.text(&name("user_agent")).into_iter();
        HttpSource {
            url: url(options.required(&name("getuser_uri"))),
            superuser_url: superuser.as_deref().map(url),
            acl_url: acl.as_deref().map(url),
            request: options.choice(&name("params_mode"), &requests).unwrap_or_default(),
            response: options
                .choice(&name("response_mode"), &responses)
                .unwrap_or(HttpResponse::Status),
            headers: agent.map(|agent| ("user-agent".to_owned(), agent.into())).collect(),
            tls: tls(mode),
            ..HttpSource::default()
        }
    }

    fn read_ldap(&mut self, options: &mut Options<'_>) -> LdapSource {
        let filter = |text: &str| text.replace("%[1]s", "%s").replace("%s", "{username}");
        let base = options.text_or_legacy("ldap_user_dn", "ldap_base_dn");
        let group_base = options.text_or_legacy("ldap_group_dn", "ldap_group_base_dn");
        let group_filter = options.text("ldap_group_filter").unwrap_or("(member=%s)");
        let topic = options.text("ldap_acl_topic_pattern_attribute");
        let access = options.text("ldap_acl_acc_attribute");
        let superuser =
            self.if_registered(self.checks.superuser, options.text("ldap_superuser_filter"));
        let acl_topic_attribute =
            self.if_registered(self.checks.acl && group_base.is_some(), topic);
        if topic.is_none() && access.is_none() {
            self.allow_if_absent(options, "ldap_acl_topic_pattern_attribute", Permissions::Open);
        }
        let has_acls = acl_topic_attribute.is_some();
        LdapSource {
            url: options.text("ldap_url").unwrap_or("ldap://localhost:389").to_owned(),
            bind_dn: options.text("ldap_bind_dn").map(Secret::from),
            bind_password: options.text("ldap_bind_password").map(Secret::from),
            base_dn: base.unwrap_or_else(|| options.required("ldap_user_dn")).to_owned(),
            user_filter: Some(filter(options.required("ldap_user_filter"))),
            username_attribute: Some(String::new()),
            group_base_dn: group_base.filter(|_| has_acls).map(str::to_owned),
            group_filter: has_acls.then(|| filter(group_filter)),
            group_names: GroupNames::None,
            superuser_filter: superuser.as_deref().map(filter),
            acl_topic_attribute,
            acl_access_attribute: access.filter(|_| has_acls).map(str::to_owned),
            tls: tls(TlsMode::Disable),
            ..LdapSource::default()
        }
    }

    fn read_jwt(&mut self, options: &mut Options<'_>) -> Option<JwtSource> {
        let earlier = if options.is_set("jwt_remote") { "remote" } else { "local" };
        let mode = options.first_word("jwt_mode").unwrap_or(earlier);
        if !matches!(mode, "local" | "remote") {
            options.refuse(
                "jwt_mode",
                "use local or remote, or a jwt identity provider in broker.toml",
            );
            return None;
        }
        let has_username = options.first_word("jwt_userfield") == Some("Username");
        let mut source = JwtSource {
            username_claim: has_username.then(|| "username".to_owned()),
            groups_claim: Some(String::new()),
            token_from: TokenFrom::Username,
            allow_missing_expiry: true,
            leeway_seconds: Some(0),
            ..JwtSource::default()
        };
        if mode == "local" || options.is_set("jwt_parse_token") {
            source.secret = Some(options.required("jwt_secret").into());
        }
        for name in ["jwt_skip_user_expiration", "jwt_skip_acl_expiration"] {
            if options.is_set(name) && source.secret.is_some() {
                options
                    .warn(name, "token expiry is always enforced; renew tokens before they expire");
            }
        }
        match mode {
            "local" => self.read_jwt_database(options, &mut source),
            _ => source.service = Some(Box::new(self.read_http(options, "jwt"))),
        }
        Some(source)
    }

    fn read_jwt_database(&mut self, options: &mut Options<'_>, source: &mut JwtSource) {
        let choices =
            [("postgres", (Database::Postgres, "pg")), ("mysql", (Database::Mysql, "mysql"))];
        let (database, shared) = options.choice("jwt_db", &choices).unwrap_or(choices[0].1);
        // Earlier versions of the plugin use the connection options of the database's backend.
        let own = format!("jwt_{shared}");
        let mut names_database = |prefix: &str| options.text(&format!("{prefix}_dbname")).is_some();
        let prefix = if !names_database(&own) && names_database(shared) { shared } else { &own };
        let superuser = options.text_or_legacy(&format!("{own}_superquery"), "jwt_superquery");
        let acl = options.text_or_legacy(&format!("{own}_aclquery"), "jwt_aclquery");
        let sql = Some(Box::new(SqlSource {
            query: options.required("jwt_userquery").to_owned(),
            superuser_query: self.if_registered(self.checks.superuser, superuser),
            acl_query: self.if_registered(self.checks.acl, acl),
            ..connection(options, database, prefix)
        }));
        if acl.is_none() {
            self.allow_if_absent(options, &format!("{own}_aclquery"), Permissions::OpenToItsUsers);
        }
        match database {
            Database::Postgres => source.postgresql = sql,
            Database::Mysql => source.mysql = sql,
        }
    }
}

fn tls(mode: TlsMode) -> RemoteTls {
    RemoteTls { mode, ..RemoteTls::default() }
}

/// The connection settings of a database, without queries.
fn connection(options: &mut Options<'_>, database: Database, prefix: &str) -> SqlSource {
    use TlsMode::{Disable, Require, VerifyCa, VerifyFull};
    let name = |name: &str| format!("{prefix}_{name}");
    let (address, mode) = match database {
        Database::Postgres => {
            let address = options.address(prefix, 5432);
            let modes = [
                ("disable", Disable),
                ("require", Require),
                ("verify-ca", VerifyCa),
                ("verify-full", VerifyFull),
            ];
            // The plugin's default changed from disable to verify-full in its version 2.
            let mode = options.choice(&name("sslmode"), &modes);
            let mode = mode.or(is_local(&address).then_some(Disable));
            if mode.is_none() {
                let message =
                    "not set, so verify-full applies; set disable for a server without TLS";
                options.warn(&name("sslmode"), message);
            }
            (address, mode.unwrap_or(VerifyFull))
        }
        Database::Mysql => {
            let address = match options.choice(&name("protocol"), &[("tcp", false), ("unix", true)])
            {
                Some(true) => options.required(&name("socket")).to_owned(),
                _ => options.address(prefix, 3306),
            };
            let modes = [
                ("false", Disable),
                ("disable", Disable),
                ("skip-verify", Require),
                ("true", VerifyFull),
                ("custom", VerifyFull),
            ];
            (address, options.choice(&name("sslmode"), &modes).unwrap_or(Disable))
        }
    };
    let [ca_file, certificate_file, key_file] = ["sslrootcert", "sslcert", "sslkey"]
        .map(|file| options.text(&name(file)).filter(|_| mode != Disable).map(PathBuf::from));
    // PostgreSQL's clients verify the chain as soon as they have a root certificate.
    let verifies = matches!(database, Database::Postgres) && mode == Require && ca_file.is_some();
    let mode = if verifies { VerifyCa } else { mode };
    SqlSource {
        address,
        database: options.required(&name("dbname")).to_owned(),
        username: Some(options.required(&name("user")).into()),
        password: options.text(&name("password")).map(Secret::from),
        tls: RemoteTls { mode, ca_file, certificate_file, key_file },
        ..SqlSource::default()
    }
}

/// Whether a server's address is a Unix socket or on loopback.
fn is_local(address: &str) -> bool {
    let is_loopback =
        |host: &str| host.parse().map_or(host == "localhost", |ip: IpAddr| ip.is_loopback());
    address.starts_with('/') || host_and_port(address, 1).is_some_and(|(host, _)| is_loopback(host))
}

//! Reads the built-in database's users and the API keys.

use std::collections::BTreeMap;

use broker_config::text_decoding::{UNREADABLE, UNREADABLE_ADVICE};
use broker_core::types::ClientId;
use broker_policy::PasswordHash;
use data_encoding::HEXLOWER;
use operator_migration::Difference::{Different, Translated, Unsupported};
use operator_migration::{
    ClientCertificates, Error, Listener, Location, Password, Plan, Setting, User, file_name,
    has_suffix,
};
use serde_json::Value;

use crate::erlang::Term;
use crate::listeners::Listeners;
use crate::{Source, is_enabled};

const DEFAULT_FILE: &str = "${EMQX_ETC_DIR}/auth-built-in-db-bootstrap.csv";
const CANNOT_PUBLISH: &str = "These API keys cannot publish, so they are omitted. To read the cluster's state, use the admin API";

/// How an authenticator hashes passwords.
pub(super) enum Scheme {
    /// The password, with the salt at this position.
    Plain(String),
    Bcrypt,
    /// A scheme of [`PasswordHash::from_emqx`], and whether it is weak.
    Hex(String, bool),
}

impl Scheme {
    pub(super) fn of(authenticator: &Setting<'_>) -> Result<Self, Error> {
        let algorithm = authenticator.get("password_hash_algorithm");
        let position = algorithm
            .get("salt_position")
            .one_of(&["prefix", "suffix", "disable"])?
            .replace("disable", "none");
        // Neither is needed for verification.
        ["salt_rounds", "dk_length"]
            .iter()
            .try_for_each(|key| algorithm.get(key).text().map(drop))?;
        Ok(match algorithm.get("name").text_or("sha256")? {
            "plain" => Self::Plain(position),
            "bcrypt" => Self::Bcrypt,
            "pbkdf2" => {
                let iterations = algorithm.get("iterations").number()?.unwrap_or(4_096);
                Self::Hex(
                    format!("{}:{iterations}", algorithm.required("mac_fun")?),
                    iterations < Password::ITERATIONS_STRONG,
                )
            }
            name @ ("md5" | "sha" | "sha256" | "sha512") => {
                Self::Hex(format!("{name}:{position}"), true)
            }
            _ => {
                return Err(algorithm
                    .get("name")
                    .error("must be plain, md5, sha, sha256, sha512, bcrypt or pbkdf2"));
            }
        })
    }

    fn password(&self, hash: &[u8], salt: &[u8]) -> Result<Password, String> {
        let text = String::from_utf8_lossy(hash);
        let parsed = match self {
            Self::Plain(position) => {
                let password = match position.as_str() {
                    "prefix" => hash.strip_prefix(salt),
                    "suffix" => hash.strip_suffix(salt),
                    _ => Some(hash),
                };
                return password
                    .map(|it| Password::Plain(it.to_vec()))
                    .ok_or_else(|| "the password lacks its salt".to_owned());
            }
            Self::Bcrypt => {
                PasswordHash::parse_any(text.trim()).map(|hash| Password::Hash(hash, false))
            }
            Self::Hex(scheme, is_weak) => PasswordHash::from_emqx(scheme, text.trim(), salt)
                .map(|hash| Password::Hash(hash, *is_weak)),
        };
        parsed.map_err(|error| format!("{error}, and password_hash_algorithm"))
    }
}

/// A user's fields by name.
type Row = (BTreeMap<String, Vec<u8>>, Location);

pub(crate) fn is_user_file(text: &str) -> bool {
    let header = text
        .lines()
        .find(|line| !line.trim().is_empty() && !line.starts_with("sep="))
        .unwrap_or_default();
    let mut columns = header.split([',', ';', '\t']).map(|name| name.trim().trim_matches('"'));
    columns.any(|name| name.eq_ignore_ascii_case("user_id"))
        || text.trim_start().starts_with('[') && text.contains("\"user_id\"")
}

fn read_file(name: &str, text: &str) -> Result<Vec<Row>, Error> {
    let file = Location::of(name);
    if let Some(line) = text.lines().position(|line| line.contains(UNREADABLE)) {
        return Err(file.plus(line + 1).error(UNREADABLE_ADVICE));
    }
    if text.trim_start().starts_with('[') {
        let invalid = |error: serde_json::Error| {
            file.plus(error.line()).error("this is not a JSON array of users")
        };
        let users: Vec<BTreeMap<String, Value>> = serde_json::from_str(text).map_err(invalid)?;
        let mut lines = (1..)
            .zip(text.lines())
            .flat_map(|(number, line)| line.matches("\"user_id\"").map(move |_| number));
        let bytes = |value: Value| {
            value.as_str().map_or_else(|| value.to_string(), str::to_owned).into_bytes()
        };
        let row = |user: BTreeMap<_, Value>| {
            user.into_iter()
                .filter(|(_, it)| !it.is_null())
                .map(|(key, value)| (key, bytes(value)))
                .collect()
        };
        return Ok(users
            .into_iter()
            .map(|user| (row(user), file.plus(lines.next().unwrap_or(0))))
            .collect());
    }
    // Spreadsheets may name the separator in a line of its own.
    let text = text
        .strip_prefix("sep=")
        .map_or(text, |rest| &rest[rest.find('\n').unwrap_or(rest.len())..]);
    let header = text.lines().find(|line| !line.trim().is_empty()).unwrap_or_default();
    let separator = header.bytes().find(|byte| b",;\t".contains(byte)).unwrap_or(b',');
    let mut reader = csv::ReaderBuilder::new()
        .delimiter(separator)
        .trim(csv::Trim::All)
        .flexible(true)
        .from_reader(text.as_bytes());
    let line =
        |position: Option<&csv::Position>| file.plus(position.map_or(0, |it| it.line() as usize));
    let invalid = |error: csv::Error| line(error.position()).error("this is not a CSV record");
    let names =
        Vec::from_iter(reader.headers().map_err(invalid)?.iter().map(str::to_ascii_lowercase));
    let mut rows = Vec::new();
    for record in reader.records() {
        let record = record.map_err(invalid)?;
        if record.iter().skip(names.len()).any(|field| !field.is_empty()) {
            return Err(line(record.position()).error("this record has more fields than the header: quote those that contain the separator"));
        }
        if record.iter().any(|field| !field.is_empty()) {
            rows.push((
                names.iter().cloned().zip(record.iter().map(Into::into)).collect(),
                line(record.position()),
            ));
        }
    }
    Ok(rows)
}

/// The input's user files, apart from the sample that EMQX ships.
pub(super) fn user_files<'a>(source: &'a Source<'_>) -> impl Iterator<Item = &'a str> {
    let has_users = |text: String| is_user_file(&text) && text.contains("password");
    source.input.names().filter(move |name| {
        [".csv", ".json"].iter().any(|it| has_suffix(name, it))
            && file_name(name) != file_name(DEFAULT_FILE)
            && source.input.text(name).is_ok_and(has_users)
    })
}

fn exported(source: &Source<'_>, plan: &mut Plan<'_>) -> Result<Vec<Row>, Error> {
    let mut rows = Vec::new();
    for (row, at) in source.rows("emqx_authn_mnesia")? {
        let [key, hash, salt, superuser, ..] = &row[..] else {
            return Err(at.error("this user has an unknown format"));
        };
        if let Some(("mqtt:global", name)) = key.tagged() {
            let bytes = |term: &Term| {
                term.bytes().or(term.text().map(str::as_bytes)).unwrap_or_default().to_vec()
            };
            let fields = [
                ("user_id", name),
                ("password_hash", hash),
                ("salt", salt),
                ("is_superuser", superuser),
            ];
            rows.push((
                fields.into_iter().map(|(name, term)| (name.to_owned(), bytes(term))).collect(),
                at,
            ));
        } else {
            plan.note_line(
                Unsupported,
                "The users of gateways and single listeners are omitted",
                &at,
            );
        }
    }
    Ok(rows)
}

/// The setting that makes EMQX replace client IDs, and whether it uses the username.
pub(super) fn replaces_client_id<'a>(
    source: &'a Source<'_>,
) -> Result<Option<(Setting<'a>, bool)>, Error> {
    let [flag, expression] =
        ["use_username_as_clientid", "clientid_override"].map(|key| source.mqtt(key));
    Ok(match (flag.flag(false)?, expression.text_or("disabled")?) {
        (false, "disabled") => None,
        (true, "disabled") => Some((flag, true)),
        (_, text) => Some((expression, text == "username")),
    })
}

/// Whether a bootstrap file still counts. Its entries may have been revoked since, as the table shows.
fn is_current(source: &Source<'_>, file: &str, table: &str, plan: &mut Plan<'_>) -> bool {
    let is_exported = source.table(table).is_some();
    if is_exported {
        let text = "These bootstrap files were not read, because the export has the current users and API keys";
        plan.report.about(Different, text, file);
    }
    !is_exported
}

/// Keeps the password column that `bootstrap_type` selects. Without that setting, either will do.
fn select_password(rows: &mut [Row], kind: &Setting<'_>, is_hashed: bool, plan: &mut Plan<'_>) {
    let [used, ignored] =
        if is_hashed { ["password_hash", "password"] } else { ["password", "password_hash"] };
    for (fields, at) in rows {
        if fields.get(used).is_none_or(Vec::is_empty) {
            if !kind.is_set() {
                if fields.get(ignored).is_some_and(|it| !it.is_empty()) {
                    let text = "EMQX loads a bootstrap file's hashes only with bootstrap_type = hash. Delete the users that it does not have";
                    plan.report.about(Different, text, &at.file);
                }
                continue;
            }
            let text = "These users lack the password column that bootstrap_type selects";
            plan.note_line(Unsupported, text, at);
        }
        fields.remove(ignored);
    }
}

/// Adds the users of the built-in database, and returns the superusers. `files` gains the bootstrap file.
pub(super) fn add(
    source: &Source<'_>,
    authenticator: &Setting<'_>,
    files: &mut Vec<String>,
    plan: &mut Plan<'_>,
) -> Result<Vec<String>, Error> {
    let (scheme, file) = (Scheme::of(authenticator)?, authenticator.get("bootstrap_file"));
    let kind = authenticator.get("bootstrap_type");
    let is_hashed = kind.one_of(&["plain", "hash"])? == "hash";
    let by_client_id =
        authenticator.get("user_id_type").one_of(&["username", "clientid"])? == "clientid";
    if by_client_id {
        let text = "Users are identified by username, so each device must send its client ID as its username";
        plan.note(Different, text, &authenticator.get("user_id_type"));
    }
    let pins_client_id = by_client_id
        || replaces_client_id(source)?
            .is_some_and(|(_, is_username)| is_username && !plan.options.accepts_wider);
    let mut rows = exported(source, plan)?;
    let bootstrap = source.find(file.text_or(DEFAULT_FILE)?)?;
    let lacks_file = bootstrap.is_none() && !file.text_or("")?.is_empty();
    let bootstrap =
        bootstrap.filter(|name| !files.contains(name) && source.is_complete | file.is_set());
    let current = bootstrap.as_ref().filter(|it| is_current(source, it, "emqx_authn_mnesia", plan));
    for name in files.iter() {
        rows.extend(read_file(name, &source.input.text(name)?)?);
    }
    if let Some(name) = current {
        let mut own = read_file(name, &source.input.text(name)?)?;
        select_password(&mut own, &kind, is_hashed, plan);
        rows.extend(own);
    }
    files.extend(bootstrap);
    let lacks_users =
        source.table("emqx_authn_mnesia").is_none() && (rows.is_empty() || lacks_file);
    // Another user could connect with the client ID that the database protects.
    plan.has_omitted_users |= lacks_users || by_client_id;
    if lacks_users {
        let text = "The input lacks users of the built-in database. Add its bootstrap file, or the archive of `emqx ctl data export`";
        match lacks_file && file.is_set() {
            true => plan.note(Unsupported, text, &file),
            false => {
                plan.report.about(Unsupported, text, file.or(authenticator.clone()).describe())
            }
        }
    }
    let mut superusers = Vec::new();
    for (fields, at) in rows {
        let field = |name: &str| fields.get(name).map_or(&[][..], Vec::as_slice);
        let name = str::from_utf8(field("user_id")).ok().filter(|name| !name.is_empty());
        let name = name.ok_or_else(|| at.error("this user needs a user_id in UTF-8"))?;
        let password = match field("password_hash") {
            [] => Ok(Password::Plain(field("password").to_vec())),
            hash => scheme.password(hash, field("salt")),
        };
        let is_superuser = field("is_superuser") == b"true";
        if !is_superuser && field("is_superuser").eq_ignore_ascii_case(b"true") {
            return Err(at.error("EMQX reads is_superuser only in lower case: write true or false"));
        }
        let user = User {
            password,
            client_id: pins_client_id.then(|| name.to_owned()),
            groups: Vec::new(),
            at,
        };
        if plan.add_user(name, user) && is_superuser {
            superusers.push(name.to_owned());
        }
    }
    Ok(superusers)
}

/// An API key, its secret, and where it is defined.
type ApiKey = (String, Result<Password, String>, Location);

/// Whether an exported key's role, scopes and namespace allow the publish API.
fn may_publish(extra: &Term) -> bool {
    let is_one_of = |key, words: &[&str]| {
        extra.get(key).is_none_or(|it| it.text().is_some_and(|it| words.contains(&it)))
    };
    let has_scope = |scopes: &Term| scopes.items().iter().any(|it| it.text() == Some("publish"));
    is_one_of("role", &["administrator", "publisher"])
        && is_one_of("namespace", &["global", "undefined"])
        && extra.get("scopes").is_none_or(has_scope)
}

/// The API keys that may publish.
fn api_keys(source: &Source<'_>, plan: &mut Plan<'_>) -> Result<Vec<ApiKey>, Error> {
    let mut keys = Vec::new();
    for (row, at) in source.rows("emqx_app")? {
        let [_, key, hash, enabled, extra, expiry, ..] = &row[..] else { continue };
        let has_expired = expiry.integer().is_some_and(|end| end <= plan.options.now.as_second());
        if !may_publish(extra) || has_expired || enabled.text() != Some("true") {
            plan.note_line(Unsupported, CANNOT_PUBLISH, &at);
        } else if let (Some(key), Some((salt, hash))) =
            (key.text(), hash.bytes().and_then(|it| it.split_at_checked(4)))
            && (expiry.integer().is_none()
                || plan.keeps_without("the expiry of an API key", "these keys are", &at))
        {
            // EMQX generates these secrets, so a fast hash is enough.
            let hash = PasswordHash::from_emqx("sha256:prefix", &HEXLOWER.encode(hash), salt);
            keys.push((
                key.to_owned(),
                hash.map(|it| Password::Hash(it, false)).map_err(|it| it.to_string()),
                at,
            ));
        }
    }
    let root = source.config.root();
    let setting = root.get("api_key.bootstrap_file").or(root.get("dashboard.bootstrap_users_file"));
    let Some(path) = setting.text()?.filter(|path| !path.is_empty()) else { return Ok(keys) };
    let Some(name) = source.find(path)? else {
        plan.note(
            Unsupported,
            "The API keys are not in the input. Add the file if a backend publishes over HTTP",
            &setting,
        );
        return Ok(keys);
    };
    if !is_current(source, &name, "emqx_app", plan) {
        return Ok(keys);
    }
    let text = source.input.text(&name)?;
    let lines = || (1..).zip(text.lines().map(|line| Vec::from_iter(line.trim().split(':'))));
    let last_lines = BTreeMap::from_iter(lines().map(|(number, parts)| (parts[0], number)));
    for (number, parts) in lines() {
        let at = Location::of(&name).plus(number);
        match parts[..] {
            [key, _, ..] if last_lines[key] != number => {
                plan.note_line(
                    Translated,
                    "Omitted, because a later line has the same API key",
                    &at,
                );
            }
            [key, secret] | [key, secret, "administrator" | "publisher"] => {
                keys.push((key.to_owned(), Ok(Password::Plain(secret.into())), at));
            }
            [""] => {}
            [_, _, "viewer"] => plan.note_line(Unsupported, CANNOT_PUBLISH, &at),
            _ => plan.note_line(
                Unsupported,
                "These API keys are omitted. Write each as KEY:SECRET or KEY:SECRET:ROLE",
                &at,
            ),
        }
    }
    Ok(keys)
}

/// Turns API keys into users that can only use the HTTP listener, and returns their names.
pub(super) fn add_api_keys(
    source: &Source<'_>,
    listeners: &Listeners,
    plan: &mut Plan<'_>,
) -> Result<Vec<String>, Error> {
    let mut names = Vec::new();
    // MqttUsers can log in on every listener.
    let needs_certificates = !plan.users().is_empty() && !listeners.accepts_password_alone;
    for (key, password, at) in api_keys(source, plan)? {
        if plan.add_user(
            &key,
            User { password, client_id: Some(ClientId::HTTP.to_owned()), groups: Vec::new(), at },
        ) {
            names.push(key);
        }
    }
    if !names.is_empty() {
        for name in names.iter().filter(|_| !plan.spec["authentication"].is_null()) {
            let text = "These API keys are MqttUsers, so an MQTT client with the same username cannot connect. Rename such a key";
            plan.report.about(Different, text, name);
        }
        let http = source.config.root().get("dashboard.listeners.http");
        let (bind, is_served) = (http.get("bind"), is_enabled(&http)?);
        let (host, port) =
            bind.text_or("18083")?.rsplit_once(':').unwrap_or(("", bind.text_or("18083")?));
        let Some(port) = port.parse().ok().filter(|port| is_served && *port > 0) else {
            let text = "The REST API has no plaintext port, so no listener is added for API keys. Add an https listener";
            plan.note(Unsupported, text, &bind);
            return Ok(names);
        };
        let restriction = "client certificates for MQTT users of the publish API";
        if needs_certificates
            && !plan.keeps_without(restriction, "its listener is", bind.describe())
        {
            return Ok(names);
        }
        let certificates = ClientCertificates::Ignored;
        plan.add_listener(
            Listener {
                name: "api",
                protocol: "http",
                host,
                bind: bind.clone(),
                port,
                has_proxy: false,
                certificates,
                limits: Value::Null,
            },
            &bind,
        );
        plan.report.add(Different, "Of EMQX's REST API, only POST /api/v5/publish and /api/v5/publish/bulk exist. They also accept MQTT users, within their ACLs, and API keys can publish on the other listeners too");
    }
    Ok(names)
}

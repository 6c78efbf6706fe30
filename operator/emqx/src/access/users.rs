//! Reads the built-in database's users.

use broker_policy::PasswordHash;
use operator_migration::Difference::{Different, Unsupported};
use operator_migration::{Error, Password, Plan, Setting, User, file_name, has_suffix};

use super::user_file::{self, Row, is_user_file};
use crate::Source;
use crate::erlang::Term;

pub(super) const OTHERS_CLIENT_ID: &str =
    "Dunlin does not replace client IDs, so a client can use another's";
const DEFAULT_FILE: &str = "${EMQX_ETC_DIR}/auth-built-in-db-bootstrap.csv";

/// How an authenticator hashes passwords.
pub(super) enum Scheme {
    /// The password, with the salt at this position.
    Plain(String),
    Bcrypt,
    /// A scheme of [`PasswordHash::from_emqx`], and whether it is weak.
    Hex(String, bool),
}

impl Scheme {
    pub(super) fn from_authenticator(authenticator: &Setting<'_>) -> Result<Self, Error> {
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
                    format!("{}:{iterations}", algorithm.required_text("mac_fun")?),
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

    fn convert_hash(&self, hash: &[u8], salt: &[u8]) -> Result<Password, String> {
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

/// The input's user files, apart from the sample that EMQX ships.
pub(super) fn user_files<'a>(source: &'a Source<'_>) -> impl Iterator<Item = &'a str> {
    let has_users = |text: String| is_user_file(&text) && text.contains("password");
    source.input.names().filter(move |name| {
        [".csv", ".json"].iter().any(|it| has_suffix(name, it))
            && file_name(name) != file_name(DEFAULT_FILE)
            && source.input.text(name).is_ok_and(has_users)
    })
}

fn exported_users(source: &Source<'_>, plan: &mut Plan<'_>) -> Result<Vec<Row>, Error> {
    let mut rows = Vec::new();
    for (row, at) in source.exported_rows("emqx_authn_mnesia")? {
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
            plan.report_line(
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
        ["use_username_as_clientid", "clientid_override"].map(|key| source.mqtt_setting(key));
    Ok(match (flag.flag(false)?, expression.text_or("disabled")?) {
        (false, "disabled") => None,
        (true, "disabled") => Some((flag, true)),
        (_, text) => Some((expression, text == "username")),
    })
}

/// Whether a bootstrap file still counts. Its entries may have been revoked since, as the table shows.
pub(super) fn is_file_current(
    source: &Source<'_>,
    file: &str,
    table: &str,
    plan: &mut Plan<'_>,
) -> bool {
    let is_exported = source.table_file(table).is_some();
    let text = match is_exported {
        true => {
            "These bootstrap files were not read, because the export has the current users and API keys"
        }
        false => {
            "EMQX may not have all users and API keys of these bootstrap files, because it stops at a mistake or an unknown role. Compare them with the dashboard, or add an export"
        }
    };
    plan.report.entry_for(Different, text, file);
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
                    plan.report.entry_for(Different, text, &at.file);
                }
                continue;
            }
            let text = "These users lack the password column that bootstrap_type selects";
            plan.report_line(Unsupported, text, at);
        }
        fields.remove(ignored);
    }
}

/// Adds the users of the built-in database, and returns the superusers. `files` gains the bootstrap file.
pub(super) fn import_users(
    source: &Source<'_>,
    authenticator: &Setting<'_>,
    files: &mut Vec<String>,
    plan: &mut Plan<'_>,
) -> Result<Vec<String>, Error> {
    let (scheme, file) =
        (Scheme::from_authenticator(authenticator)?, authenticator.get("bootstrap_file"));
    let kind = authenticator.get("bootstrap_type");
    let is_hashed = kind.one_of(&["plain", "hash"])? == "hash";
    let by_client_id =
        authenticator.get("user_id_type").one_of(&["username", "clientid"])? == "clientid";
    if by_client_id {
        let text = "Users are identified by username, so each device must send its client ID as its username";
        plan.remark(Different, text, &authenticator.get("user_id_type"));
    }
    let pins_client_id = by_client_id
        || replaces_client_id(source)?
            .is_some_and(|(_, is_username)| is_username && !plan.accepts(OTHERS_CLIENT_ID));
    let mut rows = exported_users(source, plan)?;
    let bootstrap = source.find_file(file.text_or(DEFAULT_FILE)?)?;
    let lacks_file = bootstrap.is_none() && !file.text_or("")?.is_empty();
    let unnamed = bootstrap
        .clone()
        .filter(|name| !files.contains(name) && source.is_complete | file.is_set());
    let current =
        unnamed.as_ref().filter(|it| is_file_current(source, it, "emqx_authn_mnesia", plan));
    for name in files.iter().chain(current) {
        let mut own = user_file::parse_user_file(name, &source.input.text(name)?)?;
        if bootstrap.as_ref() == Some(name) {
            select_password(&mut own, &kind, is_hashed, plan);
        }
        rows.extend(own);
    }
    files.extend(unnamed);
    let lacks_users =
        source.table_file("emqx_authn_mnesia").is_none() && (rows.is_empty() || lacks_file);
    // Another user could connect with the client ID that the database protects.
    plan.has_omitted_users |= lacks_users || by_client_id;
    if lacks_users {
        let text = "The input lacks users of the built-in database. Add its bootstrap file, or the archive of `emqx ctl data export`";
        match lacks_file && file.is_set() {
            true => plan.remark(Unsupported, text, &file),
            false => {
                plan.report.entry_for(Unsupported, text, file.or(authenticator.clone()).describe())
            }
        }
    }
    let mut superusers = Vec::new();
    for (fields, at) in rows {
        let field = |name: &str| fields.get(name).map_or(&[][..], Vec::as_slice);
        let name = str::from_utf8(field("user_id")).ok().filter(|name| !name.is_empty());
        let name = name.ok_or_else(|| at.error("this user needs a user_id in UTF-8"))?;
        let password = match field("password_hash") {
            _ if !field("namespace").is_empty() => Err("it belongs to a namespace".to_owned()),
            [] => Ok(Password::Plain(field("password").to_vec())),
            hash => scheme.convert_hash(hash, field("salt")),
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

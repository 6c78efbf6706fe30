//! Turns a spreadsheet of devices into MqttUsers, and their Secrets into a spreadsheet.

mod table;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};

use operator_core::cluster::names::WATCH_LABEL;
use operator_core::policy::{check_client_id, check_group, check_username};
use operator_core::user::SecretData;
use serde_json::{Value, json};

use crate::object_name;

/// The headers of a username column, most specific first, as [`simplified`] gives them.
const USERNAMES: [&str; 11] = [
    "username",
    "user",
    "login",
    "serialnumber",
    "serialno",
    "serial",
    "sn",
    "deviceid",
    "device",
    "name",
    "id",
];
const CLIENT_IDS: [&str; 2] = ["clientid", "clientids"];
/// Parts of a header that suggest a secret, which must not become a label by accident.
const SECRETS: [&str; 7] = ["pass", "pw", "kennwort", "secret", "token", "key", "psk"];
const ERRORS_MAX: usize = 20;
const LABEL_BYTES_MAX: usize = 63;
const COMMON_NAME_MAX: usize = 64;

/// How to read a spreadsheet.
#[derive(Debug, Clone, Copy, Default)]
pub struct Options<'a> {
    /// The users' MqttCluster.
    pub cluster: &'a str,
    /// Their namespace, if the manifests should have one.
    pub namespace: Option<&'a str>,
    /// The header of the column with usernames.
    pub username_column: Option<&'a str>,
    /// The headers of the columns that become labels.
    pub labels: Option<&'a [String]>,
    /// A WHATWG name of the file's encoding.
    pub encoding: Option<&'a str>,
    /// Whether the users get certificates instead of passwords.
    pub has_certificates: bool,
}

/// The result of an import.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Users {
    /// An MqttUser for each row, after a Secret if the row has a password.
    pub objects: Vec<Value>,
    /// What was assumed or altered.
    pub notes: Vec<String>,
}

impl Users {
    /// All values are in flow style with quotes, so that no YAML version reads `007` or `no` as
    /// anything but text.
    #[must_use]
    pub fn to_yaml(&self) -> String {
        let fields = self.objects.iter().flat_map(Value::as_object).map(|object| {
            let keys = ["apiVersion", "kind", "metadata", "spec", "stringData"].into_iter();
            String::from_iter(keys.filter_map(|key| Some(format!("{key}: {}\n", object.get(key)?))))
        });
        Vec::from_iter(fields).join("---\n")
    }
}

/// The meaning of each column, by index.
struct Columns {
    count: usize,
    username: usize,
    password: Option<usize>,
    client_id: Option<usize>,
    groups: Option<usize>,
    /// By label key.
    labels: BTreeMap<String, usize>,
}

/// A header without case, spaces and punctuation.
fn simplified(header: &str) -> String {
    header.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// The text if it is a valid label value or key. Otherwise dashes replace what is invalid, and a
/// digest keeps it unique if that loses letters.
fn label_text(text: &str) -> String {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c));
    let joined = Vec::from_iter(words.filter(|word| !word.is_empty())).join("-");
    let joined = joined.trim_matches(['-', '_', '.']);
    match text.is_ascii() && (1..=LABEL_BYTES_MAX).contains(&joined.len()) {
        true => joined.to_owned(),
        false => object_name(text),
    }
}

impl Columns {
    fn of(headers: &[String], options: &Options<'_>) -> Result<Self, String> {
        let names = Vec::from_iter(headers.iter().map(|it| simplified(it)));
        let find =
            |wanted: &[&str]| wanted.iter().find_map(|name| names.iter().position(|it| it == name));
        let named = |header: &str| {
            find(&[&simplified(header)])
                .ok_or_else(|| format!("there is no column {header:?}, only {headers:?}"))
        };
        if let Some(at) =
            (0..names.len()).find(|at| !names[*at].is_empty() && names[..*at].contains(&names[*at]))
        {
            return Err(format!("two columns are named {:?}: rename one", headers[at]));
        }
        let client_id = find(&CLIENT_IDS);
        let username = match options.username_column {
            Some(header) => named(header)?,
            // The first row is not shown: without a header, it could hold a password.
            None => find(&USERNAMES).or(client_id).ok_or("no column is named username, serial number or device ID: add a header row, or set --username-column")?,
        };
        let (password, groups) = (find(&["password"]), find(&["groups", "group"]));
        let chosen: Vec<usize> = match options.labels {
            Some(chosen) => chosen
                .iter()
                .filter(|it| !it.is_empty())
                .map(|it| named(it))
                .collect::<Result<_, _>>()?,
            None => (0..names.len())
                .filter(|at| {
                    !names[*at].is_empty()
                        && ![Some(username), password, client_id, groups].contains(&Some(*at))
                })
                .collect(),
        };
        let is_secret = |at: &&usize| {
            options.labels.is_none() && SECRETS.iter().any(|it| names[**at].contains(it))
        };
        if let Some(at) = chosen.iter().find(is_secret) {
            return Err(format!(
                "column {:?} may hold secrets: rename it to password, or choose the labels with --labels",
                headers[*at]
            ));
        } else if password.is_some() && options.has_certificates {
            return Err("users with certificates have no password: remove that column".to_owned());
        }
        let labels = chosen
            .into_iter()
            .map(|at| (label_text(&table::text(&headers[at]).to_lowercase()), at));
        Ok(Self {
            count: headers.len(),
            username,
            password,
            client_id,
            groups,
            labels: labels.collect(),
        })
    }
}

/// An import in progress.
struct Import<'a> {
    options: &'a Options<'a>,
    columns: Columns,
    /// The row of each username.
    usernames: HashMap<String, usize>,
    /// The text of each label, by key and value.
    labels: BTreeMap<(String, String), String>,
    objects: Vec<Value>,
}

impl Import<'_> {
    fn add_row(&mut self, (number, cells): &table::Row) -> Result<(), String> {
        let Columns { count, username, password, client_id, groups, .. } = self.columns;
        let cell = |at: Option<usize>| {
            cells.get(at?).map(|it| table::text(it)).filter(|it| !it.is_empty())
        };
        table::check_shape(cells, count)?;
        let username = cell(Some(username)).ok_or("the username is empty")?;
        if let Some(rounded) =
            [Some(username), cell(client_id)].into_iter().flatten().find(|it| table::is_rounded(it))
        {
            return Err(format!(
                "the spreadsheet has rounded {rounded}: format the column as text, and export it again"
            ));
        }
        check_username(username)?;
        if self.options.has_certificates && username.chars().count() > COMMON_NAME_MAX {
            return Err(format!(
                "a username in a certificate has at most {COMMON_NAME_MAX} characters"
            ));
        } else if let Some(first) = self.usernames.insert(username.to_owned(), *number) {
            return Err(format!("the username {username:?} is also in row {first}"));
        }
        let name = object_name(username);
        let mut spec = json!({"clusterRef": {"name": self.options.cluster}});
        if name != username {
            spec["username"] = username.into();
        }
        if let Some(id) = cell(client_id) {
            check_client_id(id)?;
            spec["clientIDs"] = json!([id]);
        }
        if let Some(groups) = cell(groups) {
            let groups = std::collections::BTreeSet::from_iter(
                groups.split([',', ';', '|']).map(str::trim).filter(|it| !it.is_empty()),
            );
            groups.iter().try_for_each(|it| check_group(it))?;
            spec["groups"] = json!(groups);
        }
        if self.options.has_certificates {
            spec["authentication"] = json!({"x509": {}});
        } else if let Some(password) =
            password.filter(|at| cell(Some(*at)).is_some()).map(|at| &cells[at])
        {
            if password.contains(char::is_control)
                || password.trim() != password
                || table::is_rounded(password)
                || ["#NAME?", "#VALUE!", "#REF!", "#N/A", "#DIV/0!", "#NUM!"].contains(&&**password)
            {
                return Err("the password has a control character or surrounding spaces, or the spreadsheet has altered it: format the column as text".to_owned());
            }
            let secret = format!("{name}-password");
            spec["authentication"] = json!({"password": {"secretRef": {"name": secret}}});
            let metadata =
                self.metadata(&secret, &[(WATCH_LABEL.to_owned(), "true".to_owned())].into());
            self.objects.push(json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": {"password": table::text(password)}}));
        }
        let labels = self.labels_of(cell)?;
        let (version, metadata) = (
            format!("{}/{}", operator_api::GROUP, operator_api::VERSION),
            self.metadata(&name, &labels),
        );
        self.objects.push(
            json!({"apiVersion": version, "kind": "MqttUser", "metadata": metadata, "spec": spec}),
        );
        Ok(())
    }

    /// Different texts must not get the same label, because a selector would grant both the same.
    fn labels_of<'c>(
        &mut self,
        cell: impl Fn(Option<usize>) -> Option<&'c str>,
    ) -> Result<BTreeMap<String, String>, String> {
        let mut labels = BTreeMap::new();
        for (key, at) in &self.columns.labels {
            let Some(text) = cell(Some(*at)) else { continue };
            let value = label_text(text);
            let first =
                self.labels.entry((key.clone(), value.clone())).or_insert_with(|| text.to_owned());
            if first != text {
                return Err(format!(
                    "{text:?} and {first:?} would both be the label {key}={value}: change one, or choose other columns with --labels"
                ));
            }
            labels.insert(key.clone(), value);
        }
        Ok(labels)
    }

    fn metadata(&self, name: &str, labels: &BTreeMap<String, String>) -> Value {
        let mut metadata = json!({"name": name});
        if let Some(namespace) = self.options.namespace {
            metadata["namespace"] = namespace.into();
        }
        if !labels.is_empty() {
            metadata["labels"] = json!(labels);
        }
        metadata
    }
}

/// Whether a cell is the header of a column that can hold the usernames.
fn names_usernames(cell: &str, options: &Options<'_>) -> bool {
    let name = simplified(cell);
    match options.username_column {
        Some(header) => name == simplified(header),
        None => USERNAMES.iter().chain(&CLIENT_IDS).any(|it| *it == name),
    }
}

/// Finds the mistakes that no single row shows.
fn check_table(
    headers: &[String],
    rows: &[table::Row],
    columns: &Columns,
    is_header: impl Fn(&str) -> bool,
) -> Result<(), String> {
    let width = |cells: &[String]| table::filled(cells.iter().map(String::as_str));
    let is_wider_header =
        |row: &&table::Row| width(&row.1) > width(headers) && row.1.iter().any(|it| is_header(it));
    if let Some((number, _)) = rows.iter().find(is_wider_header) {
        return Err(format!(
            "row {number}: it looks like the header: delete the rows above it, or give every column a name"
        ));
    }
    for at in [Some(columns.username), columns.client_id, columns.password].into_iter().flatten() {
        if let Some(number) = table::first_truncated(rows, at) {
            return Err(format!(
                "row {number}: the spreadsheet seems to have rounded column {:?} to 15 digits: format it as text, and enter the numbers again. If they are right, write them as =\"NUMBER\"",
                table::text(&headers[at])
            ));
        }
    }
    Ok(())
}

/// Reads a CSV file with a header row and one device in each other row.
///
/// # Errors
/// What is wrong with the file, or with each of its first 20 invalid rows.
pub fn import(bytes: &[u8], options: &Options<'_>) -> Result<Users, Vec<String>> {
    let (text, note) = table::decode(bytes, options.encoding).map_err(|it| vec![it])?;
    let is_header = |cell: &str| names_usernames(cell, options);
    let rows = table::rows(&text, is_header).map_err(|it| vec![it])?;
    let [(first, headers), rows @ ..] = &rows[..] else {
        return Err(vec!["the file is empty".to_owned()]);
    };
    let columns = Columns::of(headers, options).map_err(|it| vec![it])?;
    check_table(headers, rows, &columns, is_header).map_err(|it| vec![it])?;
    let mut notes = Vec::from_iter(note);
    notes.extend(
        (*first > 1).then(|| format!("the rows above the header in row {first} were ignored")),
    );
    notes.push(format!(
        "users: {}, with the usernames in column {:?}",
        rows.len(),
        table::text(&headers[columns.username])
    ));
    for (at, effect) in [
        (columns.password, "get a generated password"),
        (columns.client_id, "may use any client ID"),
    ] {
        let is_empty = |row: &&table::Row| {
            at.is_some_and(|at| row.1.get(at).is_none_or(|it| table::text(it).is_empty()))
        };
        notes.extend(
            rows.iter()
                .find(is_empty)
                .map(|it| format!("users with an empty cell, as in row {}, {effect}", it.0)),
        );
    }
    let mut import = Import {
        options,
        columns,
        usernames: HashMap::new(),
        labels: BTreeMap::new(),
        objects: Vec::new(),
    };
    let errors = rows
        .iter()
        .filter_map(|row| Some(format!("row {}: {}", row.0, import.add_row(row).err()?)));
    let mut errors = Vec::from_iter(errors.take(ERRORS_MAX));
    errors.extend(rows.is_empty().then(|| "the file has only a header row".to_owned()));
    let altered = import.labels.iter().filter(|((_, value), text)| value != *text).take(ERRORS_MAX);
    notes.extend(
        altered.map(|((key, value), text)| format!("{text:?} became the label {key}={value}")),
    );
    if errors.is_empty() { Ok(Users { objects: import.objects, notes }) } else { Err(errors) }
}

/// The files for a factory, from the Secrets of MqttUsers by name: `credentials.csv`, `ca.crt`, and
/// the certificates and keys that the table names.
#[must_use]
pub fn export(secrets: &[(String, SecretData)]) -> Vec<(String, Vec<u8>)> {
    let mut table =
        csv::WriterBuilder::new().quote_style(csv::QuoteStyle::Always).from_writer(Vec::new());
    let mut files = Vec::from_iter(
        secrets.iter().find_map(|it| Some(("ca.crt".to_owned(), it.1.get("ca.crt")?.clone()))),
    );
    // Writing to memory cannot fail.
    let _ = table.write_record(["username", "password", "uri", "certificate", "key"]);
    for (name, secret) in secrets {
        let [certificate, key] = ["tls.crt", "tls.key"].map(|entry| {
            let file = format!("{name}.{entry}");
            files.extend(secret.get(entry).map(|content| (file.clone(), content.clone())));
            if secret.contains_key(entry) { file.into_bytes() } else { Vec::new() }
        });
        let entry = |key| secret.get(key).cloned().unwrap_or_default();
        let uri = secret.get("externalUri").cloned().unwrap_or_else(|| entry("uri"));
        let _ = table.write_record([entry("username"), entry("password"), uri, certificate, key]);
    }
    files.push(("credentials.csv".to_owned(), table.into_inner().unwrap_or_default()));
    files
}

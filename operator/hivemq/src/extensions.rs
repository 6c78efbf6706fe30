//! Finds the extensions that an installation has, and whether they can reject clients.

use operator_migration::Difference::{Different, Unsupported};
use operator_migration::{Input, Plan, file_name, has_suffix, may_deploy};

/// The words that do not tell extensions apart, beside versions.
const FILLERS: [&str; 9] =
    ["hivemq", "enterprise", "extension", "for", "mqtt", "cluster", "SNAPSHOT", "jar", "zip"];
/// The extensions that the import translates.
const TRANSLATED: [&str; 2] = ["allow-all", "file-rbac"];
/// Extensions that never authenticate or authorise, and what replaces them.
const REPLACED: [(&[&str], &str); 6] = [
    (
        &["kafka", "postgresql", "mysql", "mongodb", "snowflake"],
        "Forward their messages with an MqttRule and an MqttSink",
    ),
    (&["bridge"], "Create an MqttBridge"),
    (&["sparkplug", "sparkplug-aware", "sparkplug-influxdb"], "Create a Sparkplug MqttSchema"),
    (&["prometheus", "influxdb"], "Brokers export Prometheus metrics"),
    (&["message-log", "distributed-tracing"], "Trace messages in the console"),
    (
        &["heartbeat", "dns-discovery", "s3-discovery", "azure-discovery", "etcd-discovery"],
        "The operator manages health checks and cluster membership",
    ),
];

/// The directory of the extension that a file belongs to.
fn extension_of(name: &str) -> Option<&str> {
    if let Some(dir) = name.strip_suffix("/hivemq-extension.xml") {
        return Some(dir);
    }
    let start = name.find("extensions/")? + "extensions/".len();
    Some(&name[..start + name[start..].find('/')?])
}

pub(crate) fn is_disabled(input: &Input<'_>, name: &str) -> bool {
    extension_of(name).is_some_and(|dir| input.has(&format!("{dir}/DISABLED")))
}

/// Whether an ID or archive has one of these names, and no word that suggests another extension.
fn is_one_of(extension: &str, names: &[&str]) -> bool {
    let is_filler =
        |word: &str| FILLERS.contains(&word) || word.bytes().all(|it| it.is_ascii_digit());
    // A variable after the ID is its version.
    let id = extension.split_once("-extension-$").map_or(extension, |(id, _)| id);
    let words = id.split(['-', '_', '.']).filter(|word| !is_filler(word));
    extension.starts_with("hivemq-") && names.contains(&Vec::from_iter(words).join("-").as_str())
}

fn replacement(extension: &str) -> Option<&'static str> {
    REPLACED.iter().find(|(names, _)| is_one_of(extension, names)).map(|(_, advice)| *advice)
}

fn is_known(extension: &str) -> bool {
    is_one_of(extension, &TRANSLATED) || replacement(extension).is_some()
}

/// Whether a character can be part of an extension's ID.
fn is_id_char(next: char) -> bool {
    next.is_alphanumeric() || "-_".contains(next)
}

/// The lines that are not comments.
fn code_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.trim_start().starts_with('#'))
}

/// Whether a deployment file turns the allow-all extension off, or removes it.
fn disables_allow_all(text: &str) -> bool {
    const VARIABLE: &str = "HIVEMQ_ALLOW_ALL_CLIENTS";
    let is_off = |rest: &str| {
        let mut lines = rest.lines();
        // Kubernetes has the value on the next line.
        let (own, next) = (lines.next(), lines.next().filter(|line| line.contains("value:")));
        !own.into_iter().chain(next).any(|line| line.contains("true"))
    };
    let removes = |line: &str| {
        line.contains("allow-all") && ["rm ", "DISABLED"].iter().any(|it| line.contains(it))
    };
    // The image's own entrypoint removes the extension, but only if the variable says so.
    text.split(VARIABLE).skip(1).any(is_off)
        || !text.contains(VARIABLE) && code_lines(text).any(removes)
}

/// For each line with a path to HiveMQ's extensions, the directories or archives that it puts there.
fn installed_paths(text: &str) -> impl Iterator<Item = Vec<&str>> {
    let lower = text.to_ascii_lowercase();
    // The image's working directory is HiveMQ's home.
    let sets_home = |line: &str| {
        (line.starts_with("from ") && !line.contains(" import ") || line.starts_with("workdir "))
            && (line.contains("hivemq") || line.contains('$'))
    };
    let is_image = lower.contains("hivemq") && code_lines(&lower).any(sets_home);
    let has_path = move |line: &&str| {
        (line.contains("/extensions") && line.to_ascii_lowercase().contains("hivemq")
            || is_image && line.contains("extensions/"))
            && !line.contains("hivemq.com/")
    };
    code_lines(text).filter(has_path).map(|line| {
        let parent = if line.contains("/extensions") { "/extensions/" } else { "extensions/" };
        let paths = line.split(parent).skip(1);
        let dirs = paths.filter_map(|rest| rest.split(|it| !is_id_char(it)).next());
        let dirs = Vec::from_iter(dirs.filter(|it| !it.is_empty()));
        let words = line.split(|it: char| it.is_whitespace() || "\"',;".contains(it));
        let is_archive = |word: &&str| has_suffix(word, ".jar") || has_suffix(word, ".zip");
        match dirs.is_empty() {
            true => words.filter(is_archive).map(file_name).collect(),
            false => dirs,
        }
    })
}

/// Whether a deployment file may add extensions without naming them.
fn may_add_unnamed(text: &str) -> bool {
    installed_paths(text).any(|names| names.is_empty())
}

/// Whether this is one of the operators' resources or charts, with its list of extensions.
fn lists_extensions(text: &str) -> bool {
    ["hivemq.com/v", "hivemq4"].iter().any(|it| text.contains(it))
        && text.lines().any(|line| line.trim() == "extensions:")
}

/// The extensions that a deployment file installs, or names by their ID.
fn added_extensions(text: &str) -> impl Iterator<Item = &str> {
    let is_id =
        |word: &&str| word.strip_prefix("hivemq-").is_some_and(|it| it.ends_with("-extension"));
    let words = code_lines(text).flat_map(|line| line.split(|it| !is_id_char(it)));
    let unversioned =
        words.map(|word| word.trim_end_matches(|it: char| it == '-' || it.is_ascii_digit()));
    installed_paths(text).flatten().chain(unversioned.filter(is_id))
}

/// What may reject clients unseen: unknown extensions, the files that add one, and unreadable files.
pub(crate) fn unknown_extensions<'a>(input: &'a Input<'_>) -> Vec<&'a str> {
    let names = || input.names().filter(|name| !is_disabled(input, name));
    let may_add_one = |name: &&str| {
        may_deploy(name) && !input.text(name).is_ok_and(|it| added_extensions(&it).all(is_known))
    };
    let dirs = names().filter_map(extension_of).filter(|dir| !is_known(file_name(dir)));
    dirs.chain(names().filter(may_add_one)).collect()
}

/// Reports the known extensions that are not imported, and the files that may add unknown ones.
pub(crate) fn report_omitted(input: &Input<'_>, plan: &mut Plan<'_>) {
    let note = |extension: &str, item: &str, plan: &mut Plan<'_>| {
        if let Some(advice) = replacement(extension) {
            let text = format!("These extensions are not imported. {advice}");
            plan.report.entry_for(Unsupported, &text, item);
        }
    };
    for name in input.names().filter(|name| !is_disabled(input, name)) {
        if let Some(dir) = extension_of(name) {
            note(file_name(dir), dir, plan);
        } else if may_deploy(name) {
            let text = input.text(name).unwrap_or_default();
            added_extensions(&text).for_each(|it| note(it, &format!("{name} {it}"), plan));
            if may_add_unnamed(&text) || lists_extensions(&text) {
                let text = "These files may add extensions that are not in the input";
                plan.report.entry_for(Different, text, name);
            }
        }
    }
}

/// Whether the allow-all extension is absent or turned off, or a deployment adds or configures
/// extensions that could reject clients.
pub(crate) fn may_reject_clients(input: &Input<'_>) -> bool {
    let installed = Vec::from_iter(input.names().filter(|name| extension_of(name).is_some()));
    let restricts = |text: String| {
        disables_allow_all(&text)
            || ["<file-rbac", "<enterprise-security-extension"].iter().any(|it| text.contains(it))
            || added_extensions(&text).any(|it| it.contains("file-rbac") || !is_known(it))
            || lists_extensions(&text)
            // The whole directory comes from elsewhere.
            || installed.is_empty() && may_add_unnamed(&text)
    };
    let mut files = input.names().filter(|name| may_deploy(name) && !is_disabled(input, name));
    !installed.is_empty()
        && !installed.iter().any(|name| name.contains("allow-all") && !is_disabled(input, name))
        || files.any(|name| input.text(name).is_ok_and(restricts))
}

//! Finds the extensions that an installation has, and whether they can reject clients.

use operator_migration::{Input, file_name, has_suffix, may_deploy};

/// Extensions that never authenticate or authorise, or that the import translates.
const KNOWN_EXTENSIONS: [&str; 10] = [
    "allow-all",
    "file-rbac",
    "prometheus",
    "influxdb",
    "message-log",
    "heartbeat",
    "discovery",
    "kafka",
    "bridge",
    "sparkplug",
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

fn is_known(extension: &str) -> bool {
    extension.starts_with("hivemq-") && KNOWN_EXTENSIONS.iter().any(|it| extension.contains(it))
}

/// The extensions that a deployment file installs: directories, and archives that it copies there.
fn added_extensions(text: &str) -> impl Iterator<Item = &str> {
    let is_end = |it: char| !it.is_alphanumeric() && !"-_".contains(it);
    text.lines().filter(|line| line.contains("hivemq/extensions")).flat_map(move |line| {
        let paths = line.split("hivemq/extensions/").skip(1);
        let dirs = Vec::from_iter(
            paths.filter_map(|rest| rest.split(is_end).next().filter(|it| !it.is_empty())),
        );
        let is_archive = |word: &&str| has_suffix(word, ".jar") || has_suffix(word, ".zip");
        match dirs.is_empty() {
            true => line.split_whitespace().filter(is_archive).map(file_name).collect(),
            false => dirs,
        }
    })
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

/// Whether the allow-all extension is absent or turned off, or a deployment adds one that could reject clients.
pub(crate) fn may_reject(input: &Input<'_>) -> bool {
    let is_off = |rest: &str| rest.lines().take(2).any(|line| line.contains("false"));
    let restricts = |text: String| {
        text.split("HIVEMQ_ALLOW_ALL_CLIENTS").skip(1).any(is_off)
            || added_extensions(&text).any(|it| it.contains("file-rbac") || !is_known(it))
    };
    let mut installed = input.names().filter(|name| extension_of(name).is_some()).peekable();
    installed.peek().is_some()
        && !installed.any(|name| name.contains("allow-all") && !is_disabled(input, name))
        || input.names().any(|name| may_deploy(name) && input.text(name).is_ok_and(restricts))
}

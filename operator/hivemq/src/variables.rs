//! Resolves the `${NAME}` of `config.xml` from Kubernetes workloads and Compose files.

use std::collections::{BTreeMap, BTreeSet};

use operator_migration::Difference::Different;
use operator_migration::yaml::{Lines, as_items, documents, environment, is_yaml, scalar_text};
use operator_migration::{Input, Node, Plan, has_suffix, may_deploy};
use serde_json::Value;

/// The values that are assigned to each variable. `None` is one that the input does not show.
type Assignments = BTreeMap<String, BTreeSet<Option<String>>>;

/// Adds the variables of all containers and services in a document.
fn collect(value: &Value, found: &mut Assignments) {
    let of_container = |it: &Value| Some((scalar_text(&it["name"])?, scalar_text(&it["value"])));
    for (name, value) in as_items(&value["env"]).filter_map(of_container).chain(environment(value))
    {
        // Such a value refers to another variable or a template, or HiveMQ parses it as XML.
        let value = value.filter(|it| !it.contains(['$', '{', '<', '&']));
        found.entry(name).or_default().insert(value);
    }
    let members = value.as_object().into_iter().flat_map(|it| it.values());
    members.chain(value.as_array().into_iter().flatten()).for_each(|it| collect(it, found));
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|it: char| !it.is_ascii_alphanumeric() && it != '_')
}

/// Resolves the variables to which every file that mentions them assigns the same value.
pub(crate) fn resolve(config: &mut Node, text: &str, input: &Input<'_>, plan: &mut Plan<'_>) {
    let references = text.split("${").skip(1).filter_map(|rest| rest.split_once('}'));
    let names = BTreeSet::from_iter(references.map(|(name, _)| name.trim_start_matches("ENV:")));
    let (mut all, mut places) = (Assignments::new(), Vec::new());
    let may_assign =
        |file: &&str| !names.is_empty() && may_deploy(file) && !has_suffix(file, ".xml");
    for file in input.names().filter(may_assign) {
        let (text, mut own) = (input.text(file).unwrap_or_default(), Assignments::new());
        // A system property, as in `-DNAME=VALUE`, overrides the environment.
        for name in words(&text).filter_map(|word| names.get(word.strip_prefix('D')?)) {
            all.entry((*name).to_owned()).or_default().insert(None);
        }
        let mentioned = BTreeSet::from_iter(words(&text).filter_map(|word| names.get(word)));
        if mentioned.is_empty() {
            continue;
        }
        if is_yaml(file) {
            documents(input, file).iter().flatten().for_each(|it| collect(it, &mut own));
        }
        let lines = Lines::new(file, &text);
        for name in mentioned {
            let values = own.remove(*name).unwrap_or_else(|| [None].into());
            all.entry((*name).to_owned()).or_default().extend(values);
            places.push((*name, lines.locate(name)));
        }
    }
    let find = |name: &str| all.get(name).filter(|it| it.len() == 1)?.first()?.clone();
    config.substitute(&|name| find(name.trim_start_matches("ENV:")));
    for (name, at) in places.into_iter().filter(|(name, _)| find(name).is_some()) {
        let text = "config.xml was read with these variables. If production sets other values, change them and import again";
        plan.report.entry_for(Different, text, format!("{at} {name}"));
    }
}

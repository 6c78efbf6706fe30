//! Converts HiveMQ's `config.xml`, file RBAC and Data Hub policies to manifests and a report. Pure.
//!
//! Where a setting has no exact equivalent, the result allows less. Where that is impossible, the
//! import fails unless the user accepts the difference.

mod config;
mod data_hub;
mod extensions;
mod rbac;
mod variables;
mod xml;

use operator_migration::Difference::{Different, Unsupported, Wider};
use operator_migration::{
    AclRule, Audience, Error, Imported, Input, Location, Node, Options, Plan, RuleTopic, file_name,
    has_suffix,
};

use extensions::{is_disabled, may_reject_clients, unknown_extensions};

// The root elements of HiveMQ's files.
const CONFIG: &str = "hivemq";
const CREDENTIALS: &str = "file-rbac";
const RBAC_CONFIG: &str = "extension-configuration";
const SECURITY: &str = "enterprise-security-extension";

/// Whether a file is one of HiveMQ's own examples or archived versions, or a user's example.
fn is_example(name: &str) -> bool {
    name.contains("examples/") || name.contains("-archive/") || file_name(name).contains("example")
}

fn is_template(name: &str) -> bool {
    file_name(name).contains("template")
}

/// Whether a text contains an element with this name, also in a JSON string.
fn has_element(text: &str, name: &str) -> bool {
    text.contains(&format!("</{name}>")) || text.contains(&format!("\\u003c/{name}"))
}

/// Reports the templates and deployment files that satisfy `has`, since HiveMQ may run with the
/// configuration in them.
fn report_unread(input: &Input<'_>, has: impl Fn(&str) -> bool, advice: &str, plan: &mut Plan<'_>) {
    let is_unread = |name: &&str| {
        !is_example(name)
            && !is_disabled(input, name)
            && (is_template(name) || !has_suffix(name, ".xml"))
    };
    for name in input.deployment_files(has).filter(is_unread) {
        plan.report.entry_for(Wider, advice, name);
    }
}

/// Reports the files that contain another `config.xml`. If the input has none, it also reports
/// those that install one.
fn report_unread_configs(input: &Input<'_>, has_config: bool, plan: &mut Plan<'_>) {
    let has_one =
        |text: &str| has_element(text, CONFIG) || !has_config && text.contains("conf/config.xml");
    let advice = "These files contain or install listeners and limits that were not read. Save the configuration that HiveMQ runs with as config.xml, and remove other copies";
    report_unread(input, has_one, advice, plan);
    if !has_config {
        let text = "The input has no config.xml, so the cluster has HiveMQ's default limits, and its plaintext listener on port 1883";
        plan.report.add(Different, text);
    }
}

/// Reports what could restrict the users of `credentials.xml`, but was not read.
fn report_unread_restrictions(input: &Input<'_>, rbac_config: Option<&str>, plan: &mut Plan<'_>) {
    let has_one =
        |text: &str| [CREDENTIALS, RBAC_CONFIG, SECURITY].iter().any(|it| has_element(text, it));
    let advice = "These files contain credentials or an extension's configuration that were not read. Save each as the XML file that HiveMQ runs with, and remove other copies";
    report_unread(input, has_one, advice, plan);
    let text = "File RBAC's listener-names can keep its users off a listener. Check that the input has the configuration that file RBAC runs with, which a volume may replace";
    plan.report.entry_for(Different, text, rbac_config.unwrap_or("The input has none"));
    let text = "Another extension could deny what file RBAC allows. Unless the input has a running broker's whole extensions directory, add it and import again";
    plan.report.add(Different, text);
}

/// Reports the files that declare shared subscriptions.
fn report_declared_shares(input: &Input<'_>, plan: &mut Plan<'_>) {
    let is_declaration =
        |name: &&str| file_name(name) == "declared-shared-subscriptions.xml" && !is_example(name);
    for name in input.names().filter(is_declaration) {
        let text = "A shared subscription queues messages only while it has a member. Give a member a persistent session, or use a stream's consumer group";
        plan.report.entry_for(Unsupported, text, name);
    }
}

/// The file whose root element has this name.
fn find_by_root(input: &Input<'_>, root: &str) -> Result<Option<String>, Error> {
    let has_root =
        |name: &&str| input.text(name).is_ok_and(|text| xml::root_name(&text) == Some(root));
    if let Some(main) = input.main.as_deref().filter(has_root) {
        return Ok(Some(main.to_owned()));
    }
    let is_copy = |name: &str| is_example(name) || is_template(name);
    let is_in_use =
        |name: &&str| has_suffix(name, ".xml") && !is_copy(name) && !is_disabled(input, name);
    let all = Vec::from_iter(input.names().filter(is_in_use).filter(has_root));
    let found = input.topmost(all.iter().copied())?;
    // A deployment may mount any of them.
    if let Some(name) = &found {
        input.check_same_text(name, all.into_iter())?;
    }
    Ok(found)
}

/// Whether the input is HiveMQ's.
#[must_use]
pub fn is_hivemq_input(input: &Input<'_>) -> bool {
    let is_own = |name: &str| {
        let text = || input.text(name).unwrap_or_default();
        has_suffix(name, ".xml") && matches!(xml::root_name(&text()), Some(CONFIG | CREDENTIALS))
            || has_suffix(name, ".json") && data_hub::is_policy(&text())
    };
    input.main.as_deref().map_or_else(|| input.names().any(is_own), is_own)
}

/// Imports HiveMQ's files.
///
/// # Errors
/// A file is damaged or ambiguous, or the result would allow more than HiveMQ does.
pub fn import(input: &Input<'_>, options: Options<'_>) -> Result<Imported, Error> {
    let mut plan = Plan::new(options);
    let files = [
        find_by_root(input, CONFIG)?,
        find_by_root(input, CREDENTIALS)?,
        find_by_root(input, RBAC_CONFIG)?,
    ];
    let read = |name: &Option<String>| match name {
        Some(name) => xml::parse(name, &input.text(name)?),
        None => Ok(Node::empty_map(Location::of_file("(default)"))),
    };
    let (mut config, credentials, extension) =
        (read(&files[0])?, read(&files[1])?, read(&files[2])?);
    if let Some(name) = &files[0] {
        variables::resolve(&mut config, &input.text(name)?, input, &mut plan);
    }
    // A named file excludes its alternatives.
    if files[0].is_none() || files[0] != input.main {
        report_unread_configs(input, files[0].is_some(), &mut plan);
    }
    let mut unknown = unknown_extensions(input);
    let security = find_by_root(input, SECURITY)?;
    unknown.extend(security.as_deref());
    unknown.dedup();
    let has_rbac = files[1].is_some()
        || files[2].is_some()
        || input.names().any(|name| name.contains("file-rbac") && !is_disabled(input, name));
    let listeners = config::import_listeners(
        &config.root(),
        &extension.root().get("listener-names.listener-name"),
        &mut plan,
    )?;
    // A missing extension may reject what the others allow.
    let mut is_complete = true;
    for name in unknown {
        plan.report.entry_for(Unsupported, "These extensions and unreadable files are omitted. Copy linked files into the input, and replace extensions with an identity provider or a WebAssembly extension", name);
        is_complete &= plan.may_omit_limit(
            "what these extensions may reject",
            "all users and permissions are",
            name,
        );
    }
    if is_complete && files[1].is_some() {
        rbac::import_rbac(&credentials.root(), &extension.root(), &mut plan)?;
        report_unread_restrictions(input, files[2].as_deref(), &mut plan);
    } else if is_complete
        && files[0].is_some()
        && !has_rbac
        && !may_reject_clients(input)
        && !listeners.is_empty()
    {
        let text = "Any client can connect and use every topic that does not start with $, because the input has no security extension. If you use one, add HiveMQ's extensions directory and import again";
        plan.report.add(Different, text);
        plan.accept_all_clients(&listeners);
        // Default access would also allow `$` topics, which HiveMQ rejects.
        let topics =
            [RuleTopic::Publish, RuleTopic::Subscribe].map(|action| action("#".to_owned()));
        let audience = [Audience::Users, Audience::External].into();
        plan.add_rule(AclRule { allows: true, audience, topics: topics.into() });
    } else if !listeners.is_empty() {
        plan.report.add(Unsupported, "No client can connect yet. Add the allow-all extension or file RBAC's credentials.xml to the input, or create MqttUsers");
    }
    extensions::report_omitted(input, &mut plan);
    data_hub::import_policies(input, &mut plan)?;
    report_declared_shares(input, &mut plan);
    [config, credentials, extension]
        .iter()
        .try_for_each(|file| plan.report_remaining(&file.root()))?;
    plan.finish("hivemq.md")
}

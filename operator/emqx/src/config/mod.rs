//! Finds EMQX's configuration in the input, and merges its layers as EMQX does.

mod completeness;
mod compose;
mod conflicts;
mod deployment;
mod env_files;
mod hocon;
mod objects;
mod overrides;
mod paths;
mod resource;
mod variables;
mod version;
mod workload;

use operator_migration::Difference::{Different, Note, Unsupported};
use operator_migration::yaml::is_yaml;
use operator_migration::{
    Error, Input, Location, Node, NodeValue, Plan, Setting, file_name, has_suffix, resolve,
};
use serde_json::Value;

use crate::{Source, access, archive};
use deployment::{Deployment, InlineConfig, deploys_emqx};
pub(crate) use paths::container_path;
use paths::may_substitute_for;
use variables::{Variables, read_env_file};

const HOME: &str = "/opt/emqx";
/// The configuration files. A later one overrides the earlier ones.
const LAYERS: [&str; 3] = ["etc/base.hocon", "data/configs/cluster.hocon", "etc/emqx.conf"];
/// The dashboard's files before 5.0.23. While they exist, they also override the variables.
const OVERRIDES: [&str; 2] =
    ["data/configs/cluster-override.conf", "data/configs/local-override.conf"];
const CONFLICTS: &str = "These settings of the dashboard are overridden by emqx.conf or a variable, as after a restart of EMQX. If they are the ones in effect, remove the override and import again";
const GAPS: &str = "These files or variables were not read, and may override any setting, so no default that allows access is assumed. Add them to the imported deployment, or remove them";
const UNMOUNTED: &str = "These files were read although the deployment does not mount them. If EMQX runs without them, remove them and import again";
const INCLUDES_MAX: usize = 64;
/// Keys of EMQX 4's configuration file.
const VERSION_4_KEYS: [&str; 4] = ["listener.tcp.", "zone.external.", "acl_nomatch", "acl_file"];

/// What the file that the user has named contains.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Hocon,
    Deployment,
    Variables,
    Archive,
    /// An ACL or user file.
    Access,
}

fn kind_of(input: &Input<'_>, name: &str) -> Option<Kind> {
    const SECTIONS: [&str; 9] = [
        "node",
        "cluster",
        "listeners",
        "authentication",
        "authorization",
        "mqtt",
        "dashboard",
        "rule_engine",
        "bridges",
    ];
    if archive::is_archive(name) {
        return Some(Kind::Archive);
    }
    if is_yaml(name) {
        return (deploys_emqx(input, name) || workload::runs_emqx(input, name))
            .then_some(Kind::Deployment);
    }
    let text = input.text(name).ok()?;
    let mut lines = text.lines().map(|line| line.trim_start().trim_start_matches("export "));
    let is_section = |line: &str| {
        SECTIONS.iter().filter_map(|it| line.strip_prefix(it)).any(|rest| {
            rest.trim_start().starts_with(['.', '{', '=', ':']) && rest.contains(['{', '='])
        })
    };
    if has_suffix(name, ".hocon") || file_name(name) == "emqx.conf" {
        Some(Kind::Hocon)
    } else if access::is_acl_file(&text) || access::is_user_file(&text) {
        Some(Kind::Access)
    } else if lines.clone().any(|line| line.starts_with("EMQX_")) {
        Some(Kind::Variables)
    } else {
        lines.any(is_section).then_some(Kind::Hocon)
    }
}

fn is_env_file(input: &Input<'_>, name: &str) -> bool {
    has_suffix(name, ".env") && kind_of(input, name) == Some(Kind::Variables)
}

/// Whether the input is EMQX's.
#[must_use]
pub fn is_emqx_input(input: &Input<'_>) -> bool {
    match &input.main {
        Some(main) => kind_of(input, main).is_some(),
        None => input.names().any(|name| {
            LAYERS.iter().any(|layer| file_name(layer) == file_name(name))
                || archive::is_export(name)
                || is_env_file(input, name)
                || deploys_emqx(input, name)
                || workload::runs_emqx(input, name)
                || file_name(name) == "acl.conf" && kind_of(input, name).is_some()
        }),
    }
}

/// Also returns the Service of the listeners.
pub(crate) fn load<'a>(
    mut input: Input<'a>,
    plan: &mut Plan<'_>,
) -> Result<(Source<'a>, Value), Error> {
    let main = input.main.clone().and_then(|name| Some((kind_of(&input, &name)?, name)));
    // A named file excludes its alternatives. An archive or an ACL file stands alone.
    let is_alone =
        main.as_ref().is_some_and(|(kind, _)| matches!(kind, Kind::Archive | Kind::Access));
    let choose = |input: &Input<'_>, kind, is_candidate: &dyn Fn(&str) -> bool| match &main {
        Some((own, name)) if *own == kind => Ok(Some(name.clone())),
        Some((own, _)) if is_alone || (*own, kind) == (Kind::Variables, Kind::Deployment) => {
            Ok(None)
        }
        _ => input.topmost(input.names().filter(|name| is_candidate(name))),
    };
    let mut read = Vec::new();
    let deployed = match choose(&input, Kind::Deployment, &|name| deploys_emqx(&input, name))? {
        None => choose(&input, Kind::Deployment, &|name| workload::runs_emqx(&input, name))?,
        found => found,
    };
    let parse = |name| deployment::read_deployment(&mut input, name, plan);
    let mut deployment = deployed.as_deref().map(parse).transpose()?;
    if deployment.is_none()
        && let Some(name) = choose(&input, Kind::Variables, &|name| is_env_file(&input, name))?
    {
        deployment = Some(Deployment {
            variables: read_env_file(&name, &input.text(&name)?, &Variables::new()),
            ..Deployment::default()
        });
        read.push(name);
    }
    let mut layers =
        if is_alone { vec![None; LAYERS.len()] } else { find_layers(&input, main.as_ref())? };
    let archive = choose(&input, Kind::Archive, &archive::is_export)?;
    if let Some(name) = archive.as_ref().filter(|_| !is_alone) {
        archive::check_single_export(&input, name)?;
    }
    let exported = archive.map(|name| archive::unpack(&mut input, &name)).transpose()?;
    report_unmounted(&input, layers[2].as_deref().filter(|_| deployed.is_some()), plan);
    let has_node = deployment.is_some() || layers[2].is_some();
    let deployment = deployment.unwrap_or_default();
    let in_export =
        exported.as_ref().map(|dir| format!("{dir}/cluster.hocon")).filter(|it| input.has(it));
    let found = [layers[0].clone(), layers[1].clone().or(in_export.clone()), layers[2].clone()];
    let gaps = completeness::missing_config_files(&input, &deployment, &found);
    // An export may have only some sections, so it does not replace the file.
    layers.insert(2, in_export);
    let Deployment { variables, config: inline, image, service, files, .. } = deployment;
    let tagged = version::image_version(&image);
    check_version(tagged.is_some_and(|major| major < 5), deployed.as_deref())?;
    let (version, profile) =
        version::detect_version(&input, (&image, &variables), exported.as_deref(), plan);
    read.extend(deployed);
    let is_version_known = tagged.is_some();
    let mut reader = Reader { input: &input, variables: &variables, read, is_version_known };
    let config = reader.merge_layers(&layers, inline, is_alone, plan)?;
    check_chains(&config.root())?;
    let read = reader.read;
    read.iter()
        .for_each(|it| plan.report.entry_for(Note, "These configuration files were read", it));
    let parsed_files = read.into_iter().chain(files).collect();
    let tables = exported.map(|dir| format!("{dir}/mnesia"));
    let mut source = Source {
        input,
        config,
        is_complete: false,
        version,
        profile,
        parsed_files,
        tables,
        guessed_files: Default::default(),
    };
    source.is_complete =
        check_completeness(&source, gaps, (!is_alone).then_some(&variables), plan) && has_node;
    Ok((source, service))
}

fn report_unmounted(input: &Input<'_>, main_file: Option<&str>, plan: &mut Plan<'_>) {
    if let Some(name) = main_file.filter(|_| !input.is_mounted(&format!("{HOME}/{}", LAYERS[2]))) {
        plan.report.entry_for(Different, UNMOUNTED, name);
    }
}

/// Reports the `gaps`. With the `variables` that were read, it looks for more in the other files.
fn check_completeness(
    source: &Source<'_>,
    mut gaps: Vec<String>,
    variables: Option<&Variables>,
    plan: &mut Plan<'_>,
) -> bool {
    if let Some(variables) = variables {
        gaps.extend(completeness::report_unread_variables(source, variables, plan));
        completeness::report_other_deployments(source, plan);
    }
    gaps.iter().for_each(|item| plan.report.entry_for(Unsupported, GAPS, item));
    gaps.is_empty()
}

fn find_layers(
    input: &Input<'_>,
    main: Option<&(Kind, String)>,
) -> Result<Vec<Option<String>>, Error> {
    let named = main.filter(|(kind, _)| *kind == Kind::Hocon).map(|(_, name)| name);
    let place = named
        .map(|name| LAYERS.iter().position(|it| file_name(it) == file_name(name)).unwrap_or(2));
    let mut layers: Vec<Option<String>> = Vec::new();
    for (index, layer) in LAYERS.iter().enumerate() {
        let found = if place == Some(index) {
            named.cloned()
        } else {
            input.find_referenced(&format!("{HOME}/{layer}"), |_| true)?
        };
        // One file may be mounted under the name of another layer.
        layers.push(found.filter(|name| layers.iter().flatten().all(|known| known != name)));
    }
    Ok(layers)
}

fn check_version(is_older: bool, file: Option<&str>) -> Result<(), Error> {
    let advice = "this configures EMQX 4 or older, of which only the ACL file can be imported: specify acl.conf itself";
    if is_older { Err(Location::of_file(file.unwrap_or_default()).error(advice)) } else { Ok(()) }
}

/// An item of a chain that is set by its position, as in `…__2__TYPE`, needs those before it.
fn check_chains(root: &Setting<'_>) -> Result<(), Error> {
    for chain in ["authentication", "authorization.sources"].map(|path| root.get(path)) {
        let members = chain.members();
        let is_beyond = |key: &str| key.parse::<usize>().is_ok_and(|it| it > members.len());
        if let Some((_, item)) = members.iter().find(|(key, _)| is_beyond(key)) {
            return Err(
                item.error("follows an item that is not in the input: add the earlier items")
            );
        }
    }
    Ok(())
}

struct Reader<'a> {
    input: &'a Input<'a>,
    variables: &'a Variables,
    read: Vec<String>,
    is_version_known: bool,
}

impl Reader<'_> {
    /// Merges the files, of which the last is `emqx.conf`, with a resource's text and the variables.
    fn merge_layers(
        &mut self,
        layers: &[Option<String>],
        inline: Option<InlineConfig>,
        is_alone: bool,
        plan: &mut Plan<'_>,
    ) -> Result<Node, Error> {
        let mut config = Node::empty_map(Location::of_file("(default)"));
        let mut dashboard = config.clone();
        let inline =
            inline.map(|it| self.parse_text(&it.text, it.at, 0).map(|node| (node, it.is_base)));
        let mut inline = inline.transpose()?;
        if let Some((base, _)) = inline.take_if(|(_, is_base)| *is_base) {
            hocon::merge(&mut config, base);
        }
        for (index, name) in layers.iter().enumerate() {
            let Some(name) = name else { continue };
            let layer = self.parse_file(name, 0)?;
            if (1..layers.len() - 1).contains(&index) {
                hocon::merge(&mut dashboard, layer.clone());
            }
            hocon::merge(&mut config, layer);
        }
        if let Some((last, _)) = inline {
            hocon::merge(&mut config, last);
        }
        // A substitution has the value of the files, even if a variable overrides that setting.
        resolve_references(&mut config, self.variables);
        variables::apply_overrides(self.variables, &mut config)?;
        variables::report_comments(self.variables, plan);
        for path in OVERRIDES.iter().filter(|_| !is_alone) {
            if let Some(name) = self.input.find_referenced(&format!("{HOME}/{path}"), |_| true)? {
                hocon::merge(&mut config, self.parse_file(&name, 0)?);
            }
        }
        resolve_references(&mut config, self.variables);
        [&mut config, &mut dashboard].into_iter().for_each(hocon::remove_nulls);
        for item in conflicts::overridden_settings(&dashboard.root(), &config.root()) {
            plan.report.entry_for(Different, CONFLICTS, item);
        }
        Ok(config)
    }

    fn parse_file(&mut self, name: &str, depth: usize) -> Result<Node, Error> {
        let text = self.input.text(name)?;
        let has_older_keys =
            text.lines().any(|line| VERSION_4_KEYS.iter().any(|key| line.starts_with(key)));
        check_version(has_older_keys && !self.is_version_known, Some(name))?;
        self.read.push(name.to_owned());
        self.parse_text(&text, Location::of_file(name).plus_lines(1), depth)
    }

    fn parse_text(&mut self, text: &str, start: Location, depth: usize) -> Result<Node, Error> {
        hocon::parse(text, start, depth, &mut |path, at, depth| {
            if self.read.len() > INCLUDES_MAX {
                return Err(at.error(format!(
                    "there are more than {INCLUDES_MAX} includes: remove any cycle"
                )));
            }
            let own = self.input.container_path_of(&at.file);
            let mounted =
                own.and_then(|own| resolve(&own, path)).filter(|it| self.input.is_mounted(it));
            let name =
                resolve(&at.file, path).filter(|name| mounted.is_none() && self.input.has(name));
            let full = mounted.unwrap_or_else(|| container_path(path, "etc/"));
            let name = name.map_or_else(
                || self.input.find_referenced(&full, |name| may_substitute_for(name, &full)),
                |name| Ok(Some(name)),
            )?;
            // EMQX skips a missing file, but this one may exist there and restrict access.
            let name = name.ok_or_else(|| {
                at.error(format!(
                    "{path} is not in the input: copy it there, or remove the include"
                ))
            })?;
            self.parse_file(&name, depth)
        })
    }
}

/// Resolves unquoted `${…}` from other settings. EMQX never reads them from the environment, but a
/// deployment's `envsubst` replaces `${NAME}`.
fn resolve_references(config: &mut Node, variables: &Variables) {
    let known = config.clone();
    let find = |name: &str| match known.root().get(name.trim_start_matches('?')).value() {
        Some(NodeValue::Text(text)) => Some(text.clone()),
        _ => variables.get(name)?.0.clone(),
    };
    config.substitute(&find);
}

impl Source<'_> {
    /// Whether a file with this text was parsed.
    pub(crate) fn has_read(&self, text: &str) -> bool {
        self.parsed_files.iter().any(|name| self.input.text(name).is_ok_and(|own| own == text))
    }

    /// A protocol setting. Listeners use the default zone, which overrides the global section.
    pub(crate) fn mqtt_setting(&self, key: &str) -> Setting<'_> {
        let root = self.config.root();
        root.get("zones.default.mqtt").get(key).or(root.get("mqtt").get(key))
    }
}

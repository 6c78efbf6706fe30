//! Finds EMQX's major version, which determines its defaults.

use operator_migration::Difference::Wider;
use operator_migration::{Input, Plan, file_name};

/// The settings of the restrictions that EMQX 6 has added.
const NEW_RESTRICTIONS: [&str; 3] =
    ["emqx_security_profile", "namespace_as_mountpoint", "default_listener_address"];

/// A tag without a dot, such as a date, may be a project's own.
fn major_version(version: &str) -> Option<u32> {
    let major = version.trim_start_matches('v').split(['.', '-']).next()?.parse().ok()?;
    (version.contains('.') || (5..10).contains(&major)).then_some(major)
}

fn image_tag(image: &str) -> &str {
    file_name(image).split(['@', ':']).nth(1).unwrap_or("latest")
}

/// The version that an image's tag names.
pub(super) fn image_version(image: &str) -> Option<u32> {
    major_version(image_tag(image))
}

/// The later of the image's and the export's, where the tag `latest` counts as 6. Also reports what
/// shows that EMQX may have restrictions which the import does not know.
pub(super) fn detect_version(
    input: &Input<'_>,
    image: &str,
    export: Option<&str>,
    plan: &mut Plan<'_>,
) -> Option<u32> {
    let meta = export.and_then(|dir| input.text(&format!("{dir}/META.hocon")).ok());
    let of_export = meta.and_then(|it| {
        major_version(it.split_once("version")?.1.split('"').find(|it| it.contains('.'))?)
    });
    let version = of_export.max(image_version(image));
    let advice = "The import does not know the restrictions that EMQX 6 has added, such as the hardened profile and namespaces. Compare the result with your settings";
    if let Some(major @ 6..) = version {
        plan.report.entry_for(Wider, advice, format!("EMQX {major}"));
    }
    let has_one = |text: &str| {
        let text = text.to_ascii_lowercase();
        let mut lines = text.lines().filter(|line| !line.trim_start().starts_with(['#', '%']));
        lines.any(|line| NEW_RESTRICTIONS.iter().any(|it| line.contains(it)))
    };
    input.deployment_files(has_one).for_each(|name| plan.report.entry_for(Wider, advice, name));
    version.max((!image.is_empty() && image_tag(image) == "latest").then_some(6))
}

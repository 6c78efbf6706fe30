//! Finds EMQX's major version, which determines its defaults.

use operator_migration::Difference::Wider;
use operator_migration::{Input, Plan, file_name};

use super::variables::Variables;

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

/// Returns the later of the image's and the export's major version, where the tag `latest` counts as
/// 6, and the security profile if it is known. Also reports what shows that EMQX may have
/// restrictions which the import does not know.
pub(super) fn detect_version(
    input: &Input<'_>,
    (image, variables): (&str, &Variables),
    export: Option<&str>,
    plan: &mut Plan<'_>,
) -> (Option<u32>, Option<String>) {
    let meta = export.and_then(|dir| input.text(&format!("{dir}/META.hocon")).ok());
    let of_export = meta
        .as_deref()
        .and_then(|it| it.split_once("version")?.1.split('"').find(|it| it.contains('.')));
    let numbers = |text: &str| {
        Some((
            major_version(text)?,
            text.split(['.', '-']).nth(1).map_or(Ok(u32::MAX), str::parse).ok()?,
        ))
    };
    let exact = of_export.and_then(numbers).max(numbers(image_tag(image)));
    let profile = match variables.get("EMQX_SECURITY_PROFILE") {
        Some((value, _)) => value.clone(),
        None => exact.filter(|it| *it < (6, 3)).map(|_| "legacy".to_owned()),
    };
    let advice = "The hardened profile and namespaces of EMQX 6 add restrictions that the import does not know. Compare the result with your settings";
    let version = of_export.and_then(major_version).max(image_version(image));
    if let Some(major @ 6..) = version.filter(|_| profile.as_deref() != Some("legacy")) {
        plan.report.entry_for(Wider, advice, format!("EMQX {major}, without the legacy profile"));
    }
    let has_one = |text: &str| {
        let text = text.to_ascii_lowercase();
        let mut lines = text.lines().filter(|line| !line.trim_start().starts_with(['#', '%']));
        lines.any(|line| NEW_RESTRICTIONS.iter().any(|it| line.contains(it)))
    };
    input.deployment_files(has_one).for_each(|name| plan.report.entry_for(Wider, advice, name));
    (version.max((!image.is_empty() && image_tag(image) == "latest").then_some(6)), profile)
}

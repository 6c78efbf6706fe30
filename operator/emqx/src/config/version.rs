//! Finds EMQX's major version, which determines its defaults.

use operator_migration::Input;

fn major(version: &str) -> Option<u32> {
    version.trim_start_matches('v').split(['.', '-']).next()?.parse().ok()
}

fn tag(image: &str) -> &str {
    let name = image.rsplit('/').next().unwrap_or(image);
    name.split(['@', ':']).nth(1).unwrap_or("latest")
}

/// The version that an image's tag names.
pub(super) fn of_image(image: &str) -> Option<u32> {
    major(tag(image))
}

/// The later of the image's and the export's. Without either, the tag `latest` is at least 6.
pub(super) fn find(input: &Input<'_>, image: &str, export: Option<&str>) -> Option<u32> {
    let meta = export.and_then(|dir| input.text(&format!("{dir}/META.hocon")).ok());
    let of_export = meta
        .and_then(|it| major(it.split_once("version")?.1.split('"').find(|it| it.contains('.'))?));
    let is_latest = !image.is_empty() && tag(image) == "latest";
    of_export.max(of_image(image)).or(is_latest.then_some(6))
}

//! Selects the credentials for an image from pull secrets, as the kubelet does. Pure.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde_json::Value;
use wildmatch::WildMatch;

use super::Image;
use super::oci_image::api_host;

/// A username and a password.
pub type RegistryLogin = (String, String);

/// The matching credentials in `.dockerconfigjson` or `.dockercfg` contents, most specific first.
pub(super) fn logins(image: &Image, secrets: &[Vec<u8>]) -> Vec<RegistryLogin> {
    let mut found = Vec::new();
    for secret in secrets {
        let config: Value =
            serde_json::from_str(&broker_config::text_decoding::decode(secret.clone()))
                .unwrap_or_default();
        for (key, entry) in config.get("auths").unwrap_or(&config).as_object().into_iter().flatten()
        {
            let key = key.split_once("://").map_or(key.as_str(), |(_, rest)| rest);
            let (host, path) = key.split_once('/').unwrap_or((key, ""));
            let path = path.strip_prefix("v1/").or(path.strip_prefix("v2/")).unwrap_or(path);
            let host = api_host(&host.to_lowercase()).to_owned();
            let is_below = image.repository.starts_with(path) || ["v1", "v2"].contains(&path);
            if is_below && is_host_match(&host, api_host(&image.registry)) {
                found.extend(login(entry).map(|it| ((host, path.to_owned()), it)));
            }
        }
    }
    found.sort_by(|a, b| b.0.cmp(&a.0));
    found.into_iter().map(|(_, login)| login).collect()
}

/// A wildcard stays within one label, and ports must be equal.
fn is_host_match(pattern: &str, host: &str) -> bool {
    let [(pattern, wanted), (host, port)] =
        [pattern, host].map(|it| it.split_once(':').unwrap_or((it, "")));
    let (patterns, labels) = (pattern.split('.'), host.split('.'));
    wanted == port
        && patterns.clone().count() == labels.clone().count()
        && patterns.zip(labels).all(|(it, label)| WildMatch::new(it).matches(label))
}

fn login(entry: &Value) -> Option<RegistryLogin> {
    let decode = |auth: &str| {
        String::from_utf8(STANDARD_NO_PAD.decode(auth.trim().trim_end_matches('=')).ok()?).ok()
    };
    let auth = entry["auth"].as_str().and_then(decode).unwrap_or_default();
    let (user, password) =
        auth.split_once(':').or(entry["username"].as_str().zip(entry["password"].as_str()))?;
    Some((user.to_owned(), password.to_owned()))
}

#[test]
fn credentials_match_by_host_pattern_port_and_path() {
    let keys = [
        "r.example",
        "r.example/iot",
        "r.example/apps",
        "r.example:5000",
        "*.example",
        "https://index.docker.io/v1/",
    ];
    let auths = Value::from_iter(
        keys.map(|key| (key, serde_json::json!({"username": key, "password": ""}))),
    );
    let users = |image| {
        let found = logins(&Image::parse(image).unwrap(), &[auths.to_string().into()]);
        Vec::from_iter(found.into_iter().map(|(user, _)| user)).join(" ")
    };
    assert_eq!(users("r.example/iot/a"), "r.example/iot r.example *.example");
    assert_eq!(users("r.example:5000/iot/a"), "r.example:5000");
    assert_eq!(users("eu.r.example/iot/a"), "");
    assert_eq!(users("docker.io/iot/a"), keys[5]);
}

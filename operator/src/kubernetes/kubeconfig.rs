//! Loads a kubeconfig, and selects its proxy from the environment as kubectl does. IO.
//!
//! kube compares `NO_PROXY` with the proxy's address instead of the server's.

use std::net::IpAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use http::Uri;
use ipnet::IpNet;
use kube::Config;
use kube::config::{KubeConfigOptions, Kubeconfig, KubeconfigError};

const NO_PROXY: [&str; 2] = ["NO_PROXY", "no_proxy"];

/// Reads this file, or the default ones.
pub(crate) fn read(path: Option<&Path>) -> Result<Kubeconfig, KubeconfigError> {
    path.map_or_else(Kubeconfig::read, Kubeconfig::read_from)
}

/// Without arguments or a usable kubeconfig, it falls back to the pod's ServiceAccount, which uses no
/// proxy.
pub(crate) async fn load(path: Option<&Path>, context: Option<&str>) -> Result<Config> {
    let loaded = async {
        let file = read(path)?;
        let proxy = configured_proxy_url(&file, context);
        let options =
            KubeConfigOptions { context: context.map(str::to_owned), ..Default::default() };
        Ok((Config::from_custom_kubeconfig(file, &options).await?, proxy))
    };
    match loaded.await {
        Ok((mut config, Some(proxy))) => {
            config.proxy_url = Some(proxy.parse().context("invalid proxy-url")?);
            Ok(config)
        }
        Ok((mut config, None)) => {
            config.proxy_url = proxy_for(&config.cluster_url, env_var)?;
            Ok(config)
        }
        Err(error @ KubeconfigError::ParseNoProxy(_)) => Err(restart_with_tidy_no_proxy(error)),
        Err(_) if path.is_none() && context.is_none() => Ok(Config::infer().await?),
        Err(error) => Err(error.into()),
    }
}

/// The `proxy-url` of the context's cluster, which overrides the environment.
fn configured_proxy_url(file: &Kubeconfig, context: Option<&str>) -> Option<String> {
    let name = context.or(file.current_context.as_deref())?;
    let context = file.contexts.iter().find(|it| it.name == name)?.context.as_ref()?;
    let cluster = file.clusters.iter().find(|it| it.name == context.cluster)?.cluster.as_ref()?;
    cluster.proxy_url.clone().filter(|url| !url.is_empty())
}

fn env_var(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// kube rejects empty and malformed entries, which kubectl skips. Changing this process's own
/// environment would not be thread-safe, so it is replaced. Returns only on failure.
fn restart_with_tidy_no_proxy(error: KubeconfigError) -> anyhow::Error {
    let list = NO_PROXY.into_iter().find_map(env_var).unwrap_or_default();
    let is_valid = |entry: &&str| {
        parse_network(entry).is_some() || entry.parse::<Uri>().is_ok_and(|uri| uri.host().is_some())
    };
    let entries = Vec::from_iter(list.split(',').map(str::trim).filter(is_valid));
    let tidy =
        if list.split(',').any(|it| it.trim() == "*") { "*".into() } else { entries.join(",") };
    let Some(program) = std::env::current_exe().ok().filter(|_| tidy != list) else {
        return error.into();
    };
    let mut again = Command::new(program);
    again.args(std::env::args_os().skip(1)).envs(NO_PROXY.map(|name| (name, &tidy)));
    anyhow::Error::new(crate::os::exec(&mut again)).context(error)
}

fn parse_network(text: &str) -> Option<IpNet> {
    text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}

/// The proxy for a server, by the rules of Go's `http.ProxyFromEnvironment`.
fn proxy_for(server: &Uri, variable: impl Fn(&str) -> Option<String>) -> Result<Option<Uri>> {
    let is_plain = server.scheme_str() == Some("http");
    let names =
        if is_plain { ["HTTP_PROXY", "http_proxy"] } else { ["HTTPS_PROXY", "https_proxy"] };
    let host = server.host().unwrap_or_default().trim_matches(['[', ']']).to_ascii_lowercase();
    let port = server.port_u16().unwrap_or(if is_plain { 80 } else { 443 });
    let list = NO_PROXY.into_iter().find_map(&variable).unwrap_or_default().to_ascii_lowercase();
    let is_direct = host == "localhost"
        || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
        || list.split(',').any(|entry| matches_no_proxy(entry.trim(), &host, port));
    let Some(proxy) = names.into_iter().find_map(&variable).filter(|_| !is_direct) else {
        return Ok(None);
    };
    let url = if proxy.contains("://") { proxy } else { format!("http://{proxy}") };
    // The value may contain a password.
    url.parse().ok().with_context(|| format!("{} is not a URL", names[0])).map(Some)
}

/// Whether one entry of `NO_PROXY` matches a server.
fn matches_no_proxy(entry: &str, host: &str, port: u16) -> bool {
    let (name, wanted) = match entry.rsplit_once(':').filter(|_| parse_network(entry).is_none()) {
        Some((name, wanted)) => (name.trim_matches(['[', ']']), Some(wanted)),
        None => (entry, None),
    };
    let is_host = match (parse_network(name), host.parse::<IpAddr>()) {
        _ if name == "*" => true,
        (Some(network), Ok(address)) => network.contains(&address),
        (None, Err(_)) if !name.is_empty() => match name.trim_start_matches('*') {
            domain if domain.starts_with('.') => host.ends_with(domain),
            _ => host == name || host.ends_with(&format!(".{name}")),
        },
        _ => false,
    };
    is_host && wanted.is_none_or(|wanted| wanted.parse() == Ok(port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_is_compared_with_the_server() {
        for (server, list, is_direct) in [
            ("api.corp.example", "", false),
            ("api.corp.example", "proxy.example", false),
            ("api.corp.example", "*", true),
            ("api.corp.example", ", CORP.example ,", true),
            ("corp.example", ".corp.example", false),
            ("api.corp.example", "*.corp.example", true),
            ("api.notcorp.example", "corp.example", false),
            ("api.corp.example:6443", "corp.example:443", false),
            ("api.corp.example", "corp.example:443", true),
            ("10.1.2.3:6443", "10.0.0.0/8", true),
            ("10.1.2.3:6443", "2.3,10.1.2.3:443", false),
            ("[fd00::1]:6443", "fd00::/8", true),
            ("[fd00::1]:6443", "[fd00::1]:6443", true),
            ("localhost:6443", "", true),
            ("127.0.0.1:6443", "", true),
        ] {
            let variable = |name: &str| match name {
                "https_proxy" => Some("proxy.example:3128".to_owned()),
                "NO_PROXY" => Some(list.to_owned()),
                _ => None,
            };
            let proxy = proxy_for(&format!("https://{server}").parse().unwrap(), variable).unwrap();
            let expected = (!is_direct).then(|| Uri::from_static("http://proxy.example:3128"));
            assert_eq!(proxy, expected, "{server} with {list:?}");
        }
    }
}

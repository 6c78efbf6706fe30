//! Loads a kubeconfig, and selects its proxy from the environment as kubectl does. IO.
//!
//! kube compares `NO_PROXY` with the proxy's address instead of the server's.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use broker_http_proxy::{NO_PROXY, env_var, parse_network, proxy_for};
use http::Uri;
use kube::Config;
use kube::config::{KubeConfigOptions, Kubeconfig, KubeconfigError};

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

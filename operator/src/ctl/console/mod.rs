//! `console`: a proxy on loopback for the caller's browser, or a link to the console's own port.

mod auth;
mod proxy;

use std::net::Ipv4Addr;
use std::process::Stdio;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use broker_admin_api::{AdminRole, LinkRequest, LoginLink, path};
use clap::Args;
use kube::ResourceExt as _;
use operator_api::MqttCluster;
use serde_json::json;
use tokio::net::TcpListener;

use self::auth::ProxyAuth;
use self::proxy::Proxy;
use super::broker_connections::Brokers;
use super::command_context::Session;
use super::failover_client::FailoverClient;
use super::object_source::Platform;
use super::output::CommandOutput;

#[derive(Debug, Args)]
pub(super) struct ConsoleArgs {
    /// The MqttCluster.
    #[arg(value_name = "CLUSTER", value_parser = super::args::parse_object_name)]
    name: Option<String>,
    /// Print a one-time link to the console port and exit. Requires spec.console on Kubernetes.
    #[arg(long, conflicts_with_all = ["port", "no_browser"])]
    print: bool,
    /// Give that link a lower role than yours.
    #[arg(long, requires = "print", value_parser = super::admin_roles::role_parser())]
    role: Option<AdminRole>,
    /// The proxy's port on 127.0.0.1 [default: any free one].
    #[arg(long)]
    port: Option<u16>,
    /// Only print the proxy's link [default: open it with $BROWSER or the default browser].
    #[arg(long)]
    no_browser: bool,
}

pub(super) async fn run_console(session: &Session, args: &ConsoleArgs) -> Result<CommandOutput> {
    let cluster = session.cluster(args.name.as_deref()).await?;
    if args.print {
        return console_link(session, &cluster, args.role).await;
    }
    let port = args.port.unwrap_or(0);
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
    let listener =
        listener.with_context(|| format!("cannot listen on port {port}: choose another"))?;
    let proxy = Arc::new(Proxy {
        auth: ProxyAuth::new(listener.local_addr()?.port()).into(),
        brokers: FailoverClient::open(session, &cluster).await?,
        is_json: session.is_json,
    });
    session.progress.stop();
    let link = proxy.print_link();
    let name = cluster.name_any();
    session
        .progress
        .note(&format!("the link works once; the console of {name} is open until Ctrl-C"));
    let browser = async {
        if !args.no_browser && !open_browser(&link) {
            session.progress.note("cannot start a browser: open the link yourself");
        }
        proxy.brokers.refresh_loop(session).await
    };
    tokio::select! {
        served = Arc::clone(&proxy).serve(listener) => served.context("the proxy has failed")?,
        never = browser => match never {},
    }
    Ok(CommandOutput::STREAMED)
}

/// Returns whether a launcher was started. It may run for as long as the browser does.
fn open_browser(link: &str) -> bool {
    let usual = match std::env::consts::OS {
        "macos" => "open",
        "windows" => "explorer",
        _ => "xdg-open",
    };
    let named = std::env::var_os("BROWSER").filter(|name| !name.is_empty());
    let mut command = tokio::process::Command::new(named.unwrap_or(usual.into()));
    command.arg(link).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    // Ctrl-C is for the proxy, and must not close the browser.
    crate::os::spawn_detached(&mut command).is_ok()
}

async fn console_link(
    session: &Session,
    cluster: &MqttCluster,
    role: Option<AdminRole>,
) -> Result<CommandOutput> {
    let urls = cluster.status.as_ref().map_or(&[][..], |status| &status.console_urls);
    let first = urls.first().with_context(|| match session.platform {
        Platform::Kubernetes(_) => {
            "this cluster exposes no console: omit --print, or set spec.console"
        }
        Platform::Local(_) => {
            "the brokers have no console: wait for them to start, or use a newer mqtt-broker"
        }
    })?;
    let brokers = Brokers::for_cluster(session, cluster).await?;
    // A link needs no quorum, and the console is most useful when the cluster is down.
    let responding = async |error| {
        let answer = brokers.statuses().await.into_iter().find(|(_, status)| status.is_ok());
        answer.map(|(broker, _)| broker).ok_or(error)
    };
    let broker = match brokers.most_up_to_date().await {
        Ok(broker) => broker,
        Err(error) => responding(error).await?,
    };
    let link: LoginLink =
        brokers.post_json(broker, path::LOGIN_LINKS, &LinkRequest { role }).await?;
    // Without Kubernetes, each broker has its own address.
    let own = brokers.all.iter().zip(urls).find(|(one, _)| *one == broker).map(|(_, url)| url);
    let external = cluster.spec.console.as_ref().and_then(|spec| spec.external_url.as_ref());
    if external.is_none() && first.contains(".svc:") {
        session.progress.note("this address works inside Kubernetes: set spec.console.externalURL");
    }
    let url = link.at(external.or(own).unwrap_or(first));
    Ok(CommandOutput::success(&url, json!({"url": url, "expires_at": link.expires_at})))
}

//! Peer discovery by DNS SRV records (RFC 2782). IO.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use broker_config::SrvPeers;
use futures::future::join_all;
use hickory_resolver::TokioResolver;
use hickory_resolver::config::{LookupIpStrategy, NameServerConfig, ResolverConfig};
use hickory_resolver::net::NetError;
use hickory_resolver::proto::rr::RData;

use super::watcher::DiscoveryReporter;
use super::{ADDRESSES_MAX, Discovery};

/// How long a response is cached at most, so that a long TTL doesn't hide a new broker.
const TTL_MAX: Duration = Duration::from_secs(5);

impl Discovery {
    /// Begins to poll the SRV records of a name, on the current runtime.
    #[must_use]
    pub fn srv(peers: SrvPeers) -> Self {
        let (mut finder, found) = DiscoveryReporter::new("DNS");
        tokio::spawn(async move {
            while !finder.is_closed() {
                if let Err(problem) = poll(&peers, &mut finder).await {
                    let name = &peers.name;
                    finder
                        .report_failure(format!("peers.discovery.srv.name {name}: {problem}"))
                        .await;
                }
            }
        });
        Self::Watched(found)
    }
}

fn resolver(nameservers: &[SocketAddr]) -> Result<TokioResolver, NetError> {
    let servers = nameservers.iter().map(|address| {
        let mut server = NameServerConfig::udp_and_tcp(address.ip());
        server.connections.iter_mut().for_each(|connection| connection.port = address.port());
        server
    });
    let mut builder = match nameservers {
        [] => TokioResolver::builder_tokio()?,
        _ => {
            let config = ResolverConfig::from_name_servers(servers.collect());
            TokioResolver::builder_with_config(config, Default::default())
        }
    };
    let options = builder.options_mut();
    options.ip_strategy = LookupIpStrategy::Ipv4AndIpv6;
    (options.positive_max_ttl, options.negative_max_ttl) = (Some(TTL_MAX), Some(TTL_MAX));
    builder.build()
}

/// Every broker connects to all others, so priorities and weights don't matter.
async fn poll(peers: &SrvPeers, finder: &mut DiscoveryReporter) -> Result<(), String> {
    let resolver = resolver(&peers.nameservers).map_err(describe_error)?;
    while !finder.is_closed() {
        let response = resolver.srv_lookup(peers.name.as_str()).await.map_err(describe_error)?;
        let (mut records, mut lookups) = (Vec::new(), Vec::new());
        for record in response.answers().iter().take(ADDRESSES_MAX) {
            if let RData::SRV(record) = &record.data {
                records.push(record);
                lookups.push(resolver.lookup_ip(record.target.clone()));
            }
        }
        let results = join_all(lookups).await;
        let (mut addresses, mut problems) = (BTreeSet::new(), BTreeSet::new());
        for (record, result) in records.into_iter().zip(results) {
            match result {
                Ok(ips) => addresses
                    .extend(ips.iter().map(|ip| SocketAddr::new(ip, record.port).to_string())),
                Err(error) => {
                    problems.insert(format!("target {}: {}", record.target, describe_error(error)));
                }
            }
        }
        if let Some(problem) = problems.pop_first() {
            finder.report_listed(addresses);
            return Err(problem);
        }
        finder.report_watched(addresses);
        DiscoveryReporter::pause().await;
    }
    Ok(())
}

fn describe_error(error: NetError) -> String {
    if error.is_no_records_found() { "no such DNS record".to_owned() } else { error.to_string() }
}

//! Nodes of a cluster within one process: real links over TLS on loopback, real disks.

mod certificates;
mod discovery;
mod discovery_api_server;
mod discovery_etcd_tls;
mod discovery_srv;
mod faults;
mod feeds;
mod links;
mod meta;
mod node;
mod records;
mod retained;
mod storage;
mod strangers;
mod versions;

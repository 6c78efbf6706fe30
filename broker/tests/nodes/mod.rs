//! Nodes of a cluster within one process: real links over TLS on loopback, real disks.

mod bad_peers;
mod certificates;
mod checksums;
mod discovery;
mod discovery_api_server;
mod discovery_etcd_tls;
mod discovery_srv;
mod faults;
mod feeds;
mod links;
mod node;
mod raft;
mod records;
mod retained;
mod scrub;
mod segments;
mod storage;
mod versions;

//! A broker that starts with the data directory of another cluster.

use std::fs;

use broker_cluster::node_identity::{FILE_NAME, Identity, IdentityError};
use broker_cluster::storage::DataDirectory;

use crate::support::broker::Broker;

fn stop_and_configure(broker: &mut Broker, cluster_id: &str) {
    broker.process.stop();
    broker.pki.issue_peer(0, cluster_id);
    cluster_id.clone_into(&mut broker.raw.cluster.as_mut().unwrap().id);
}

#[test]
fn a_broker_accepts_another_cluster_id_only_until_it_has_raft_state() {
    let mut broker = Broker::start();
    let first = broker.status();
    fs::create_dir(broker.raw.data_dir.join("lost+found")).unwrap();
    stop_and_configure(&mut broker, "01KOTHER");
    broker.restart();
    stop_and_configure(&mut broker, &first.cluster_id);
    broker.restart();
    assert_ne!(broker.status().node_id, first.node_id);

    broker.found();
    stop_and_configure(&mut broker, "01KOTHER");
    broker.try_restart();
    assert_eq!(broker.process.wait().code(), Some(1));
    let complaints = format!("{:?}", broker.process.complaints());
    assert!(complaints.contains("belongs to cluster"), "{complaints}");
}

#[test]
fn a_damaged_or_unknown_file_binds_a_data_directory_to_its_cluster_id() {
    for file in [
        "log/0000000000000001.log",
        "log/spare",
        "log/unknown",
        "snapshots/0.snapshot",
        "segments/1.segment",
        "damaged-1/log",
        "lost+found/#12",
        "unknown",
    ] {
        let temporary = tempfile::tempdir().unwrap();
        let directory = DataDirectory::open(temporary.path()).unwrap();
        Identity::open(&directory, "01K", "fleet-0").unwrap();
        let identity = || fs::read(temporary.path().join(FILE_NAME)).unwrap();
        let (before, path) = (identity(), temporary.path().join(file));
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, b"x").unwrap();
        let opened = Identity::open(&directory, "02K", "fleet-0");
        assert!(matches!(opened, Err(IdentityError::ForeignCluster { .. })), "{file}: {opened:?}");
        assert_eq!(identity(), before, "{file}");
    }
}

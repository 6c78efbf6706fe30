//! Writes the backup from which an imported cluster starts.

use broker_admin_api::BackupHeader;
use broker_backup::{BackupWriter, IMPORTED_CLUSTER_ID};
use broker_core::cluster_state::{PlainState, StateSnapshot};
use broker_policy::Policy;
use jiff::Timestamp;

use crate::Error;

/// Encodes a policy and a state as a backup for brokers of `version`.
///
/// # Errors
/// The state cannot be encoded.
pub fn write_backup(
    policy: Policy,
    state: &PlainState,
    version: &str,
    now: Timestamp,
) -> Result<Vec<u8>, Error> {
    let header = BackupHeader {
        cluster_id: IMPORTED_CLUSTER_ID.to_owned(),
        written_by: "mqtt-operator import".to_owned(),
        broker_version: version.to_owned(),
        created_at: now.as_second(),
        log_index: 1,
        log_term: 1,
        contains_secrets: true,
    };
    let mut writer = BackupWriter::new(Vec::new(), &header).map_err(Error::backup)?;
    StateSnapshot::from_plain(policy, state).write(&mut writer).map_err(Error::backup)?;
    writer.finish().map_err(Error::backup)
}

//! MqttStream as a declared kind. Pure.

use std::cmp::Reverse;

use broker_admin_api::{IntegrationStatus as Reported, StreamGroupStatus};
use broker_config::{StreamGroup, StreamRetention, StreamSpec, StreamWhenFull};
use broker_integration_spec::StreamRecord;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use operator_api::kinds::stream::{Group, GroupStatus};
use operator_api::{MqttStream, MqttStreamStatus, measure};

use super::integrations::invalid;
use super::status::{QUEUE_HAS_ROOM, to_timestamp};
use super::{Declared, Find, Inputs, OtherObjects, StorageDemand, Traits};
use crate::backup::pack_retention::{ARCHIVE_BYTES_MAX, STREAM_BYTES_MAX};
use crate::capacity::Bytes;
use crate::cluster::SecretFiles;
use crate::condition::Finding;
use crate::enum_conversion::ToConfig;
use crate::policy::Problem;

/// The maximum number of consumer groups in a status. Clients can create more.
const GROUPS_MAX: usize = 64;

impl Declared for MqttStream {
    type Record = StreamRecord;
    const TRAITS: Traits = Traits {
        has_queue: true,
        condition: |whole| Some(capacity_condition(whole.stream.as_ref()?.refusing)),
        ..Traits::DEFAULT
    };

    fn inputs(&self) -> Inputs<'_> {
        Inputs { cluster: &self.spec.cluster_ref.name, ..Inputs::default() }
    }

    /// A malformed quantity becomes 0, which fails validation.
    fn compile(&self, _: &mut SecretFiles, _: Find<'_>) -> Result<StreamRecord, Problem> {
        let spec = &self.spec;
        Ok(StreamRecord(StreamSpec {
            name: self.metadata.name.clone().unwrap_or_default(),
            topics: spec.topics.clone(),
            retention: StreamRetention {
                age_seconds: spec.retention.age.as_deref().map(parse_seconds).map(u64::from),
                bytes: measure::bytes(&spec.retention.bytes).unwrap_or(0),
            },
            when_full: spec.when_full.to_config(),
            groups: spec.groups.iter().map(group).collect(),
        }))
    }

    fn check(
        StreamRecord(spec): &StreamRecord,
        others: &OtherObjects<'_>,
    ) -> Result<Vec<String>, Problem> {
        spec.validate().map_err(invalid)?;
        let mut warnings = Vec::new();
        if spec.when_full == StreamWhenFull::Refuse && spec.retention.age_seconds.is_none() {
            let warning =
                "once it is full, it stays full and refuses all messages: set spec.retention.age";
            warnings.push(warning.to_owned());
        }
        let StorageDemand { stream_bytes, queued_bytes, .. } = others.storage_demand();
        for (what, bytes, limit, field) in [
            ("streams", stream_bytes, STREAM_BYTES_MAX, "spec.retention.bytes"),
            ("queues", queued_bytes, ARCHIVE_BYTES_MAX, "their spec.queue.bytesMax"),
        ] {
            if bytes > limit {
                let (bytes, limit) = (Bytes(bytes), Bytes(limit));
                warnings.push(format!(
                    "the cluster's {what} may grow to {bytes}, but backups to S3 can fail above \
                     {limit}: lower {field}"
                ));
            }
        }
        Ok(warnings)
    }

    fn count(status: &mut MqttStreamStatus, whole: &Reported) {
        let Some(stream) = &whole.stream else { return };
        status.messages = Some(stream.messages);
        status.bytes = Some(stream.bytes);
        status.oldest = stream.oldest_at.map(to_timestamp).map(Time);
        status.refused = Some(stream.refused);
        let mut groups = Vec::from_iter(stream.groups.iter().cloned().map(|group| {
            let StreamGroupStatus { name, members, lag, given_up, missed, .. } = group;
            GroupStatus { name, members, lag, given_up, missed }
        }));
        groups.sort_by_key(|group| Reverse(group.lag));
        groups.truncate(GROUPS_MAX);
        groups.sort_by(|one, other| one.name.cmp(&other.name));
        status.groups = Some(groups);
    }

    fn room(record: &StreamRecord) -> StorageDemand {
        StorageDemand { stream_bytes: record.0.retention.bytes, ..StorageDemand::default() }
    }
}

/// A full stream that drops its oldest messages works as it should.
fn capacity_condition(is_refusing: bool) -> Finding {
    if !is_refusing {
        return Finding::new(QUEUE_HAS_ROOM, true, "HasRoom", "the stream accepts new messages");
    }
    let message = "the stream is full, and refuses its publishers: raise spec.retention.bytes, \
                   lower spec.retention.age, or set spec.whenFull to DropOldest";
    Finding::new(QUEUE_HAS_ROOM, false, "StreamFull", message)
}

fn parse_seconds(text: &str) -> u32 {
    measure::duration(text).and_then(|time| time.as_secs().try_into().ok()).unwrap_or(0)
}

fn group(spec: &Group) -> StreamGroup {
    let default = StreamGroup::default();
    StreamGroup {
        name: spec.name.clone(),
        start: spec.start.clone().unwrap_or(default.start),
        ack_timeout_seconds: spec
            .ack_timeout
            .as_deref()
            .map_or(default.ack_timeout_seconds, parse_seconds),
        tries_max: spec.tries_max.unwrap_or(default.tries_max),
        ordered: spec.ordered,
    }
}

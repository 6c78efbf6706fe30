//! The admin API of the fake brokers.

use broker_admin_api::{
    AddLearnerRequest, BootstrapRequest, BrokerStatus, DemoteRequest, DiagnosisReport,
    DrainRequest, DrainStatus, ErrorBody, MembershipChanged, MoveRequest, MoveStatus,
    PolicyChangeApplied, PromoteRequest, Reason, RemoveRequest, RightsKind, RightsName,
    RightsRecord, TransferAccepted, TransferRequest,
};
use broker_policy::records::{Owner, Ownership};
use broker_policy::{BucketIndex, BucketKeys, PolicyChange, PolicyDigests, Record, RecordKey};
use broker_revocation::{ListChanges, ListQuery, RevokeRequest, Revoked};
use operator_core::policy::ACL_ACTIONS;
use serde::de::IgnoredAny;
use serde_json::json;

use super::FakeBrokers;
use crate::broker_admin::{AdminFuture, BrokerAdmin, BrokerEndpoint};

/// Implements calls of [`BrokerAdmin`]. Each body runs with the locked state, if the broker is up.
macro_rules! handlers {
    (|$state:ident, $broker:ident| $($name:ident($arg:ident: $request:ty) -> $answer:ty $body:block)*) => {
        $(fn $name<'a>(&'a self, $broker: &'a BrokerEndpoint, $arg: &'a $request) -> AdminFuture<'a, $answer> {
            self.answer($broker, |$state| $body)
        })*
    };
}

impl BrokerAdmin for FakeBrokers {
    fn status<'a>(&'a self, broker: &'a BrokerEndpoint) -> AdminFuture<'a, BrokerStatus> {
        self.answer(broker, |state| {
            let missing = || ErrorBody::new(Reason::NotFound, "no such broker");
            let mut status = state.status(&broker.name).ok_or_else(missing)?;
            status.health.clone_from(&state.health);
            status.orphans.clone_from(&state.orphans);
            status.dormant_subscriptions = state.dormant_subscriptions.try_into().ok();
            Ok(status)
        })
    }

    fn policy_digests<'a>(&'a self, broker: &'a BrokerEndpoint) -> AdminFuture<'a, PolicyDigests> {
        self.answer(broker, |state| Ok(state.policy.digests()))
    }

    fn policy_bucket<'a>(
        &'a self,
        broker: &'a BrokerEndpoint,
        bucket: BucketIndex,
    ) -> AdminFuture<'a, BucketKeys> {
        self.answer(broker, |state| Ok(state.policy.bucket_keys(bucket)))
    }

    fn add_learner<'a>(
        &'a self,
        broker: &'a BrokerEndpoint,
        request: &'a AddLearnerRequest,
    ) -> AdminFuture<'a, MembershipChanged> {
        let log = format!("learner {}", request.name);
        self.change_members(broker, log, |state| state.set_member(request.node_id, false))
    }

    fn promote<'a>(
        &'a self,
        broker: &'a BrokerEndpoint,
        request: &'a PromoteRequest,
    ) -> AdminFuture<'a, MembershipChanged> {
        let log = format!("voter {}", self.lock().name_of(request.node_id));
        self.change_members(broker, log, |state| {
            state.set_member(request.node_id, true);
            let policy = state.policy.clone();
            state.commit(policy);
        })
    }

    fn demote<'a>(
        &'a self,
        broker: &'a BrokerEndpoint,
        request: &'a DemoteRequest,
    ) -> AdminFuture<'a, MembershipChanged> {
        let log = format!("learner {}", self.lock().name_of(request.node_id));
        self.change_members(broker, log, |state| state.set_member(request.node_id, false))
    }

    fn remove<'a>(
        &'a self,
        broker: &'a BrokerEndpoint,
        request: &'a RemoveRequest,
    ) -> AdminFuture<'a, MembershipChanged> {
        let log = format!("remove {}", request.node_id);
        self.change_members(broker, log, |state| {
            state.members.retain(|member| member.node_id != request.node_id);
        })
    }

    handlers! { |state, broker|
            policy_owners(keys: [RecordKey]) -> Vec<Ownership> {
                let owned = keys.iter().filter(|key| state.foreign.contains(key)).cloned();
                Ok(owned
                    .map(|key| Ownership { key, owner: Owner::Dynsec, origin: String::new() })
                    .collect())
            }

            policy_records(keys: [RecordKey]) -> Vec<Record> {
                let found = keys.iter().filter_map(|key| state.policy.get(key));
                Ok(found.map(|record| Record::clone(record)).collect())
            }

            access_record(asked: RightsName) -> RightsRecord {
                let name = &asked.name;
                let (field, key) = match asked.kind {
                    RightsKind::User => ("user", RecordKey::client(name)),
                    RightsKind::Group => ("group", RecordKey::group(name)),
                    RightsKind::Role => ("role", RecordKey::role(name)),
                };
                let spec = match state.policy.get(&key).map(|record| &**record) {
                    Some(Record::Client(it)) => json!({"name": name, "disabled": it.disabled,
                        "client_ids": Vec::from_iter(it.client_ids.iter().map(ToString::to_string)),
                        "roles": it.roles, "groups": it.groups}),
                    Some(Record::Group(it)) => json!({"name": name, "roles": it.roles}),
                    Some(Record::Role(it)) => {
                        let acls = it.acls.iter().map(|acl| {
                            let action = ACL_ACTIONS.iter().find(|it| it.1 == acl.acl_type);
                            json!({"action": action.map(|it| it.0), "topic": acl.topic,
                                "allow": acl.allow, "priority": acl.priority})
                        });
                        json!({"name": name, "acls": Vec::from_iter(acls)})
                    }
                    _ => return Err(ErrorBody::new(Reason::NotFound, "no such record")),
                };
                let record = json!({field: spec, "owner": "operator", "origin": "", "editable": false,
                    "version": "", "logins": [], "users": [], "groups": [], "more": false,
                    "manifest": ""});
                Ok(serde_json::from_value(record).expect("a record"))
            }

            change_policy(change: PolicyChange) -> PolicyChangeApplied {
                if state.leader.is_none() {
                    return Err(ErrorBody::new(Reason::Unavailable, "no leader; try again"));
                }
                if state.is_policy_refused {
                    return Err(ErrorBody::new(Reason::BadRequest, "not such a policy"));
                }
                if change.upserts.iter().any(|record| state.foreign.contains(&record.key())) {
                    return Err(ErrorBody::new(
                        Reason::OwnedByAnother,
                        "dynamic security has the name",
                    ));
                }
                let applied = state.policy.apply(change).map_err(|error| {
                    let revision = Some(state.policy.revision().to_string());
                    ErrorBody {
                        revision,
                        ..ErrorBody::new(Reason::RevisionMismatch, error.to_string())
                    }
                })?;
                state.provenance.extend(change.provenance.clone());
                state.commit(applied);
                // A change of origins alone is sent once by each operator process.
    if change.from != change.to {
    state.changes.push(format!("policy +{} -{}", change.upserts.len(), change.removals.len()));
    }
                Ok(PolicyChangeApplied {
                    revision: state.policy.revision().to_string(),
                    log_index: state.log_index,
                })
            }

            revoke(request: RevokeRequest) -> Revoked {
                let now = jiff::Timestamp::now().as_second();
                state.revoked.revoke(&request.certificates, now)
            }

            revocations(query: ListQuery) -> ListChanges {
                Ok(query.missing_changes(&state.revoked.records))
            }

            bootstrap(request: BootstrapRequest) -> MembershipChanged {
                if !state.members.is_empty() {
                    return Err(ErrorBody::new(Reason::AlreadyInitialised, "there is a cluster"));
                }
                state.set_member(request.node_id, true);
                state.changes.push(format!("bootstrap {}", broker.name));
                Ok(state.membership())
            }

            transfer(request: TransferRequest) -> TransferAccepted {
                let to = request.to.unwrap_or_default();
                state.leader = Some(to);
                let name = state.name_of(to);
                state.changes.push(format!("transfer {name}"));
                Ok(TransferAccepted { to })
            }

            move_clients(request: MoveRequest) -> MoveStatus {
                let brokers = state.brokers.len() as u64;
                let spread = if state.spreads_clients { request.clients / brokers } else { 0 };
                state.brokers.values_mut().for_each(|other| other.connections += spread);
                let Some(found) = state.brokers.get_mut(&broker.name) else {
                    return Err(ErrorBody::new(Reason::NotFound, "no such broker"));
                };
                found.connections = found.connections.saturating_sub(spread * brokers);
                found.moves.moved += request.clients;
                found.moves.note = request.note.clone().or(found.moves.note.take());
                Ok(found.moves.clone())
            }

            diagnosis(report: DiagnosisReport) -> IgnoredAny {
                state.diagnoses.push(report.clone());
                Ok(IgnoredAny)
            }

            drain(request: DrainRequest) -> DrainStatus {
                let Some(found) = state.brokers.get_mut(&broker.name) else {
                    return Err(ErrorBody::new(Reason::NotFound, "no such broker"));
                };
                found.drain = DrainStatus {
                    draining: request.enabled,
                    connections: found.connections,
                    requested_by: request.requested_by.clone(),
                    ..DrainStatus::default()
                };
                let drain = found.drain.clone();
                let what = if request.enabled { "drain" } else { "end drain" };
                state.changes.push(format!("{what} {}", broker.name));
                Ok(drain)
            }
        }
}

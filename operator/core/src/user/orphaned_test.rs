//! Tests which credentials are kept, for how long, and for whom.

use broker_revocation::{List, Reason, Revocation};
use jiff::{SignedDuration, Timestamp};
use operator_api::MqttUser;

use super::SecretData;
use super::orphaned::{Orphan, Orphans, Step, restored_secret, select_orphan, tombstone};
use crate::cluster::ValidatedCluster;
use crate::cluster::fixture::validated;

fn cluster(seconds: u32) -> ValidatedCluster {
    let limits = format!("{{limits: {{orphan_retention_seconds: {seconds}}}}}");
    validated(&format!("{{version: 0.4.0, brokerConfig: {limits}}}"))
}

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).unwrap()
}

fn user(namespace: &str, name: &str, spec: &str) -> MqttUser {
    let spec = format!("{{clusterRef: {{name: fleet, namespace: iot}}, {spec}}}");
    let mut user = MqttUser::new(name, serde_yaml::from_str(&spec).unwrap());
    user.metadata.namespace = Some(namespace.into());
    user
}

fn data(keys: &[&str]) -> SecretData {
    keys.iter().map(|key| ((*key).to_owned(), b"x".to_vec())).collect()
}

fn with_password(user: &MqttUser, deleted: i64) -> (String, Orphan) {
    let secret = data(&["password", "passwordHash"]);
    Orphan::of(&cluster(60), user, secret, Vec::new(), at(deleted)).unwrap()
}

#[test]
fn an_orphans_certificate_is_revoked_only_by_a_purge_or_where_brokers_would_accept_it() {
    let serial = "1122334455667788".parse().unwrap();
    let entry = Revocation::of_serial(serial, Reason::CessationOfOperation);
    let all = vec![Revocation { expires_at: Some(1_000), ..entry }];
    let user = user("iot", "a", "authentication: {x509: {issuerRef: {name: corp}}}");
    let of = |cluster: &ValidatedCluster| {
        let secret = data(&["tls.crt", "tls.key", "certificatesSince"]);
        Orphan::of(cluster, &user, secret, all.clone(), at(0)).map(|it| it.1)
    };
    let (own, orphan, list) = (cluster(60), of(&cluster(60)).unwrap(), &List::default());
    assert_eq!(orphan.due_step(&own, list, at(59)), None);
    assert_eq!(orphan.purged().due_step(&own, list, at(1)), Some(Step::Delete(all.clone())));
    let Some(Step::Expire(expired)) = orphan.due_step(&own, list, at(60)) else {
        panic!("it expires")
    };
    assert_eq!(expired.credentials(), data(&["certificatesSince"]));
    assert_eq!(expired.due_step(&own, list, at(61)), None);
    assert_eq!(expired.due_step(&own, list, at(100_000)), Some(Step::Delete(Vec::new())));

    let provided = ValidatedCluster { authority_secret: Some("ca".into()), ..own };
    let provider = "{name: corp, certificates: {caSecretRef: {name: ca}}}";
    let external = validated(&format!("{{version: 0.4.0, authentication: [{provider}]}}"));
    assert_eq!((of(&provided), of(&cluster(0)), of(&external)), (None, None, None));
    assert_eq!(orphan.due_step(&provided, list, at(1)), Some(Step::Delete(all.clone())));
}

#[test]
fn an_orphan_is_offered_only_in_its_own_namespace() {
    let (team, owner) = (user("paint", "a", ""), user("iot", "b", "username: paint.a"));
    let orphans = Orphans([with_password(&team, 0)].into());
    assert_eq!(team.username(), owner.username());
    assert_eq!((orphans.of_user(&team).len(), orphans.of_user(&owner).len()), (1, 0));
}

#[test]
fn a_user_that_was_deleted_twice_is_restored_only_with_a_time() {
    let [first, second] = [10, 20].map(|time| with_password(&user("iot", "a", ""), time).1);
    let both = [&first, &second];
    assert!(select_orphan(&both, None).unwrap_err().contains("--as-of"));
    let chosen = [10, 11, 21].map(|time| select_orphan(&both, Some(at(time))).unwrap());
    assert_eq!(chosen, [Some(&first), Some(&second), None]);
}

#[test]
fn a_provided_password_is_neither_kept_nor_replaced() {
    let user = user("iot", "a", "authentication: {password: {secretRef: {name: s}}}");
    assert_eq!(with_password(&user, 0).1.credentials(), data(&["passwordHash"]));
    assert!(restored_secret(&user, data(&["password"]), &SecretData::new(), "ann").is_err());
}

#[test]
fn a_user_that_never_had_its_username_leaves_no_orphan() {
    let both = [user("iot", "a", ""), user("iot", "b", "username: a")];
    assert_eq!(Orphans::default().can_leave_orphans(&both.each_ref(), both.iter()), [true, false]);
}

#[test]
fn a_tombstone_purges_only_the_earlier_orphans_of_its_username() {
    let entry = tombstone("a", SignedDuration::ZERO, at(0));
    let list = List::default().with_entries(vec![Revocation { revoked_at: Some(0), ..entry }]);
    let steps = [("a", 0), ("b", 0), ("a", 301)].map(|(name, time)| {
        with_password(&user("iot", name, ""), time).1.due_step(&cluster(60), &list, at(time))
    });
    assert_eq!(steps, [Some(Step::Delete(Vec::new())), None, None]);
}

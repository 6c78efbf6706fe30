//! Classifies changes to a policy's inputs. New users can be batched, but an edit may revoke access
//! and must not wait. Pure.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use operator_api::cluster::PolicySettings;
use operator_api::{MqttAcl, MqttUser};

/// A change to the objects that a policy is compiled from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceChange {
    /// Nothing that the policy depends on.
    Nothing,
    /// Only new users, which can be batched.
    NewUsers,
    /// An existing user, an ACL or the cluster's settings changed, which may revoke access.
    Edit,
}

/// A fingerprint of each policy input, so that the objects need not be retained.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InputFingerprints {
    /// Ascending.
    users: Vec<u64>,
    others: u64,
}

impl InputFingerprints {
    /// Fingerprints the policy's users, all ACLs and the settings.
    pub fn new<'a>(
        users: impl Iterator<Item = &'a MqttUser>,
        acls: impl Iterator<Item = &'a MqttAcl>,
        settings: &PolicySettings,
    ) -> Self {
        let mut users: Vec<u64> = users.map(|user| fingerprint(&user.metadata)).collect();
        users.sort_unstable();
        let mut acls: Vec<u64> = acls.map(|acl| fingerprint(&acl.metadata)).collect();
        acls.sort_unstable();
        let mut hasher = DefaultHasher::new();
        acls.hash(&mut hasher);
        format!("{settings:?}").hash(&mut hasher);
        Self { users, others: hasher.finish() }
    }

    /// Classifies the change from these inputs to `now`.
    #[must_use]
    pub fn classify_change(&self, now: &Self) -> SourceChange {
        if self == now {
            return SourceChange::Nothing;
        }
        let mut there = now.users.iter();
        let are_all_there = self.users.iter().all(|user| there.any(|other| other == user));
        match self.others == now.others && are_all_there {
            true => SourceChange::NewUsers,
            false => SourceChange::Edit,
        }
    }
}

/// Hashes the parts of an object that a policy depends on, which excludes its status.
fn fingerprint(metadata: &ObjectMeta) -> u64 {
    let mut hasher = DefaultHasher::new();
    (&metadata.namespace, &metadata.name).hash(&mut hasher);
    metadata.uid.hash(&mut hasher);
    metadata.generation.hash(&mut hasher);
    metadata.labels.hash(&mut hasher);
    metadata.deletion_timestamp.is_some().hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(name: &str) -> MqttUser {
        let mut user =
            MqttUser::new(name, serde_yaml::from_str("{clusterRef: {name: fleet}}").unwrap());
        user.metadata.generation = Some(1);
        user
    }

    fn acl(generation: i64) -> MqttAcl {
        let spec = "{clusterRef: {name: fleet}, subjects: [{users: {}}], rules: []}";
        let mut acl = MqttAcl::new("a", serde_yaml::from_str(spec).unwrap());
        acl.metadata.generation = Some(generation);
        acl
    }

    fn sources(users: &[MqttUser], acls: &[MqttAcl]) -> InputFingerprints {
        InputFingerprints::new(users.iter(), acls.iter(), &PolicySettings::default())
    }

    #[test]
    fn new_users_can_wait_but_changes_that_may_revoke_a_permission_cannot() {
        let users = ["a", "b", "c"].map(user);
        let before = sources(&users, &[acl(1)]);
        assert_eq!(before.classify_change(&sources(&users, &[acl(1)])), SourceChange::Nothing);
        let grown = [users.as_slice(), &[user("0"), user("d")]].concat();
        assert_eq!(before.classify_change(&sources(&grown, &[acl(1)])), SourceChange::NewUsers);

        let edited = |edit: fn(&mut MqttUser)| {
            let mut users = grown.clone();
            edit(&mut users[1]);
            before.classify_change(&sources(&users, &[acl(1)]))
        };
        assert_eq!(edited(|user| user.metadata.generation = Some(2)), SourceChange::Edit);
        assert_eq!(edited(|user| user.metadata.uid = Some("2".into())), SourceChange::Edit);
        assert_eq!(
            edited(|user| user.metadata.labels = Some([("kind".into(), "valve".into())].into())),
            SourceChange::Edit
        );
        let leaves = |user: &mut MqttUser| {
            user.metadata.deletion_timestamp =
                Some(serde_yaml::from_str("2026-01-01T00:00:00Z").unwrap());
        };
        assert_eq!(edited(leaves), SourceChange::Edit);
        assert_eq!(edited(|user| user.status = Some(Default::default())), SourceChange::NewUsers);

        assert_eq!(before.classify_change(&sources(&grown[1..], &[acl(1)])), SourceChange::Edit);
        assert_eq!(before.classify_change(&sources(&users, &[acl(2)])), SourceChange::Edit);
        assert_eq!(before.classify_change(&sources(&users, &[])), SourceChange::Edit);
        let settings = PolicySettings { anonymous: "guests".into(), ..PolicySettings::default() };
        let opened = InputFingerprints::new(users.iter(), [acl(1)].iter(), &settings);
        assert_eq!(before.classify_change(&opened), SourceChange::Edit);
    }
}

//! Selects the next batch of users whose credentials are reconciled. Pure.

use operator_api::MqttUser;

use crate::policy::age_sort_key;

/// New users per batch: enough to amortise compilation, and few enough that the first become active
/// soon.
pub const NEW_USERS: usize = 500;

/// Removes the next batch from `due`. Existing users come first, because an edit may replace a
/// password. New users follow oldest first, because the oldest wins a duplicate username.
pub fn next_batch<T>(
    mut due: Vec<T>,
    user: impl Fn(&T) -> &MqttUser,
    is_new: impl Fn(&T) -> bool,
) -> Vec<T> {
    let order = |one: &T, other: &T| {
        let (first, second) = (age_sort_key(user(one)), age_sort_key(user(other)));
        is_new(one).cmp(&is_new(other)).then(first.cmp(&second))
    };
    let known = due.iter().filter(|one| !is_new(one)).count();
    let count = known.max(NEW_USERS);
    if count < due.len() {
        // Sort only the batch, because many more users may be waiting.
        due.select_nth_unstable_by(count, order);
        due.truncate(count);
    }
    due.sort_by(order);
    due
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(name: usize, second: i64) -> MqttUser {
        let spec = serde_yaml::from_str("{clusterRef: {name: fleet}}").unwrap();
        let mut user = MqttUser::new(&format!("{name:06}"), spec);
        let created = jiff::Timestamp::from_second(second).unwrap();
        user.metadata.creation_timestamp =
            Some(k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(created));
        user
    }

    fn names(due: Vec<(MqttUser, bool)>) -> Vec<String> {
        let batch = next_batch(due, |due| &due.0, |due| due.1);
        batch.into_iter().map(|due| due.0.metadata.name.unwrap()).collect()
    }

    #[test]
    fn users_that_brokers_may_have_come_first_and_new_users_follow_by_age() {
        let due = vec![(user(1, 30), true), (user(2, 20), true), (user(3, 40), false)];
        assert_eq!(names(due), ["000003", "000002", "000001"]);
    }

    #[test]
    fn a_batch_limits_new_users_but_includes_all_known_ones() {
        let many = |is_new: bool| (0..3 * NEW_USERS).map(move |name| (user(name, 1), is_new));
        assert_eq!(names(many(true).collect()).len(), NEW_USERS);
        assert_eq!(names(many(false).collect()).len(), 3 * NEW_USERS);
        let both = many(true).chain([(user(1_000_000, 9), false)]).collect();
        let first = names(both);
        assert_eq!((first.len(), first[0].as_str()), (NEW_USERS, "1000000"));
    }
}

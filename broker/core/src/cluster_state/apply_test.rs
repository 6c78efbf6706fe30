use broker_policy::records::audit::{PendingAuditEntry, TrailChange};
use broker_policy::records::{Actor, Opaque, Owner, Via};
use broker_policy::{Edit, PolicyChange, Record, RecordKey, Role, Settings};

use super::*;
use crate::cluster_state::testing::{encoded_state, read};
use crate::cluster_state::{
    CLUSTER_SECRET_BYTES, ClusterSecret, FEATURE_LEVEL_FIRST, FEATURE_LEVEL_FLOOR,
    FEATURE_LEVEL_MAX, RecordsCommand, RetainedLimits,
};

fn batch(commands: &[Command]) -> CommandBatch {
    let items: Vec<_> = commands.iter().map(|command| command.encode().unwrap()).collect();
    CommandBatch::new(RetainedLimits::default(), &items)
}

fn change(state: &ClusterState) -> PolicyChange {
    let settings = Settings { anonymous_group: Some("guests".into()), ..Settings::default() };
    state.policy().change(vec![Record::Settings(settings)], Vec::new()).unwrap()
}

#[test]
fn a_time_mark_is_structural_because_later_message_ids_depend_on_it() {
    let entry = batch(&[Command::MarkTime(Default::default())]);
    assert_eq!(ClusterState::default().apply(1, &entry).unwrap().scope, Scope::Structure);
}

#[test]
fn a_policy_change_is_applied_once_and_a_second_time_changes_nothing() {
    let mut state = ClusterState::default();
    let change = change(&state);
    let entry = batch(&[Command::ApplyPolicy(change.clone())]);
    let first = state.apply(1, &entry).unwrap();
    assert_eq!(first.outcomes, [Outcome::PolicyApplied { revision: change.to }]);
    assert_eq!(first.effects.len(), 1);
    assert_eq!(state.policy().revision(), change.to);
    let again = state.apply(2, &entry).unwrap();
    assert_eq!(again.outcomes, [Outcome::PolicyApplied { revision: change.to }]);
    assert!(again.effects.is_empty());
}

#[test]
fn a_policy_change_from_another_revision_conflicts_and_names_the_current_one() {
    let mut state = ClusterState::default();
    let late = change(&state);
    let first =
        state.policy().change(vec![Record::Settings(Settings::default())], Vec::new()).unwrap();
    state.apply(1, &batch(&[Command::ApplyPolicy(first.clone())])).unwrap();
    let applied = state.apply(2, &batch(&[Command::ApplyPolicy(late)])).unwrap();
    assert_eq!(applied.outcomes, [Outcome::PolicyConflict { current: first.to }]);
    assert_eq!(state.policy().revision(), first.to);
}

#[test]
fn a_batch_of_a_newer_version_or_with_an_unknown_command_is_not_applied() {
    let mut state = ClusterState::default();
    let known = batch(&[Command::ApplyPolicy(change(&state))]);
    let mut newer = known.as_bytes().to_vec();
    newer[0] = 2;
    let error = state.apply(1, &CommandBatch::from_bytes(newer.into())).unwrap_err();
    assert_eq!(error, CommandError::NewerVersion { found: 2 });
    let mut unknown = known.as_bytes().to_vec();
    unknown.extend_from_slice(&[99, 0, 0, 0, 0]);
    let error = state.apply(1, &CommandBatch::from_bytes(unknown.into())).unwrap_err();
    assert_eq!(error, CommandError::UnknownKind { kind: 99 });
    assert_eq!(state.policy().revision(), Policy::default().revision());
}

#[test]
fn a_truncated_batch_is_an_error_at_every_length() {
    let state = ClusterState::default();
    let whole = batch(&[Command::ApplyPolicy(change(&state))]).as_bytes().clone();
    // The header alone is an empty batch.
    for length in (0..whole.len()).filter(|length| *length != 17) {
        let cut = CommandBatch::from_bytes(whole.slice(..length));
        assert!(cut.decode().is_err(), "{length} bytes");
    }
}

/// Existing Raft logs must stay readable: never change these bytes.
#[test]
fn the_batch_encoding_is_stable() {
    use crate::codec::packet::{Publish, PublishProperties};
    use crate::retained::{RetainedChange, RetainedMessage};
    use crate::types::{Millis, QoS};

    let publish = Publish {
        dup: false,
        qos: QoS::AtLeastOnce,
        retain: true,
        topic: "a/b",
        packet_id: crate::types::PacketId::new(1),
        properties: PublishProperties::default(),
        payload: b"xyz",
    };
    let message = RetainedMessage::new(&publish, Millis(300)).unwrap();
    let commands = [
        Command::Retain(RetainedChange { topic: "a/b".into(), message: Some(message) }),
        Command::Retain(RetainedChange { topic: "c".into(), message: None }),
        Command::ExpireRetained { now: Millis(5), messages_max: 7 },
    ];
    let limits = RetainedLimits { messages_max: 1, bytes_max: 2 };
    let items: Vec<_> = commands.iter().map(|command| command.encode().unwrap()).collect();
    let batch = CommandBatch::new(limits, &items);
    let hex: String = batch.as_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
    let expected = [
        "01",
        "0100000000000000",
        "0200000000000000",
        "02",
        "15000000",
        "03612f62",
        "01",
        "0101ac02",
        "0b",
        "30090003612f620078797a",
        "02",
        "03000000",
        "0163",
        "00",
        "03",
        "0c000000",
        "0500000000000000",
        "07000000",
    ];
    assert_eq!(hex, expected.concat());
    assert_eq!(batch.decode().unwrap(), (limits, commands.to_vec()));
}

#[test]
fn the_date_offset_survives_a_snapshot() {
    let (mut state, at) = (newest(), crate::types::Millis(5_000));
    let mark = crate::time::TimeMark {
        at,
        offset: 70_000,
        follows_gap: true,
        is_unconfirmed: true,
        uptime: None,
    };
    state.apply(2, &batch(&[Command::MarkTime(mark)])).unwrap();
    let mut other = ClusterState::default();
    other.install(read(encoded_state(&state)).unwrap());
    let time = other.replicated().time();
    assert_eq!(time.calendar(), state.replicated().time().calendar());
    assert_eq!((time.date(at).0, time.first_id(at)), (75_000, 75_000_000));
}

#[test]
fn the_first_secret_is_kept_and_survives_a_snapshot() {
    let secret = |byte| ClusterSecret([byte; CLUSTER_SECRET_BYTES]);
    let mut state = ClusterState::default();
    let without = encoded_state(&state);
    for byte in [1, 2] {
        let entry = batch(&[Command::SetSecret(secret(byte))]);
        assert_eq!(state.apply(byte.into(), &entry).unwrap().outcomes, [Outcome::SecretSet]);
        assert_eq!(state.secret().get(), Some(&secret(1)));
    }
    let with = encoded_state(&state);
    let mut other = ClusterState::default();
    let reader = Arc::clone(other.secret());
    other.install(read(without).unwrap());
    assert_eq!(reader.get(), None);
    other.install(read(with.clone()).unwrap());
    assert_eq!(reader.get(), Some(&secret(1)));
    assert!(read(with.slice(..20)).is_err());
    assert!(!format!("{:?}", Command::SetSecret(secret(77))).contains("77"));
}

#[test]
fn a_state_below_the_floor_rises_in_a_backup_and_has_no_local_snapshot() {
    let old = ClusterState::default();
    assert_eq!(copy(&old).feature_level(), FEATURE_LEVEL_FLOOR);
    assert!(old.snapshot().write_local(&mut Vec::new()).is_err());
    assert!(newest().snapshot().write_local(&mut Vec::new()).is_ok());
}

#[test]
fn a_feature_level_never_decreases_and_survives_a_snapshot() {
    let mut state = ClusterState::default();
    let raise = |level| batch(&[Command::RaiseFeatureLevel { level }]);
    let applied = state.apply(1, &raise(FEATURE_LEVEL_MAX)).unwrap();
    assert_eq!(applied.outcomes, [Outcome::FeatureLevel { level: FEATURE_LEVEL_MAX }]);
    assert!(matches!(
        applied.effects[..],
        [Effect::FeatureLevelRaised { .. }, Effect::PolicyChanged]
    ));
    let again = state.apply(2, &raise(FEATURE_LEVEL_FIRST)).unwrap();
    assert_eq!(again.outcomes, [Outcome::FeatureLevel { level: FEATURE_LEVEL_MAX }]);
    assert!(again.effects.is_empty());
    let mut other = ClusterState::default();
    let written = encoded_state(&state);
    assert_eq!(written[..3], [4, FEATURE_LEVEL_MAX as u8, 0]);
    other.install(read(written).unwrap());
    assert_eq!(other.feature_level(), FEATURE_LEVEL_MAX);
}

#[test]
fn a_level_that_this_broker_does_not_know_is_refused_with_both_levels_named() {
    let level = FEATURE_LEVEL_MAX + 1;
    let both = |text: String| {
        assert!(text.contains(&format!("level {level}")), "{text}");
        assert!(text.contains(&format!("up to {FEATURE_LEVEL_MAX}: upgrade it")), "{text}");
    };
    let entry = batch(&[Command::RaiseFeatureLevel { level }]);
    both(ClusterState::default().apply(1, &entry).unwrap_err().to_string());
    let snapshot = [&[4][..], &level.to_le_bytes(), &[0; 16]].concat();
    both(read(snapshot.into()).unwrap_err().to_string());
}

fn newest() -> ClusterState {
    let mut state = ClusterState::default();
    run(&mut state, 1, Command::RaiseFeatureLevel { level: FEATURE_LEVEL_MAX });
    state
}

fn run(state: &mut ClusterState, log_index: u64, command: Command) -> Outcome {
    state.apply(log_index, &batch(&[command])).unwrap().outcomes.remove(0)
}

fn copy(state: &ClusterState) -> ClusterState {
    let mut copy = ClusterState::default();
    copy.install(read(encoded_state(state)).unwrap());
    copy
}

fn sink() -> Record {
    Record::Other(Opaque { kind: "sink".into(), name: "a".into(), body: "[1.0]".into() })
}

fn put(id: EditId, planned_on: u64, owner: Owner, record: Record) -> Command {
    let origins = [(record.key(), "here".to_owned())].into();
    let edit = Some((planned_on, Edit { origins, ..Edit::new(owner).put(record) }));
    let notes = vec![PendingAuditEntry::action(Actor::new(Via::AdminApi, "ann"), "did".to_owned())];
    let trail = TrailChange { notes, ..TrailChange::default() };
    Command::Records(Box::new(RecordsCommand { id, time_millis: 9, edit, trail }))
}

#[test]
fn a_snapshot_keeps_unknown_kinds_owners_and_the_trail_and_a_repeated_edit_counts_once() {
    let (mut state, command) = (newest(), put(7, 1, Owner::Console, sink()));
    assert_eq!(run(&mut state, 2, command.clone()), Outcome::RecordsApplied { serial: 2 });
    let mut other = copy(&state);
    assert_eq!(run(&mut other, 3, command), Outcome::RecordsApplied { serial: 2 });
    assert_eq!(encoded_state(&other), encoded_state(&state));
    let records = other.policy().records();
    assert_eq!(**records.get(&sink().key()).unwrap(), sink());
    let held = records.ownership(&sink().key()).unwrap();
    assert_eq!(
        (held.owner, &*held.origin, other.audit_trail().last_number()),
        (Owner::Console, "here", 1)
    );
    assert!(other.policy().declared().is_empty());
}

#[test]
fn a_stale_or_foreign_change_leaves_no_record_and_no_audit_entry() {
    let (mut state, role) = (newest(), Record::Role(Role::new("r")));
    run(&mut state, 2, put(1, 1, Owner::Dynsec, role.clone()));
    let before = encoded_state(&state);
    assert_eq!(run(&mut state, 3, put(2, 1, Owner::Dynsec, sink())), Outcome::RecordsConflict);
    let change = state.policy().change(vec![role.clone()], Vec::new()).unwrap();
    for command in [put(3, 2, Owner::Console, role), Command::ApplyPolicy(change)] {
        let reason = r#"role "r" comes from here: change it there"#.to_owned();
        assert_eq!(run(&mut state, 4, command), Outcome::PolicyInvalid { reason });
    }
    assert_eq!(encoded_state(&state), before);
}

#[test]
fn nodes_agree_after_a_level_upgrade_whether_started_from_the_log_or_an_old_snapshot() {
    let mut replayed = ClusterState::default();
    let change = change(&replayed);
    run(&mut replayed, 5, Command::ApplyPolicy(change));
    // Version 3 without a secret, the records, and no messages or sessions.
    let json = serde_json::to_vec(&Vec::from_iter(replayed.policy().records().records())).unwrap();
    let old = [&[3, 0][..], &(json.len() as u32).to_le_bytes(), &json, &[0; 8], &empty_sessions()];
    let mut restored = ClusterState::default();
    restored.install(read(old.concat().into()).unwrap());
    for mut state in [restored, replayed] {
        run(&mut state, 8, Command::RaiseFeatureLevel { level: FEATURE_LEVEL_MAX });
        let outcome = run(&mut state, 9, put(1, 8, Owner::Console, sink()));
        assert_eq!(outcome, Outcome::RecordsApplied { serial: 9 });
        let held = state.policy().records().ownership(&RecordKey::settings());
        assert_eq!(held.unwrap().owner, Owner::Operator);
    }
}

/// The sessions of an empty state in version 3: its bookkeeping, and four counts.
fn empty_sessions() -> Vec<u8> {
    let mut current = Vec::new();
    let sink = &mut crate::message_store::Sink::new(&mut current);
    ClusterState::default().snapshot().replicated().write(sink).unwrap();
    let length = u32::from_le_bytes(current[..4].try_into().unwrap()) as usize;
    [&current[..4 + length], &[0; 32]].concat()
}

/// Logs hold these bytes, so they must stay readable.
#[test]
fn the_encoding_of_record_commands_is_stable() {
    let json = r#"{"id":7,"timeMillis":9,"edit":[1,{"owner":"console",
        "upserts":[{"other":{"kind":"sink","name":"a","body":"[1.0]"}}],"removals":[],
        "origins":{"sink/a":"here"}}],"trail":{"notes":[{"event":"action",
        "actor":{"via":"adminApi","name":"ann"},"kind":"","subject":"","origin":"",
        "detail":"did","count":1}]}}"#;
    let item = [&[7][..], &(json.len() as u32).to_le_bytes(), json.as_bytes()].concat();
    let stored = CommandBatch::new(RetainedLimits::default(), [&item.into()]);
    assert_eq!(stored.decode().unwrap().1, [put(7, 1, Owner::Console, sink())]);
}

#[test]
fn a_round_is_split_between_commands_and_keeps_their_order() {
    let commands =
        [30, 30, 30, 200, 30].map(|bytes| Command::DeleteRetained("t".repeat(bytes).into()));
    let items = commands.each_ref().map(|it| it.encode().unwrap());
    // A follower's commands arrive concatenated.
    let items = [items[0].clone(), items[1..].concat().into()];
    let limits = RetainedLimits { messages_max: 1, bytes_max: 1 };
    let batches = CommandBatch::split(limits, &items, 70);
    let decoded = Vec::from_iter(batches.iter().map(|it| it.decode().unwrap().1));
    assert_eq!(decoded, [&commands[..2], &commands[2..3], &commands[3..4], &commands[4..]]);
}

#[test]
fn removing_a_service_account_orphans_its_sessions_until_it_returns() {
    use broker_policy::external_user::ExternalUser;
    use broker_policy::{Group, service_account};

    use crate::state::testing::{Machine, attach_form};
    use crate::state::{AttachForm, Operation};
    let name = service_account::group("paint", "dash");
    let group = Record::Group(Group { name, ..Group::default() });
    let mut state = newest();
    run(&mut state, 2, put(1, 1, Owner::Operator, group.clone()));
    let user = ExternalUser { source: service_account::PROVIDER.into(), ..Default::default() };
    let username = user.stored_name("system:serviceaccount:paint:dash");
    let attach = AttachForm { username: Some(&username), ..attach_form("paint.1") };
    run(&mut state, 3, Command::Sessions(Machine::new().batch(&[Operation::Attach(attach)])));
    assert_eq!(state.replicated().totals().sessions, 1);
    let edit = Some((2, Edit::new(Owner::Operator).remove(group.key())));
    let remove = RecordsCommand { id: 2, time_millis: 9, edit, trail: TrailChange::default() };
    run(&mut state, 4, Command::Records(Box::new(remove)));
    let orphans = state.replicated().orphans(crate::types::Millis(9));
    assert_eq!(orphans[0].name, "user/system:serviceaccount:paint:dash");
    run(&mut state, 5, put(3, 4, Owner::Operator, group));
    assert_eq!(state.replicated().orphans(crate::types::Millis(9)), []);
    assert_eq!(state.replicated().totals().sessions, 1);
}

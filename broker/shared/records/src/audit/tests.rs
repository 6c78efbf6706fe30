use super::trail::{BYTES_MAX, ENTRIES_MAX};
use super::*;
use crate::{Actor, Via};

fn note(event: Event, actor: &str, subject: &str, detail: &str) -> PendingAuditEntry {
    let (address, client_id) = (Some([192, 0, 2, 7].into()), Some("phone".to_owned()));
    let actor = Actor { address, client_id, ..Actor::new(Via::Control, actor) };
    PendingAuditEntry {
        event,
        subject: subject.into(),
        ..PendingAuditEntry::action(actor, detail.into())
    }
}

fn adding(notes: Vec<PendingAuditEntry>) -> TrailChange {
    TrailChange { notes, ..TrailChange::default() }
}

fn erasing(name: &str, term_millis: u64) -> TrailChange {
    TrailChange { notes: Vec::new(), erasures: vec![Erasure { name: name.into(), term_millis }] }
}

fn naming(trail: &Trail, name: &str) -> Vec<u64> {
    trail
        .entries_after(0)
        .iter()
        .filter(|entry| entry.note.mentions(name))
        .map(|one| one.number)
        .collect()
}

#[test]
fn a_flood_of_refusals_evicts_no_change_and_every_entry_is_returned_for_the_log() {
    let mut trail = Trail::default();
    trail.apply(1, adding(vec![note(Event::Created, "admin", "ann", "")]));
    let added = trail.apply(2, adding(vec![note(Event::Refused, "x", "", ""); ENTRIES_MAX + 10]));
    assert!(added.iter().map(|entry| entry.number).eq(2..=trail.last_number()));
    let kept = trail.entries_after(0);
    assert_eq!((kept.len(), kept[0].number, kept[1].number), (ENTRIES_MAX + 1, 1, 12));
    assert!(trail.entries_after(u64::MAX).is_empty());
}

#[test]
fn long_texts_are_cut_and_the_trail_is_bounded_by_bytes() {
    let (mut trail, long) = (Trail::default(), "€".repeat(2_000));
    trail.apply(1, adding(vec![note(Event::Changed, &long, &long, &long); 1_000]));
    let kept = trail.entries_after(0);
    assert!(kept.iter().map(|entry| entry.note.bytes()).sum::<usize>() <= BYTES_MAX);
    assert!(kept.len() > 600 && kept[0].note.subject.ends_with("€…"));
    assert!(kept[0].note.mentions(&long));
}

#[test]
fn a_name_is_erased_after_its_retention_period_and_a_later_user_of_that_name_stays() {
    let (mut trail, ann) = (Trail::default(), adding(vec![note(Event::Refused, "ann", "", "")]));
    trail.apply(100, ann.clone());
    trail.apply(900, ann.clone());
    trail.apply(1_000, erasing("ann", 500));
    // A longer term postpones nothing.
    trail.apply(1_000, erasing("ann", u64::MAX));
    trail.apply(1_399, ann);
    assert_eq!((naming(&trail, "ann"), trail.next_erasure()), (vec![2, 3], Some(1_400)));
    let mut copy: Trail = serde_json::from_str(&serde_json::to_string(&trail).unwrap()).unwrap();
    assert_eq!(copy, trail);
    copy.apply(1_400, TrailChange::default());
    assert_eq!((naming(&copy, "ann"), copy.next_erasure()), (vec![3], None));
}

#[test]
fn erasure_removes_all_identifying_data_of_the_person_and_spares_others() {
    let (mut trail, object) = (Trail::default(), "MqttUser iot/smith");
    let notes = vec![
        note(Event::Refused, "ann", "homes/phone", "NotAuthorized"),
        PendingAuditEntry {
            origin: object.into(),
            ..note(Event::Created, object, "ann", "Mrs Smith")
        },
        note(Event::Changed, "admin", "homes", "+a/ann/# +a/anna/# +ann-2"),
    ];
    trail.apply(5, adding(notes));
    trail.apply(1, erasing("ann", 0));
    let notes: Vec<_> = trail.entries_after(0).iter().map(|entry| entry.note.clone()).collect();
    assert_eq!((&notes[0].actor, &*notes[0].subject), (&Actor::new(Via::Control, ERASED), ERASED));
    assert!(!format!("{:?}", notes[1]).contains("mith"), "{notes:?}");
    assert_eq!(notes[2], note(Event::Changed, "admin", "homes", "+a/(erased)/# +a/anna/# +ann-2"));
    assert!(!serde_json::to_string(&trail).unwrap().contains("\"ann\""));
    assert!(naming(&trail, "").is_empty());
}

//! Tests of provider request scheduling.

use std::cell::RefCell;
use std::rc::Rc;

use super::{source, user};
use crate::LoginResult::{NotMine, Unavailable};
use crate::circuit_breaker::{FAILURES_MAX, PAUSE_MILLIS};
use crate::scheduler::{QUESTIONS_PER_USER_MAX, WAITING_BYTES_MAX};
use crate::{
    CredentialCheck, Key, Keys, LoginResult, ProviderRequest, ProviderTraits, Query, Reply,
    Scheduler, Waiter,
};

type Client = Rc<RefCell<Option<LoginResult>>>;

impl Waiter for Client {
    fn is_gone(&self) -> bool {
        Rc::strong_count(self) == 1
    }

    fn tell(self, reply: Reply) {
        self.replace(Some(reply.result));
    }
}

fn query_of(
    proof: CredentialCheck,
    uses_client_id: bool,
    [username, client_id, password]: [&str; 3],
) -> Query {
    let password = Some(password.as_bytes().to_vec().into());
    let question = ProviderRequest {
        username: username.into(),
        client_id: client_id.into(),
        password,
        ..ProviderRequest::default()
    };
    Keys::new([7; 64], ProviderTraits { proof, uses_client_id }).login_query(&question).unwrap()
}

fn query(name: &str) -> Query {
    query_of(CredentialCheck::Password, false, [name, "c", "secret"])
}

fn found(name: &str) -> LoginResult {
    LoginResult::User(user(name, &[]))
}

impl Scheduler<Client> {
    fn arrive(&mut self, now: u64, query: &Query) -> Client {
        let client = Client::default();
        self.enqueue(now, query, Rc::clone(&client));
        client
    }

    fn sent(&mut self, now: u64) -> Vec<Key> {
        std::iter::from_fn(|| self.next_request(now)).map(|(key, _)| key).collect()
    }

    fn exchange(&mut self, now: u64, name: &str, result: LoginResult) {
        let _client = self.arrive(now, &query(name));
        assert_eq!(self.sent(now), [query(name).key]);
        self.handle_reply(now, query(name).key, Reply { result, requested_at: now });
    }

    fn has(&mut self, now: u64, name: &str) -> bool {
        self.cached(now, query(name).key, 0).is_some()
    }
}

#[test]
fn a_cache_key_depends_on_exactly_the_fields_that_the_provider_reads() {
    for (proof, uses_client_id, other, is_same) in [
        (CredentialCheck::StoredHash, false, ["ann", "d", "guess"], true),
        (CredentialCheck::StoredHash, true, ["ann", "d", "secret"], false),
        (CredentialCheck::PasswordAndLookUp, false, ["ann", "c", "guess"], false),
        (CredentialCheck::Password, false, ["anns", "c", "ecret"], false),
        (CredentialCheck::Token, false, ["ann", "c", "guess"], false),
    ] {
        let one = query_of(proof, uses_client_id, ["ann", "c", "secret"]);
        assert_eq!(one.key == query_of(proof, uses_client_id, other).key, is_same, "{other:?}");
        assert_eq!(one.request.password.is_none(), proof == CredentialCheck::StoredHash);
    }
}

#[test]
fn a_login_without_a_password_never_becomes_a_look_up() {
    let question = ProviderRequest { username: "ann".into(), ..ProviderRequest::default() };
    for proof in
        [CredentialCheck::StoredHash, CredentialCheck::PasswordAndLookUp, CredentialCheck::Password]
    {
        assert!(
            Keys::new([7; 64], ProviderTraits { proof, uses_client_id: false })
                .login_query(&question)
                .is_none()
        );
    }
}

#[test]
fn an_empty_password_never_matches_a_cached_lookup_result() {
    let password = Some(Vec::<u8>::new().into());
    let question =
        ProviderRequest { username: "ann".into(), password, ..ProviderRequest::default() };
    let traits =
        ProviderTraits { proof: CredentialCheck::PasswordAndLookUp, uses_client_id: false };
    assert!(Keys::new([7; 64], traits).login_query(&question).is_none());
}

#[test]
fn ten_thousand_clients_of_one_user_share_one_query() {
    let (mut scheduler, ann) = (Scheduler::new(&source()), query("ann"));
    let mut clients = vec![scheduler.arrive(0, &ann)];
    assert_eq!(scheduler.sent(0), [ann.key]);
    clients.extend((1..10_000).map(|_| scheduler.arrive(0, &ann)));
    assert_eq!(scheduler.sent(0), []);
    scheduler.handle_reply(1, ann.key, Reply { result: NotMine, requested_at: 0 });
    assert!(clients.iter().all(|client| client.take() == Some(NotMine)));
}

#[test]
fn passwords_of_one_user_are_checked_serially_and_delay_no_other_user() {
    let mut scheduler = Scheduler::new(&source());
    let guess = |number: usize| {
        query_of(CredentialCheck::Password, false, ["ann", "c", &number.to_string()])
    };
    let guesses: Vec<_> =
        (0..=QUESTIONS_PER_USER_MAX).map(|n| scheduler.arrive(0, &guess(n))).collect();
    assert_eq!(scheduler.arrive(0, &query("ann")).take(), Some(Unavailable));
    let _bob = scheduler.arrive(0, &query("bob"));
    assert_eq!(scheduler.sent(0), [guess(0).key, query("bob").key]);
    scheduler.handle_reply(1, guess(0).key, Reply { result: found("ann"), requested_at: 0 });
    assert_eq!((scheduler.sent(1), guesses[1].take()), (vec![guess(1).key], None));
}

#[test]
fn requests_stay_within_the_limit_and_skip_clients_that_have_left() {
    let mut scheduler = Scheduler::new(&source());
    let [_a, _b, c, _d] = ["a", "b", "c", "d"].map(|name| scheduler.arrive(0, &query(name)));
    assert_eq!((scheduler.sent(0).len(), scheduler.stats().waiting), (2, 2));
    drop(c);
    scheduler.handle_reply(1, query("a").key, Reply { result: NotMine, requested_at: 0 });
    assert_eq!(scheduler.sent(1), [query("d").key]);
}

#[test]
fn a_full_queue_refuses_until_it_has_capacity_again() {
    let (mut scheduler, long) = (Scheduler::new(&source()), query(&"a".repeat(60_000)));
    let clients: Vec<_> =
        (0..WAITING_BYTES_MAX / 60_000).map(|_| scheduler.arrive(0, &long)).collect();
    assert_eq!(scheduler.arrive(0, &long).take(), Some(Unavailable));
    drop(clients);
    assert_eq!(scheduler.sent(0), []);
    assert_eq!(scheduler.arrive(0, &long).take(), None);
}

#[test]
fn successes_and_refusals_are_cached_for_their_ttls_and_failures_are_not() {
    let mut scheduler = Scheduler::new(&source());
    scheduler.exchange(0, "ann", found("ann"));
    scheduler.exchange(0, "bob", NotMine);
    scheduler.exchange(0, "eve", Unavailable);
    assert!(scheduler.has(59_999, "ann") && !scheduler.has(60_000, "ann"));
    assert!(scheduler.has(9_999, "bob") && !scheduler.has(10_000, "bob"));
    assert!(!scheduler.has(0, "eve"));
    assert_eq!(
        scheduler.cached(1, query("ann").key, 1),
        None,
        "a later check needs a newer answer"
    );
    scheduler.exchange(1, "ann", NotMine);
    assert!(!scheduler.has(20_000, "ann"), "the older answer does not outlive the refusal");
}

#[test]
fn the_cache_is_bounded_and_unknown_names_evict_no_user() {
    let mut scheduler = Scheduler::new(&source());
    let names = ["a", "b", "c", "d"];
    (0..).zip(names).for_each(|(now, name)| scheduler.exchange(now, name, found(name)));
    (10..100).for_each(|now| scheduler.exchange(now, &now.to_string(), NotMine));
    assert_eq!(names.map(|name| scheduler.has(100, name)), [false, true, true, true]);
    assert_eq!(scheduler.stats().cache_entries, 6);
    scheduler.evict_user("c");
    assert_eq!(
        names.map(|name| scheduler.user_named(100, name).is_some()),
        [false, true, false, true]
    );
}

#[test]
fn a_failing_provider_gets_single_probes_until_it_responds() {
    let mut scheduler = Scheduler::new(&source());
    (0..FAILURES_MAX).for_each(|_| scheduler.exchange(0, "a", Unavailable));
    assert_eq!(scheduler.arrive(PAUSE_MILLIS - 1, &query("a")).take(), Some(Unavailable));
    let now = PAUSE_MILLIS;
    let [_a, b] = ["a", "b"].map(|name| scheduler.arrive(now, &query(name)));
    assert_eq!((scheduler.sent(now), b.take()), (vec![query("a").key], Some(Unavailable)));
    scheduler.handle_reply(now, query("a").key, Reply { result: NotMine, requested_at: now });
    let _both = ["b", "c"].map(|name| scheduler.arrive(now, &query(name)));
    assert_eq!(scheduler.sent(now).len(), 2);
}

//! Tests of the authentication methods that each listener accepts.

use std::num::NonZeroU32;
use std::sync::Arc;

use broker_core::engine::{AuthMethod, AuthOutcome, AuthRequest, Profile};
use broker_core::types::ProtocolVersion;
use broker_policy::{Client, PasswordHash, Policy, Record, RefusalReason, Settings};

use super::authentication::{
    AuthMethods, Decision, check_login, ignore_username, remove_sdk_metrics,
};

const PASSWORD: AuthMethods = AuthMethods {
    password: true,
    certificate: false,
    trusted_username: false,
    none: false,
    anonymous: true,
};
const BOTH: AuthMethods = AuthMethods { certificate: true, ..PASSWORD };
const CERTIFICATE: AuthMethods = AuthMethods { password: false, ..BOTH };
const WORD: AuthMethods = AuthMethods { password: false, trusted_username: true, ..PASSWORD };
const NONE: AuthMethods = AuthMethods { password: false, none: true, ..PASSWORD };

fn policy() -> Policy {
    let hash = PasswordHash::pbkdf2_sha512(b"secret", &[7; 16], 1).unwrap();
    let client = |username: &str| Client { username: username.to_owned(), ..Client::default() };
    let records = [
        Client { certificate: true, ..client("camera") },
        Client { password: Some(hash), ..client("pump") },
        Client { certificate: true, disabled: true, ..client("gone") },
        Client { certificate: true, certificates_since: NonZeroU32::new(1_001), ..client("anew") },
    ];
    Policy::from_records(records.map(Record::Client)).unwrap()
}

fn request(username: Option<&str>, password: Option<&[u8]>, name: Option<&str>) -> AuthRequest {
    AuthRequest {
        policy: Arc::new(policy()),
        client_id: "device".into(),
        version: ProtocolVersion::V5,
        username: username.map(Arc::from),
        password: password.map(Box::from),
        certificate_name: name.map(Arc::from),
        clean_start: true,
        keep_alive_seconds: 60,
        certificate_valid_from: 1_000,
    }
}

fn is_certified_as(decision: &Decision, wanted: &str) -> bool {
    matches!(
        decision,
        Decision::Done(AuthOutcome::Accepted { username: Some(name), proof: AuthMethod::Certificate })
            if &**name == wanted
    )
}

#[test]
fn a_certificate_supplies_the_username_if_the_listener_is_configured_for_it() {
    let plain = request(None, None, Some("camera"));
    assert!(is_certified_as(&check_login(BOTH, None, &plain), "camera"));
    assert!(is_certified_as(&check_login(CERTIFICATE, None, &plain), "camera"));
    let named = request(Some("camera"), None, Some("camera"));
    assert!(is_certified_as(&check_login(BOTH, None, &named), "camera"));
    let refused = check_login(PASSWORD, None, &plain);
    assert_eq!(refused, Decision::Refused(RefusalReason::AnonymousRefused));
}

#[test]
fn a_certificate_is_no_proof_of_another_name() {
    let refused = check_login(BOTH, None, &request(Some("pump"), None, Some("camera")));
    assert_eq!(refused, Decision::Refused(RefusalReason::CredentialMissing));
    let asked = check_login(BOTH, None, &request(Some("pump"), Some(b"x"), Some("camera")));
    assert!(matches!(asked, Decision::Password { username, .. } if &*username == "pump"));
}

#[test]
fn a_user_with_a_password_may_show_a_certificate_beside_it() {
    let asked = check_login(BOTH, None, &request(Some("pump"), Some(b"secret"), Some("pump")));
    assert!(matches!(asked, Decision::Password { .. }), "{asked:?}");
    let refused = check_login(BOTH, None, &request(Some("pump"), None, Some("pump")));
    assert_eq!(refused, Decision::Refused(RefusalReason::CertificateNotAccepted));
}

#[test]
fn a_password_counts_only_where_the_listener_takes_passwords() {
    let sent = request(Some("pump"), Some(b"secret"), None);
    assert!(matches!(check_login(PASSWORD, None, &sent), Decision::Password { .. }));
    let refused = check_login(CERTIFICATE, None, &sent);
    assert_eq!(refused, Decision::Refused(RefusalReason::PasswordNotAccepted));
}

#[test]
fn suspended_and_unknown_users_are_refused_with_any_credentials() {
    let refused = check_login(BOTH, None, &request(None, None, Some("gone")));
    assert_eq!(refused, Decision::Refused(RefusalReason::Suspended));
    let refused = check_login(BOTH, None, &request(Some("nobody"), Some(b"x"), None));
    assert_eq!(refused, Decision::Refused(RefusalReason::UnknownUser));
}

/// Allows any username, and anonymous clients.
fn open(request: AuthRequest) -> AuthRequest {
    let (anonymous, guest) = (Some("all".to_owned()), Some("all".to_owned()));
    let settings =
        Settings { anonymous_group: anonymous, guest_group: guest, ..Settings::default() };
    AuthRequest {
        policy: Arc::new(Policy::from_records([Record::Settings(settings)]).unwrap()),
        ..request
    }
}

fn name_of(decision: &Decision) -> Option<Option<&str>> {
    match decision {
        Decision::Done(AuthOutcome::Accepted { username, .. }) => Some(username.as_deref()),
        _ => None,
    }
}

#[test]
fn a_trusted_username_is_kept_and_a_listener_without_authentication_drops_it() {
    let named = open(request(Some("anybody"), Some(b"anything"), None));
    assert_eq!(name_of(&check_login(WORD, None, &named)), Some(Some("anybody")));
    assert_eq!(name_of(&check_login(NONE, None, &named)), Some(None));
    let refused = Decision::Refused(RefusalReason::UnknownUser);
    assert_eq!(check_login(PASSWORD, None, &named), refused, "a password proves no guest's name");
}

#[test]
fn a_client_is_a_user_of_the_realm_of_its_listener() {
    let own = |name: &str| broker_policy::realm::qualify_username("own", Some(name));
    let settings = broker_policy::realm::RealmSettings {
        guest_group: Some("all".to_owned()),
        anonymous_group: Some("all".to_owned()),
        ..Default::default()
    };
    let realms = [("own".to_owned(), settings)].into();
    let hash = PasswordHash::pbkdf2_sha512(b"secret", &[7; 16], 1).unwrap();
    let records = [
        Record::Settings(Settings { realms, ..Settings::default() }),
        Record::Client(Client {
            username: own("pump").to_string(),
            password: Some(hash),
            ..Client::default()
        }),
    ];
    let asked = |username: Option<&str>| AuthRequest {
        policy: Arc::new(Policy::from_records(records.clone()).unwrap()),
        ..request(username, Some(b"secret"), None)
    };
    let inside = check_login(PASSWORD, Some("own"), &asked(Some("pump")));
    assert!(matches!(inside, Decision::Password { username, .. } if username == own("pump")));
    let outside = check_login(PASSWORD, None, &asked(Some("pump")));
    assert_eq!(outside, Decision::Refused(RefusalReason::UnknownUser));
    let guest = check_login(WORD, Some("own"), &asked(Some("anybody")));
    assert_eq!(name_of(&guest), Some(Some(&*own("anybody"))));
    let nameless = check_login(WORD, Some("own"), &asked(None));
    assert_eq!(
        name_of(&nameless),
        Some(Some(&*broker_policy::realm::qualify_username("own", None)))
    );
    let outside = check_login(WORD, None, &asked(None));
    assert_eq!(outside, Decision::Refused(RefusalReason::AnonymousRefused));
}

#[test]
fn a_listener_without_anonymous_access_refuses_anonymous_clients_regardless_of_the_policy() {
    let nameless = open(request(None, None, None));
    assert_eq!(name_of(&check_login(PASSWORD, None, &nameless)), Some(None));
    for proofs in [PASSWORD, BOTH, WORD] {
        let closed = AuthMethods { anonymous: false, ..proofs };
        let refused = Decision::Refused(RefusalReason::AnonymousRefused);
        assert_eq!(check_login(closed, None, &nameless), refused);
    }
}

#[test]
fn an_empty_user_name_is_none() {
    let empty = open(request(Some(""), None, None));
    assert_eq!(name_of(&check_login(PASSWORD, None, &empty)), Some(None));
    let closed = AuthMethods { anonymous: false, ..PASSWORD };
    assert_eq!(
        check_login(closed, None, &empty),
        Decision::Refused(RefusalReason::AnonymousRefused)
    );
}

#[test]
fn a_certificate_of_an_earlier_user_with_the_same_name_is_refused() {
    let refused = check_login(BOTH, None, &request(None, None, Some("anew")));
    assert_eq!(refused, Decision::Refused(RefusalReason::CertificateTooOld));
}

#[test]
fn a_certificate_overrides_the_username_only_in_the_mosquitto_profile() {
    for (proofs, profile, is_in) in [
        (CERTIFICATE, Profile::Mosquitto, true),
        (CERTIFICATE, Profile::Dunlin, false),
        (BOTH, Profile::Mosquitto, false),
    ] {
        let mut named = request(Some("pump"), Some(b"x"), Some("camera"));
        ignore_username(proofs, profile, &mut named);
        assert_eq!(is_certified_as(&check_login(proofs, None, &named), "camera"), is_in);
    }
}

#[test]
fn the_metrics_of_an_aws_sdk_are_not_part_of_the_user_name() {
    for (proofs, given, certified, expected) in [
        (BOTH, "?SDK=FreeRTOS&Version=1&Board=x", Some("camera"), None),
        (BOTH, "", Some("camera"), None),
        (BOTH, "pump?SDK=Java&Version=1", Some("camera"), Some("pump")),
        (BOTH, "odd?SDK=1", Some("odd?SDK=1"), Some("odd?SDK=1")),
        (PASSWORD, "?SDK=Java&Version=1", None, None),
        (PASSWORD, "pump?x-amz-customauthorizer-name=a&SDK=Java", None, Some("pump")),
        (PASSWORD, "ann?SDK=Java&token=t&Metadata=(a=1;b=2)", None, Some("ann?token=t")),
        (PASSWORD, "ann?token=t?SDK=PythonV2&Version=1", None, Some("ann?token=t")),
        (PASSWORD, "pump?Version=1", None, Some("pump?Version=1")),
        (WORD, "?SDK=Java", None, Some("?SDK=Java")),
    ] {
        let mut request = request(Some(given), None, certified);
        remove_sdk_metrics(proofs, None, &mut request, None);
        assert_eq!(request.username.as_deref(), expected, "{given}");
    }
}

#[test]
fn a_refused_username_is_logged_without_its_query_parameters() {
    assert_eq!(
        ["ann?token=t", "who?me"].map(super::authentication::redact_token),
        ["ann?", "who?me"]
    );
}

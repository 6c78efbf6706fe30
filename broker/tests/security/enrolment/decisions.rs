//! The registrar and the configuration, without a process and on an injected clock.

use std::sync::Arc;
use std::time::Duration;

use broker_config::{Config, EnrolmentLimits};
use broker_services::enrolment::{
    Applicant, Grant, Now, Operation, PresentedCert, Refusal, Registrar, Tokens,
};

const TOKENS: &str =
    "token-for-anybody name=*\ntoken-for-a-while name=pump-* expires=1970-01-01T00:01:40Z\n";

fn at(seconds: u32) -> Now {
    Now { unix: seconds.into(), monotonic: Duration::from_secs(seconds.into()) }
}

fn registrar(limits: EnrolmentLimits) -> Registrar {
    Registrar::new(Vec::new(), &limits)
}

fn show(registrar: &mut Registrar, address: &str, token: &str, now: u32) -> Result<Grant, Refusal> {
    let (address, token) = (address.parse().unwrap(), Some(token.as_bytes()));
    let requester = Applicant { address, token, certificate: PresentedCert::Nothing };
    registrar.authenticate(Operation::Enrol, requester, &Tokens::parse(TOKENS).unwrap(), at(now))
}

fn renew(registrar: &mut Registrar, name: &str, now: u32) -> Result<(), Refusal> {
    let name: Arc<str> = name.into();
    registrar.authorize_name(&Grant::Renewal(Arc::clone(&name)), &name, at(now))
}

#[test]
fn a_token_is_valid_only_for_its_names_and_until_it_expires() {
    let mut registrar = registrar(EnrolmentLimits::default());
    let grant = show(&mut registrar, "192.0.2.1", "token-for-a-while", 99).unwrap();
    assert_eq!(registrar.authorize_name(&grant, &"pump-1".into(), at(99)), Ok(()));
    let other = registrar.authorize_name(&grant, &"valve-1".into(), at(99));
    assert_eq!(other, Err(Refusal::NotTokenName("pump-*".into())));
    let late = show(&mut registrar, "192.0.2.1", "token-for-a-while", 100);
    assert_eq!(late, Err(Refusal::ExpiredToken));
}

#[test]
fn a_pattern_matches_whole_names() {
    for (pattern, name, is_allowed) in [
        ("pump", "pump", true),
        ("pump", "pump-1", false),
        ("pump-*", "pump-", true),
        ("pump-*", "a-pump-1", false),
        ("*.works", "pump.works", true),
        ("*.works", "pump.works.example", false),
        ("a*a", "a", false),
        ("a*b*c", "a-b-c", true),
        ("a*b*c*d", "a-c-b-d", false),
        ("ü*", "über", true),
    ] {
        let mut registrar = Registrar::new(vec![pattern.into()], &EnrolmentLimits::default());
        assert_eq!(renew(&mut registrar, name, 0).is_ok(), is_allowed, "{pattern} {name}");
    }
}

#[test]
fn a_rate_limited_name_can_renew_after_retry_after() {
    let mut registrar = registrar(EnrolmentLimits::default());
    assert_eq!((0..10).filter(|_| renew(&mut registrar, "a", 0).is_ok()).count(), 6);
    assert_eq!(renew(&mut registrar, "a", 0).unwrap_err().retry_after(), Some(600));
    assert_eq!(renew(&mut registrar, "b", 0), Ok(()));
    assert_eq!(renew(&mut registrar, "a", 599).unwrap_err().retry_after(), Some(1));
    assert_eq!(renew(&mut registrar, "a", 600), Ok(()));
    assert!(renew(&mut registrar, "a", 600).is_err());
}

#[test]
fn a_busy_broker_returns_503_without_using_a_names_quota() {
    let limits = EnrolmentLimits { per_second: 2, per_name_per_hour: 1, ..Default::default() };
    let mut registrar = registrar(limits);
    assert!(renew(&mut registrar, "a", 0).is_ok() && renew(&mut registrar, "b", 0).is_ok());
    let busy = renew(&mut registrar, "c", 0).unwrap_err();
    assert_eq!((busy.status(), busy.retry_after()), (503, Some(1)));
    assert_eq!(renew(&mut registrar, "c", 1), Ok(()));
}

#[test]
fn wrong_tokens_temporarily_block_only_their_own_network() {
    let mut registrar = registrar(EnrolmentLimits::default());
    for host in 0..10 {
        let wrong = show(&mut registrar, &format!("2001:db8::{host}"), "wrong", 0);
        assert_eq!(wrong, Err(Refusal::UnknownToken));
    }
    let blocked = show(&mut registrar, "2001:db8::ff", "token-for-anybody", 0);
    assert_eq!(blocked, Err(Refusal::AddressLimit(Duration::from_secs(6))));
    assert!(show(&mut registrar, "2001:db8:0:1::1", "token-for-anybody", 0).is_ok());
    assert!(show(&mut registrar, "2001:db8::ff", "token-for-anybody", 6).is_ok());
}

#[test]
fn a_flood_of_names_takes_bounded_memory_and_frees_no_name_at_its_limit() {
    let mut registrar = registrar(EnrolmentLimits { per_second: 10_000, ..Default::default() });
    while renew(&mut registrar, "greedy", 0).is_ok() {}
    for number in 0..250_000 {
        assert_eq!(renew(&mut registrar, &number.to_string(), number / 5_000), Ok(()));
        assert!(registrar.tracked_count() <= 100_000);
    }
    assert!(matches!(renew(&mut registrar, "greedy", 50), Err(Refusal::NameLimit(_))));
}

#[test]
fn a_wrong_line_of_the_token_file_is_named_and_not_quoted() {
    for (line, advice) in [
        ("secret", "at least 16"),
        ("name=a-rather-long-name", "the token is missing"),
        ("sha256:secret", "64 hex digits"),
        ("secret-and-long-enough expires=2030-01-01", "must include a zone"),
        ("secret-and-long-enough pump-1", "name=PATTERN"),
        ("secret-and-long-enough name=a name=b", "only one"),
        ("secret-and-long-enough\n", "name=* allows all"),
        ("secret-and-long-enough name=a", "half written"),
        ("secret-of-line-one name=a", "line 1 has the same token"),
    ] {
        let error =
            Tokens::parse(&format!("secret-of-line-one name=* # note\n\n{line}")).err().unwrap();
        let error = error.to_string();
        assert!(error.starts_with("line 3: ") && error.contains(advice), "{line}: {error}");
        assert!(!error.contains("secret"), "{error}");
    }
}

#[test]
fn a_token_file_truncated_anywhere_allows_no_more_than_the_complete_one() {
    let whole = "token-of-the-north name=*.north expires=2030-01-31T00:00:00+10:00\r\n\
                 token-of-one-device name=d-17 # its line break is lost";
    let permissions = |text| {
        let lines = broker_config::token_lines(text).unwrap_or_default();
        lines.iter().map(|line| (line.names, line.expires_at)).collect::<Vec<_>>()
    };
    assert_eq!(permissions(whole).len(), 2);
    for end in 0..whole.len() {
        assert!(permissions(whole).starts_with(&permissions(&whole[..end])), "{}", &whole[..end]);
    }
}

#[test]
fn the_table_is_checked_with_the_rest_of_the_file() {
    let error = |tls: &str, more: &str| {
        let text = format!(
            "data_dir = 'd'\n[policy]\n{tls}\n[[listeners]]\nname = 'a'\nprotocol = 'mqtt'\n\
             port = 1883\nacknowledge_plaintext = true\n\
             [enrolment]\nca_certificate = 'c'\nca_key = 'k'\n{more}"
        );
        Config::parse(&text).err().map(|error| error.to_string()).unwrap_or_default()
    };
    let (tls, listen) =
        ("[tls]\nserver_certificate = 'c'\nserver_key = 'k'", "listen = '[::]:8444'");
    assert_eq!(error(tls, listen), "");
    assert!(error("", listen).contains("tls.server_certificate"));
    assert!(error(tls, "listen = '[::]:1883'").contains("enrolment.listen"));
    for (line, key) in [
        ("lifetime_seconds = 60", "enrolment.lifetime_seconds"),
        ("names = ['']", "enrolment.names[0]"),
        ("factory_crl_file = 'l'", "enrolment.factory_ca_file"),
        ("limits.per_second = 0", "enrolment.limits.per_second"),
    ] {
        assert!(error(tls, &format!("{listen}\n{line}")).contains(key), "{line}");
    }
}

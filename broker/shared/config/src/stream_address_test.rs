use crate::stream_address::{AddressError, Start, StreamAddress};

/// 2026-12-01T08:00:00Z in Unix milliseconds.
const NOW: u64 = 1_796_112_000_000;

#[test]
fn an_address_is_parsed_into_group_prefix_start_and_filter() {
    let (first, new) = (Some(Start::First), Some(Start::New));
    for (text, group, prefix, start, wrap, filter) in [
        ("$stream/p", None, "$stream/p", None, false, "#"),
        ("$stream/p/a/@first", None, "$stream/p", None, false, "a/@first"),
        ("$stream/p/@first", None, "$stream/p/@first", first, false, "#"),
        ("$stream/p/@new/@é/+", None, "$stream/p/@new", new, false, "@é/+"),
        ("$stream/p/@first,wrap//a", None, "$stream/p/@first,wrap", first, true, "/a"),
        ("$share/g/$stream/p/a/#", Some("g"), "$stream/p", None, false, "a/#"),
        ("$share/g/$stream/p/@new/#", Some("g"), "$stream/p/@new", new, false, "#"),
    ] {
        let expected = StreamAddress { group, stream: "p", start, wrap, prefix, filter };
        assert_eq!(StreamAddress::parse(text), Some(Ok(expected)));
        assert_eq!(StreamAddress::has_start(text), start.is_some(), "{text}");
    }
    for other in ["", "$stream", "$streams/p", "a/$stream/p", "$share/$stream/p/@first"] {
        assert_eq!((StreamAddress::parse(other), StreamAddress::has_start(other)), (None, false));
    }
}

#[test]
fn a_bad_address_is_refused_by_its_cause() {
    for (text, error) in [
        ("$stream/#", AddressError::Stream),
        ("$stream//@first/#", AddressError::Stream),
        ("$share//$stream/p", AddressError::Group),
        ("$stream/p/@/#", AddressError::Start),
        ("$stream/p/@15m/#", AddressError::Start),
        ("$stream/p/@99999999999999999999", AddressError::Start),
        ("$stream/p/@-", AddressError::Age),
        ("$stream/p/@-15", AddressError::Age),
        ("$stream/p/@-1é", AddressError::Age),
        ("$stream/p/@-9999999999999999d", AddressError::Age),
        ("$stream/p/@2026-12-01T08:00:00", AddressError::Time),
        ("$stream/p/@2026-02-30T08:00:00Z", AddressError::Time),
        ("$stream/p/@first,warp", AddressError::Option),
        ("$stream/p/@first/", AddressError::Filter),
    ] {
        assert_eq!(StreamAddress::parse(text), Some(Err(error)), "{text}");
    }
}

#[test]
fn a_start_time_is_inclusive_and_a_start_id_is_exclusive() {
    for (text, least) in [
        ("earliest", Some(0)),
        ("latest", None),
        ("-1m500ms", Some((NOW - 60_500) * 1_000)),
        ("-99999d", Some(0)),
        ("2026-12-01T09:00:00+01:00", Some(NOW * 1_000)),
        ("1969-01-01T00:00:00Z", Some(0)),
        ("41", Some(42)),
    ] {
        assert_eq!(text.parse::<Start>().unwrap().min_id(NOW), least, "{text}");
    }
    assert_eq!(Start::parse_offset("41"), Ok(Start::From(41)));
    assert_eq!(Start::parse_offset("earliest"), Ok(Start::First));
}

#[test]
fn a_start_time_may_be_a_minute_in_the_future() {
    let reached = |time: &str| time.parse::<Start>().unwrap().validate_at(NOW).map(drop);
    assert_eq!(reached("2026-12-01T08:01:00Z"), Ok(()));
    assert_eq!(reached("2026-12-01T08:01:01Z"), Err(AddressError::Future));
}

#[test]
fn unix_seconds_and_milliseconds_do_not_replay_everything() {
    let reached = |number| Start::From(number).validate_at(NOW).map(drop);
    assert_eq!([NOW / 1_000 - 60, NOW - 60].map(reached), [Err(AddressError::Unit); 2]);
    assert_eq!([0, 1, NOW * 1_000].map(reached), [Ok(()); 3]);
}

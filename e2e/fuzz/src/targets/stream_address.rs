//! Fuzzes stream reader filters. ACLs apply to the parsed parts, so these must cover all the text.

use broker_config::stream_address::{Start, StreamAddress};

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "stream_address",
    check,
    seeds,
    words: &[b"/", b"/@", b",wrap", b"-", b"ms", b"18446744073709551615", "é".as_bytes()],
    bytes_max: 320,
};

fn seeds() -> Vec<Vec<u8>> {
    let lines = [
        "$stream/plant",
        "$stream/plant/@first,wrap/line/+/temp",
        "$stream/plant/@-1h30m/#",
        "$stream/plant/@2026-12-01T08:00:00.5Z/#",
        "$stream/plant/@1796112000000123",
        "$share/billing/$stream/plant/@new/a",
    ];
    lines.map(|text| text.as_bytes().to_vec()).into()
}

fn check(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let Some(Ok(address)) = StreamAddress::parse(&text) else { return };
    let StreamAddress { group, stream, start, prefix, filter, .. } = address;
    let head = group.map(|group| format!("$share/{group}/")).unwrap_or_default() + prefix;
    assert!(text == format!("{head}/{filter}") || (text == head && filter == "#"), "{address:?}");
    assert_eq!(prefix.split('/').nth(1), Some(stream));
    assert_eq!(StreamAddress::has_start(&text), start.is_some());
    for now in [0, u64::MAX] {
        if let Some(Ok(start)) = start.map(|start| start.validate_at(now)) {
            assert_eq!(start.min_id(now).is_none(), start == Start::New);
        }
    }
}

//! Reads a stand-alone broker's plain HTTP endpoints.

use std::net::SocketAddr;

pub(crate) use test_kit::http::get;

/// Reads a metric by its unprefixed name and labels, such as `queued{unit="bytes"}`.
pub(crate) fn number(address: SocketAddr, name: &str) -> u64 {
    let (status, page) = get(address, "/metrics").unwrap();
    assert_eq!(status, 200, "{page}");
    number_in(&page, name)
}

/// The same, from an existing scrape.
pub(crate) fn number_in(page: &str, name: &str) -> u64 {
    let name = format!("mqtt_broker_{name} ");
    let line = page.lines().find_map(|line| line.strip_prefix(&name));
    line.unwrap_or_else(|| panic!("{name}is not in\n{page}")).parse().unwrap()
}

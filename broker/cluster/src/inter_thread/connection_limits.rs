//! Connection admission control: limits in total and per listener, address and user. It runs on
//! connect and disconnect, never per message.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use broker_core::codec::ReasonCode;
use broker_core::memory_budget::Pressure;
use broker_core::types::ClientId;

use broker_process::poison_free_lock::lock;

/// Maximum connections kept open only to send a rejecting CONNACK. Further ones are closed
/// immediately, which bounds the cost of a flood.
const REJECTING_MAX: u64 = 256;

/// Maximum connecting clients that wait for a thread, a password check or the cluster. High enough
/// to saturate the cores and the disk; low enough not to delay connected clients or overflow the
/// password queue.
const CONNECTING_MAX: u64 = 256;

/// Connection limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AdmissionLimits {
    /// In total.
    pub connections: u64,
    /// Per IP address.
    pub per_address: u32,
    /// Per user, unless the user has a quota.
    pub per_user: u32,
}

impl AdmissionLimits {
    /// No limit.
    pub const NONE: Self =
        Self { connections: u64::MAX, per_address: u32::MAX, per_user: u32::MAX };
}

/// Rejection counts by limit.
#[derive(Debug, Default)]
struct Refused {
    connections: AtomicU64,
    per_listener: AtomicU64,
    per_address: AtomicU64,
    per_user: AtomicU64,
    memory: AtomicU64,
}

/// A snapshot of the [`Admission`] counters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AdmissionReading {
    /// Open connections, excluding rejected ones.
    pub open: u64,
    /// Rejections by the total limit.
    pub connections: u64,
    /// Rejections by a listener's limit.
    pub per_listener: u64,
    /// Rejections by the per-address limit.
    pub per_address: u64,
    /// Rejections by the per-user limit.
    pub per_user: u64,
    /// Rejections under memory pressure.
    pub memory: u64,
}

/// Keeps new clients waiting.
#[derive(Debug)]
pub struct Hold(Arc<Admission>);

impl Drop for Hold {
    fn drop(&mut self) {
        self.0.is_held.store(false, Ordering::Relaxed);
    }
}

/// Counts this process's connections against their limits.
#[derive(Debug)]
pub struct Admission {
    limits: AdmissionLimits,
    connections: AtomicU64,
    rejecting: AtomicU64,
    connecting: AtomicU64,
    is_held: AtomicBool,
    pressure: AtomicU8,
    addresses: Mutex<HashMap<IpAddr, u32>>,
    /// Connection counts by user and client ID. A client ID counts once during a takeover.
    users: Mutex<HashMap<Arc<str>, HashMap<ClientId, u32>>>,
    refused: Refused,
}

impl Admission {
    /// Starts with no connections.
    #[must_use]
    pub fn new(limits: AdmissionLimits) -> Arc<Self> {
        Arc::new(Self {
            limits,
            connections: AtomicU64::new(0),
            rejecting: AtomicU64::new(0),
            connecting: AtomicU64::new(0),
            is_held: AtomicBool::new(false),
            pressure: AtomicU8::new(0),
            addresses: Mutex::default(),
            users: Mutex::default(),
            refused: Refused::default(),
        })
    }

    /// The active limits.
    pub const fn limits(&self) -> &AdmissionLimits {
        &self.limits
    }

    /// Reads the counters.
    #[must_use]
    pub fn read(&self) -> AdmissionReading {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        AdmissionReading {
            open: get(&self.connections),
            connections: get(&self.refused.connections),
            per_listener: get(&self.refused.per_listener),
            per_address: get(&self.refused.per_address),
            per_user: get(&self.refused.per_user),
            memory: get(&self.refused.memory),
        }
    }

    /// Sets the memory pressure, which decides whether new clients are rejected.
    pub fn set_pressure(&self, pressure: Pressure) {
        self.pressure.store(u8::from(pressure == Pressure::Refuse), Ordering::Relaxed);
    }

    /// Pauses new clients until the guard is dropped, while the rules for them change.
    pub fn pause_admission(self: &Arc<Self>) -> Hold {
        self.is_held.store(true, Ordering::Relaxed);
        Hold(Arc::clone(self))
    }

    /// Whether to pause accepting: new clients are held, or too many are waiting for the broker,
    /// including `others` counted elsewhere. Slow clients do not count.
    #[must_use]
    pub fn is_busy(&self, others: u64) -> bool {
        self.is_held.load(Ordering::Relaxed)
            || self.connecting.load(Ordering::Relaxed) + others >= CONNECTING_MAX
    }

    /// Registers a new connection, with its address, if known, and whether its listener is full.
    /// `None` means close it immediately, because too many rejections are pending.
    #[must_use]
    pub fn admit(
        self: &Arc<Self>,
        address: Option<IpAddr>,
        is_listener_full: bool,
    ) -> Option<ConnectionPermit> {
        let mut place = ConnectionPermit {
            admission: Arc::clone(self),
            is_counted: false,
            refusal: None,
            is_admitted: Cell::new(false),
            waits: Cell::new(false),
            counted: RefCell::default(),
        };
        place.mark_waiting_for_broker();
        if self.pressure.load(Ordering::Relaxed) != 0 {
            place.reject(ReasonCode::ServerBusy, &self.refused.memory);
        } else if is_listener_full {
            place.reject(ReasonCode::QuotaExceeded, &self.refused.per_listener);
        } else if !place.count_if_below(self.limits.connections) {
            place.reject(ReasonCode::QuotaExceeded, &self.refused.connections);
        } else if let Some(address) = address {
            place.count_address(address);
        }
        let is_too_many =
            place.refusal.is_some() && self.rejecting.load(Ordering::Relaxed) > REJECTING_MAX;
        (!is_too_many).then_some(place)
    }

    fn release_address(&self, address: IpAddr) {
        let mut addresses = lock(&self.addresses);
        if let Some(count) = addresses.get_mut(&address) {
            *count -= 1;
            if *count == 0 {
                addresses.remove(&address);
            }
        }
    }

    fn release_user(&self, username: &Arc<str>, client_id: &ClientId) {
        let mut users = lock(&self.users);
        let Some(clients) = users.get_mut(username) else { return };
        if let Some(count) = clients.get_mut(client_id) {
            *count -= 1;
            if *count == 0 {
                clients.remove(client_id);
            }
        }
        if clients.is_empty() {
            users.remove(username);
        }
    }
}

/// A connection counted by [`Admission`]. Released on drop.
#[derive(Debug)]
pub struct ConnectionPermit {
    admission: Arc<Admission>,
    /// Whether it counts towards the total. Rejected connections do not.
    is_counted: bool,
    refusal: Option<ReasonCode>,
    /// Whether the client was admitted. Re-authentication does not evict it.
    is_admitted: Cell<bool>,
    /// Whether connection setup is waiting for the broker.
    waits: Cell<bool>,
    /// Boxed, because most connections have none of these keys.
    counted: RefCell<Option<Box<Counted>>>,
}

/// The keys under which a connection is counted.
#[derive(Debug, Default)]
struct Counted {
    /// The client address reported by a proxy.
    proxied: Option<SocketAddr>,
    address: Option<IpAddr>,
    user: Option<(Arc<str>, ClientId)>,
}

impl ConnectionPermit {
    /// The admission controller that issued this permit.
    pub const fn admission(&self) -> &Arc<Admission> {
        &self.admission
    }

    /// A permit for one login on this HTTP connection. Only the per-user limit counts it.
    #[must_use]
    pub fn for_login(&self, address: Option<SocketAddr>) -> Self {
        Self {
            admission: Arc::clone(&self.admission),
            is_counted: false,
            refusal: None,
            is_admitted: Cell::new(false),
            waits: Cell::new(false),
            counted: RefCell::new(Some(Box::new(Counted {
                proxied: address,
                ..Counted::default()
            }))),
        }
    }

    /// The reason code with which to reject the CONNECT, if any.
    #[must_use]
    pub const fn refusal(&self) -> Option<ReasonCode> {
        self.refusal
    }

    /// Marks connection setup as waiting for the broker.
    pub fn mark_waiting_for_broker(&self) {
        if !self.waits.replace(true) {
            self.admission.connecting.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Marks connection setup as waiting for the client, or as complete.
    #[inline]
    pub fn mark_waiting_for_client(&self) {
        if self.waits.get() {
            self.waits.set(false);
            self.admission.connecting.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Counts it, if there are fewer than `max`.
    fn count_if_below(&mut self, max: u64) -> bool {
        let count = self.admission.connections.fetch_add(1, Ordering::Relaxed);
        self.is_counted = true;
        if count >= max {
            self.release_count();
        }
        self.is_counted
    }

    fn release_count(&mut self) {
        if std::mem::take(&mut self.is_counted) {
            self.admission.connections.fetch_sub(1, Ordering::Relaxed);
        }
    }

    fn reject(&mut self, reason_code: ReasonCode, counter: &AtomicU64) {
        counter.fetch_add(1, Ordering::Relaxed);
        self.release_count();
        if self.refusal.replace(reason_code).is_none() {
            self.admission.rejecting.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Records the client address that a proxy reports.
    pub fn set_proxied(&mut self, client: SocketAddr) {
        self.counted.get_mut().get_or_insert_default().proxied = Some(client);
    }

    /// The client address reported by a proxy, if any.
    #[must_use]
    pub fn proxied(&self) -> Option<SocketAddr> {
        self.counted.borrow().as_ref().and_then(|counted| counted.proxied)
    }

    /// Counts the connection under its socket address or proxied address.
    pub fn count_address(&mut self, address: IpAddr) {
        let admission = Arc::clone(&self.admission);
        let max = admission.limits.per_address;
        let is_counted = self.counted.get_mut().as_ref().is_some_and(|c| c.address.is_some());
        if max == u32::MAX || is_counted || self.refusal.is_some() {
            return;
        }
        // Treat an IPv4-mapped address on a dual-stack socket as IPv4.
        let address = address.to_canonical();
        let mut addresses = lock(&admission.addresses);
        let count = addresses.entry(address).or_default();
        if *count >= max {
            drop(addresses);
            return self.reject(ReasonCode::QuotaExceeded, &admission.refused.per_address);
        }
        *count += 1;
        self.counted.get_mut().get_or_insert_default().address = Some(address);
    }

    /// Counts the connection for its authenticated user, and returns whether it is within `quota`
    /// or the default limit. A takeover of the user's own client ID is not an extra connection.
    pub fn count_user(
        &self,
        username: &Arc<str>,
        client_id: &ClientId,
        quota: Option<u32>,
    ) -> bool {
        let max = quota.unwrap_or(u32::MAX).min(self.admission.limits.per_user);
        if self.is_admitted.get() || max == u32::MAX {
            self.is_admitted.set(true);
            return true;
        }
        let mut users = lock(&self.admission.users);
        let clients = users.entry(Arc::clone(username)).or_default();
        if !clients.contains_key(client_id) && clients.len() >= max as usize {
            self.admission.refused.per_user.fetch_add(1, Ordering::Relaxed);
            return false;
        }
        *clients.entry(client_id.clone()).or_default() += 1;
        self.is_admitted.set(true);
        self.counted.borrow_mut().get_or_insert_default().user =
            Some((Arc::clone(username), client_id.clone()));
        true
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.release_count();
        self.mark_waiting_for_client();
        if self.refusal.is_some() {
            self.admission.rejecting.fetch_sub(1, Ordering::Relaxed);
        }
        let Some(counted) = self.counted.take() else { return };
        if let Some(address) = counted.address {
            self.admission.release_address(address);
        }
        if let Some((username, client_id)) = counted.user {
            self.admission.release_user(&username, &client_id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> Option<IpAddr> {
        Some([10, 0, 0, last].into())
    }

    #[test]
    fn permits_are_released_and_each_limit_rejects_excess_connections() {
        let limits = AdmissionLimits { connections: 3, per_address: 2, ..AdmissionLimits::NONE };
        let admission = Admission::new(limits);
        let enter = |last| admission.admit(address(last), false).unwrap();
        let (a, b) = (enter(1), enter(1));
        assert_eq!((a.refusal(), b.refusal()), (None, None));
        let c = enter(1);
        assert_eq!(c.refusal(), Some(ReasonCode::QuotaExceeded), "three of one address");
        drop(c);
        let d = enter(2);
        assert_eq!(d.refusal(), None);
        let e = enter(3);
        assert_eq!(e.refusal(), Some(ReasonCode::QuotaExceeded), "four in all");
        drop((a, e));
        assert_eq!(enter(1).refusal(), None);
        let reading = admission.read();
        assert_eq!((reading.connections, reading.per_address, reading.memory), (1, 1, 0));
        drop((b, d));
        assert!(lock(&admission.addresses).is_empty());
        assert_eq!(admission.connections.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn an_ipv4_address_counts_the_same_on_a_dual_stack_socket_and_behind_a_proxy() {
        let limits = AdmissionLimits { per_address: 1, ..AdmissionLimits::NONE };
        let admission = Admission::new(limits);
        let _first = admission.admit(address(1), false).unwrap();
        let mut proxied = admission.admit(None, false).unwrap();
        assert_eq!(proxied.refusal(), None);
        let client = "[::ffff:10.0.0.1]:7".parse().unwrap();
        proxied.set_proxied(client);
        proxied.count_address(client.ip());
        assert_eq!(proxied.refusal(), Some(ReasonCode::QuotaExceeded));
        assert_eq!(proxied.proxied(), Some(client));
    }

    #[test]
    fn memory_pressure_rejects_all_connections_and_only_a_bounded_number_get_a_reason() {
        let admission = Admission::new(AdmissionLimits::NONE);
        admission.set_pressure(Pressure::Slow);
        assert_eq!(admission.admit(None, false).unwrap().refusal(), None);
        admission.set_pressure(Pressure::Refuse);
        let reported: Vec<_> =
            std::iter::from_fn(|| admission.admit(None, false)).take(1000).collect();
        assert_eq!(reported.len() as u64, REJECTING_MAX);
        assert!(reported.iter().all(|place| place.refusal() == Some(ReasonCode::ServerBusy)));
        drop(reported);
        admission.set_pressure(Pressure::None);
        assert_eq!(admission.admit(None, false).unwrap().refusal(), None);
    }

    #[test]
    fn a_connection_to_a_full_listener_gets_quota_exceeded_and_is_not_counted_as_open() {
        let admission = Admission::new(AdmissionLimits { per_address: 1, ..AdmissionLimits::NONE });
        let reported: Vec<_> =
            std::iter::from_fn(|| admission.admit(address(1), true)).take(1000).collect();
        assert_eq!(reported.len() as u64, REJECTING_MAX);
        assert!(reported.iter().all(|place| place.refusal() == Some(ReasonCode::QuotaExceeded)));
        let reading = admission.read();
        assert_eq!((reading.per_listener, reading.open, reading.per_address), (257, 0, 0));
        drop(reported);
        assert_eq!(admission.admit(address(1), false).unwrap().refusal(), None);
    }

    #[test]
    fn only_handshakes_waiting_for_the_broker_count_towards_the_busy_limit() {
        let admission = Admission::new(AdmissionLimits::NONE);
        let enter = || admission.admit(None, false).unwrap();
        let mut places: Vec<_> = (1..CONNECTING_MAX).map(|_| enter()).collect();
        assert!(!admission.is_busy(0) && admission.is_busy(1));
        places.push(enter());
        assert!(admission.is_busy(0));
        // Connections that are waiting for their client do not block others.
        places.iter().for_each(ConnectionPermit::mark_waiting_for_client);
        assert!(!admission.is_busy(0));
        places.iter().chain(&places).for_each(ConnectionPermit::mark_waiting_for_broker);
        assert!(admission.is_busy(0));
        drop(places);
        assert_eq!(admission.connecting.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn a_users_connections_are_limited_by_its_quota_and_a_takeover_does_not_count() {
        let admission = Admission::new(AdmissionLimits { per_user: 5, ..AdmissionLimits::NONE });
        let enter = || admission.admit(None, false).unwrap();
        let user: Arc<str> = "pump".into();
        let id = ClientId::new;
        let (first, again, second) = (enter(), enter(), enter());
        assert!(first.count_user(&user, &id("a"), Some(1)));
        assert!(again.count_user(&user, &id("a"), Some(1)), "it takes the first one over");
        assert!(!second.count_user(&user, &id("b"), Some(1)));
        assert!(second.count_user(&"other".into(), &id("b"), Some(1)));
        drop(first);
        assert!(!enter().count_user(&user, &id("c"), Some(1)), "the newer one is still there");
        drop(again);
        assert!(enter().count_user(&user, &id("c"), Some(1)));
        assert_eq!(admission.read().per_user, 2);
        drop(second);
        assert!(lock(&admission.users).is_empty());
    }
}

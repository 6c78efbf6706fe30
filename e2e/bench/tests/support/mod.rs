//! A minimal mock broker: exact topic matches, a thread per connection, packets copied unchanged.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use mqtt_client::{Ack, Packet, ProtocolVersion, ReasonCode};
use mqtt_protocol::codec::packet::{ConnAck, Publish, ReasonCodes, SubAck, Subscribe};
use mqtt_protocol::codec::{DecodeLimits, Decoded, UserProperties, decode};

/// The mock broker's behaviour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Behaviour {
    Honest,
    DropsNineOfTen,
    RefusesConnect,
    RefusesSubscribe,
    ClosesOnPublish,
    /// A message waits until somebody subscribes to its topic.
    KeepsForSubscribers,
}

struct State {
    behaviour: Behaviour,
    subscribers: Mutex<HashMap<String, Vec<TcpStream>>>,
    kept: Mutex<HashMap<String, Vec<u8>>>,
    connects: AtomicUsize,
    messages: AtomicUsize,
}

/// A broker on loopback; its threads end with the test.
pub(crate) struct Broker {
    pub(crate) address: SocketAddr,
    state: Arc<State>,
}

impl Broker {
    pub(crate) fn start(behaviour: Behaviour) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = listener.local_addr().unwrap();
        let state = Arc::new(State {
            behaviour,
            subscribers: Mutex::default(),
            kept: Mutex::default(),
            connects: AtomicUsize::new(0),
            messages: AtomicUsize::new(0),
        });
        let serving = Arc::clone(&state);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let state = Arc::clone(&serving);
                std::thread::spawn(move || serve(stream, &state));
            }
        });
        Self { address, state }
    }

    pub(crate) fn connects(&self) -> usize {
        self.state.connects.load(Ordering::Relaxed)
    }

    /// The number of messages waiting for a subscriber.
    pub(crate) fn kept(&self) -> usize {
        self.state.kept.lock().unwrap().len()
    }

    /// Messages that it dropped.
    pub(crate) fn dropped(&self) -> u64 {
        let messages = self.state.messages.load(Ordering::Relaxed) as u64;
        messages - messages / 10
    }

    /// All subscribed filters, including duplicates.
    pub(crate) fn filters(&self) -> Vec<String> {
        let subscribers = self.state.subscribers.lock().unwrap();
        subscribers.iter().flat_map(|(filter, to)| to.iter().map(|_| filter.clone())).collect()
    }
}

fn serve(mut stream: TcpStream, state: &State) -> Option<()> {
    let (mut unread, mut buffer) = (Vec::new(), vec![0; 64 << 10]);
    let (mut version, limits) = (None, DecodeLimits::default());
    loop {
        let bytes = stream.read(&mut buffer).ok().filter(|bytes| *bytes > 0)?;
        unread.extend_from_slice(&buffer[..bytes]);
        let mut out = Vec::new();
        while let Decoded::Packet { packet, consumed } = decode(&unread, version, &limits).unwrap()
        {
            match packet {
                Packet::Connect(connect) => {
                    version = Some(connect.version);
                    state.connects.fetch_add(1, Ordering::Relaxed);
                    let connack = match state.behaviour {
                        Behaviour::RefusesConnect => ConnAck::refusal(ReasonCode::NotAuthorized),
                        _ => ConnAck::default(),
                    };
                    connack.encode(connect.version, &mut out).unwrap();
                }
                Packet::Subscribe(asked) => subscribe(&asked, version?, &stream, state, &mut out),
                Packet::Publish(sent) => publish(&sent, &unread[..consumed], state, &mut out)?,
                _ => {}
            }
            unread.drain(..consumed);
        }
        stream.write_all(&out).ok()?;
    }
}

fn subscribe(
    asked: &Subscribe<'_>,
    version: ProtocolVersion,
    to: &TcpStream,
    state: &State,
    out: &mut Vec<u8>,
) {
    let mut subscribers = state.subscribers.lock().unwrap();
    let (mut codes, mut waited) = (Vec::new(), Vec::new());
    for entry in asked.filters.iter() {
        waited.extend(state.kept.lock().unwrap().remove(entry.filter).unwrap_or_default());
        subscribers.entry(entry.filter.to_owned()).or_default().push(to.try_clone().unwrap());
        codes.push(match state.behaviour {
            Behaviour::RefusesSubscribe => ReasonCode::UnspecifiedError,
            _ => ReasonCode::granted(entry.options.qos),
        });
    }
    let suback = SubAck {
        packet_id: asked.packet_id,
        reason_string: None,
        user_properties: UserProperties::NONE,
        reason_codes: ReasonCodes::from_slice(&codes),
    };
    suback.encode(version, out).unwrap();
    out.extend(waited);
}

fn publish(sent: &Publish<'_>, packet: &[u8], state: &State, out: &mut Vec<u8>) -> Option<()> {
    if state.behaviour == Behaviour::ClosesOnPublish {
        return None;
    }
    if let Some(ack) = Ack::for_publish(sent.qos, sent.packet_id) {
        ack.encode(out);
    }
    if state.behaviour == Behaviour::KeepsForSubscribers {
        state.kept.lock().unwrap().insert(sent.topic.to_owned(), packet.to_vec());
        return Some(());
    }
    let n = state.messages.fetch_add(1, Ordering::Relaxed);
    if state.behaviour == Behaviour::DropsNineOfTen && n % 10 != 9 {
        return Some(());
    }
    let mut subscribers = state.subscribers.lock().unwrap();
    if let Some(to) = subscribers.get_mut(sent.topic) {
        to.retain_mut(|stream| stream.write_all(packet).is_ok());
    }
    Some(())
}

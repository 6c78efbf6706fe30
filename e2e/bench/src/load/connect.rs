//! Opens and subscribes the connections of one group of publishers and subscribers.

use anyhow::{Result, ensure};
use mqtt_client::{Options, Session};

use super::Settings;
use super::topology::Plan;
use crate::target::{Connection, subscribe};
use crate::template::PublishTemplate;

/// The place of a connection in the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Slot {
    group: usize,
    /// The publisher's number in its group; `None`: a subscriber.
    publisher: Option<usize>,
    /// The number among all connections.
    n: usize,
}

impl Slot {
    pub(super) const fn is_subscriber(&self) -> bool {
        self.publisher.is_none()
    }
}

/// The places of one group.
pub(super) fn places(plan: &Plan, group: usize) -> impl Iterator<Item = Slot> + use<> {
    let (subscribers, publishers) = (plan.subscribers, plan.publishers);
    let first = group * (subscribers + publishers);
    (0..subscribers + publishers).map(move |at| Slot {
        group,
        publisher: at.checked_sub(subscribers),
        n: first + at,
    })
}

/// The session expiry, which cleans up after an aborted run.
const KEPT_SECONDS: u32 = 600;

fn client_id(n: usize) -> String {
    format!("bench-{}-load-{n}", std::process::id())
}

/// Discards a subscriber's persistent session.
pub(super) async fn discard(settings: &Settings, place: Slot) -> Result<()> {
    let target = settings.target_of(place.group, true);
    target.connect(place.n, Options::new(&client_id(place.n))).await?;
    Ok(())
}

/// An established connection.
pub(super) struct Opened {
    pub(super) group: usize,
    /// The publisher's number in its group; `None`: a subscriber.
    pub(super) publisher: Option<usize>,
    /// The group's message.
    pub(super) template: PublishTemplate,
    pub(super) connection: Connection,
    pub(super) receive_maximum: u16,
}

pub(super) async fn open(settings: &Settings, place: Slot) -> Result<Opened> {
    let Slot { group, publisher, n } = place;
    let session = match publisher {
        None if settings.is_durable => Session::Kept { seconds: KEPT_SECONDS },
        _ => Session::Clean,
    };
    let client_id = client_id(n);
    let target = settings.target_of(group, publisher.is_none());
    let (mut connection, accepted) =
        target.connect(n, Options::new(&client_id).session(session)).await?;
    let topic = format!("{}/load/{group}", settings.topic);
    let template = settings.template(&topic)?;
    if publisher.is_none() {
        let code = subscribe(&mut connection, &topic, template.qos()).await?.as_u8();
        ensure!(code == settings.qos, "the broker granted {topic} only QoS {code}");
    }
    Ok(Opened { group, publisher, template, connection, receive_maximum: accepted.receive_maximum })
}

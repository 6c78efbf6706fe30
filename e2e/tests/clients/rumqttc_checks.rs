//! Checks MQTT's guarantees across brokers, with rumqttc over MQTT 5.0 and 3.1.1.

use std::net::SocketAddr;
use std::sync::PoisonError;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::local::LocalUp;
use e2e::qos2_traffic::{Endpoint, Exchange};
use e2e::tunnel::Credentials;

use crate::cluster::cluster;
use crate::rumqttc_client::{Client, Options, Version};

/// The quickstart's two users, on any of its brokers.
pub(crate) struct Users {
    brokers: Vec<SocketAddr>,
    password: String,
    pump: Credentials,
    control_room: Credentials,
}

impl Users {
    pub(crate) fn of(up: &LocalUp) -> Result<Self> {
        Ok(Self {
            brokers: up.endpoints("fleet")?,
            password: up.password("pump-17")?,
            pump: up.trust()?,
            control_room: Credentials { ca: up.trust()?.ca, ..up.certificate("control-room")? },
        })
    }

    /// The same credentials, for brokers that may have other ports now.
    pub(crate) fn at(self, up: &LocalUp) -> Result<Self> {
        self.of_cluster(up, "fleet")
    }

    /// The same credentials, for the brokers of another cluster.
    pub(crate) fn of_cluster(self, up: &LocalUp, cluster: &str) -> Result<Self> {
        Ok(Self { brokers: up.endpoints(cluster)?, ..self })
    }

    pub(crate) fn options<'a>(&'a self, version: Version, client_id: &'a str) -> Options<'a> {
        Options { version, client_id, login: None, keeps_session: false, will: None }
    }

    /// Logs in with a password.
    pub(crate) async fn pump(&self, version: Version, broker: usize) -> Result<Client> {
        self.pump_with(broker, self.options(version, "rumqttc-pump")).await
    }

    pub(crate) async fn pump_with(&self, broker: usize, options: Options<'_>) -> Result<Client> {
        let options = Options { login: Some(("pump-17", &self.password)), ..options };
        Client::connect(self.brokers[broker], &self.pump, options).await
    }

    /// Logs in with a certificate.
    pub(crate) async fn control_room(&self, version: Version, broker: usize) -> Result<Client> {
        self.control_room_with(broker, self.options(version, "rumqttc-control")).await
    }

    pub(crate) async fn control_room_with(
        &self,
        broker: usize,
        options: Options<'_>,
    ) -> Result<Client> {
        Client::connect(self.brokers[broker], &self.control_room, options).await
    }

    /// Starts QoS 2 traffic from the pump to the control room. Each of them gets an address for
    /// every numbered connection attempt, and reconnects after `pause`.
    pub(crate) async fn exchange(
        &self,
        pump_at: impl Fn(usize) -> SocketAddr + Send + 'static,
        control_room_at: impl Fn(usize) -> SocketAddr + Send + 'static,
        pause: Duration,
    ) -> Result<Exchange> {
        let endpoint = |address, credentials: &Credentials, login| {
            Ok(Endpoint {
                address,
                server_name: "localhost".into(),
                credentials: credentials.clone(),
                login,
            })
        };
        let (pump, control_room) = (self.pump.clone(), self.control_room.clone());
        let login = ("pump-17".to_owned(), self.password.clone());
        Exchange::start(
            move |attempt| endpoint(control_room_at(attempt), &control_room, None),
            move |attempt| endpoint(pump_at(attempt), &pump, Some(login.clone())),
            pause,
        )
        .await
    }
}

fn check(steps: impl AsyncFn(&Users, Version) -> Result<()>) {
    let cluster = cluster();
    let running = cluster.lock().unwrap_or_else(PoisonError::into_inner);
    let people = Users::of(&running.up).expect("the quickstart's users");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    for version in [Version::V5, Version::V311] {
        if let Err(error) = runtime.block_on(steps(&people, version)) {
            panic!("{version:?}: {error:#}\nlocal up printed:\n{}", running.up.printed());
        }
    }
}

pub(crate) fn telemetry(name: &str) -> String {
    format!("fleet/pump-17/telemetry/{name}")
}

#[test]
fn rumqttc_every_qos_reaches_a_subscriber_on_another_broker_once_and_in_order() {
    check(async |people, version| {
        for qos in 0..=2 {
            let mut control = people.control_room(version, 0).await?;
            ensure!(control.subscribe("fleet/#", qos).await?, "the subscription is granted");
            for broker in 0..3 {
                let mut pump = people.pump(version, broker).await?;
                let sent: Vec<String> = (0..20).map(|n| format!("{broker}-{n}")).collect();
                for payload in &sent {
                    ensure!(pump.publish(&telemetry("q"), payload, qos, false).await?);
                }
                // A duplicate, or a message of another QoS, would displace an expected one.
                let got = control.payloads(sent.len()).await?;
                ensure!(got == sent, "QoS {qos} over broker {broker}: {got:?}");
                pump.leave().await;
            }
            control.leave().await;
        }
        Ok(())
    });
}

#[test]
fn rumqttc_a_retained_message_is_delivered_by_every_broker_until_it_is_cleared() {
    check(async |people, version| {
        let (kept, marker) = (telemetry("rumqttc-kept"), telemetry("rumqttc-marker"));
        let mut pump = people.pump(version, 1).await?;
        pump.publish(&kept, "on", 1, true).await?;
        for broker in 0..3 {
            let mut control = people.control_room(version, broker).await?;
            control.subscribe(&kept, 1).await?;
            let got = control.receive().await?;
            ensure!(got.retain && got.payload == b"on", "broker {broker}: {got:?}");
        }
        pump.publish(&kept, "", 1, true).await?;
        let mut control = people.control_room(version, 1).await?;
        control.subscribe(&kept, 1).await?;
        control.subscribe(&marker, 1).await?;
        pump.publish(&marker, "marker", 1, false).await?;
        ensure!(control.payloads(1).await? == ["marker"], "a cleared message came");
        Ok(())
    });
}

#[test]
fn rumqttc_a_will_is_published_to_another_broker_unless_the_client_sent_disconnect() {
    check(async |people, version| {
        let topic = telemetry("rumqttc-will");
        let mut control = people.control_room(version, 0).await?;
        control.subscribe(&topic, 1).await?;
        let with = |text| Options {
            will: Some((&topic, text)),
            ..people.options(version, "rumqttc-pump")
        };
        drop(people.pump_with(1, with("gone")).await?);
        ensure!(control.payloads(1).await? == ["gone"], "the will");
        people.pump_with(1, with("gone in order")).await?.leave().await;
        people.pump(version, 1).await?.publish(&topic, "marker", 1, false).await?;
        ensure!(control.payloads(1).await? == ["marker"], "a will after DISCONNECT");
        Ok(())
    });
}

#[test]
fn rumqttc_a_session_moves_to_another_broker_with_its_queued_messages() {
    check(async |people, version| {
        let topic = telemetry("rumqttc-session");
        let id = format!("rumqttc-session-{version:?}");
        let options = Options { keeps_session: true, ..people.options(version, &id) };
        let mut control = people.control_room_with(0, options.clone()).await?;
        ensure!(!control.session_present, "a session that nobody made");
        control.subscribe(&topic, 1).await?;
        drop(control);
        let mut pump = people.pump(version, 2).await?;
        let sent = ["0", "1", "2", "3", "4"];
        for payload in sent {
            pump.publish(&topic, payload, 1, false).await?;
        }
        let mut control = people.control_room_with(1, options).await?;
        ensure!(control.session_present, "no session on the other broker");
        let got = control.payloads(sent.len()).await?;
        ensure!(got == sent, "{got:?}");
        control.leave().await;
        // A clean start ends the session.
        people.control_room_with(1, people.options(version, &id)).await?.leave().await;
        Ok(())
    });
}

#[test]
fn rumqttc_a_denied_publish_is_refused_in_5_and_dropped_in_311_and_the_connection_goes_on() {
    check(async |people, version| {
        let (denied, allowed) = ("fleet/pump-18/telemetry/x", telemetry("rumqttc-denied"));
        let mut control = people.control_room(version, 0).await?;
        control.subscribe("fleet/#", 2).await?;
        let mut pump = people.pump(version, 1).await?;
        for qos in 1..=2 {
            let is_accepted = pump.publish(denied, "x", qos, false).await?;
            ensure!(is_accepted == (version == Version::V311), "QoS {qos}: {is_accepted}");
        }
        ensure!(!pump.subscribe("fleet/#", 1).await?, "a denied subscription is granted");
        ensure!(pump.publish(&allowed, "marker", 2, false).await?);
        ensure!(control.payloads(1).await? == ["marker"], "a denied message came");
        Ok(())
    });
}

#[test]
fn rumqttc_a_certificate_alone_logs_in_and_a_client_without_credentials_does_not() {
    check(async |people, version| {
        let mut control = people.control_room(version, 2).await?;
        ensure!(control.publish("fleet/pump-17/commands/stop", "now", 1, false).await?);
        let options = people.options(version, "rumqttc-nobody");
        let nobody = Client::connect(people.brokers[2], &people.pump, options).await;
        ensure!(nobody.is_err(), "a client without password and certificate is let in");
        Ok(())
    });
}

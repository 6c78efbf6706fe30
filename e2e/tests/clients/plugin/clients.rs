//! Tests `clients`, `disconnect`, `publish` and `subscribe`.

use anyhow::{Result, ensure};

use super::check;
use crate::rumqttc_checks::{Users, telemetry};
use crate::rumqttc_client::{Options, Version};

#[test]
fn messages_pass_with_the_users_own_secrets_and_permissions() -> Result<()> {
    check(async |ctl, _| {
        let topic = telemetry("plugin");
        let mut listening = ctl.start(&format!("subscribe -u control-room -q 2 -C 3 {topic}"))?;
        listening.prints("subscribed").await?;
        for qos in 0..3 {
            let line =
                format!("publish -u pump-17 --broker fleet-{qos} -q {qos} {topic} {qos}\u{1b}");
            ctl.says(&line, 0, &["published 2 bytes"])?;
            listening.prints(&format!("{topic} {qos}\\u{{1b}}\n")).await?;
        }
        ensure!(listening.process.wait()?.success());

        std::fs::write(ctl.dir().join("payload"), [0xff, 0])?;
        ctl.says(&format!("publish -u pump-17 -r -f payload {topic}"), 0, &[])?;
        let one = format!("subscribe -u control-room -C 1 {topic} --timeout");
        let json = ctl.json(&format!("{one} 60s"));
        let raw = ctl.command(&format!("{one} 60s --raw")).output();
        ctl.says(&format!("publish -u pump-17 -r -f - {topic}"), 0, &["0 bytes"])?;
        ensure!(json?["payload_base64"] == "/wA=" && raw?.stdout == [0xff, 0]);
        ctl.says(&format!("{one} 1s"), 2, &["only 0 of 1"])?;

        ctl.says("publish -u pump-17 other x", 2, &["0x87", "can pump-17 publish"])?;
        ctl.says("subscribe -u pump-17 #", 2, &["0x87", "can pump-17 subscribe"])?;
        ctl.says("publish -u pump-17 a/+ x", 2, &["not a valid topic"])?;
        ctl.says("publish -u nobody a x", 2, &["no MqttUser"]).map(drop)
    })
}

#[test]
fn a_client_with_any_identifier_is_found_and_disconnected() -> Result<()> {
    check(async |ctl, _| {
        let id = "../odd?a=%2F#ä\u{202e}";
        let client =
            ctl.start(&format!("subscribe -u control-room --broker fleet-2 -i {id} fleet/odd"))?;
        client.prints("subscribed").await?;
        ctl.says("clients -s odd?", 0, &["#ä\\u{202e} ", "connected", "fleet-2", "127.0.0.1:"])?;
        for other in ["--offline", "-u pump-17", "--broker fleet-0"] {
            ctl.says(&format!("clients -s odd? {other}"), 0, &["no clients found"])?;
        }
        let facts = ["listener tls", "MQTT 5.0, login: certificate", "30s,", "fleet/odd"];
        ctl.says(&format!("clients {id}"), 0, &facts)?;
        ctl.soon_says(&format!("why device/{id}"), 0, &["It is online", "control-room"]).await?;
        ensure!(ctl.json(&format!("disconnect {id}"))?["client_id"] == id);
        client.prints("0x98").await?;
        ctl.says(&format!("disconnect {id}"), 2, &["is not connected"])?;
        ctl.soon_says("devices --offline --search ODD?", 0, &["#ä\\u{202e} ", "offline"]).await?;
        ctl.says("devices --not-seen-for 24h", 0, &["no devices found"])?;
        ctl.says(&format!("why device/{id}"), 1, &["Last seen", "kicked"])?;
        ctl.soon_says(&format!("clients {id}"), 2, &["has no session"]).await.map(drop)
    })
}

#[test]
fn durable_sessions_are_listed_once_with_their_queues_connected_or_not() -> Result<()> {
    check(async |ctl, up| {
        let (people, mut clients) = (Users::of(up)?, Vec::new());
        for (broker, id) in ["kept-a", "kept-b", "kept-c"].into_iter().enumerate() {
            let options = Options { keeps_session: true, ..people.options(Version::V5, id) };
            let mut client = people.control_room_with(broker, options).await?;
            client.subscribe(&telemetry(id), 1).await?;
            clients.push(client);
        }
        ctl.says("disconnect kept-c", 0, &["from fleet-2"])?;
        // The clients are not polled, so they acknowledge nothing.
        for id in ["kept-b", "kept-c", "kept-c"] {
            ctl.says(&format!("publish -u pump-17 {} abc", telemetry(id)), 0, &[])?;
        }
        ctl.soon_says(
            "clients kept-c",
            0,
            &["offline", "durable", " 2 (", "OLDEST QUEUED", " 3 B"],
        )
        .await?;
        ctl.soon_says("clients kept-b", 0, &["durable", " 1 (", "OLDEST QUEUED"]).await?;
        let list = ctl.json("clients -s kept- --by-queue --limit 2")?;
        let ids = [0, 1].map(|at| &list["clients"][at]["client_id"]);
        ensure!(ids == ["kept-c", "kept-b"] && list["more"] == 1, "{list}");
        ctl.says("clients -s kept- --limit 1", 0, &["kept-a", "and 2 more"]).map(drop)
    })
}

//! Brief mistakes in the manifests. Each must take effect, and its rollback must lose nothing.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use mqtt_bench::target::Login;
use mqtt_client::{Ack, Error, Message, Options, Packet, QoS, Session};
use serde_json::{Value, json};

use super::cluster::Cluster;
use super::manifests::{PASSWORD, VICTIM, object};
use crate::chaos::client::{Link, Shared, Transport};

const KEPT: Session = Session::Resumed { seconds: 3_600 };

/// An edit of the manifests.
type Mistake = fn(&mut Vec<Value>);

fn is_victim(object: &Value) -> bool {
    object["kind"] == "MqttUser" && object["metadata"]["name"] == VICTIM
}

/// Each mistake's name, and whether the victim's clients stay connected.
const MISTAKES: [(&str, bool, Mistake); 3] = [
    ("a denied subscription", true, |all| {
        let rules = json!([{"effect": "Deny", "actions": ["Subscribe"], "topics": [VICTIM]}]);
        let spec = json!({"priority": 1, "subjects": [{"user": VICTIM}], "rules": rules});
        all.push(object(&all[0], "MqttAcl", "typo", spec));
    }),
    ("a suspended user", false, |all| {
        all.iter_mut()
            .filter(|it| is_victim(it))
            .for_each(|it| it["spec"]["suspended"] = true.into());
    }),
    ("a pruned user", false, |all| all.retain(|it| !is_victim(it))),
];

/// Makes and reverts each mistake once, and records what goes wrong as a violation.
pub(super) fn make_all(cluster: &Cluster, dir: &Path, shared: &Shared, transport: &Transport) {
    for (name, stays_connected, mistake) in MISTAKES {
        if let Err(error) = make(cluster, dir, (shared, transport), stays_connected, mistake) {
            shared.history.violate(format!("undone ({name}): {error:#}"));
        }
    }
}

fn make(
    cluster: &Cluster,
    dir: &Path,
    (shared, transport): (&Shared, &Transport),
    stays_connected: bool,
    mistake: Mistake,
) -> Result<()> {
    let login = Login { username: VICTIM.to_owned(), password: Some(PASSWORD.to_owned()) };
    let open = |node: usize, options, login| {
        Link::open_over(transport.clone(), shared.addresses[node], options, login)
    };
    let subscriber = |client, session| {
        let mut link = open(1, Options::new(client).session(session), &login)?;
        link.subscribe(&[VICTIM], QoS::AtLeastOnce).map(|()| link)
    };
    let publish = |text: &str| {
        let mut link = open(2, Options::new("victim-publisher"), &shared.login)?;
        let code = link.publish(Message::new(VICTIM, text.as_bytes(), QoS::AtLeastOnce))?;
        ensure!(!code.is_error(), "PUBACK {:#04x} for {text:?}", code.as_u8());
        Ok(())
    };
    let fresh = Session::Kept { seconds: 3_600 };
    drop(subscriber("victim-offline", fresh)?);
    publish("before")?;
    let connected =
        [subscriber("victim-clean", Session::Clean)?, subscriber("victim-durable", fresh)?];

    let mut edited = cluster.objects.clone();
    mistake(&mut edited);
    cluster.apply(dir, &edited)?;
    let meanwhile = publish("meanwhile");
    cluster.apply(dir, &cluster.objects).and(meanwhile)?;
    publish("after")?;

    let resume = |client| open(1, Options::new(client).session(KEPT), &login);
    expect(resume("victim-offline")?, &["before", "after"]).context("the offline session")?;
    match stays_connected {
        true => connected.into_iter().try_for_each(|link| expect(link, &["after"])),
        false => expect(resume("victim-durable")?, &["after"]),
    }
}

/// Fails unless these are the next messages.
fn expect(mut link: Link, payloads: &[&str]) -> Result<()> {
    for expected in payloads {
        let (ack, payload) = link.answer(|frame| match frame.packet()? {
            Packet::Publish(it) => {
                Ok((Ack::for_publish(it.qos, it.packet_id), it.payload.to_vec()))
            }
            other => Err(Error::unexpected(&other).into()),
        })?;
        let payload = String::from_utf8_lossy(&payload);
        ensure!(payload == *expected, "received {payload:?} instead of {expected:?}");
        ack.context("QoS 0")?.encode(link.output());
    }
    Ok(())
}

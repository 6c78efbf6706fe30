//! Tests `audit`, `export` and `forget` in a separate cluster.

use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Context as _, Result, ensure};
use e2e::local::LocalUp;
use serde_json::{Value, json};

use super::Ctl;
use crate::cluster::{quickstart, ready_in};
use crate::rumqttc_checks::{Users, telemetry};
use crate::rumqttc_client::{Client, Options, Version};

const CONTROL: &str = "$CONTROL/dynamic-security/v1";
/// For `eve`, until the year 2100, signed with the secret below.
const TOKEN: &str = "eyJhbGciOiJIUzI1NiJ9.eyJpc3MiOiJodHRwczovL2xvY2FsaG9zdCIsImF1ZCI6Im1xdHQiLCJzdWIiOiJldmUiLCJleHAiOjQxMDI0NDQ4MDB9.v4fZf4Zr42bSuCRWqudl1QcLGF3DKaSyBbr2QHYYPvk";
/// Continues the quickstart's MqttCluster.
const MANIFESTS: &str = r#"
  policy: {dynamicSecurityAdministrators: [{user: control-room}]}
  authentication:
    - name: sso
      groups: [staff]
      jwt: {issuer: "https://localhost", audience: mqtt, sharedSecretRef: {name: sso}}
---
apiVersion: v1
kind: Secret
metadata: {name: sso}
stringData: {secret: a-secret-that-only-this-test-uses}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttAcl
metadata: {name: staff}
spec:
  clusterRef: {name: fleet}
  subjects: [{group: staff}]
  rules: [{effect: Allow, actions: [Publish], topics: ["fleet/%u/#"]}]
"#;

#[test]
fn users_of_every_origin_are_audited_exported_and_forgotten() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let manifests = quickstart(dir.path())?;
    let file = manifests.join("cluster.yaml");
    std::fs::write(&file, std::fs::read_to_string(&file)? + MANIFESTS)?;
    let up = ready_in(dir.path(), &manifests)?;
    let ctl = Ctl(up.state.clone());
    tokio::runtime::Runtime::new()?.block_on(async {
        changes_and_refusals_are_audited(&ctl, &up).await?;
        a_dynamic_user_goes_with_its_own_messages(&ctl, &up).await?;
        an_outside_user_goes_and_its_name_after_the_term(&ctl, &up).await?;
        a_user_of_a_manifest_goes_once_the_file_is_edited(&ctl, &up).await
    })
}

/// Connects with a durable session and a will.
async fn log_in(up: &LocalUp, name: &str, password: &str) -> Result<Client> {
    let options = Options {
        version: Version::V5,
        client_id: "phone",
        login: Some((name, password)),
        keeps_session: true,
        will: (name == "ann").then_some(("fleet/news", "will")),
    };
    Client::connect(up.endpoints("fleet")?[1], &up.trust()?, options).await
}

async fn changes_and_refusals_are_audited(ctl: &Ctl, up: &LocalUp) -> Result<()> {
    let created = ["created role", "MqttAcl default/pumps", "via object", "fleet/%u/telemetry/#"];
    ctl.soon_says("audit pumps --changes", 0, &created).await?;
    let following = ctl.start("audit -f")?;
    following.prints("pumps").await?;

    let rule = |kind, topic| json!({"acltype": kind, "topic": topic, "allow": true});
    let acls = [
        rule("publishClientSend", "fleet/%u/#"),
        rule("publishClientSend", "fleet/news"),
        rule("subscribePattern", "fleet/news"),
        rule("publishClientReceive", "fleet/news"),
    ];
    let commands = json!({"commands": [
        {"command": "createRole", "rolename": "people", "acls": acls},
        {"command": "createClient", "username": "ann", "password": "swordfish",
         "roles": [{"rolename": "people"}]},
    ]});
    ctl.says(&format!("publish -u control-room {CONTROL} {commands}"), 0, &[])?;
    following
        .prints(r#"created client "ann" by "control-room" via control from 127.0.0.1"#)
        .await?;

    ensure!(log_in(up, "ann", "swordfish?").await.is_err());
    ctl.says("publish -u pump-17 a&b=\u{202e} x", 2, &[])?;
    following.prints(r#"refused login by "ann" via mqtt from 127.0.0.1 as "phone""#).await?;
    ctl.soon_says("audit a&b=\u{202e}", 0, &[r#"refused publish "a&b=\u{202e}""#]).await?;
    ensure!(ctl.json("audit ann --refused --since 1h")?["kind"] == "login");
    let all = ctl.says("audit -o json", 0, &["+password; +role people"])?;
    ensure!(["swordfish", "$7$", "$argon"].iter().all(|secret| !all.contains(secret)), "{all}");
    let brokers = ["fleet-0 ", "fleet-1 ", "fleet-2 "];
    ctl.soon_says("logs --grep people", 0, &brokers).await.map(drop)
}

async fn a_dynamic_user_goes_with_its_own_messages(ctl: &Ctl, up: &LocalUp) -> Result<()> {
    let people = Users::of(up)?;
    let options = || Options { keeps_session: true, ..people.options(Version::V5, "reader") };
    let mut reader = people.control_room_with(2, options()).await?;
    reader.subscribe("fleet/#", 1).await?;
    reader.leave().await;
    let mut ann = log_in(up, "ann", "swordfish").await?;
    // More than one step of the search, and more than one page.
    for number in 0..260 {
        ensure!(ann.publish(&format!("fleet/ann/{number}"), &"x".repeat(3_000), 1, true).await?);
    }
    ensure!(ann.publish("fleet/news", "shared", 1, true).await?);

    ctl.says("export ann -t fleet/ann/1 -f ann.json", 0, &["wrote ann.json"])?;
    let file = ctl.dir().join("ann.json");
    ensure!(file.metadata()?.permissions().mode() & 0o777 == 0o600);
    let export: Value = serde_json::from_slice(&std::fs::read(file)?)?;
    let messages = export["messages"].as_array().context("messages")?;
    let counts = ["will", "queued_for_others", "retained"]
        .map(|place| messages.iter().filter(|message| message["place"] == place).count());
    ensure!(counts == [1, 260, 260] && messages[0]["payload"] == "will", "{counts:?}");
    ensure!(export["record"]["facts"] == json!(["password", "role people"]));
    ensure!(export["audit"][0]["event"] == "created" && export["sessions"][1].is_null());
    ensure!(export["devices"][0]["username"] == "ann", "{}", export["devices"]);

    ctl.says("forget ann -t #", 2, &["all users' topics"])?;
    ctl.says("forget ann -t a+", 2, &["must occupy an entire level"])?;
    ctl.says("forget ", 2, &["username"])?;
    ctl.says("forget news", 0, &["fleet/news/# may be shared"])?;
    let all = ["client record", "\"phone\"", "wills: 1", "others: 260", "retained messages: 260"];
    ctl.says("forget ann --dry-run", 0, &all)?;
    ctl.says("forget ann --audit-term 0s", 0, &all)?;

    ctl.says("audit ann", 0, &["no audit entries"])?;
    ctl.says("audit", 0, &["exported (erased)", "removed client \"(erased)\"", "forgot (erased)"])?;
    ensure!(ctl.json("export ann -t fleet/ann/#")?["messages"] == json!([]));
    ensure!(ann.receive().await.is_err() && log_in(up, "ann", "swordfish").await.is_err());
    ctl.says(&format!("publish -u pump-17 -r {} marker", telemetry("a")), 0, &[])?;
    let mut reader = people.control_room_with(0, options()).await?;
    ensure!(reader.payloads(2).await? == ["shared", "marker"]);
    reader.leave().await;
    ctl.says("subscribe -u control-room -C 1 --timeout 60s fleet/#", 0, &["news shared"]).map(drop)
}

async fn an_outside_user_goes_and_its_name_after_the_term(ctl: &Ctl, up: &LocalUp) -> Result<()> {
    let mut eve = log_in(up, "eve", TOKEN).await?;
    ensure!(eve.publish("fleet/eve/place", "home", 1, true).await?);
    let parts = ["identity from sso", "\"phone\"", "retained messages: 1", "provider sso: delete"];
    ctl.says("forget eve --audit-term 1s", 0, &parts)?;
    ctl.soon_says("audit eve", 0, &["no audit entries"]).await.map(drop)
}

async fn a_user_of_a_manifest_goes_once_the_file_is_edited(ctl: &Ctl, up: &LocalUp) -> Result<()> {
    let said =
        ctl.says("forget pump-17", 1, &["retained messages: 1", "remove it from", "users.yaml"])?;
    let file = up.manifests.join("users.yaml");
    let text = std::fs::read_to_string(&file)?;
    std::fs::write(file, text.split_once("---").context("two users")?.1)?;
    let again = said.rsplit_once("mqtt-operator ctl ").context("a command")?.1.replace('\'', "");
    ctl.soon_says(again.trim(), 0, &["fleet/pump-17/telemetry/#", "Later:"]).await?;
    ensure!(up.get("secret", "pump-17-mqtt").is_err());
    ctl.says("audit pump-17", 0, &["removed client", "forgot pump-17"]).map(drop)
}

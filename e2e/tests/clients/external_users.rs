//! Tests external users and dynamic security in local mode.

use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::device::refusal;
use e2e::external_users::{
    SIGNING_KEY, command, manifests, operator, role_names_its_object, secret,
};
use e2e::local::LocalUp;
use e2e::tunnel::Tunnel;
use serde_json::{Value, json};

use crate::archives::ctl;
use crate::cluster::ready_in;

const WITHIN: Duration = Duration::from_secs(60);

fn write(up: &LocalUp, file: &str, manifest: &Value) -> Result<()> {
    Ok(std::fs::write(up.manifests.join(file), serde_yaml::to_string(manifest)?)?)
}

async fn until_reason(up: &LocalUp, kind: &str, name: &str, reason: &str) -> Result<()> {
    up.until(reason, WITHIN, async || {
        let object = up.get(kind, name)?;
        let ready = test_servers::condition(&object, "Ready");
        ensure!(ready["reason"] == reason, "{}", test_servers::summary(&object));
        Ok(())
    })
    .await
}

async fn a_name_changes_its_owner(up: &LocalUp, port: u16) -> Result<()> {
    let mut ada = operator(port).await?;
    up.until("the origin is known", WITHIN, async || {
        role_names_its_object(&mut ada, "default").await
    })
    .await?;
    let of = |command, username| json!({"command": command, "username": username});
    command(&mut ada, of("createClient", "valve")).await?;
    command(&mut ada, of("createClient", "gauge")).await?;
    let user =
        test_servers::manifest("MqttUser", "valve", json!({"clusterRef": {"name": "fleet"}}));
    write(up, "valve.yaml", &user)?;
    until_reason(up, "mqttuser", "valve", "OwnedByAnother").await?;
    command(&mut operator(port).await?, of("deleteClient", "valve")).await?;
    until_reason(up, "mqttuser", "valve", "Enforced").await?;
    command(&mut operator(port).await?, of("getClient", "gauge")).await?;

    let trail = ctl(up, &["audit"])?;
    let is_named =
        |line: &str| line.contains("MqttUser default/valve") && line.contains("valve.yaml");
    ensure!(trail.lines().any(is_named), "{trail}");
    Ok(())
}

async fn check(up: &LocalUp) -> Result<()> {
    let tunnel = Tunnel::open(up.endpoints("fleet")?[0], "localhost", &up.trust()?).await?;
    up.until("the token is accepted", WITHIN, async || operator(tunnel.port).await.map(drop))
        .await?;

    // Logins and ACL edits keep working without the Secret.
    std::fs::remove_file(up.manifests.join("secret.yaml"))?;
    until_reason(up, "mqttcluster", "fleet", "SecretMissing").await?;
    a_name_changes_its_owner(up, tunnel.port).await?;

    write(up, "secret.yaml", &secret(&SIGNING_KEY.to_uppercase()))?;
    until_reason(up, "mqttcluster", "fleet", "Serving").await?;
    up.until("the old key is refused", WITHIN, async || {
        ensure!(operator(tunnel.port).await.is_err_and(|error| refusal(&error).is_some()));
        Ok(())
    })
    .await?;
    ensure!(!up.printed().contains("restarting: "), "{}", up.printed());
    a_broken_source_shows_until_it_is_removed(up, tunnel.port).await
}

async fn a_broken_source_shows_until_it_is_removed(up: &LocalUp, port: u16) -> Result<()> {
    let mut fleet = manifests(env!("CARGO_PKG_VERSION"));
    let no_keys = json!({"jwksSecretRef": {"name": "signing", "key": "secret"}});
    fleet["items"][0]["spec"]["authentication"][0]["jwt"] = no_keys;
    fleet["items"][0]["spec"]["rollout"] = json!({"minimumStable": "0s"});
    write(up, "fleet.yaml", &fleet)?;
    up.until("the failure shows", WITHIN, async || {
        ensure!(operator(port).await.is_err());
        for text in [ctl(up, &["status"])?, up.printed()] {
            ensure!(text.contains(r#"identity provider "staff" failed on fleet-0"#), "{text}");
        }
        Ok(())
    })
    .await?;
    fleet["items"][0]["spec"]["authentication"] = json!([]);
    write(up, "fleet.yaml", &fleet)?;
    up.until("the condition is gone", WITHIN, async || {
        ensure!(!up.get("mqttcluster", "fleet")?.to_string().contains("SourcesAnswer"));
        Ok(())
    })
    .await
}

#[test]
fn an_external_group_has_its_permissions_and_administers_clients_beside_the_operator() -> Result<()>
{
    let dir = tempfile::tempdir()?;
    let files = dir.path().join("manifests");
    std::fs::create_dir(&files)?;
    std::fs::write(files.join("fleet.yaml"), manifests(env!("CARGO_PKG_VERSION")).to_string())?;
    std::fs::write(files.join("secret.yaml"), secret(SIGNING_KEY).to_string())?;
    let up = ready_in(dir.path(), &files)?;
    tokio::runtime::Runtime::new()?.block_on(check(&up))
}

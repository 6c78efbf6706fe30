//! Tests that a deleted and recreated user gets a new certificate, and the old one is rejected.

use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::local::LocalUp;

use crate::cluster::{quickstart, ready_in, wait_until_ready};
use crate::rumqttc_checks::Users;
use crate::rumqttc_client::Version;

/// The operator acts on a deletion after one second.
const GONE_WITHIN: Duration = Duration::from_secs(30);

async fn is_another(up: &LocalUp, users: &std::path::Path) -> Result<()> {
    let before = Users::of(up)?;
    before.control_room(Version::V5, 0).await?.leave().await;
    let text = std::fs::read_to_string(users)?;
    std::fs::remove_file(users)?;
    up.until("the user is deleted", GONE_WITHIN, async || {
        ensure!(up.get("mqttuser", "control-room").is_err(), "it is there");
        Ok(())
    })
    .await?;
    std::fs::write(users, text)?;
    up.until("the user is there again", GONE_WITHIN, async || {
        up.get("mqttuser", "control-room").map(drop)
    })
    .await?;
    wait_until_ready(up)?;
    for broker in 0..3 {
        Users::of(up)?.control_room(Version::V5, broker).await?.leave().await;
        let old = before.control_room(Version::V5, broker).await;
        ensure!(old.is_err(), "broker {broker} takes the certificate of the deleted user");
    }
    Ok(())
}

#[test]
fn the_certificate_of_a_deleted_user_is_refused_after_the_user_is_recreated() {
    let dir = tempfile::tempdir().expect("folder");
    let manifests = quickstart(dir.path()).expect("manifests");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let up = ready_in(dir.path(), &manifests).expect("ready");
    if let Err(error) = runtime.block_on(is_another(&up, &manifests.join("users.yaml"))) {
        panic!("{error:#}\nlocal up printed:\n{}", up.printed());
    }
}

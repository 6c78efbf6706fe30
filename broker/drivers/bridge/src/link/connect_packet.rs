//! Builds the bridge's CONNECT packet. Secrets are reread each time, so rotation needs no restart.

use std::time::Duration;

use broker_config::{BridgeProfile, BridgeWill};
use broker_core::codec::UserProperties;
use broker_core::codec::packet::{SITE_PROPERTY, Will, WillProperties};
use broker_remote::{Failure, read_optional_secret, read_secret};
use jiff::Timestamp;
use mqtt_client::{Options, QoS, Session};

use super::cloud_auth;
use crate::Bridge;
use crate::relay::translate::plain_publish;
use crate::remote_limits::{self, Limits, WINDOW_MAX};

const AZURE_API_VERSION: &str = "2021-04-12";
const AZURE_TOKEN_SECONDS: u32 = 3600;
/// The maximum session expiry of AWS IoT Core.
const AWS_SESSION_SECONDS: u32 = 7 * 24 * 3600;

/// Appends CONNECT. Returns the time until the credentials must be renewed.
pub(super) async fn encode(
    bridge: &Bridge<'_>,
    host: &str,
    is_private: bool,
    out: &mut Vec<u8>,
) -> Result<Option<Duration>, Failure> {
    let (remote, client_id) = (&bridge.spec.remote, bridge.client_id());
    let limits = Limits::before_connack(remote);
    let mut username = read_optional_secret(remote.username.as_ref()).await?;
    let mut password = read_optional_secret(remote.password.as_ref()).await?;
    let mut lifetime = None;
    if remote.profile == BridgeProfile::AzureIotHub && username.is_none() {
        username = Some(format!("{host}/{client_id}/?api-version={AZURE_API_VERSION}").into());
    }
    if let Some(azure) = &remote.azure {
        let seconds = azure.token_seconds.unwrap_or(AZURE_TOKEN_SECONDS);
        let resource = format!("{host}/{}", remote_limits::azure_device(&client_id));
        let key = read_secret(&azure.shared_access_key).await?;
        let expiry = Timestamp::now().as_second() + 1 + i64::from(seconds);
        let token = cloud_auth::azure_token(&resource, &key, azure.policy_name.as_deref(), expiry);
        let not_a_key = || Failure::Source("the shared access key must be base64".into());
        password = Some(token.ok_or_else(not_a_key)?.into());
        lifetime = Some(Duration::from_secs(seconds.into()) * 4 / 5);
    }
    let longest =
        if remote.profile == BridgeProfile::AwsIotCore { AWS_SESSION_SECONDS } else { u32::MAX };
    let session = match (remote.clean_start, remote.session_expiry_seconds) {
        (true, Some(seconds)) if limits.version.is_v5() => Session::Kept { seconds },
        (true, _) => Session::Clean,
        (false, seconds) => Session::Resumed { seconds: seconds.unwrap_or(longest) },
    };
    let mut options = Options::new(&client_id)
        .session(session)
        .keep_alive(limits.keep_alive_seconds)
        .bridge(is_private)
        .receive_maximum(remote.receive_maximum.unwrap_or(WINDOW_MAX))
        .login(
            username.as_ref().map(|name| name.as_str()),
            password.as_ref().map(|word| word.as_bytes()),
        );
    if remote.profile == BridgeProfile::Generic {
        options = options.user_properties(UserProperties::from_pairs(&[(SITE_PROPERTY, "")]));
    }
    let will = will(bridge);
    if remote.profile == BridgeProfile::AwsIotCore {
        remote_limits::check_connect_for_aws(&client_id, will.as_ref()).map_err(Failure::Source)?;
    }
    if let Some(will) = &will {
        options = options.will(Will {
            topic: &will.topic,
            payload: will.payload.as_bytes(),
            qos: limits.cap_qos(will.qos),
            retain: will.retain && limits.allows_retain(&will.topic),
            properties: WillProperties::default(),
        });
    }
    options.encode(limits.version, out)?;
    Ok(lifetime)
}

fn will(bridge: &Bridge<'_>) -> Option<BridgeWill> {
    if let Some(topic) = remote_limits::remote_notification_topic(bridge) {
        return Some(BridgeWill { topic, payload: "0".into(), qos: 1, retain: true });
    }
    let mut will = bridge.spec.will.clone()?;
    if bridge.spec.remote.profile == BridgeProfile::AzureIotHub {
        let publish = plain_publish(&will.topic, b"", QoS::AtMostOnce, false);
        will.topic = remote_limits::azure_topic(&bridge.client_id(), &publish, None);
    }
    Some(will)
}

//! Authentication signatures for AWS IoT Core (SigV4) and Azure IoT Hub (SAS tokens). Pure.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use data_encoding::HEXLOWER;
use hmac::{Hmac, KeyInit as _, Mac as _};
use jiff::Timestamp;
use sha2::{Digest as _, Sha256};

use crate::remote_limits::escape;

const AWS_ALGORITHM: &str = "AWS4-HMAC-SHA256";

pub(super) struct AwsKey<'a> {
    pub(super) id: &'a str,
    pub(super) secret: &'a str,
    pub(super) session_token: Option<&'a str>,
    pub(super) region: &'a str,
}

/// The path and query of a WebSocket request with Signature Version 4. `host` is its Host header.
pub(super) fn aws_path(key: &AwsKey<'_>, host: &str, now: Timestamp) -> String {
    let time = now.strftime("%Y%m%dT%H%M%SZ").to_string();
    let scope = format!("{}/{}/iotdevicegateway/aws4_request", now.strftime("%Y%m%d"), key.region);
    let query = format!(
        "X-Amz-Algorithm={AWS_ALGORITHM}&X-Amz-Credential={}&X-Amz-Date={time}&X-Amz-SignedHeaders=host",
        escape(&format!("{}/{scope}", key.id)),
    );
    let request = format!(
        "GET\n/mqtt\n{query}\nhost:{host}\n\nhost\n{}",
        HEXLOWER.encode(&Sha256::digest(""))
    );
    let text =
        format!("{AWS_ALGORITHM}\n{time}\n{scope}\n{}", HEXLOWER.encode(&Sha256::digest(request)));
    let secret = format!("AWS4{}", key.secret).into_bytes();
    let signing_key = scope.split('/').fold(secret, |key, part| mac(&key, part));
    let path =
        format!("/mqtt?{query}&X-Amz-Signature={}", HEXLOWER.encode(&mac(&signing_key, &text)));
    // AWS IoT Core requires the session token to be excluded from the signature.
    match key.session_token {
        Some(token) => format!("{path}&X-Amz-Security-Token={}", escape(token)),
        None => path,
    }
}

/// A SAS token that lasts until the Unix time `expiry`. Returns `None` if `key` is not base 64.
pub(super) fn azure_token(
    resource: &str,
    key: &str,
    policy: Option<&str>,
    expiry: i64,
) -> Option<String> {
    let (resource, key) = (escape(resource), STANDARD.decode(key.trim()).ok()?);
    let signature = STANDARD.encode(mac(&key, &format!("{resource}\n{expiry}")));
    let policy = policy.map(|name| format!("&skn={}", escape(name))).unwrap_or_default();
    Some(format!(
        "SharedAccessSignature sr={resource}&sig={}&se={expiry}{policy}",
        escape(&signature)
    ))
}

fn mac(key: &[u8], text: &str) -> Vec<u8> {
    let mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes a key of any length");
    mac.chain_update(text).finalize().into_bytes().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_aws_signature_is_that_of_botocore() {
        let key = AwsKey { id: "AKID", secret: "key", session_token: None, region: "eu-west-1" };
        let path = aws_path(&key, "a.iot.example", Timestamp::constant(1_700_000_000, 0));
        let expected = "6cf17b68e1051bd88d6f32b3fbcbf3ee7f610c3084ad8b38b16ca3fa243d7a35";
        assert_eq!(path.split_once("&X-Amz-Signature=").unwrap().1, expected);
    }

    #[test]
    fn the_sas_token_is_that_of_the_azure_device_sdk() {
        let token = azure_token("hub.example/devices/plant", "a2V5", Some("device"), 1_700_000_000);
        assert_eq!(
            token.unwrap(),
            "SharedAccessSignature sr=hub.example%2Fdevices%2Fplant\
             &sig=deEcuWTl954ouyy400d%2FXkn7Kj%2Fl5bAK192k3egdU2Y%3D&se=1700000000&skn=device"
        );
    }
}

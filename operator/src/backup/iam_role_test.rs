//! Tests of IAM role credentials. One loopback mock serves as STS, the agent and the bucket.

use std::collections::HashMap;
use std::sync::Arc;

use axum::extract::{DefaultBodyLimit, State};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use clap::{Args as _, FromArgMatches as _};
use futures::StreamExt as _;
use http::{HeaderMap, StatusCode, Uri};
use jiff::{SignedDuration, Timestamp};
use operator_core::backup::{Failure, Reason};
use parking_lot::Mutex;
use serde_json::json;

use super::iam_role::{Issuer, Role};
use super::job::{self, JobArgs};
use super::s3_test::upload_response;
use super::store::ArchiveStore;

const ARN: &str = "arn:aws:iam::1:role/a+b&c";
const WEB: [(&str, &str); 2] = [("AWS_ROLE_ARN", ARN), ("AWS_WEB_IDENTITY_TOKEN_FILE", "t")];
const AGENT_TOKEN: (&str, &str) = ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "t");
const AGENT_URL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";

#[derive(Default)]
struct Aws {
    /// The lifetime of new credentials. If `None`, the token is rejected.
    minutes: Option<i64>,
    /// The next responses to token requests, in reverse order.
    refusals: Vec<(StatusCode, &'static str)>,
    /// The pod's tokens, as they were presented.
    presented: Vec<String>,
    /// The session token of each request to the bucket.
    signed: Vec<String>,
}

async fn answer(
    State(aws): State<Arc<Mutex<Aws>>>,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let mut aws = aws.lock();
    let token = match uri.path() {
        "/agent" => headers["authorization"].to_str().unwrap().to_owned(),
        "/sts" => {
            let form: HashMap<_, _> = url::form_urlencoded::parse(&body).collect();
            assert_eq!([&form["Action"], &form["RoleArn"]], ["AssumeRoleWithWebIdentity", ARN]);
            form["WebIdentityToken"].to_string()
        }
        _ => {
            aws.signed.push(headers["x-amz-security-token"].to_str().unwrap().to_owned());
            return upload_response(&uri);
        }
    };
    if let Some(refusal) = aws.refusals.pop() {
        return refusal.into_response();
    }
    let Some(minutes) = aws.minutes else {
        let error = format!("<Error><Code>AccessDenied</Code><Message>{token}</Message></Error>");
        return (StatusCode::FORBIDDEN, error).into_response();
    };
    aws.presented.push(token);
    let (session, end) =
        (aws.presented.len().to_string(), Timestamp::now() + SignedDuration::from_mins(minutes));
    match uri.path() {
        "/agent" => json!({"AccessKeyId": "id", "SecretAccessKey": "key", "Token": session, "Expiration": end}).to_string(),
        _ => format!(
            "<Credentials>\n<SessionToken>\n {session}\n</SessionToken><AccessKeyId>id</AccessKeyId>\
             <SecretAccessKey>key</SecretAccessKey><Expiration>{end}</Expiration></Credentials>"
        ),
    }
    .into_response()
}

fn among(all: &[(&str, &str)]) -> impl Fn(&str) -> Option<String> {
    |name| all.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned())
}

/// A pod with a token, and its bucket.
struct Pod {
    aws: Arc<Mutex<Aws>>,
    token: tempfile::NamedTempFile,
    store: ArchiveStore,
    endpoint: String,
}

impl Pod {
    async fn start(service: &str, minutes: Option<i64>) -> Self {
        let aws = Arc::new(Mutex::new(Aws { minutes, ..Aws::default() }));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let routes = axum::Router::new().fallback(answer).layer(DefaultBodyLimit::disable());
        tokio::spawn(axum::serve(listener, routes.with_state(Arc::clone(&aws))).into_future());
        let token = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&token, "pod.token+1\n").unwrap();
        let (url, file) = (format!("{endpoint}/{service}"), token.path().to_str().unwrap());
        let variables = match service {
            "sts" => vec![WEB[0], (WEB[1].0, file), ("AWS_ENDPOINT_URL_STS", &url)],
            _ => vec![(AGENT_TOKEN.0, file), (AGENT_URL, &url)],
        };
        let role = Role::from_pod_env("backups", among(&variables)).unwrap();
        let s3 =
            json!({"s3": {"endpoint": endpoint, "bucket": "b", "serviceAccountName": "backups"}});
        let store = ArchiveStore::open(
            &serde_json::from_value(s3).unwrap(),
            "".into(),
            |_| None,
            Some(role),
        );
        Self { aws, token, store: store.unwrap(), endpoint }
    }

    /// An upload of three requests. The kubelet replaces the token after the first.
    async fn upload(&self) -> Result<(), Failure> {
        let token = self.token.path().to_owned();
        let pieces = futures::stream::once(async move {
            std::fs::write(token, "pod.token+2").unwrap();
            Ok(Bytes::from("archive"))
        });
        self.store.write("a.backup", pieces.boxed()).await
    }
}

#[tokio::test]
async fn credentials_are_used_until_near_expiry_and_are_renewed_during_an_upload() {
    for service in ["sts", "agent"] {
        let lasting = Pod::start(service, Some(60)).await;
        lasting.upload().await.unwrap();
        assert_eq!(lasting.aws.lock().signed, ["1", "1", "1"]);
        let ending = Pod::start(service, Some(9)).await;
        ending.upload().await.unwrap();
        assert_eq!(ending.aws.lock().signed, ["1", "2", "3"]);
        assert_eq!(ending.aws.lock().presented, ["pod.token+1", "pod.token+2", "pod.token+2"]);
    }
}

#[tokio::test]
async fn a_refused_renewal_leaves_the_old_credentials_in_use_until_they_expire() {
    for (minutes, is_served) in [(9, true), (-1, false)] {
        let pod = Pod::start("sts", Some(minutes)).await;
        pod.store.remove("a.backup").await.unwrap();
        pod.aws.lock().minutes = None;
        assert_eq!(pod.upload().await.is_ok(), is_served);
    }
}

#[tokio::test]
async fn a_rejected_or_missing_token_gives_advice_and_is_not_echoed() {
    for service in ["sts", "agent"] {
        let pod = Pod::start(service, None).await;
        let Failure { reason, message } = pod.upload().await.unwrap_err();
        assert_eq!(reason, Reason::AccessDenied);
        assert!(message.contains("trust policy") && !message.contains("pod.token"), "{message}");
        std::fs::remove_file(&pod.token).unwrap();
        assert!(pod.upload().await.unwrap_err().message.contains("cannot read"));
        assert!(pod.aws.lock().signed.is_empty());
    }
}

#[tokio::test]
async fn a_refused_request_is_retried_and_then_its_error_is_quoted() {
    let pod = Pod::start("sts", Some(9)).await;
    pod.aws.lock().refusals = vec![(StatusCode::TOO_MANY_REQUESTS, "slow\ndown"); 3];
    let message = pod.upload().await.unwrap_err().message;
    assert!(message.contains("429 Too Many Requests (slow down)"), "{message}");
    pod.aws.lock().refusals = vec![(StatusCode::BAD_REQUEST, "<Code>Throttling</Code>")];
    pod.upload().await.unwrap();
}

#[tokio::test]
async fn a_job_signs_with_the_role_of_its_pod_and_rejects_a_task_that_it_cannot_perform() {
    let pod = Pod::start("agent", Some(60)).await;
    let url = format!("{}/agent", pod.endpoint);
    let variables = [(AGENT_TOKEN.0, pod.token.path().to_str().unwrap()), (AGENT_URL, &*url)];
    let mounts = tempfile::tempdir().unwrap();
    let run = async |order: &serde_json::Value| {
        let order = order.to_string();
        let line = ["job", "--order", &*order, "--mounts", mounts.path().to_str().unwrap()];
        let command = JobArgs::augment_args(clap::Command::new("job"));
        let matches = command.try_get_matches_from(line).unwrap();
        let args = JobArgs::from_arg_matches(&matches).unwrap();
        job::run(&args, among(&variables)).await.unwrap_err().message
    };
    let mut order = json!({
        "destination": {"s3": {"endpoint": pod.endpoint, "bucket": "b", "serviceAccountName": "backups"}},
        "task": {"Fetch": {
            "series": {"cluster": "iot/fleet", "backup": "daily"},
            "source": {"name": "daily"},
            "namespace": "iot",
            "cluster": {"apiVersion": "v1", "kind": "MqttCluster", "name": "fleet", "uid": "1"},
        }},
    });
    // The mock has no archive, so the Job ends after listing the bucket.
    let message = run(&order).await;
    order["newer"] = json!(true);
    assert!(run(&order).await.contains("unknown field `newer`"));
    assert_eq!(pod.aws.lock().presented, ["pod.token+1"], "{message}");
    assert_eq!(pod.aws.lock().signed, ["1"], "{message}");
}

/// The address that these variables lead to. Nothing connects to it.
fn address(variables: &[(&str, &str)]) -> Result<String, String> {
    Issuer::from_pod_env(among(variables)).map(|issuer| issuer.url.into())
}

#[test]
fn the_platforms_variables_alone_choose_where_the_token_goes() {
    let (region, legacy) = (("AWS_REGION", "eu-west-1"), ("AWS_STS_REGIONAL_ENDPOINTS", "legacy"));
    for (more, url) in [
        (&[][..], "https://sts.amazonaws.com/"),
        (&[region], "https://sts.eu-west-1.amazonaws.com/"),
        (&[region, legacy], "https://sts.amazonaws.com/"),
        (&[("AWS_REGION", "eusc-de-east-1")], "https://sts.eusc-de-east-1.amazonaws.eu/"),
        (&[("AWS_DEFAULT_REGION", "cn-north-1")], "https://sts.cn-north-1.amazonaws.com.cn/"),
        (&[region, ("AWS_ENDPOINT_URL_STS", "https://sts.example")], "https://sts.example/"),
    ] {
        assert_eq!(address(&[&WEB, more].concat()).unwrap(), url);
    }
    for url in ["http://169.254.170.23/v1/credentials", "http://[fd00:ec2::23]/v1/credentials"] {
        assert_eq!(address(&[AGENT_TOKEN, (AGENT_URL, url)]).unwrap(), url);
    }
    for url in ["http://agent.example/", "http://192.0.2.1/", "file:///a", "agent"] {
        assert!(address(&[AGENT_TOKEN, (AGENT_URL, url)]).unwrap_err().contains("https"), "{url}");
    }
    for incomplete in [&[][..], &WEB[..1], &[AGENT_TOKEN], &[WEB[1], (WEB[0].0, "")]] {
        assert!(address(incomplete).unwrap_err().contains("no IRSA"));
    }
}

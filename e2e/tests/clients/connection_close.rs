//! Tests connection shutdown without a client library: DISCONNECT with its reason code, then a
//! clean TLS close.

use std::path::Path;
use std::sync::PoisonError;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use e2e::device::ANSWER_WITHIN;
use mqtt_client::ProtocolVersion::V5;
use mqtt_client::{Message, Options, PacketId, QoS, request};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::cluster::{Running, cluster};

const USER: &str = "leaver";
const MANIFEST: &str = "\
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttUser
metadata: {name: leaver, labels: {kind: pump}}
spec: {clusterRef: {name: fleet}, authentication: {password: {}}}
";

async fn dial(running: &Running, broker: usize) -> Result<TlsStream<TcpStream>> {
    let ca = running.up.secret("fleet-ca-bundle", "ca.crt")?;
    let config = test_kit::certificates::tls_client(&ca, None)?;
    let address = running.up.endpoints("fleet")?[broker];
    let tcp = TcpStream::connect(address).await?;
    tcp.set_nodelay(true)?;
    let name = ServerName::try_from("localhost")?;
    Ok(TlsConnector::from(config).connect(name, tcp).await?)
}

/// Connects as the user who will be deleted.
async fn logged_in(running: &Running, broker: usize) -> Result<TlsStream<TcpStream>> {
    let password = running.up.password("leaver")?;
    let mut stream = dial(running, broker).await?;
    let (client_id, mut connect) = (format!("bare-{broker}"), Vec::new());
    let options = Options::new(&client_id).keep_alive(60);
    options.login(Some(USER), Some(password.as_bytes())).encode(V5, &mut connect)?;
    stream.write_all(&connect).await?;
    let mut head = [0; 2];
    stream.read_exact(&mut head).await.context("CONNACK")?;
    let mut rest = vec![0; usize::from(head[1])];
    stream.read_exact(&mut rest).await?;
    ensure!(head[0] == 0x20 && rest[1] == 0, "refused: {head:?} {rest:?}");
    Ok(stream)
}

/// Reads to EOF and returns the data. An unclean close (reset, or no close_notify) is an error.
async fn to_the_end(stream: &mut (impl tokio::io::AsyncRead + Unpin)) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = tokio::time::timeout(ANSWER_WITHIN, stream.read_to_end(&mut bytes));
    match read.await {
        Ok(Ok(_)) => Ok(bytes),
        Ok(Err(error)) => bail!("after {bytes:?} the connection broke: {error}"),
        Err(_) => bail!("after {bytes:?} the connection stays open"),
    }
}

fn is_a_disconnect(bytes: &[u8]) -> Result<()> {
    // DISCONNECT, a short body, Not authorized or Administrative action. Spec: MQTT 5.0 section 3.14.
    let is_disconnect =
        matches!(bytes, [0xE0, length, 0x87 | 0x98, ..] if bytes.len() == usize::from(*length) + 2);
    ensure!(is_disconnect, "not a DISCONNECT with its reason: {bytes:02X?}");
    Ok(())
}

async fn made(running: &Running, file: &Path) -> Result<()> {
    std::fs::write(file, MANIFEST)?;
    let up = &running.up;
    up.until("the user to be Ready", Duration::from_secs(30), async || {
        let ready = up.get("mqttuser", USER)?["status"]["conditions"].to_string();
        let is_ready = ready.contains(r#""status":"True","type":"Ready""#);
        ensure!(is_ready, "{ready}");
        Ok(())
    })
    .await
}

async fn is_told(running: &Running, file: &Path, publishes: bool) -> Result<()> {
    made(running, file).await?;
    // Log all clients in first, since each task publishes at full speed against a deadline.
    let mut streams = Vec::new();
    for broker in 0..3 {
        streams.push(logged_in(running, broker).await?);
    }
    let mut tasks = tokio::task::JoinSet::new();
    for (broker, stream) in streams.into_iter().enumerate() {
        tasks.spawn(async move {
            let (mut read, mut write) = tokio::io::split(stream);
            let message = Message::new("fleet/leaver/telemetry/x", b"x", QoS::AtMostOnce);
            let mut one = Vec::new();
            request::publish(V5, PacketId::MIN, message, &mut one)?;
            // Publish at full speed, so that data is in flight when the broker closes the
            // connection.
            let talks = async {
                if publishes {
                    while write.write_all(&one).await.is_ok() && write.flush().await.is_ok() {
                        tokio::task::yield_now().await;
                    }
                }
                std::future::pending::<()>().await;
            };
            let bytes = tokio::select! {
                bytes = to_the_end(&mut read) => bytes?,
                () = talks => bail!("it never ends"),
            };
            is_a_disconnect(&bytes).with_context(|| format!("broker {broker}"))
        });
    }
    std::fs::remove_file(file)?;
    while let Some(task) = tasks.join_next().await {
        task??;
    }
    Ok(())
}

fn check(steps: impl AsyncFn(&Running, &Path) -> Result<()>) {
    let cluster = cluster();
    let running = cluster.lock().unwrap_or_else(PoisonError::into_inner);
    let file = running.manifests.join("leaver.yaml");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let outcome = runtime.block_on(steps(&running, &file));
    let _ = std::fs::remove_file(&file);
    if let Err(error) = outcome {
        panic!("{error:#}\nlocal up printed:\n{}", running.up.printed());
    }
}

#[test]
fn an_idle_deleted_user_gets_the_reason_before_its_connection_closes() {
    check(async |running, file| is_told(running, file, false).await);
}

#[test]
fn a_publishing_deleted_user_gets_the_reason_before_its_connection_closes() {
    check(async |running, file| is_told(running, file, true).await);
}

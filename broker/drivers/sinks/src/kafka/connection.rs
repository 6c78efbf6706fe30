//! A Kafka connection: framing, API version negotiation and SASL. Only one request is in flight at
//! a time.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;

use broker_config::{KafkaSink, SaslMechanism, TlsMode};
use broker_remote::{Failure, Protocol, Stream, connect, host_and_port, read_optional_secret};
use bytes::{BufMut as _, Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{self as m, ApiKey, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, Message};
use rsasl::prelude::{Mechname, SASLClient, SASLConfig};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::length_check::Capped;
use crate::Result;

const PORT: u16 = 9092;
/// Identifies the broker in Kafka's quotas and logs.
const CLIENT_ID: &str = "dunlin";
/// Sufficient because each request covers at most one topic.
const ANSWER_BYTES_MAX: u32 = 16 << 20;
/// Later `Produce` versions identify topics by ID.
const VERSION_MAX: i16 = 12;

/// A request and its response type.
pub(super) trait Call: Encodable + Message + Send + Sync + 'static {
    const KEY: ApiKey;
    type Answer: Decodable;
}

macro_rules! calls {
    ($($key:ident: $request:ident, $answer:ident;)*) => {$(
        impl Call for m::$request {
            const KEY: ApiKey = ApiKey::$key;
            type Answer = m::$answer;
        }
    )*};
}

calls! {
    ApiVersions: ApiVersionsRequest, ApiVersionsResponse;
    SaslHandshake: SaslHandshakeRequest, SaslHandshakeResponse;
    SaslAuthenticate: SaslAuthenticateRequest, SaslAuthenticateResponse;
    Metadata: MetadataRequest, MetadataResponse;
    InitProducerId: InitProducerIdRequest, InitProducerIdResponse;
    Produce: ProduceRequest, ProduceResponse;
}

/// A type-erased [`Call`].
pub(super) trait AnyCall: Send + Sync {
    /// The API key, and the latest version that the sink can encode.
    fn kind(&self) -> (ApiKey, i16);

    fn write(&self, frame: &mut BytesMut, version: i16) -> Result<()>;
}

impl<C: Call> AnyCall for C {
    fn kind(&self) -> (ApiKey, i16) {
        (C::KEY, C::VERSIONS.max.min(VERSION_MAX))
    }

    fn write(&self, frame: &mut BytesMut, version: i16) -> Result<()> {
        self.encode(frame, version).map_err(protocol_violation)
    }
}

/// A response body and its API version.
pub(super) struct Reply(Bytes, i16);

impl Reply {
    pub(super) fn read<C: Call>(mut self) -> Result<C::Answer> {
        C::Answer::decode(&mut Capped(self.0.clone()), self.1).map_err(protocol_violation)?;
        C::Answer::decode(&mut self.0, self.1).map_err(protocol_violation)
    }
}

/// One server of the cluster.
pub(super) struct Server {
    pub(super) address: String,
    pub(super) config: Arc<KafkaSink>,
}

pub(super) struct Connection {
    stream: Box<dyn Stream>,
    /// The latest version that the server supports, by API key.
    versions: BTreeMap<i16, i16>,
    /// The last correlation ID.
    correlation_id: i32,
}

impl Protocol for Server {
    type Connection = Connection;
    type Request = Box<dyn AnyCall>;
    /// `None` if the server does not support this API.
    type Reply = Option<Reply>;

    fn address(&self) -> &str {
        &self.address
    }

    async fn connect(&self) -> Result<Connection> {
        let KafkaSink { username, password, mechanism, tls, .. } = &*self.config;
        let tls = (tls.mode != TlsMode::Disable).then_some(tls);
        let stream = connect(host_and_port(&self.address, PORT)?, tls).await?;
        let versions = BTreeMap::from([(ApiKey::ApiVersions as i16, 0)]);
        let mut connection = Connection { stream, versions, correlation_id: 0 };
        let offer = connection.call(m::ApiVersionsRequest::default()).await?;
        check_error_code(offer.error_code, None)?;
        connection.versions = offer.api_keys.iter().map(|a| (a.api_key, a.max_version)).collect();
        if let Some(username) = read_optional_secret(username.as_ref()).await? {
            let password = read_optional_secret(password.as_ref()).await?.unwrap_or_default();
            let user =
                SASLConfig::with_credentials(None, username.to_string(), password.to_string())?;
            connection.log_in(*mechanism, user).await?;
        }
        Ok(connection)
    }

    async fn exchange(
        &self,
        connection: &mut Connection,
        question: &Self::Request,
    ) -> Result<Option<Reply>> {
        connection.exchange(&**question).await
    }
}

impl Connection {
    async fn log_in(&mut self, mechanism: SaslMechanism, user: Arc<SASLConfig>) -> Result<()> {
        let name = match mechanism {
            SaslMechanism::Plain => "PLAIN",
            SaslMechanism::ScramSha256 => "SCRAM-SHA-256",
            SaslMechanism::ScramSha512 => "SCRAM-SHA-512",
        };
        let offer =
            self.call(m::SaslHandshakeRequest::default().with_mechanism(name.into())).await?;
        let advice = match offer.mechanisms.iter().map(|name| name.as_str()).collect::<Vec<_>>() {
            names if names.is_empty() => "this port does not use SASL; remove the user".to_owned(),
            names => format!("set mechanism to one of {}", names.join(", ")),
        };
        check_error_code(offer.error_code, Some(&advice))?;
        let mut session =
            SASLClient::new(user).start_suggested(&[Mechname::parse(name.as_bytes())?])?;
        let mut challenge: Option<Bytes> = None;
        loop {
            let mut proof = Vec::new();
            let state = session.step(challenge.as_deref(), &mut proof)?;
            if state.has_sent_message() {
                let request = m::SaslAuthenticateRequest::default().with_auth_bytes(proof.into());
                let answer = self.call(request).await?;
                check_error_code(answer.error_code, answer.error_message.as_deref())?;
                challenge = Some(answer.auth_bytes);
            }
            if state.is_finished() {
                return Ok(());
            }
        }
    }

    async fn call<C: Call>(&mut self, call: C) -> Result<C::Answer> {
        self.exchange(&call).await?.ok_or_else(unsupported_version)?.read::<C>()
    }

    async fn exchange(&mut self, question: &dyn AnyCall) -> Result<Option<Reply>> {
        let (key, newest) = question.kind();
        let Some(version) = self.versions.get(&(key as i16)).map(|theirs| newest.min(*theirs))
        else {
            return Ok(None);
        };
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader::default()
            .with_request_api_key(key as i16)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id)
            .with_client_id(Some(CLIENT_ID.into()));
        let mut frame = BytesMut::new();
        frame.put_u32(0);
        header
            .encode(&mut frame, key.request_header_version(version))
            .map_err(protocol_violation)?;
        question.write(&mut frame, version)?;
        let length = frame.len() as u32 - 4;
        frame[..4].copy_from_slice(&length.to_be_bytes());
        let mut answer = self.send(&frame).await?;
        match ResponseHeader::decode(&mut answer, key.response_header_version(version)) {
            Ok(header) if header.correlation_id == self.correlation_id => {
                Ok(Some(Reply(answer, version)))
            }
            _ => Err(not_kafka()),
        }
    }

    async fn send(&mut self, frame: &[u8]) -> Result<Bytes> {
        self.stream.write_all(frame).await?;
        self.stream.flush().await?;
        let length = self.stream.read_u32().await.map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => Failure::Source(
                "Kafka closed the connection; if this persists, check the user and tls.mode".into(),
            ),
            _ => error.into(),
        })?;
        if length > ANSWER_BYTES_MAX {
            return Err(not_kafka());
        }
        let mut answer = vec![0; length as usize];
        self.stream.read_exact(&mut answer).await?;
        Ok(answer.into())
    }
}

/// Converts a response's error code into a failure.
pub(super) fn check_error_code(code: i16, details: Option<&str>) -> Result<()> {
    ResponseError::try_from_code(code).map_or(Ok(()), |error| Err(failure(error, details)))
}

pub(super) fn failure(error: ResponseError, details: Option<&str>) -> Failure {
    let text = match details.filter(|details| !details.is_empty()) {
        Some(details) => format!("Kafka returned {error}: {details}"),
        None => format!("Kafka returned {error}"),
    };
    match error {
        ResponseError::TopicAuthorizationFailed | ResponseError::InvalidTopicException => {
            Failure::User(text)
        }
        _ => Failure::Source(text),
    }
}

pub(super) fn protocol_violation(cause: impl std::fmt::Display) -> Failure {
    Failure::Source(format!("invalid Kafka protocol message: {cause}"))
}

pub(super) fn unsupported_version() -> Failure {
    Failure::Source(
        "the server does not support a required API; use a broker port of Kafka 1.0 or later"
            .into(),
    )
}

fn not_kafka() -> Failure {
    Failure::Source("the response is not from Kafka; check the port and tls.mode".into())
}

#[cfg(test)]
mod tests {
    use bytes::Buf as _;

    use super::*;

    #[test]
    fn an_array_length_that_exceeds_the_response_allocates_no_memory() {
        let read =
            |bytes, version| Reply(Bytes::from_static(bytes), version).read::<m::ProduceRequest>();
        let compact = read(b"\xff\xff\xff\xff\x0f", 9).unwrap_err().text();
        assert!(compact.contains("4294967295"), "{compact}");
        let plain = b"\x7f\xff\xff\xff\0\0";
        assert_eq!(Capped(Bytes::from_static(plain)).try_get_i32(), Ok(3));
        assert!(read(plain, 8).is_err());
        // No topics, and a throttle time greater than the response length.
        assert_eq!(read(b"\0\0\0\0\0\0\x01\0", 8).unwrap().throttle_time_ms, 256);
    }
}

//! One interface for every kind of source.

use std::fmt;
use std::panic::AssertUnwindSafe;

use broker_config::{Source, SourceKind};
use broker_logins::{Answer, Proof, Question, Traits};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use crate::jwt::Jwt;
use crate::password_file::PasswordFile;
use crate::service::Service;
use crate::sql::Sql;
use broker_remote::failure::{Failure, Result};

/// Longest user name that a server is asked about. Servers hang up on very long ones.
const USERNAME_BYTES_MAX: usize = 1_024;

/// A kind of source.
pub(crate) trait Ask: Send + Sync {
    fn concerns(&self, question: &Question) -> bool {
        (1..=USERNAME_BYTES_MAX).contains(&question.username.len())
    }

    /// Whether it answers questions about topics.
    fn decides_topics(&self) -> bool {
        false
    }

    fn ask<'a>(&'a self, question: &'a Question, now: u64) -> BoxFuture<'a, Result<Answer>>;
}

/// The password, if there is one and it is UTF-8.
pub(crate) fn text_password(question: &Question) -> Option<&str> {
    str::from_utf8(question.password.as_ref()?).ok()
}

/// A source that this broker can't use.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("authentication {name:?}: {advice}")]
pub struct SetupError {
    /// The source.
    pub name: String,
    /// The change to make.
    pub advice: String,
}

/// The client of one source. It connects at the first question.
pub struct Driver {
    client: Box<dyn Ask>,
    traits: Traits,
}

impl Driver {
    /// Makes the client without any I/O; `None` for certificates, which need no question.
    ///
    /// # Errors
    /// This build lacks the driver, or a URL or an LDAP filter is malformed.
    pub fn new(source: &Source) -> Result<Option<Self>, SetupError> {
        Self::of_kind(source)
            .map_err(|failure| SetupError { name: source.name.clone(), advice: failure.text() })
    }

    fn of_kind(source: &Source) -> Result<Option<Self>> {
        use Proof::{Password, StoredHash, Token};
        let Source { timeout, requests_max, .. } = *source;
        Ok(Some(match &source.kind {
            SourceKind::Certificates(_) => return Ok(None),
            SourceKind::Jwt(jwt) => Self::of(Token, Jwt::new(jwt, source)?),
            SourceKind::Http(http) => Self::of(Password, Service::new(http, requests_max)?),
            SourceKind::File(file) => Self::of(StoredHash, PasswordFile::new(file, requests_max)?),
            SourceKind::Postgresql(sql) => Self::of(StoredHash, Sql::postgresql(sql, timeout)?),
            SourceKind::Mysql(sql) => Self::of(StoredHash, Sql::mysql(sql, timeout)?),
            SourceKind::Redis(redis) => {
                if_built!("redis", Self::of(StoredHash, crate::redis::Redis::new(redis)))?
            }
            SourceKind::Ldap(ldap) => if_built!(
                "ldap",
                Self::of(Proof::PasswordAndLookUp, crate::ldap::Directory::new(ldap, timeout)?)
            )?,
        }))
    }

    fn of(proof: Proof, client: impl Ask + 'static) -> Self {
        let traits = Traits { proof, uses_client_id: proof == Proof::Password };
        Self { client: Box::new(client), traits }
    }

    /// The parts of a question that the source reads.
    pub fn traits(&self) -> Traits {
        self.traits
    }

    /// Whether the source answers questions with an [`access`](Question::access). No other may get one.
    pub fn decides_topics(&self) -> bool {
        self.client.decides_topics()
    }

    /// Whether the question may be for this source. If not, its answer is [`Answer::NotMine`], even
    /// while the server is down.
    pub fn concerns(&self, question: &Question) -> bool {
        self.client.concerns(question)
    }

    /// Asks the source. The caller sets the time-out: dropping the future closes its connection.
    pub async fn ask(&self, question: &Question, now_unix_seconds: u64) -> Answer {
        if !self.concerns(question) {
            return Answer::NotMine;
        }
        // Some client libraries panic on a malformed reply. The pool never reuses that connection.
        let asked = AssertUnwindSafe(self.client.ask(question, now_unix_seconds)).catch_unwind();
        match asked.await {
            Ok(Ok(answer)) => answer,
            Ok(Err(failure @ Failure::Source(_))) => Answer::Unavailable(failure.text()),
            Ok(Err(failure @ Failure::User(_))) => Answer::Unusable(failure.text()),
            Err(_) => Answer::Unavailable("the server's reply is malformed".into()),
        }
    }
}

impl fmt::Debug for Driver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Driver").field("traits", &self.traits).finish_non_exhaustive()
    }
}

//! The question to a source, and its answers.

use std::fmt;

use broker_policy::login_acl::LoginRule;
use broker_policy::outside::Grant;
use broker_policy::{Action, PasswordHash, Quotas, RefusalReason};
use zeroize::Zeroizing;

/// A question about one user.
#[derive(Clone, Default)]
pub struct Question {
    /// The User Name of CONNECT. It is empty if the client sent a token alone.
    pub username: String,
    /// The Client Identifier.
    pub client_id: String,
    /// The password or token, never empty. `None` asks for a look-up, which proves nothing.
    pub password: Option<Zeroizing<Vec<u8>>>,
    /// What a user who is in wants to do, and with which topic. [`Answer::Accepted`] allows it.
    pub access: Option<(Action, Box<str>)>,
}

impl fmt::Debug for Question {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Question").field("username", &self.username).finish_non_exhaustive()
    }
}

/// A user as a source describes it. Nothing in it is checked yet.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Identity {
    /// The name that `%u` stands for.
    pub name: String,
    /// Names of groups in the policy.
    pub groups: Vec<String>,
    /// Limits on the user's connections and messages.
    pub quotas: Quotas,
    /// The end of the login, in Unix seconds.
    pub expires_at: Option<u64>,
    /// Topics that mosquitto-go-auth's tables grant.
    pub grants: Vec<Grant>,
    /// Whether the user is a superuser of mosquitto-go-auth.
    pub is_superuser: bool,
    /// Whether the source wants a question about each topic.
    pub is_asked: bool,
    /// The login's own ACL, in order.
    pub acl: Vec<LoginRule>,
}

impl Identity {
    /// A user with a name and nothing else.
    pub fn named(name: impl Into<String>) -> Self {
        Self { name: name.into(), ..Self::default() }
    }
}

/// A source's answer. Its texts go to the log, and hold no secrets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The credential is right. After a look-up: the user exists and is enabled.
    Accepted(Identity),
    /// The client is this user if its password fits the hash.
    Hash(PasswordHash, Identity),
    /// The source does not know the user. The next source is asked.
    NotMine,
    /// The source knows the user and refuses it.
    Refused(Refusal),
    /// The source works, but its entry for this user is broken.
    Unusable(String),
    /// The source failed.
    Unavailable(String),
}

/// Why a source refuses a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The password is wrong.
    WrongPassword,
    /// The account is disabled or locked.
    Disabled,
    /// The token has expired.
    TokenExpired,
    /// The token's signature, algorithm or claims are wrong.
    TokenInvalid,
    /// The source gives no reason.
    Denied,
}

impl From<Refusal> for RefusalReason {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::WrongPassword => Self::WrongPassword,
            Refusal::Disabled => Self::DisabledAtSource,
            Refusal::TokenExpired => Self::CredentialExpired,
            Refusal::TokenInvalid => Self::TokenInvalid,
            Refusal::Denied => Self::DeniedBySource,
        }
    }
}

/// The parts of a question that a source reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Traits {
    /// How the source checks a credential.
    pub proof: Proof,
    /// Whether its answer may depend on the Client Identifier.
    pub uses_client_id: bool,
}

/// How a source checks a credential.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Proof {
    /// It returns a hash, and never sees the password.
    StoredHash,
    /// It checks the password, and also answers look-ups.
    PasswordAndLookUp,
    /// It answers only questions with a password.
    Password,
    /// It checks a token, which names the user.
    Token,
}

impl Proof {
    /// Whether the source answers a question without a password.
    pub const fn can_look_up(self) -> bool {
        matches!(self, Self::StoredHash | Self::PasswordAndLookUp)
    }
}

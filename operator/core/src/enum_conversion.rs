//! Converts enums of the custom resources to those of `broker.toml`. Pure.
//!
//! The two sets cannot share types: manifests and `broker.toml` spell their values differently.

use operator_api::cluster::{self, authentication};
use operator_api::integration::{self, bridge, rule, sink};
use operator_api::kinds::{extension, schema, stream};
use operator_api::remote;

/// An enum with an equivalent `T` in the broker's configuration.
pub(crate) trait ToConfig<T> {
    fn to_config(self) -> T;
}

/// Maps variants by name. A missing variant is a compile error.
macro_rules! same_variants {
    ($($from:ty => $to:ident { $($variant:ident),+ })+) => {$(
        impl ToConfig<broker_config::$to> for $from {
            fn to_config(self) -> broker_config::$to {
                match self {
                    $(Self::$variant => broker_config::$to::$variant,)+
                }
            }
        }
    )+};
}

same_variants! {
    authentication::CertificateField => CertificateField {
        CommonName, LastCommonName, AllCommonNames, Dns, Uri, Email
    }
    authentication::GroupNames => GroupNames { CommonName, Dn, None }
    authentication::HttpRequest => HttpRequest { Json, Form }
    authentication::HttpResponse => HttpResponse { Identity, Status, Json, Text }
    authentication::LdapFlavor => LdapFlavor { Generic, ActiveDirectory }
    authentication::RedisLayout => RedisLayout { Hash, GoAuth }
    authentication::SaltEncoding => SaltEncoding { Base64, Utf8 }
    authentication::TemplateMethod => TemplateMethod { Post, Get }
    authentication::TokenFrom => TokenFrom { Password, Username }
    authentication::UsernameFrom => CertificateUsername { CommonName, Subject }
    bridge::Direction => Direction { Out, In, Both }
    bridge::Protocol => ProtocolVersion { V31, V311, V5 }
    cluster::AuthenticationMethod => Authentication { Password, X509 }
    cluster::ClientCertificates => ClientCertificates { None, Optional, Required }
    cluster::Durability => Durability { Quorum, Local, Memory }
    cluster::ForwardedHeader => ForwardedHeader { XForwardedFor, Forwarded, XRealIp }
    cluster::PartitionPolicy => PartitionPolicy { Fence, Serve }
    cluster::Protocol => Protocol { Mqtt, Mqtts, Ws, Wss, Http, Https }
    cluster::SessionWhenFull => SessionWhenFull { DropNewest, Refuse }
    cluster::WhenStale => WhenStale { Keep, Refuse }
    extension::OnFailure => OnHookFailure { Refuse, Continue }
    integration::QueueWhenFull => WhenFull { DropOldest, DropNewest }
    remote::TlsMode => TlsMode { VerifyFull, VerifyCa, Require, Disable }
    rule::HttpMethod => HttpMethod { Post, Put, Patch, Get, Delete }
    schema::Compatibility => Compatibility {
        None, Backward, Forward, Full, BackwardTransitive, ForwardTransitive, FullTransitive
    }
    schema::FailureAction => FailureAction { Refuse, Divert, Flag, Disconnect }
    sink::Compression => KafkaCompression { None, Gzip, Snappy }
    sink::SaslMechanism => SaslMechanism { Plain, ScramSha256, ScramSha512 }
    stream::WhenFull => StreamWhenFull { DropOldest, Refuse }
}

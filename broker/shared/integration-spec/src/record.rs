//! Catalogue records for rules, sinks, bridges and streams.
//!
//! Record validation does not parse SQL. A broker can therefore read a rule that it cannot compile,
//! report the error and keep the rule's queue.

use broker_config::{BridgeSpec, RuleSpec, SinkSpec, StreamSpec};
use broker_records::Kind;
use serde::{Deserialize, Serialize};

macro_rules! record {
    ($record:ident, $spec:ty, $kind:literal) => {
        #[doc = concat!("A record of the kind `", $kind, "`.")]
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $record(pub $spec);

        impl Kind for $record {
            const KIND: &'static str = $kind;

            fn name(&self) -> &str {
                &self.0.name
            }

            fn validate(&self) -> Result<(), String> {
                self.0.validate().map_err(|error| error.error.to_string())
            }
        }
    };
}

record!(RuleRecord, RuleSpec, "rule");
record!(SinkRecord, SinkSpec, "sink");
record!(BridgeRecord, BridgeSpec, "bridge");
record!(StreamRecord, StreamSpec, "stream");

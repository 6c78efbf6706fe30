//! The catalogue record of a schema.
//!
//! Its validity does not depend on the definitions, so a broker can still read a schema that it
//! cannot compile, and reject messages on its topics.

use broker_config::SchemaSpec;
use broker_records::Kind;
use serde::{Deserialize, Serialize};

/// A record of the kind `schema`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SchemaRecord(pub SchemaSpec);

impl Kind for SchemaRecord {
    const KIND: &'static str = "schema";

    fn name(&self) -> &str {
        &self.0.name
    }

    fn validate(&self) -> Result<(), String> {
        self.0.validate().map_err(|error| error.error.to_string())
    }
}

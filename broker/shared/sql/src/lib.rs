//! The rule SQL engine, its functions, and templates.
//!
//! [`Query::parse`] compiles a statement in EMQX's dialect. [`Query::run`] turns a [`Message`] into
//! [`Row`]s, and a [`Template`] renders a row as text. A [`Context`] supplies time and randomness.
//! `docs/reference/rule-sql.md` describes the language.

mod error;
mod event;
mod expression;
mod functions;
mod input;
mod jq;
mod json;
mod limits;
mod meter;
mod metered_regex;
mod number;
mod operator;
mod parser;
mod path;
mod pcre;
pub mod protobuf_wire;
mod query;
mod row;
mod schema_interface;
mod shared_input;
pub mod sparkplug;
mod template;
mod transform;
mod value;

pub use error::{EvalError, SyntaxError};
pub use event::Event;
pub use functions::function_names;
pub use input::{Context, Message, Properties};
pub use meter::{MESSAGE_BYTES_MAX, MESSAGE_STEPS_MAX, Meter};
pub use path::Path;
pub use query::Query;
pub use row::{ROW_INDEX, ROW_KEY, Row};
pub use schema_interface::{CodecCall, Codecs};
pub use shared_input::SharedInput;
pub use template::{Part, Template, is_mqtt_string, is_topic};
pub use transform::{Change, Transform};
pub use value::{Map, Value};

//! Redis command templates. Each template renders as one argument, regardless of its values.

use broker_config::{KeyPath, Step};
use broker_sql::{EvalError, Query, Row, Template, Value};

use crate::templates::{KeyError, compile_template, require};

const KEY: &str = "command";
const WORDS_MAX: usize = 256;
/// Commands that block, change the shared connection's state, or administer the server.
const REFUSED: &str = "ACL AUTH BLMOVE BLMPOP BLPOP BRPOP BRPOPLPUSH BZMPOP BZPOPMAX BZPOPMIN CLIENT \
    CLUSTER CONFIG DEBUG DISCARD EXEC FUNCTION HELLO MIGRATE MODULE MONITOR MULTI PSUBSCRIBE PSYNC \
    PUNSUBSCRIBE QUIT REPLICAOF RESET SCRIPT SELECT SHUTDOWN SLAVEOF SSUBSCRIBE SUBSCRIBE \
    SUNSUBSCRIBE SYNC UNSUBSCRIBE WAIT WAITAOF WATCH XREAD XREADGROUP";

#[derive(Clone, Debug)]
pub(crate) struct CommandTemplate {
    words: Vec<Template>,
    /// Whether the last word expands to a hash's fields and values, as in `HSET key ${all}`.
    spreads: bool,
}

impl CommandTemplate {
    pub(crate) fn compile(query: &Query, texts: &[String]) -> Result<Self, KeyError> {
        require(texts.len() <= WORDS_MAX, KEY, format_args!("use at most {WORDS_MAX} words"))?;
        let words = texts.iter().enumerate().map(|(at, text)| {
            compile_template(query, KeyPath::from(KEY).join(Step::Index(at)), text)
        });
        let words = words.collect::<Result<Vec<_>, _>>()?;
        let name =
            words.first().and_then(Template::constant).unwrap_or_default().to_ascii_uppercase();
        let advice =
            r#"give a list that starts with a fixed name, such as ["LPUSH", "key", "${.}"]"#;
        require(!name.is_empty() && name.bytes().all(|b| b.is_ascii_graphic()), KEY, advice)?;
        let is_refused = REFUSED.split(' ').any(|refused| refused == name);
        require(
            !is_refused,
            KEY,
            format_args!("use a command that writes data and doesn't block, not {name}"),
        )?;
        if name.starts_with("EVAL") || name.starts_with("FCALL") {
            let is_fixed = words.iter().take(3).all(|word| word.constant().is_some());
            require(
                is_fixed,
                KEY,
                "pass values to the script as keys or arguments, not in its text",
            )?;
        }
        let spreads = matches!(name.as_str(), "HSET" | "HMSET") && words.len() % 2 == 1;
        let is_whole = !spreads || words.last().is_some_and(|last| last.sole_field().is_some());
        require(is_whole, KEY, "specify a key followed by field and value pairs")?;
        Ok(Self { words, spreads })
    }

    pub(crate) fn render(&self, row: &Row) -> Result<Vec<Vec<u8>>, EvalError> {
        let (plain, spread) = self.words.split_at(self.words.len() - usize::from(self.spreads));
        let mut words = plain.iter().map(|word| word.render(row)).collect::<Result<Vec<_>, _>>()?;
        let Some(path) = spread.first().and_then(Template::sole_field) else {
            return Ok(words);
        };
        match row.get(path)? {
            Value::Array(items) if items.len() % 2 == 0 => {
                words.extend(items.iter().map(|item| item.to_bytes().into_owned()));
            }
            Value::Map(map) => {
                for (field, value) in map.iter().filter(|(_, value)| !value.is_null()) {
                    words.extend([field.as_bytes().to_vec(), value.to_bytes().into_owned()]);
                }
            }
            _ => {
                let reason =
                    format!("${{{path}}} is neither a map nor an array of fields and values");
                return Err(EvalError::new(reason));
            }
        }
        Ok(words)
    }
}

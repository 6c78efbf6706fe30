//! Parses text into a [`RawConfig`] and a [`Config`], with line numbers in errors. Pure.

use crate::config::Config;
use crate::error::ParseError;
use crate::name::nearest;
use crate::raw::{RawConfig, RawMetrics};

impl Config {
    /// Parses and validates `broker.toml`.
    ///
    /// # Errors
    /// [`ParseError`] for invalid syntax or values.
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        Self::parse_with(text, |_| None)
    }

    /// Like [`Config::parse`], with `DUNLIN_*` environment overrides.
    ///
    /// # Errors
    /// [`ParseError`] for invalid syntax or values.
    pub fn parse_with(
        text: &str,
        environment: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, ParseError> {
        let mut raw = RawConfig::parse(text)?;
        raw.apply_overrides(environment)?;
        Ok(Self::try_from(raw)?)
    }
}

impl RawConfig {
    /// Parses the text without validating its values.
    ///
    /// # Errors
    /// [`ParseError::Syntax`] and [`ParseError::UnknownKey`].
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        toml::from_str(text).map_err(|error| locate_error(text, &error))
    }

    /// Serialises to TOML that parses back to an equal value.
    ///
    /// # Panics
    /// Never: every type here has a TOML form.
    #[must_use]
    pub fn render(&self) -> String {
        toml::to_string(self).expect("invariant: every key of the configuration has a TOML form")
    }

    fn apply_overrides(
        &mut self,
        environment: impl Fn(&str) -> Option<String>,
    ) -> Result<(), ParseError> {
        if let Some(value) = environment("DUNLIN_DATA_DIR") {
            self.data_dir = value.into();
        }
        if let Some(value) = environment("DUNLIN_WORKERS") {
            self.workers = parse_scalar("DUNLIN_WORKERS", value, "a number from 0 to 32")?;
        }
        if let Some(value) = environment("DUNLIN_LOG_FORMAT") {
            self.log.format = parse_keyword("DUNLIN_LOG_FORMAT", value, "json or text")?;
        }
        if let Some(value) = environment("DUNLIN_LOG_LEVEL") {
            self.log.level =
                parse_keyword("DUNLIN_LOG_LEVEL", value, "error, warn, info, debug or trace")?;
        }
        if let Some(value) = environment("DUNLIN_METRICS_ADDRESS") {
            let expected = "an address and a port, such as 127.0.0.1:9090";
            let address = parse_scalar("DUNLIN_METRICS_ADDRESS", value, expected)?;
            let acknowledge_plaintext =
                self.metrics.take().is_some_and(|m| m.acknowledge_plaintext);
            self.metrics = Some(RawMetrics { address, acknowledge_plaintext });
        }
        let variable = "DUNLIN_METRICS_ACKNOWLEDGE_PLAINTEXT";
        if let (Some(metrics), Some(value)) = (&mut self.metrics, environment(variable)) {
            metrics.acknowledge_plaintext = parse_scalar(variable, value, "true or false")?;
        }
        if let Some(value) = environment("DUNLIN_CONSOLE_LISTEN") {
            let expected = "an address and a port, such as 127.0.0.1:8080";
            self.console.listen = Some(parse_scalar("DUNLIN_CONSOLE_LISTEN", value, expected)?);
        }
        let variable = "DUNLIN_CONSOLE_ACKNOWLEDGE_PLAINTEXT";
        if let Some(value) = environment(variable) {
            self.console.acknowledge_plaintext = parse_scalar(variable, value, "true or false")?;
        }
        Ok(())
    }
}

fn parse_scalar<T: std::str::FromStr>(
    variable: &'static str,
    value: String,
    expected: &'static str,
) -> Result<T, ParseError> {
    value.parse().map_err(|_| ParseError::Override { variable, value, expected })
}

fn parse_keyword<T: serde::de::DeserializeOwned>(
    variable: &'static str,
    value: String,
    expected: &'static str,
) -> Result<T, ParseError> {
    use serde::de::IntoDeserializer as _;
    use serde::de::value::{Error, StrDeserializer};
    let source: StrDeserializer<'_, Error> = value.as_str().into_deserializer();
    T::deserialize(source).map_err(|_| ParseError::Override { variable, value, expected })
}

/// Adds the line and column to a TOML error, and a suggestion for an unknown key.
fn locate_error(text: &str, error: &toml::de::Error) -> ParseError {
    let at = error.span().map_or(0, |span| span.start).min(text.len());
    let before = text.get(..at).unwrap_or(text);
    let line = before.matches('\n').count() + 1;
    let column = before.rsplit('\n').next().map_or(0, |l| l.chars().count()) + 1;
    let message = error.message();
    // serde writes: unknown field `x`, expected one of `a`, `b` (or: expected `a`).
    if message.starts_with("unknown field") {
        let mut quoted = message.split('`').skip(1).step_by(2).map(str::to_owned);
        if let Some(key) = quoted.next() {
            let valid: Vec<String> = quoted.collect();
            let words: Vec<&str> = valid.iter().map(String::as_str).collect();
            let nearest = nearest(&key, &words).map(str::to_owned);
            return ParseError::UnknownKey { line, key, nearest, valid };
        }
    }
    ParseError::Syntax { line, column, message: broker_redact::parser_message(message) }
}

#[test]
fn an_error_does_not_quote_a_secret_in_the_wrong_place() {
    for line in [
        "http.headers = 'Bearer 4711'",
        "redis.password = 4711",
        "redis = 'redis://:4711@h'",
        "redis.password = \"4711",
        "redis.password = x4711",
        "redis.password = 47114711471147114711471147114711471147114711",
    ] {
        let error = RawConfig::parse(&format!("[[sink]]\n{line}")).unwrap_err().to_string();
        assert!(error.starts_with("line 2") && !error.contains("4711"), "{error}");
    }
}

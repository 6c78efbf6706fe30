//! Translates the Dunlin-specific `console_*` directives to `[console]`. Pure.

use broker_config::{ConfigError, Console};

use super::Translator;
use crate::model::MosquittoConfig;

impl Translator<'_> {
    /// `has_certificate`: all TLS listeners share one certificate.
    pub(super) fn console(&mut self, config: &MosquittoConfig, has_certificate: bool) -> Console {
        let lines = &config.global;
        let console = Console {
            listen: lines.text("console_listen").and_then(|text| text.parse().ok()),
            tls: lines.bool("console_tls") == Some(true),
            acknowledge_plaintext: lines.bool("console_acknowledge_plaintext") == Some(true),
            external_url: lines.text("console_external_url").map(str::to_owned),
            ..Console::default()
        };
        let mut refuse = |name: &str, why: &str| {
            if let Some(line) = lines.get(name) {
                self.reject(&line.at, name, why);
            }
        };
        if console.listen.is_none() {
            refuse("console_listen", "specify an address and a port, such as 127.0.0.1:8080");
        }
        if console.tls && !has_certificate {
            refuse("console_tls", "it requires TLS listeners that all use the same certfile");
        }
        if let Err(ConfigError::Malformed { path, advice, .. }) = console.validate() {
            let directive = |key: &str| key.replace("console.", "console_");
            refuse(&directive(&path.to_string()), &directive(advice));
        }
        console
    }
}

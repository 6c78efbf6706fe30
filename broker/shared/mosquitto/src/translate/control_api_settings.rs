//! Translates the dynamic-security plugin and `enable_control_api` to `[control]`. Pure.

use broker_config::Control;

use super::Translator;
use crate::model::{MosquittoConfig, PluginKind};

impl Translator<'_> {
    pub(super) fn translate_control(&mut self, config: &MosquittoConfig) -> Option<Control> {
        let mut control = Control {
            dynamic_security: (0..config.listeners.len())
                .any(|listener| config.security(listener).dynamic_security.is_some()),
            broker: config.global.bool("enable_control_api") == Some(true),
            ..Control::default()
        };
        for plugin in &config.plugins {
            if plugin.kind() != Some(PluginKind::DynamicSecurity) {
                continue;
            }
            if plugin.option("config_file").is_none() {
                let message = "plugin: dynamic security is off; add plugin_opt_config_file";
                self.warn(Some(&plugin.at), message);
            } else if let Some(file) = plugin.option("password_init_file") {
                control.password_init_file = Some(file.text.as_str().into());
            }
        }
        (control.dynamic_security || control.broker).then_some(control)
    }
}

//! Host services of the ABI. Each first checks the extension's permission.

use broker_admin_api::ExtensionLevel;
use broker_redact::Sensitive;

use crate::abi::{Field, Hook, Import, Number};
use crate::event::{Event, utf8};
use crate::hook_output::{SideEffect, check_message, sensitive_topic};
use crate::host::{Arguments, Halt, Host, Memory};
use crate::key_value_store::expiry_time;
use crate::one_line;
use crate::outbound_http::Request;
use crate::setup::any_matches;
use crate::shared_state::{LINE_BYTES_MAX, lock};

/// Size limit of a connection's attributes, counting 64 bytes of overhead for each.
const ATTRIBUTE_BYTES_MAX: usize = 4 << 10;
/// Maximum publishes and disconnects per call.
const EFFECTS_MAX: usize = 64;
/// Size limit of a call's messages, excluding the last one.
const EFFECT_BYTES_MAX: usize = 1 << 20;
/// After this many rules, bridges and extensions, a message cannot trigger another.
const HOPS_MAX: u8 = 3;

/// A service's result; `Ok(None)` if nothing was found.
type Served = Result<Option<Vec<u8>>, Sensitive>;

const DONE: Served = Ok(Some(Vec::new()));

fn require_grant(is_granted: bool, service: &str, grant: &str) -> Result<(), String> {
    match is_granted {
        true => Ok(()),
        false => Err(format!("the extension may not {service}: set allow.{grant}")),
    }
}

impl Host {
    pub(crate) fn call_service(
        &mut self,
        import: Import,
        arguments: &Arguments,
        memory: &mut Memory<'_>,
    ) -> Result<i64, Halt> {
        let [first, second, third, fourth, fifth, ..] = *arguments;
        let name = || memory.get(first, second);
        let served = match import {
            Import::Log => self.log(first, memory.get(second, third)?),
            Import::Count => self.update_metric(name()?, |value| value.saturating_add(third)),
            Import::Gauge => self.update_metric(name()?, |_| third),
            Import::Setting => {
                let setting = self.setup.spec.settings.get(&*String::from_utf8_lossy(name()?));
                Ok(setting.map(|text| text.clone().into_bytes()))
            }
            Import::Secret => {
                Ok(self.setup.secret(&String::from_utf8_lossy(name()?)).map(<[u8]>::to_vec))
            }
            Import::Attribute => self.access_attribute(name()?, None),
            Import::SetAttribute => {
                self.access_attribute(name()?, Some(memory.get(third, fourth)?))
            }
            Import::StoreGet | Import::StoreDelete => self.store_get_or_delete(name()?, import),
            Import::StoreSet => self.store_set(name()?, memory.get(third, fourth)?, fifth as u32),
            Import::StoreAdd => self.store_increment(name()?, third, fourth as u32),
            Import::Retained => self.read_retained(name()?),
            Import::Publish => {
                self.publish(memory.read_slices(arguments)?, arguments[10], arguments[11])
            }
            Import::Disconnect => self.disconnect(name()?),
            Import::Http => {
                match Request::new(memory.read_slices(arguments)?, &self.setup.spec.allow.http) {
                    Ok(request) => {
                        self.request = Some(request);
                        return Err(Halt::Waits);
                    }
                    Err(why) => Err(Sensitive::opaque(why)),
                }
            }
            Import::Random => match self.setup.env.random(memory.get_mut(first, second)?) {
                true => DONE,
                false => Err("cannot get random bytes from the system".into()),
            },
            _ => return self.call_wasi(import, arguments, memory),
        };
        let gives_data = matches!(
            import,
            Import::Secret
                | Import::Attribute
                | Import::StoreGet
                | Import::StoreAdd
                | Import::Retained
        );
        self.has_read_data |= gives_data && matches!(served, Ok(Some(_)));
        Ok(self.store_result(served))
    }

    pub(crate) fn log(&self, level: i64, text: &[u8]) -> Served {
        require_grant(self.setup.spec.allow.log, "write to the log", "log")?;
        let level = match level {
            ..=0 => ExtensionLevel::Debug,
            1 => ExtensionLevel::Info,
            2 => ExtensionLevel::Warning,
            _ => ExtensionLevel::Error,
        };
        self.setup
            .log(level, &self.unredact_if_safe(Sensitive::opaque(one_line(text, LINE_BYTES_MAX))));
        DONE
    }

    fn update_metric(&self, name: &[u8], change: impl Fn(i64) -> i64) -> Served {
        require_grant(self.setup.spec.allow.metrics, "record metrics", "metrics")?;
        self.setup.shared_state.update_metric(name, change)?;
        DONE
    }

    /// Reads an attribute, or writes it. An empty value removes it.
    fn access_attribute(&self, name: &[u8], value: Option<&[u8]>) -> Served {
        require_grant(self.setup.spec.allow.attributes, "use attributes", "attributes")?;
        let attributes = self.event.attributes.as_deref().map(lock);
        let Some(value) = value else {
            return Ok(attributes.and_then(|all| all.get(name).map(|value| value.to_vec())));
        };
        let mut attributes =
            attributes.ok_or("this call has no connection, so it has no attributes")?;
        if value.is_empty() {
            attributes.remove(name);
            return DONE;
        }
        let others = attributes.iter().filter(|(other, _)| ***other != *name);
        let all = others.map(|(name, value)| (&**name, &**value)).chain([(name, value)]);
        if all.map(|(name, value)| 64 + name.len() + value.len()).sum::<usize>()
            > ATTRIBUTE_BYTES_MAX
        {
            return Err(
                "a connection's attributes are limited to 4 KiB in total: store less".into()
            );
        }
        attributes.insert(name.into(), value.into());
        DONE
    }

    /// The store's capacity and the current time.
    fn store_capacity_and_now(&self) -> Result<(usize, u64), String> {
        let bytes = self.setup.spec.allow.store_bytes as usize;
        let denied =
            "the extension has no store: set allow.store to a size (in broker.toml: store_bytes)";
        (bytes > 0).then(|| (bytes, self.setup.now_ms())).ok_or_else(|| denied.to_owned())
    }

    fn store_get_or_delete(&self, key: &[u8], import: Import) -> Served {
        let ((_, now), mut store) =
            (self.store_capacity_and_now()?, self.setup.shared_state.store());
        if import == Import::StoreDelete {
            store.remove(key);
            return DONE;
        }
        Ok(store.get(now, key).map(|(value, _)| value.to_vec()))
    }

    fn store_set(&self, key: &[u8], value: &[u8], seconds: u32) -> Served {
        let (bytes_max, now) = self.store_capacity_and_now()?;
        let entry = (value, expiry_time(now, seconds));
        self.setup.shared_state.store().set(now, key, entry, bytes_max)?;
        DONE
    }

    /// Adds to an eight-byte counter. The TTL is set only on creation, to allow fixed windows.
    fn store_increment(&self, key: &[u8], amount: i64, seconds: u32) -> Served {
        let ((bytes_max, now), mut store) =
            (self.store_capacity_and_now()?, self.setup.shared_state.store());
        let (value, end) = store.get(now, key).unwrap_or((&[0; 8], expiry_time(now, seconds)));
        let value = value.try_into().map_err(|_| "the key's value is not an eight-byte integer")?;
        let sum = i64::from_le_bytes(value).saturating_add(amount).to_le_bytes();
        store.set(now, key, (&sum, end), bytes_max)?;
        Ok(Some(sum.to_vec()))
    }

    fn read_retained(&self, topic: &[u8]) -> Served {
        let topic = utf8(topic, Field::Topic)?;
        if !any_matches(&self.setup.spec.allow.retained, topic) {
            return Err(sensitive_topic(topic).map(|topic| {
                format!("the extension may not read {topic}: add it to allow.retained")
            }));
        }
        Ok(self.setup.env.retained(topic))
    }

    fn publish(&mut self, parts: [&[u8]; 5], qos: i64, retain: i64) -> Served {
        let [topic, payload, properties, content_type, correlation_data] = parts;
        let name = utf8(topic, Field::Topic)?;
        if !any_matches(&self.setup.spec.allow.publish, name) {
            return Err(sensitive_topic(name).map(|name| {
                format!("the extension may not publish to {name}: add it to allow.publish")
            }));
        }
        self.check_side_effects()?;
        if self.event.hook() == Hook::Deliver {
            return Err("the deliver hook cannot publish, because that would cause a loop".into());
        }
        if self.event.author.is_some() || self.event.hops >= HOPS_MAX {
            return Err(format!(
                "cannot publish in response to a message that an extension published, or that has \
                 passed {HOPS_MAX} rules, bridges and extensions: that could cause a loop"
            )
            .into());
        }
        let mut message = Event::new(Hook::Publish);
        message.set(Field::Topic, Some(topic));
        message.set(Field::Payload, Some(payload));
        message.set(Field::Properties, Some(properties));
        message.set(Field::ContentType, Some(content_type).filter(|it| !it.is_empty()));
        message.set(Field::CorrelationData, Some(correlation_data).filter(|it| !it.is_empty()));
        message.set_number(Number::Qos, Some(qos));
        message.set_number(Number::Retain, Some(retain != 0));
        message.qos().ok_or("the QoS must be 0, 1 or 2")?;
        check_message(&self.setup, &message)?;
        self.publish_bytes += message.byte_size();
        self.side_effects.push(SideEffect::Publish(message));
        DONE
    }

    fn disconnect(&mut self, client_id: &[u8]) -> Served {
        require_grant(self.setup.spec.allow.disconnect, "disconnect clients", "disconnect")?;
        self.check_side_effects()?;
        if client_id.len() > usize::from(u16::MAX) {
            return Err("a client ID must be at most 65,535 bytes".into());
        }
        self.side_effects
            .push(SideEffect::Disconnect(utf8(client_id, Field::ClientId)?.to_owned()));
        DONE
    }

    fn check_side_effects(&self) -> Result<(), String> {
        if self.event.hook() == Hook::Start {
            return Err(
                "start runs for each instance, so it cannot publish or disconnect: use timer"
                    .into(),
            );
        }
        if self.side_effects.len() >= EFFECTS_MAX || self.publish_bytes >= EFFECT_BYTES_MAX {
            return Err(format!(
                "a call can publish or disconnect at most {EFFECTS_MAX} times, and up to 1 MiB"
            ));
        }
        Ok(())
    }
}

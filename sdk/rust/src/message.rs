//! Message accessors for the `publish` and `deliver` hooks.

use std::time::Duration;

use crate::events::{Field, Number, Wraps, getters, pairs, push_item, setters};
use crate::services::seconds;
use crate::{Deliver, Publish};

// Behind `DerefMut`, `message.set_topic(f(message.topic()))` would not compile.
macro_rules! message {
    ($event:ident) => {
        impl $event {
            getters! {
                /// The topic.
                topic -> &str = string(Field::Topic) or "";
                /// The payload.
                payload -> &[u8] = get(Field::Payload) or &[];
                /// The Content Type.
                content_type -> Option<&str> = string(Field::ContentType);
                /// The Response Topic.
                response_topic -> Option<&str> = string(Field::ResponseTopic);
                /// The Correlation Data.
                correlation_data -> Option<&[u8]> = get(Field::CorrelationData);
                /// The QoS.
                qos -> u32 = number(Number::Qos) or 0;
                /// The RETAIN flag.
                retain -> bool = is(Number::Retain);
                /// Whether the Payload Format Indicator specifies UTF-8.
                is_utf8 -> bool = is(Number::PayloadFormat);
            }

            setters! {
                /// Changes the topic, which must be within `topics` or `allow.publish`.
                set_topic(str) = Topic;
                /// Replaces the payload.
                set_payload([u8]) = Payload;
                /// Sets the Content Type.
                set_content_type(str) = ContentType;
                /// Sets the Response Topic.
                set_response_topic(str) = ResponseTopic;
                /// Sets the Correlation Data.
                set_correlation_data([u8]) = CorrelationData;
            }

            /// The payload as text.
            pub fn text(&self) -> Result<&str, std::str::Utf8Error> {
                std::str::from_utf8(self.payload())
            }

            /// One level of the topic. The first is 0.
            pub fn level(&self, index: usize) -> Option<&str> {
                self.topic().split('/').nth(index)
            }

            /// The User Properties, in their order.
            pub fn properties(&self) -> impl Iterator<Item = (&str, &str)> {
                pairs(self.view().get(Field::Properties).unwrap_or_default())
            }

            /// The first User Property of this name.
            pub fn property(&self, name: &str) -> Option<&str> {
                self.properties().find(|(other, _)| *other == name).map(|(_, value)| value)
            }

            /// Appends a User Property. The client may have sent one with the same name.
            pub fn add_property(&mut self, name: &str, value: impl AsRef<str>) {
                self.fields().append(Field::Properties, name);
                self.fields().append(Field::Properties, value.as_ref());
            }

            /// Removes all User Properties of this name.
            pub fn remove_property(&mut self, name: &str) {
                let mut list = Vec::new();
                for (other, value) in self.properties().filter(|(other, _)| *other != name) {
                    push_item(&mut list, other);
                    push_item(&mut list, value);
                }
                self.fields().set(Field::Properties, Some(&list));
            }

            /// Removes Content Type, Response Topic, Correlation Data and all User Properties.
            pub fn clear_properties(&mut self) {
                use Field::{ContentType, CorrelationData, Properties, ResponseTopic};
                for field in [ContentType, ResponseTopic, CorrelationData, Properties] {
                    self.fields().set(field, None);
                }
            }

            /// The Message Expiry Interval.
            pub fn expiry(&self) -> Option<Duration> {
                self.view()
                    .number(Number::Expiry)
                    .map(|seconds| Duration::from_secs(seconds.into()))
            }

            /// Sets the Message Expiry Interval in whole seconds. With `None` the message never expires.
            pub fn set_expiry(&mut self, expiry: Option<Duration>) {
                self.fields().set_number(Number::Expiry, expiry.map(seconds));
            }

            /// Sets the Payload Format Indicator.
            pub fn set_utf8(&mut self, is_utf8: bool) {
                self.fields().set_number(Number::PayloadFormat, is_utf8.then_some(1));
            }
        }
    };
}

message!(Publish);
message!(Deliver);

impl Publish {
    /// Sets the RETAIN flag.
    pub fn set_retain(&mut self, retain: bool) {
        self.fields().set_number(Number::Retain, Some(retain.into()));
    }
}
